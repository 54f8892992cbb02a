/// Reads the dump files of Redis and Valkey. It tries any version, and fails at the first type that it does not know.
/// Values that it can step over but a2 cannot store are reported by name, so that the rest can still be read.
///
///     file    = "REDIS" 4 digits | "VALKEY" 3 digits, then opcodes and keys, 0xFF, CRC-64 (8, from version 5 on)
///     key     = [deadline] [idle or frequency] type, name, value
import A2Base
import A2CRDT

/// The kind of value just read.
public enum RDBItem: Equatable, Sendable {
    /// The value is in `RDBReader.value`.
    case string
    /// The collection's parts are in `RDBReader.value`, in `NameList` format.
    case collection(ValueType, partsPerElement: Int)
    /// A collection without elements, which Redis does not load either.
    case empty(ValueType)
    /// A type that a2 cannot store.
    case unsupported(String)
}

public final class RDBReader {
    public let input: RDBInput
    private let version: Int
    private let isValkey: Bool
    public private(set) var database = 0
    /// The deadline of the key last returned. Unix milliseconds.
    public private(set) var deadline: Int64?
    /// The file's auxiliary fields: redis-ver, ctime…
    public private(set) var facts: [(name: String, value: String)] = []
    /// The source texts of the function libraries.
    public private(set) var libraries: [[UInt8]] = []
    /// The number of records that belong to a module but to no key.
    public private(set) var moduleRecords = 0
    /// The short strings in those records, in their order. They include the names that the module keeps.
    public private(set) var moduleWords: [[UInt8]] = []
    /// The number of deadlines that KeyDB has for single members.
    public private(set) var expiringMemberCount = 0
    public private(set) var isChecksummed = false
    private var key = ByteBuffer(capacity: 256)
    private var string = ByteBuffer(capacity: 256)
    private var parts = NameList()
    /// The length of the strings that have been read for the current key.
    private var keyBytes = 0

    /// The most memory that one key may take while it is read. A compressed string expands almost a hundred times.
    public var keyBytesMax = Int.max

    public static let moduleWordsMax = 1 << 18

    /// The name of the key last returned. Like `value`, it is valid until the next call.
    public var name: ByteView { key.view }
    public var value: ByteView { parts.count > 0 ? parts.view : string.view }

    public init(_ input: RDBInput) throws(RDBFailure) {
        self.input = input
        var magic: [UInt8] = []
        if try input.has(9) { try input.read(9) { magic += $0.raw } }
        let text = String(decoding: magic, as: UTF8.self)
        isValkey = text.hasPrefix("VALKEY")
        guard isValkey || text.hasPrefix("REDIS"), let number = Int(text.dropFirst(isValkey ? 6 : 5)), number > 0
        else { throw RDBFailure(.damaged, "\(input.name) is not an RDB file of Redis or Valkey") }
        version = number
    }

    private init(payload input: RDBInput, name: ByteView, isValkey: Bool) {
        self.input = input
        version = 0
        self.isValkey = isValkey
        key.append(name)
    }

    /// Reads the reply to DUMP.
    public static func read(payload: ByteView, of name: ByteView) throws(RDBFailure) -> (RDBItem, RDBReader) {
        guard let body = DumpPayload.body(of: payload) else {
            throw RDBFailure(.damaged, "the key \(name.quoted): checksum mismatch in the reply to DUMP")
        }
        let input = RDBInput(body, name: "the reply to DUMP")
        let reader = RDBReader(payload: input, name: name, isValkey: DumpPayload.isOfValkey(payload))
        return (try reader.readValue(try input.byte()), reader)
    }

    /// The next key; nil at the end, after verifying the checksum.
    public func next() throws(RDBFailure) -> RDBItem? {
        deadline = nil
        while true {
            keyBytes = 0
            let code = try input.byte()
            switch code {
            case 0xFF:
                try checkEnd()
                return nil
            case 0xFE: database = try bounded(try length(), "a database number")
            case 0xFD: deadline = Int64(try input.littleEndian(Int32.self)) * 1000
            case 0xFC: deadline = try input.littleEndian(Int64.self)
            case 0xFB: for _ in 0..<2 { _ = try length() }
            case 0xFA: try readFact()
            case 0xF9: _ = try input.byte()
            case 0xF8: _ = try length()
            case 0xF7:
                for _ in 0..<3 { _ = try length() }
                try skipModuleValues(keepsWords: true)
                moduleRecords += 1
            case 0xF6: throw unsupported("a function in the format of a Redis 7 release candidate")
            case 0xF5: libraries.append(try wholeString())
            case 0xF4: for _ in 0..<3 { _ = try length() }
            case 0xF3: throw unsupported(isValkey ? "a slot that is being moved" : "a module's data about a key")
            case 0xE0...: throw unsupported("a record of type \(code), which this build does not know")
            default:
                key.removeAll()
                try readString(into: &key)
                return try readValue(code)
            }
        }
    }

