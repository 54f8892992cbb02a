/// Reads JSON text (RFC 8259) straight into a `PackedValue`. The errors have the texts of Redis.
import A2Base
import A2NodeParts

/// A value that a client has sent.
public struct ParsedValue {
    public let packed: [UInt8]
    /// How many containers are nested in it.
    public let depth: Int

    public init(text: ByteView, grant: CommandGrant? = nil) throws(CommandError) {
        try grant?.grow(to: DocumentParser.workingBytes(textBytes: text.count, memberCount: 0))
        var parser = DocumentParser(text, capacity: text.count + 32, grant: grant)
        try parser.readValue(depth: 0)
        guard parser.peek() == nil else { throw parser.unexpected("trailing characters", in: "a value") }
        packed = parser.builder.array
        depth = parser.deepest
    }

    public init(_ number: DocumentNumber) { self.init(packed: number.packed, depth: 0) }

    public init(_ flag: Bool) { self.init(packed: [(flag ? PackedValue.Kind.true : .false).rawValue], depth: 0) }

    init(packed: [UInt8], depth: Int) {
        self.packed = packed
        self.depth = depth
    }

    public func withValue<Result, Failure: Error>(_ body: (PackedValue) throws(Failure) -> Result) throws(Failure)
        -> Result
    {
        try packed.withView { (bytes) throws(Failure) in try body(PackedValue(bytes)) }
    }
}

struct DocumentParser: ~Copyable {
    private let text: ByteView
    private(set) var at = 0
    private(set) var builder: PackedBuilder
    private(set) var deepest = 0
    private var unescaped = ByteBuffer(capacity: 16)
    private let grant: CommandGrant?

    /// The memory for parsing a text. The builder may grow and is copied at the end, and the members of one object are
    /// listed to find repeated names.
    fileprivate static func workingBytes(textBytes: Int, memberCount: Int) -> Int { 4 * textBytes + 200 * memberCount }

    init(_ text: ByteView, capacity: Int, grant: CommandGrant? = nil) {
        self.text = text
        self.grant = grant
        builder = PackedBuilder(capacity: capacity)
    }

    /// The byte at the current position; 0 at the end, which no caller accepts.
    @inline(__always) private var current: UInt8 { at < text.count ? text.start[at] : 0 }

    /// Skips white space, and returns the next byte without consuming it; nil at the end.
    @inline(__always)
    mutating func peek() -> UInt8? {
        while current == 32 || current == 10 || current == 13 || current == 9 { at += 1 }
        return at < text.count ? current : nil
    }

    @inline(__always)
    private mutating func take(_ sign: Unicode.Scalar) -> Bool {
        guard current == UInt8(ascii: sign) else { return false }
        at += 1
        return true
    }

    private func error(_ message: String, end: Int) -> CommandError {
        let read = text.slice(0, min(end, text.count)).raw
        let column = read.count - (read.lastIndex(of: 10).map { $0 + 1 } ?? 0)
        return .built("\(message) at line \(1 + read.count { $0 == 10 }) column \(column)")
    }

    /// The error for an unexpected byte at the current position, or for the end of the text inside `construct`.
    func unexpected(_ message: String, in construct: String) -> CommandError {
        error(at < text.count ? message : "EOF while parsing \(construct)", end: at + 1)
    }

    mutating func readValue(depth: Int) throws(CommandError) {
        switch Unicode.Scalar(peek() ?? 0) {
        case "{": try readObject(depth: depth + 1)
        case "[": try readArray(depth: depth + 1)
        case "\"":
            let string = try readString()
            builder.append(.string, string)
        case "-", "0"..."9": try readNumber()
        case "t": try readWord("true", .true)
        case "f": try readWord("false", .false)
        case "n": try readWord("null", .null)
        default: throw unexpected("expected value", in: "a value")
        }
    }

    private mutating func readWord(_ word: StaticString, _ kind: PackedValue.Kind) throws(CommandError) {
        for letter in ByteView(word).raw {
            guard current == letter else { throw unexpected("expected ident", in: "a value") }
            at += 1
        }
        builder.append(kind)
    }

