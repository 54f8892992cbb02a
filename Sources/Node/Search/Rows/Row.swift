/// A result on its way from a part to the reply, and its bytes on the way between nodes.
import A2Base
import A2CText

public enum Value: Sendable {
    case null
    case number(Double)
    case text([UInt8])
    case list([Value])

    /// The value as text in a reply. As in Redis, a fraction is rounded to twelve digits.
    public var text: [UInt8]? {
        switch self {
        case .text(let text): return text
        case .number(let number):
            if let integer = Int64(exactly: number) { return Array(String(integer).utf8) }
            if number.isNaN { return Array("nan".utf8) }
            var digits = [UInt8](repeating: 0, count: 32)
            let count = a2_print_rounded(number, &digits)
            return Array(digits[..<count])
        case .null, .list: return nil
        }
    }

    var number: Double? {
        switch self {
        case .number(let number): number
        case .text(let text): text.number
        case .null, .list: nil
        }
    }

    var footprintBytes: Int {
        switch self {
        case .null, .number: 16
        case .text(let text): 48 + text.count
        case .list(let values): values.reduce(48) { $0 + $1.footprintBytes }
        }
    }
}

public struct Row: Sendable {
    /// The document's key, or for a group its encoded GROUPBY values. It decides between rows that sort alike, so that
    /// equal data gives equal pages on every node.
    public let key: [UInt8]
    /// By the slots of a `QueryPlan`. Nil where the document has no value.
    public internal(set) var values: [Value?]
    /// All fields of the document, if the plan asks for them.
    public internal(set) var fields: [(name: [UInt8], value: [UInt8])] = []

    public var footprintBytes: Int {
        let valueBytes = values.reduce(0) { $0 + ($1?.footprintBytes ?? 16) }
        return fields.reduce(96 + key.count + valueBytes) { $0 + 80 + $1.name.count + $1.value.count }
    }
}

extension Row {
    /// Decodes a row of `slotCount` values that `write(to:)` has encoded. Malformed input fails the reader.
    init(reading reader: inout ByteReader, slotCount: Int) {
        key = reader.lengthPrefixed().array
        values = (0..<slotCount).map { _ in reader.value() }
        fields = (0..<reader.count()).map { _ in (reader.lengthPrefixed().array, reader.lengthPrefixed().array) }
    }

    public func write(to bytes: inout ByteBuffer) {
        bytes.append(lengthPrefixed: key)
        for value in values { bytes.append(value) }
        bytes.append(varint: fields.count)
        for (name, value) in fields {
            bytes.append(lengthPrefixed: name)
            bytes.append(lengthPrefixed: value)
        }
    }
}

/// Lets go of each row as it is taken, because freeing all of them at once would stall other clients.
struct RowQueue {
    private var rows: [Row?] = []
    private(set) var takenCount = 0

    var addedCount: Int { rows.count }

    mutating func append(_ row: Row) { rows.append(row) }

    mutating func take() -> Row? {
        guard takenCount < rows.count else { return nil }
        takenCount += 1
        return rows[takenCount - 1].take()
    }
}

/// The rows that one slice may make, sort or encode, in about a millisecond.
struct RowBudget {
    private var rowsLeft = Self.rowsMax
    private var bytesLeft = 256 << 10

    static var rowsMax: Int { 512 }

    var isSpent: Bool { rowsLeft <= 0 || bytesLeft <= 0 }

    mutating func spend(bytes: Int) {
        rowsLeft -= 1
        bytesLeft -= bytes
    }
}

private enum ValueTag: UInt8 { case missing, null, number, text, list }

extension ByteBuffer {
    fileprivate mutating func append(lengthPrefixed bytes: [UInt8]) {
        append(varint: bytes.count)
        append(bytes)
    }

    /// Encodes a value. Equal values get equal bytes, so the encoding can serve as the key of a group.
    mutating func append(_ value: Value?) {
        switch value {
        case nil: append(ValueTag.missing.rawValue)
        case .null: append(ValueTag.null.rawValue)
        case .number(let number):
            append(ValueTag.number.rawValue)
            // The sum turns -0 into 0.
            append(littleEndian: (number + 0).bitPattern)
        case .text(let text):
            append(ValueTag.text.rawValue)
            append(lengthPrefixed: text)
        case .list(let values):
            append(ValueTag.list.rawValue)
            append(varint: values.count)
            for value in values { append(value) }
        }
    }
}

extension ByteReader {
    /// Decodes a value. A list is malformed here, because only APPLY and reducers make lists, and they run after the
    /// rows have been sent between nodes.
    fileprivate mutating func value() -> Value? {
        switch ValueTag(rawValue: byte()) {
        case .missing: return nil
        case .null: return .null
        case .number: return .number(Double(bitPattern: littleEndian(UInt64.self)))
        case .text: return .text(lengthPrefixed().array)
        case .list, nil:
            fail()
            return nil
        }
    }
}