    private func damaged(_ what: String) -> RDBFailure {
        RDBFailure(.damaged, "\(input.name): byte \(input.offset): \(what)")
    }

    private func unsupported(_ what: String) -> RDBFailure { RDBFailure(.unsupported, damaged(what).description) }

    private func bounded(_ number: UInt64, _ what: StaticString) throws(RDBFailure) -> Int {
        guard let number = Int(exactly: number) else { throw damaged("\(what) that is too large") }
        return number
    }

    private func checkEnd() throws(RDBFailure) {
        if version >= 5 {
            let computed = input.checksum
            let stored = try input.littleEndian(UInt64.self)
            // Zero means that the writer had checksums disabled.
            if let computed, stored != 0, stored != computed {
                throw RDBFailure(
                    .damaged,
                    "\(input.name): checksum mismatch: stored \(String(stored, radix: 16)), computed "
                        + "\(String(computed, radix: 16)): the file is damaged; copy or save it again")
            }
            isChecksummed = stored != 0
        }
        if try input.has(1) { throw damaged("unexpected data after the end of the dump") }
    }

    private func readFact() throws(RDBFailure) {
        let name = try wholeString()
        let value = try wholeString()
        if name.elementsEqual("keydb-subexpire-key".utf8) { expiringMemberCount += 1 }
        // Keep only a few auxiliary fields, which are merely informational: some tools write thousands, and KeyDB
        // writes one before each key.
        guard facts.count < 64, !name.starts(with: "mvcc-".utf8), !name.starts(with: "keydb-".utf8) else { return }
        facts.append((String(decoding: name, as: UTF8.self), String(decoding: value, as: UTF8.self)))
    }

    // MARK: Values

    private func readValue(_ type: UInt8) throws(RDBFailure) -> RDBItem {
        parts.removeAll()
        string.removeAll()
        if type == ValueType.json.rules.dumpTag { return try readModuleValue() }
        if let form = RDBCollectionForm(dumpTag: type, isValkey: isValkey), type != DumpPayload.typeStreamCells,
            form.type != .quota || version == 0
        {
            return try readCollection(form)
        }
        switch type {
        case 0:
            try readString(into: &string)
            return .string
        case 22:
            // The count is untrusted, but each round reads at least a byte, so the input bounds it.
            for _ in 0..<(try length()) {
                _ = try length()
                for _ in 0..<2 { try skipString() }
            }
            return .unsupported("hash of a Redis 7.4 release candidate")
        case 23 where !isValkey:
            try skipString()
            return .unsupported("hash of a Redis 7.4 release candidate")
        case 64: throw unsupported("the key \(name.quoted) is a job of KEYDB.CRON, which a2 does not have")
        case 28 where !isValkey: throw unsupported("the key \(name.quoted) is an array, which a2 does not have")
        default: throw unsupported("the key \(name.quoted) has a value of type \(type), which this build does not know")
        }
    }

    private func readCollection(_ form: RDBCollectionForm) throws(RDBFailure) -> RDBItem {
        let isWhole = try form.read(into: &parts) { () throws(RDBFailure) in
            try bounded(try length(), "a count of elements")
        } string: { (part) throws(RDBFailure) in
            try readString(into: &part)
        } bytes: { (count, part) throws(RDBFailure) in
            try input.read(count) { part.append($0) }
        }
        guard isWhole else { throw damaged("the \(form.type.name) \(name.quoted) has an invalid packed encoding") }
        return parts.count > 0 ? .collection(form.type, partsPerElement: form.partsPerElement) : .empty(form.type)
    }

