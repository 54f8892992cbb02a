/// Writes compact JSON without building a tree. Values are appended in place, and the writer adds the commas.

public struct JSONWriter: ~Copyable {
    public private(set) var bytes = ByteBuffer()
    private var needsComma = false

    public init() {}

    /// Starts the next document.
    public mutating func removeAll() {
        bytes.removeAll()
        bytes.shrink(to: 1 << 20)
        needsComma = false
    }

    /// Removes and returns the output so far. The document continues.
    public mutating func takeBytes() -> [UInt8] {
        defer { bytes.removeAll() }
        return bytes.array
    }

    public func lend<Failure: Error>(_ body: (borrowing ByteBuffer) throws(Failure) -> Void) throws(Failure) {
        try body(bytes)
    }

    private mutating func separate() {
        if needsComma { bytes.append(UInt8(ascii: ",")) }
        needsComma = true
    }

    // MARK: Structure

    public mutating func object(_ body: (inout JSONWriter) -> Void) { enclose("{", "}", body) }
    public mutating func array(_ body: (inout JSONWriter) -> Void) { enclose("[", "]", body) }

    private mutating func enclose(_ open: StaticString, _ close: StaticString, _ body: (inout JSONWriter) -> Void) {
        separate()
        bytes.append(open)
        needsComma = false
        body(&self)
        bytes.append(close)
        needsComma = true
    }

    public mutating func key(_ name: String) {
        value(name)
        bytes.append(UInt8(ascii: ":"))
        needsComma = false
    }

    public mutating func field(_ name: String, _ json: JSONValue) {
        key(name)
        value(json)
    }

    public mutating func field(_ name: String, _ text: String) { field(name, .text(text)) }
    public mutating func field(_ name: String, _ number: Int64) { field(name, .integer(number)) }
    public mutating func field(_ name: String, _ number: Int) { field(name, .number(number)) }
    public mutating func field(_ name: String, _ flag: Bool) { field(name, .boolean(flag)) }
    public mutating func field(_ name: String, _ view: ByteView) { field(name, .bytes(view)) }
    public mutating func field(_ name: String, _ array: [UInt8]) { field(name, .bytes(array)) }

    public mutating func object(_ name: String, _ body: (inout JSONWriter) -> Void) {
        key(name)
        object(body)
    }

    public mutating func array(_ name: String, _ body: (inout JSONWriter) -> Void) {
        key(name)
        array(body)
    }

    // MARK: Values

    /// A number or keyword that the caller has spelled.
    public mutating func literal(_ text: String) {
        separate()
        bytes.append(text)
    }

    public mutating func value(_ json: JSONValue) {
        switch json {
        case .null: literal("null")
        case .boolean(let flag): literal(flag ? "true" : "false")
        case .integer(let number): value(number)
        case .number(let number): literal(number.isFinite ? "\(number)" : "null")
        case .text(let text): value(text)
        case .list(let elements): array { for element in elements { $0.value(element) } }
        case .object(let members): object { for member in members { $0.field(member.name, member.value) } }
        }
    }

    public mutating func value(_ number: Int64) {
        separate()
        bytes.append(decimal: number)
    }

    public mutating func value(_ view: ByteView) { value(.bytes(view)) }

    public mutating func value(_ text: String) {
        separate()
        bytes.append(UInt8(ascii: "\""))
        for scalar in text.unicodeScalars {
            if let escape = JSONSpelling.escaped(scalar) {
                bytes.append(escape)
            } else {
                for byte in scalar.utf8 { bytes.append(byte) }
            }
        }
        bytes.append(UInt8(ascii: "\""))
    }
}
