/// Parses a JSONPath. Unlike RFC 9535, it accepts a dot before a bracket and more punctuation in a name, as Redis does.
import A2Base
import A2NodeParts

struct PathParser {
    private typealias Selector = DocumentPath.Selector
    private typealias Filter = DocumentPath.Filter

    private let text: ByteView
    /// The current offset in `text`. Parsing starts after the `$`.
    private var at = 1
    private var depth = 0

    private static var bytesMax: Int { 64 << 10 }
    /// The deepest nesting of filters and parentheses.
    private static var depthMax: Int { 16 }
    private static var signs: ByteView { ByteView(".[]()*?,'\"<>=!&|") }

    private init(_ text: ByteView) { self.text = text }

    static func segments(of text: ByteView) throws(CommandError) -> [DocumentPath.Segment] {
        guard text.count <= bytesMax else { throw .built("ERR a path may have at most \(bytesMax) bytes") }
        var parser = PathParser(text)
        let segments = try parser.readSegments()
        guard parser.at == text.count else { throw parser.expected("'.' or '['") }
        return segments
    }

    /// The byte at the current position; 0 at the end, which no caller accepts.
    private var current: Unicode.Scalar { Unicode.Scalar(at < text.count ? text[at] : 0) }

    private mutating func take(_ sign: StaticString) -> Bool {
        guard text.dropFirst(at).raw.starts(with: ByteView(sign).raw) else { return false }
        at += sign.utf8CodeUnitCount
        return true
    }

    private mutating func skipSpace() {
        while current == " " || current == "\t" || current == "\n" || current == "\r" { at += 1 }
    }

    /// Skips white space, consumes `sign` if it follows, and skips white space again. Returns whether `sign` followed.
    private mutating func takeSpaced(_ sign: StaticString) -> Bool {
        skipSpace()
        defer { skipSpace() }
        return take(sign)
    }

    private func expected(_ what: String) -> CommandError {
        .quoting("ERR invalid path '", text, "': expected \(what) at position \(at)")
    }

    // MARK: segments

    private mutating func readSegments() throws(CommandError) -> [DocumentPath.Segment] {
        var segments: [DocumentPath.Segment] = []
        while current == "." || current == "[" {
            let descends = take("..")
            if !descends { _ = take(".") }
            let selectors: [Selector] =
                if take("[") { try readSelectors() } else { [take("*") ? .wildcard : .name(try readName())] }
            segments.append(DocumentPath.Segment(descends: descends, selectors: selectors))
        }
        return segments
    }

    private mutating func readName() throws(CommandError) -> [UInt8] {
        let start = at
        while current > " ", Self.signs.firstIndex(of: text[at]) == nil { at += 1 }
        let name = text.slice(start, at - start)
        guard !name.isEmpty else { throw expected("a name") }
        guard current != "(" else { throw .quoting("ERR the path function '", name, "' is not supported") }
        return name.array
    }

    private mutating func readSelectors() throws(CommandError) -> [Selector] {
        var selectors: [Selector] = []
        skipSpace()
        repeat { selectors.append(try readSelector()) } while takeSpaced(",")
        guard take("]") else { throw expected("',' or ']'") }
        return selectors
    }

    private mutating func readSelector() throws(CommandError) -> Selector {
        if take("*") { return .wildcard }
        if take("?") { return .filter(try readFilter()) }
        if current == "\"" || current == "'" { return .name(try readString()) }
        let start = try readInteger()
        guard takeSpaced(":") else {
            guard let start else { throw expected("a name in quotes, an index, a slice, '*' or a filter") }
            return .index(start)
        }
        let end = try readInteger()
        let step = takeSpaced(":") ? try readInteger() : nil
        return .slice(start: start, end: end, step: step ?? 1)
    }

    /// Nil if no integer follows. The allowed range is that of the RFC, in which no arithmetic on indexes overflows.
    private mutating func readInteger() throws(CommandError) -> Int? {
        let start = at
        _ = take("-")
        while "0"..."9" ~= current { at += 1 }
        if at == start { return nil }
        guard let integer = Int(text.slice(start, at - start).string), integer.magnitude < 1 << 53 else {
            throw expected("an index")
        }
        return integer
    }

    private mutating func readString() throws(CommandError) -> [UInt8] {
        var parser = DocumentParser(text.dropFirst(at), capacity: 16)
        guard let string = try? parser.readString().array else { throw expected("a valid string") }
        at += parser.at
        return string
    }

    // MARK: filters

    private mutating func readFilter() throws(CommandError) -> Filter {
        depth += 1
        defer { depth -= 1 }
        guard depth <= Self.depthMax else { throw expected("fewer nested filters") }
        var alternatives: [Filter] = []
        repeat {
            var conditions: [Filter] = []
            repeat { conditions.append(try readCondition()) } while takeSpaced("&&")
            alternatives.append(.allOf(conditions))
        } while takeSpaced("||")
        return .anyOf(alternatives)
    }

    private mutating func readCondition() throws(CommandError) -> Filter {
        let isNegated = takeSpaced("!")
        let condition: Filter
        if take("(") {
            condition = try readFilter()
            guard take(")") else { throw expected("')'") }
        } else {
            let left = try readOperand()
            if takeSpaced("=~") { throw .fixed("ERR the path operator '=~' is not supported") }
            if let comparison = readComparison() {
                condition = .comparison(left, comparison, try readOperand())
            } else {
                condition = .exists(left)
            }
        }
        return isNegated ? .not(condition) : condition
    }

    private mutating func readComparison() -> DocumentPath.Comparison? {
        if takeSpaced("==") { return .equal }
        if takeSpaced("!=") { return .notEqual }
        if takeSpaced("<=") { return .lessOrEqual }
        if takeSpaced(">=") { return .greaterOrEqual }
        if takeSpaced("<") { return .less }
        return takeSpaced(">") ? .greater : nil
    }

    private mutating func readOperand() throws(CommandError) -> DocumentPath.Operand {
        if take("@") { return .current(try readSegments()) }
        if take("$") { return .root(try readSegments()) }
        if current == "\"" || current == "'" {
            var builder = PackedBuilder(capacity: 32)
            try readString().withView { builder.append(.string, $0) }
            return .literal(builder.array)
        }
        var parser = DocumentParser(text.dropFirst(at), capacity: 32)
        guard (try? parser.readValue(depth: 0)) != nil else {
            let problem = expected("'@', '$' or a value")
            // A name in this place may be that of a function, which has an error of its own.
            if "a"..."z" ~= current { _ = try readName() }
            throw problem
        }
        at += parser.at
        return .literal(parser.builder.array)
    }
}