    private func readModuleValue() throws(RDBFailure) -> RDBItem {
        let id = try length()
        guard id == RDBDocument.moduleID || id == RDBDocument.binaryModuleID else {
            try skipModuleValues()
            return .unsupported(
                RDBDocument.isDocument(moduleID: id) ? "JSON document in an unknown form" : "module value")
        }
        guard try length() == RDBDocument.stringMarker else { throw damaged("the document \(name.quoted) has no text") }
        try readString(into: &string)
        try skipModuleValues()
        if id == RDBDocument.binaryModuleID {
            guard let text = BinaryDocument.text(of: string.view) else {
                return .unsupported("JSON document that is invalid or nested too deeply")
            }
            string = text
        }
        parts.append(string.view)
        return .collection(.json, partsPerElement: 1)
    }

    /// Skips a module's values up to their end marker.
    private func skipModuleValues(keepsWords: Bool = false) throws(RDBFailure) {
        while true {
            switch try length() {
            case 0: return
            case 1, 2: _ = try length()
            case 3: try input.read(4) { _ in }
            case 4: try input.read(8) { _ in }
            case 5 where keepsWords && moduleWords.count < Self.moduleWordsMax:
                if case let word = try wholeString(), word.count <= 256 { moduleWords.append(word) }
            case 5: try skipString()
            case let code: throw damaged("a module's value of unknown kind \(code)")
            }
        }
    }

    // MARK: Lengths and strings

    /// A plain length; special encodings are rejected.
    private func length() throws(RDBFailure) -> UInt64 {
        let first = try input.byte()
        guard let length = try length(first) else { throw damaged("an encoded string where a length should be") }
        return length
    }

    /// Reads the length that begins with the byte `first`. Nil if that byte introduces a special string encoding, whose
    /// number is in its low six bits.
    private func length(_ first: UInt8) throws(RDBFailure) -> UInt64? {
        switch first {
        case 0..<0x40: return UInt64(first)
        case 0x40..<0x80: return UInt64(first & 0x3F) << 8 | UInt64(try input.byte())
        case 0x80: return UInt64(try input.littleEndian(UInt32.self).byteSwapped)
        case 0x81: return try input.littleEndian(UInt64.self).byteSwapped
        case 0xC0...: return nil
        default: throw damaged("a length of unknown form \(first)")
        }
    }

    private func stringLength(_ number: UInt64) throws(RDBFailure) -> Int {
        guard let count = Int(exactly: number), Limits.admitsValue(bytes: count) else {
            throw unsupported("a string of \(number) bytes, but the limit is \(Limits.valueBytesMax)")
        }
        return count
    }

    private func reserve(_ count: Int) throws(RDBFailure) -> Int {
        keyBytes += count
        guard keyBytes <= keyBytesMax else { throw unsupported("a key that does not fit into memory") }
        return count
    }

    private func readString(into output: inout ByteBuffer) throws(RDBFailure) {
        let first = try input.byte()
        if let count = try length(first) {
            return try input.read(try reserve(try stringLength(count))) { output.append($0) }
        }
        switch first {
        case 0xC0: output.append(decimal: Int64(try input.littleEndian(Int8.self)))
        case 0xC1: output.append(decimal: Int64(try input.littleEndian(Int16.self)))
        case 0xC2: output.append(decimal: Int64(try input.littleEndian(Int32.self)))
        case 0xC3:
            let compressedCount = try stringLength(try length())
            let count = try reserve(try stringLength(try length()))
            var compressed = ByteBuffer(capacity: min(compressedCount, 64 * 1024))
            try input.read(compressedCount) { compressed.append($0) }
            guard Lzf.expand(compressed.view, count: count, into: &output) else {
                throw damaged("a compressed string that does not expand to its \(count) bytes")
            }
        default:
            throw unsupported("a string in the encoding or compression \(first & 0x3F), which this build does not know")
        }
    }

    private func wholeString() throws(RDBFailure) -> [UInt8] {
        var text = ByteBuffer()
        try readString(into: &text)
        return text.array
    }

    private func skipString() throws(RDBFailure) {
        var skipped = ByteBuffer()
        try readString(into: &skipped)
    }
}

extension ByteView {
    /// A key's name for a message: in quotes, shortened, and with printable ASCII only.
    public var quoted: String {
        let shown = raw.prefix(200).map { byte in
            32..<127 ~= byte && byte != 34 && byte != 92
                ? String(UnicodeScalar(byte)) : "\\x" + (byte < 16 ? "0" : "") + String(byte, radix: 16)
        }
        return "\"" + shown.joined() + (count > 200 ? "\"..." : "\"")
    }
}