    // MARK: containers

    private mutating func beginContainer(depth: Int) throws(CommandError) -> Int {
        at += 1
        guard depth <= PackedValue.depthMax else { throw error("recursion limit exceeded", end: at) }
        deepest = max(deepest, depth)
        return builder.beginContainer()
    }

    /// Reads the comma or the closing bracket after `count` children. Returns whether another child follows.
    private mutating func hasChild(after count: Int, closing: Unicode.Scalar) throws(CommandError) -> Bool {
        let isAtEnd = peek() == nil
        if take(closing) { return false }
        guard !isAtEnd, count == 0 || take(",") else {
            throw unexpected("expected `,` or `\(closing)`", in: closing == "]" ? "a list" : "an object")
        }
        if peek() == UInt8(ascii: closing) { throw error("trailing comma", end: at + 1) }
        return true
    }

    private mutating func readArray(depth: Int) throws(CommandError) {
        let start = try beginContainer(depth: depth)
        var count = 0
        while try hasChild(after: count, closing: "]") {
            try readValue(depth: depth)
            count += 1
        }
        builder.endContainer(.array, at: start, count: count)
    }

    private mutating func readObject(depth: Int) throws(CommandError) {
        let start = try beginContainer(depth: depth)
        var count = 0
        // One bit for each name's hash. Most small objects then need no search for a repeated name.
        var seen: UInt128 = 0
        var mayRepeat = false
        while try hasChild(after: count, closing: "}") {
            guard current == UInt8(ascii: "\"") else { throw unexpected("key must be a string", in: "a value") }
            let name = try readString()
            let bit: UInt128 = 1 &<< UInt128(keyHash(name, seed: 0) & 127)
            mayRepeat = mayRepeat || seen & bit != 0
            seen |= bit
            builder.append(name: name)
            guard peek() != nil, take(":") else { throw unexpected("expected `:`", in: "an object") }
            try readValue(depth: depth)
            count += 1
        }
        builder.endContainer(.object, at: start, count: count)
        guard mayRepeat else { return }
        try grant?.grow(to: Self.workingBytes(textBytes: text.count, memberCount: count))
        removeRepeatedNames(inObjectAt: start)
    }

    /// Merges the members of an object that have the same name, at the position of the first and with the value of the
    /// last.
    private mutating func removeRepeatedNames(inObjectAt start: Int) {
        var members = Array(PackedValue(builder.view.dropFirst(start)).children)
        var repeats = Set<Int>()
        var first: Int?
        for index in members.indices.sortedInline(by: { (members[$0].name, $0) < (members[$1].name, $1) }) {
            if let first, members[first].name == members[index].name {
                members[first].value = members[index].value
                repeats.insert(index)
            } else {
                first = index
            }
        }
        if repeats.isEmpty { return }
        var object = PackedBuilder()
        let objectStart = object.beginContainer()
        for index in members.indices where !repeats.contains(index) {
            object.append(name: members[index].name)
            object.append(members[index].value)
        }
        object.endContainer(.object, at: objectStart, count: members.count - repeats.count)
        builder.truncate(to: start)
        builder.append(PackedValue(object.view))
    }

    // MARK: numbers

    private mutating func readDigits() throws(CommandError) {
        guard current &- 48 < 10 else { throw unexpected("invalid number", in: "a value") }
        var end = at
        while end < text.count, text.start[end] &- 48 < 10 { end &+= 1 }
        at = end
    }

    private mutating func readNumber() throws(CommandError) {
        let start = at
        _ = take("-")
        if !take("0") { try readDigits() }
        if current &- 48 < 10 { throw unexpected("invalid number", in: "a value") }
        let hasFraction = take(".")
        if hasFraction { try readDigits() }
        let hasExponent = take("e") || take("E")
        if hasExponent {
            _ = take("+") || take("-")
            try readDigits()
        }
        let literal = text.slice(start, at - start)
        if !hasFraction, !hasExponent, literal.canonicalInteger != nil || Self.isUnsigned(literal) {
            return builder.append(.integer, literal)
        }
        if hasFraction, !hasExponent, Self.printsAsWritten(literal) { return builder.append(.double, literal) }
        guard let double = PlainDecimal(literal)?.double ?? Double(literal.string), double.isFinite else {
            throw error("number out of range", end: at)
        }
        builder.append(.double(double))
    }

