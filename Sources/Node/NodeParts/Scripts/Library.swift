/// Function libraries: their source texts and the functions they register.
import A2Base
import A2RDB

/// A text whose first line is `#!lua name=…`.
public struct LibraryText: Sendable {
    public let name: String
    public let text: [UInt8]
    /// The offset at which the Lua code starts: the line break after the `#!lua` line, so that line numbers in errors
    /// are preserved.
    public let codeStart: Int

    /// The opcode before each library in RDB files and FUNCTION DUMP payloads.
    public static let rdbCode: UInt8 = 0xF5
    public static let badName: StaticString =
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"

    public init(_ text: ByteView) throws(CommandError) {
        guard text.raw.starts(with: "#!".utf8) else { throw .fixed("ERR Missing library metadata") }
        guard let end = Script.endOfFirstLine(text) else { throw .fixed("ERR Invalid library metadata") }
        let words = text.slice(0, end).string.split(whereSeparator: \.isWhitespace)
        var name: String?
        for word in words.dropFirst() {
            guard word.lowercased().hasPrefix("name=") else {
                throw .built("ERR Invalid metadata value given: \(word)")
            }
            if name != nil { throw .fixed("ERR Invalid metadata value, name argument was given multiple times") }
            name = String(word.dropFirst(5).filter { $0 != "\"" && $0 != "'" })
        }
        guard let name else { throw .fixed("ERR Library name was not given") }
        guard name.withBytes(Self.isName) else { throw .built("ERR \(Self.badName)") }
        guard words[0].lowercased() == "#!lua" else { throw .built("ERR Engine '\(words[0].dropFirst(2))' not found") }
        self.name = name
        self.text = text.array
        codeStart = end
    }

    /// The library's field in `StoredCode.libraries`.
    public var field: String { name.lowercased() }

    public func doesNotLoad(_ failure: CommandError) -> String {
        "library \(name) does not load: \(failure.text.withView { $0.string })"
    }

    public static func isName(_ name: ByteView) -> Bool {
        !name.isEmpty && name.raw.allSatisfy { 97...122 ~= asciiLowercased($0) || 48...57 ~= $0 || $0 == 95 }
    }

    /// Parses a FUNCTION DUMP payload. `admit` is called with the running total of the uncompressed lengths, and may
    /// throw to end the parsing.
    public static func all(
        inPayload payload: ByteView, admit: (_ expandedBytes: Int) throws(CommandError) -> Void = { _ in }
    ) throws(CommandError) -> [LibraryText] {
        guard let body = DumpPayload.body(of: payload) else {
            throw .fixed("ERR DUMP payload version or checksum are wrong")
        }
        var reader = ByteReader(body)
        var texts: [LibraryText] = []
        var expandedBytes = 0
        while !reader.isAtEnd {
            guard reader.byte() == rdbCode else { throw .fixed("ERR given type is not a function") }
            expandedBytes += RDBString.expandedLength(at: reader)
            try admit(expandedBytes)
            var text = ByteBuffer()
            guard RDBString.read(&reader, into: &text) else { throw .fixed("ERR Failed loading library payload") }
            texts.append(try LibraryText(text.view))
        }
        return texts
    }
}

public struct LibraryFunction: Sendable {
    public let name: [UInt8]
    public let foldedName: String
    public let description: [UInt8]?
    public let rules: ScriptRules

    public init(name: [UInt8], foldedName: String, description: [UInt8]?, rules: ScriptRules) {
        self.name = name
        self.foldedName = foldedName
        self.description = description
        self.rules = rules
    }

    /// The catalog memory for one function: two copies of the name, the description, and table entries.
    public static func bytes(nameBytes: Int, descriptionBytes: Int) -> Int { 512 + 2 * nameBytes + descriptionBytes }

    public static func fold(_ name: ByteView) -> String {
        String(unsafeUninitializedCapacity: name.count) { bytes in
            for index in 0..<name.count { bytes[index] = asciiLowercased(name[index]) }
            return name.count
        }
    }
}

public struct Library: Sendable {
    public enum State: Sendable {
        case unexamined
        case loaded([LibraryFunction])
        /// Another node has accepted the text, but it does not load on this one.
        case failed(CommandError)
    }

    /// Unique on this node. Threads key their loaded functions by it.
    public let id: Int
    public let source: LibraryText
    var stamp = Stamp.zero
    public var state = State.unexamined

    public static let tooManyFunctions = CommandError.fixed(
        "ERR The names and descriptions of all functions take more memory than script-memory-max allows")

    public var functions: [LibraryFunction] { if case .loaded(let functions) = state { functions } else { [] } }

    public var registeredBytes: Int {
        functions.reduce(0) {
            $0 + LibraryFunction.bytes(nameBytes: $1.name.count, descriptionBytes: $1.description?.count ?? 0)
        }
    }

    func precedes(_ other: Library) -> Bool { (stamp, source.name) < (other.stamp, other.source.name) }
}
