/// Reads an expression by precedence climbing.
import A2Base

struct ExpressionParser {
    private var rest: ArraySlice<UInt8>
    private var operandCount = 0

    /// This limit also bounds the depth of the recursion, here and in the evaluation.
    private static var operandCountMax: Int { 128 }

    /// Properties are resolved to slots of `layout`. A field of the schema that has no slot yet is added to it.
    static func parse(_ text: [UInt8], _ layout: inout RowLayout) throws(SearchError) -> Expression {
        var parser = ExpressionParser(rest: text[...])
        let expression = try parser.expression(above: 0, &layout)
        guard parser.rest.allSatisfy(\.isSpace) else { throw parser.syntaxError }
        return expression
    }

    private var syntaxError: SearchError {
        SearchError("Syntax error at offset \(rest.startIndex) near '\(Array(rest.prefix(16)).shown)'")
    }

    private mutating func isAt(_ text: String) -> Bool {
        rest = rest.drop(while: \.isSpace)
        return rest.starts(with: text.utf8)
    }

    private mutating func skip(_ text: String) -> Bool {
        guard isAt(text) else { return false }
        rest = rest.dropFirst(text.utf8.count)
        return true
    }

    private mutating func take(while belongs: (UInt8) -> Bool) -> [UInt8] {
        let taken = rest.prefix(while: belongs)
        rest = rest.dropFirst(taken.count)
        return Array(taken)
    }

    private mutating func expression(above precedence: Int, _ layout: inout RowLayout) throws(SearchError) -> Expression
    {
        var left = try operand(&layout)
        while let next = Expression.Operator.allCases.first(where: { isAt($0.rawValue) }), next.precedence > precedence
        {
            _ = skip(next.rawValue)
            // Only powers group from the right.
            left = .binary(left, next, try expression(above: next.precedence - (next == .power ? 1 : 0), &layout))
        }
        return left
    }

    private mutating func operand(_ layout: inout RowLayout) throws(SearchError) -> Expression {
        operandCount += 1
        guard operandCount <= Self.operandCountMax else {
            throw SearchError("ERR an expression has more than \(Self.operandCountMax) operands")
        }
        if skip("!") { return .not(try operand(&layout)) }
        if skip("-") { return .binary(.constant(.number(0)), .minus, try operand(&layout)) }
        if skip("+") { return try operand(&layout) }
        if skip("(") {
            let inner = try expression(above: 0, &layout)
            guard skip(")") else { throw syntaxError }
            return inner
        }
        if skip("@") {
            let name = take(while: \.isWordByte)
            return .property(slot: try layout.slot(of: name), name: name)
        }
        if isAt("\"") || isAt("'") { return try string() }
        var word = take { $0.isWordByte || $0 == UInt8(ascii: ".") }
        if word.first?.isDigit == true, word.last.map(asciiLowercased) == UInt8(ascii: "e"), let sign = rest.popFirst()
        {
            word += [sign] + take(while: \.isDigit)
        }
        if let number = word.number { return .constant(.number(number)) }
        if word.keyword == "NULL" { return .constant(.null) }
        guard !word.isEmpty, skip("(") else { throw syntaxError }
        return try call(of: word.lowercased.shown, &layout)
    }

    private mutating func string() throws(SearchError) -> Expression {
        let quote = rest.removeFirst()
        var text: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == quote { return .constant(.text(text)) }
            text.append(byte == UInt8(ascii: "\\") ? rest.popFirst() ?? byte : byte)
        }
        throw syntaxError
    }

    private mutating func call(of name: String, _ layout: inout RowLayout) throws(SearchError) -> Expression {
        let function = Function(rawValue: name)
        guard function != nil || name == "exists" else { throw .declined("the function \(name)") }
        var arguments: [Expression] = []
        repeat { arguments.append(try expression(above: 0, &layout)) } while skip(",")
        guard skip(")") else { throw syntaxError }
        if let function, function.argumentCounts ~= arguments.count { return .call(function, arguments) }
        guard function == nil, arguments.count == 1, case .property(let slot, _) = arguments[0] else {
            throw SearchError("Invalid arguments for function '\(name)'")
        }
        return .exists(slot: slot)
    }
}
