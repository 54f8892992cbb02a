/// A node's reply as the views read it: texts are safe to print, and counts are small enough for arithmetic.
///
/// Replies are untrusted. A field that is missing or has another type is nil.
import A2Base
import A2RESP
import A2RESPClient

struct ClusterReply {
    let value: ReplyValue

    init(_ value: ReplyValue) { self.value = value.plain }

    var bytes: [UInt8]? {
        switch value {
        case .simple(let bytes), .bulk(let bytes), .verbatim(_, let bytes): bytes
        case .integer(let number): Array("\(number)".utf8)
        case .double(let number): Array("\(number)".utf8)
        default: nil
        }
    }

    /// Sanitized to a single line.
    var text: String? { bytes.map { ViewText.plain(String(decoding: $0, as: UTF8.self)) } }

    var error: String? { value.errorText.map { ViewText.plain($0) } }

    var isNull: Bool { value.isNull }

    var number: Int64? {
        switch value {
        case .integer(let number): number
        case .bulk(let bytes), .simple(let bytes): Int64(String(decoding: bytes, as: UTF8.self))
        default: nil
        }
    }

    var boolean: Bool? {
        switch value {
        case .boolean(let value): value
        case .integer(let number): number != 0
        default: nil
        }
    }

    var elements: [ClusterReply]? { value.elements?.map { ClusterReply($0) } }

    var members: [(name: ClusterReply, value: ClusterReply)]? {
        value.entries?.map { (ClusterReply($0.key), ClusterReply($0.value)) }
    }

    subscript(name: String) -> ClusterReply? { value[name].map { ClusterReply($0) } }

    func text(_ name: String) -> String { self[name]?.text ?? "" }

    func number(_ name: String) -> Int64? { self[name]?.number }

    /// A count or time, clamped so that sums and unit conversions cannot overflow; 0 if missing.
    var amount: Int64 { min(max(number ?? 0, 0), 1 << 44) }

    func amount(_ name: String) -> Int64 { self[name]?.amount ?? 0 }

    /// INFO's "field:value" lines.
    var informationFields: [String: String] { InfoText.fields(in: bytes ?? [], sanitizing: ViewText.plain) }

    /// A map from replica to stamp, as A2.VERSIONS and A2.DIGEST have it.
    var versions: VersionVector? {
        guard let members else { return nil }
        var versions = VersionVector()
        for member in members {
            guard let stamp = member.value.text.flatMap({ Stamp(spelled: $0) }) else { return nil }
            versions.advance(to: stamp)
        }
        return versions
    }
}

extension Stamp {
    /// Parses a stamp in a reply: "1764343434343+0@2".
    init?(spelled text: String) {
        if text == "0" {
            self = .zero
            return
        }
        guard let plus = text.firstIndex(of: "+"), let at = text.firstIndex(of: "@"), plus < at,
            let milliseconds = Int64(text[..<plus]), let counter = UInt64(text[text.index(after: plus)..<at]),
            let replica = Replica(spelled: String(text[text.index(after: at)...])), counter < 1 << Self.counterBits
        else { return nil }
        let (since, overflow) = milliseconds.subtractingReportingOverflow(Self.epochMilliseconds)
        guard !overflow, 0..<(1 << 42) ~= since else { return nil }
        self.init(tick: UInt64(since) << Self.counterBits | counter, replica: replica)
    }
}

extension Replica {
    init?(spelled text: String) { self.init(exactly: Int(text) ?? 0) }
}

/// Builds a command from space-separated words and binary-safe arguments.
func request(_ words: String, _ arguments: [UInt8]...) -> [[UInt8]] {
    words.utf8.split(separator: 0x20).map { Array($0) } + arguments
}