    private static func isUnsigned(_ digits: ByteView) -> Bool {
        digits[0] != UInt8(ascii: "-") && UInt64(digits.string) != nil
    }

    /// Whether a decimal is already in its printed form and needs no conversion. Most clients send that shortest form,
    /// and an embedding has a thousand such numbers. A tiny number is printed with an exponent.
    private static func printsAsWritten(_ decimal: ByteView) -> Bool {
        let magnitude = decimal.dropFirst(decimal[0] == UInt8(ascii: "-") ? 1 : 0)
        return PlainDecimal(magnitude)?.isShortest == true
            && (magnitude.count < 7 || magnitude.slice(0, 7) != ByteView("0.00000"))
    }

    // MARK: strings

    /// Reads from the opening quote, which in a path may be a single one. The result is valid until the next string.
    mutating func readString() throws(CommandError) -> ByteView {
        let quote = current
        at += 1
        let start = at
        var copiedUpTo = start
        unescaped.removeAll()
        while current != quote {
            if current == UInt8(ascii: "\\") {
                unescaped.append(text.slice(copiedUpTo, at - copiedUpTo))
                at += 1
                try readEscape(quote: quote)
                copiedUpTo = at
            } else if current >= 0x80 {
                try skipMultibyteCharacter()
            } else if current >= 0x20 {
                at += 1
            } else {
                throw unexpected("control character (\\u0000-\\u001F) found while parsing a string", in: "a string")
            }
        }
        let rest = text.slice(copiedUpTo, at - copiedUpTo)
        at += 1
        if copiedUpTo == start { return rest }
        unescaped.append(rest)
        return unescaped.view
    }

    private mutating func skipMultibyteCharacter() throws(CommandError) {
        var bytes = text.dropFirst(at).raw.makeIterator()
        var decoder = UTF8.ForwardParser()
        guard case .valid(let scalar) = decoder.parseScalar(from: &bytes) else {
            throw .fixed("Couldn't parse as UTF-8 string")
        }
        at += scalar.count
    }

    private mutating func readEscape(quote: UInt8) throws(CommandError) {
        if take("u") {
            let scalar = try readScalar()
            for byte in scalar.utf8 { unescaped.append(byte) }
            return
        }
        let byte: UInt8 =
            switch Unicode.Scalar(current) {
            case "\"", "\\", "/", Unicode.Scalar(quote): current
            case "b": 8
            case "f": 12
            case "n": 10
            case "r": 13
            case "t": 9
            default: throw unexpected("invalid escape", in: "a string")
            }
        unescaped.append(byte)
        at += 1
    }

    private mutating func readScalar() throws(CommandError) -> Unicode.Scalar {
        let high = try readHexadecimal()
        if let scalar = Unicode.Scalar(high) { return scalar }
        if high < 0xDC00 {
            guard take("\\"), take("u") else { throw unexpected("unexpected end of hex escape", in: "a string") }
            let low = try readHexadecimal()
            if 0xDC00..<0xE000 ~= low, let scalar = Unicode.Scalar(0x10000 + (high - 0xD800) << 10 + (low - 0xDC00)) {
                return scalar
            }
        }
        throw error("lone leading surrogate in hex escape", end: at)
    }

    private mutating func readHexadecimal() throws(CommandError) -> UInt32 {
        var value: UInt32 = 0
        for _ in 0..<4 {
            let letter = asciiLowercased(current) &- 97
            guard current &- 48 < 10 || letter < 6 else { throw unexpected("invalid escape", in: "a string") }
            value = value << 4 | UInt32(letter < 6 ? letter + 10 : current - 48)
            at += 1
        }
        return value
    }
}
