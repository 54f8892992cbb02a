/// A parsed path. It owns its bytes, so an index may keep one for many documents.
///
/// A path that begins with `$` is a JSONPath (RFC 9535), for which a command replies with all matches. Any other is a *legacy*
/// path, such as `.a.b` or `a[0]`: it selects in the same way, but the command replies with one result or an error.
import A2Base
import A2NodeParts

public struct DocumentPath: Sendable {
    struct Segment: Sendable {
        /// After `..`: the selectors apply to the node and to all its descendants.
        let descends: Bool
        let selectors: [Selector]
    }

    enum Selector: Sendable {
        case name([UInt8])
        case wildcard
        case index(Int)
        case slice(start: Int?, end: Int?, step: Int)
        case filter(Filter)
    }

    indirect enum Filter: Sendable {
        case anyOf([Filter])
        case allOf([Filter])
        case not(Filter)
        case exists(Operand)
        case comparison(Operand, Comparison, Operand)
    }

    enum Comparison: Sendable { case equal, notEqual, less, lessOrEqual, greater, greaterOrEqual }

    enum Operand: Sendable {
        /// A `PackedValue`.
        case literal([UInt8])
        case current([Segment])
        case root([Segment])
    }

    let segments: [Segment]
    public let isLegacy: Bool
    /// The path as the client wrote it.
    public let text: [UInt8]

    /// The default of the commands whose path is optional.
    public static let legacyRoot = DocumentPath(segments: [], isLegacy: true, text: [UInt8(ascii: ".")])
    private static let root = DocumentPath(segments: [], isLegacy: false, text: [UInt8(ascii: "$")])

    private init(segments: [Segment], isLegacy: Bool, text: [UInt8]) {
        self.segments = segments
        self.isLegacy = isLegacy
        self.text = text
    }

    public init(_ path: ByteView) throws(CommandError) {
        if path == ByteView("$") || path == ByteView(".") {
            self = path == ByteView("$") ? Self.root : Self.legacyRoot
            return
        }
        isLegacy = !path.raw.starts(with: "$.".utf8) && !path.raw.starts(with: "$[".utf8)
        text = path.array
        segments = try Self.standardText(of: text, isLegacy: isLegacy).withView { (standard) throws(CommandError) in
            try PathParser.segments(of: standard)
        }
    }

    public var isRoot: Bool { segments.isEmpty }

    /// A generous estimate of the parsed path's memory.
    public var footprintBytes: Int { 64 * text.count }

    /// The same path, beginning with `$`.
    public var standardText: [UInt8] { isRoot ? Self.root.text : Self.standardText(of: text, isLegacy: isLegacy) }

    private static func standardText(of text: [UInt8], isLegacy: Bool) -> [UInt8] {
        !isLegacy ? text : ByteView(text.first == UInt8(ascii: ".") ? "$" : "$.").array + text
    }

    /// Whether the path consists of single names and indexes, and so matches at most one node.
    var isStatic: Bool {
        segments.allSatisfy { segment in
            switch segment.selectors.first {
            case .name, .index: !segment.descends && segment.selectors.count == 1
            default: false
            }
        }
    }
}
