/// A JSON document as a tree, with the members of an object in document order. The TOML reader produces it too.

public enum JSONValue: Equatable, Sendable, ExpressibleByDictionaryLiteral {
    case null
    case boolean(Bool)
    case integer(Int64)
    /// Written as null unless it is finite.
    case number(Double)
    case text(String)
    case list([JSONValue])
    case object([Member])

    public struct Member: Equatable, Sendable {
        public let name: String
        public var value: JSONValue
        /// The byte offset of the name in the text that `JSONReader` read, for error messages.
        public internal(set) var offset = 0

        public init(_ name: String, _ value: JSONValue) {
            self.name = name
            self.value = value
        }
    }

    public init(dictionaryLiteral members: (String, JSONValue)...) { self = .object(members.map(Member.init)) }

    public static func number(_ value: Int) -> JSONValue { .integer(Int64(value)) }

    public static func number(_ value: Int64?) -> JSONValue { value.map { .integer($0) } ?? .null }

    public static func optional(_ value: Double?) -> JSONValue { value.map { .number($0) } ?? .null }

    public static func text(_ value: String?) -> JSONValue { value.map { .text($0) } ?? .null }

    /// A string if the bytes are UTF-8, otherwise `{"b64":"…"}`, so that any key or value can be read back.
    public static func bytes(_ bytes: [UInt8]) -> JSONValue { bytes.withView { .bytes($0) } }

    static func bytes(_ view: ByteView) -> JSONValue {
        String(validating: view.raw, as: UTF8.self).map { .text($0) } ?? ["b64": .text(Base64.encoded(view))]
    }

    /// An object with the members of this object, followed by those of `other`.
    public func adding(_ other: JSONValue) -> JSONValue { .object(members + other.members) }

    // MARK: Reading

    /// Empty unless this is an object.
    public var members: [Member] { if case .object(let members) = self { members } else { [] } }

    public subscript(name: String) -> JSONValue? { members.first { $0.name == name }?.value }

    public var string: String? { if case .text(let text) = self { text } else { nil } }

    public var int64: Int64? { if case .integer(let number) = self { number } else { nil } }

    /// Empty unless this is a list.
    public var listItems: [JSONValue] { if case .list(let items) = self { items } else { [] } }

    public var double: Double? {
        switch self {
        case .integer(let number): Double(number)
        case .number(let number): number
        default: nil
        }
    }

    // MARK: Writing

    /// The document on one line, without spaces.
    public var text: String {
        var json = JSONWriter()
        json.value(self)
        return json.bytes.view.string
    }

    /// The document for people to read: short lists and objects of scalars stay on one line, and numbers have at most
    /// six decimals.
    public var indentedText: String { indented(margin: "\n") + "\n" }

    private func indented(margin: String) -> String {
        func enclosed(_ open: String, _ items: [(String, JSONValue)], _ close: String, inlineMax: Int) -> String {
            let texts = items.map { $0 + $1.indented(margin: margin + "  ") }
            if items.count <= inlineMax, items.allSatisfy(\.1.isScalar) {
                return open + texts.joined(separator: ", ") + close
            }
            return open + texts.map { margin + "  " + $0 }.joined(separator: ",") + margin + close
        }
        switch self {
        case .list(let elements): return enclosed("[", elements.map { ("", $0) }, "]", inlineMax: 4)
        case .object(let members):
            return enclosed("{", members.map { (JSONSpelling.quoted($0.name) + ": ", $0.value) }, "}", inlineMax: 12)
        case .number(let number) where number.isFinite:
            var digits = String(fixed: number, decimals: 6)
            // Do not trim a number with an exponent, whose trailing zeros are significant.
            guard digits.contains("."), !digits.contains("e") else { return digits }
            while digits.hasSuffix("0") { digits.removeLast() }
            return digits.hasSuffix(".") ? String(digits.dropLast()) : digits
        default: return text
        }
    }

    private var isScalar: Bool { if case .list(let elements) = self { elements.isEmpty } else { members.isEmpty } }
}
