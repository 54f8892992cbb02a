/// Reads the output of `JSONWriter` one value at a time: lines, or the elements of one array. Only the current value is
/// in memory.
import A2Base
import A2ToolSupport

struct JSONInput {
    private let source: ByteSource
    private var isInArray = false
    private var isFirst = true
    private(set) var count = 0

    /// The size limit of a value: the largest string plus encoding overhead.
    private static let valueBytesMax = Limits.bulkBytesMax / 4 * 7

    init(_ source: ByteSource) { self.source = source }

    /// The next object; nil at the end.
    mutating func next() throws(ToolFailure) -> JSONObject? {
        guard let first = try skipSpace() else { return try end() }
        if isFirst, first == UInt8(ascii: "[") {
            source.consume(1)
            isInArray = true
        }
        guard var byte = try skipSpace() else { return try end() }
        if isInArray, byte == UInt8(ascii: "]") {
            source.consume(1)
            isInArray = false
            guard try skipSpace() == nil else { throw malformed("unexpected data after the array") }
            return nil
        }
        if isInArray, !isFirst {
            guard byte == UInt8(ascii: ",") else { throw malformed("expected ',' or ']'") }
            source.consume(1)
            guard let next = try skipSpace() else { return try end() }
            byte = next
        }
        isFirst = false
        guard byte == UInt8(ascii: "{") else { throw malformed("expected an object") }
        var text = ByteBuffer(capacity: 1024)
        try takeObject(into: &text)
        count += 1
        do {
            return JSONObject(try JSONReader.read(text.view.string), place: "\(source.name), object \(count)")
        } catch { throw malformed("\(error)") }
    }

    func malformed(_ what: String) -> ToolFailure {
        .corrupt("\(source.name), byte \(source.offset), object \(count + 1): \(what)")
    }

    private func end() throws(ToolFailure) -> JSONObject? {
        if isInArray { throw malformed("unterminated array") }
        return nil
    }

    private func skipSpace() throws(ToolFailure) -> UInt8? {
        while true {
            let found = try source.withBuffered { view -> (spaces: Int, byte: UInt8?) in
                var at = 0
                while at < view.count, [32, 9, 10, 13].contains(view[at]) { at += 1 }
                return (at, at < view.count ? view[at] : nil)
            }
            source.consume(found.spaces)
            if let byte = found.byte { return byte }
            if found.spaces == 0 { return nil }
        }
    }

    /// Copies up to the matching brace, ignoring braces in strings.
    private func takeObject(into text: inout ByteBuffer) throws(ToolFailure) {
        var depth = 0
        var isInString = false
        var isEscaped = false
        while true {
            var part = ByteBuffer(capacity: 0)
            let isDone = try source.withBuffered { view -> Bool in
                var at = 0
                var isDone = false
                while at < view.count, !isDone {
                    let byte = view[at]
                    at += 1
                    if isEscaped {
                        isEscaped = false
                    } else if isInString {
                        if byte == UInt8(ascii: "\\") { isEscaped = true }
                        if byte == UInt8(ascii: "\"") { isInString = false }
                    } else if byte == UInt8(ascii: "\"") {
                        isInString = true
                    } else if byte == UInt8(ascii: "{") || byte == UInt8(ascii: "[") {
                        depth += 1
                    } else if byte == UInt8(ascii: "}") || byte == UInt8(ascii: "]") {
                        depth -= 1
                        isDone = depth == 0
                    }
                }
                part.append(view.slice(0, at))
                return isDone
            }
            source.consume(part.count)
            text.append(part.view)
            if isDone { return }
            guard !part.isEmpty else { throw malformed("unterminated object") }
            guard text.count <= Self.valueBytesMax else { throw malformed("an object that is too large") }
        }
    }
}

/// Typed access to an object's members. Errors for missing or mistyped members give the location.
struct JSONObject {
    private let members: JSONValue
    let place: String

    init(_ members: JSONValue, place: String) {
        self.members = members
        self.place = place
    }

    func wrong(_ name: String, _ wanted: String) -> ToolFailure {
        .corrupt("\(place): '\(name)' is not \(wanted)")
    }

    func has(_ name: String) -> Bool { members[name] != nil }

    func text(_ name: String) throws(ToolFailure) -> String {
        guard case .text(let text)? = members[name] else { throw wrong(name, "a text") }
        return text
    }

    func integer(_ name: String) throws(ToolFailure) -> Int {
        guard case .integer(let number)? = members[name] else { throw wrong(name, "a whole number") }
        return Int(number)
    }

    func optionalInteger(_ name: String) throws(ToolFailure) -> Int? { has(name) ? try integer(name) : nil }

    func flag(_ name: String) throws(ToolFailure) -> Bool {
        switch members[name] {
        case .boolean(let flag): return flag
        case nil: return false
        default: throw wrong(name, "true or false")
        }
    }

    func bytes(_ name: String) throws(ToolFailure) -> [UInt8] {
        if let text = members[name]?.string { return Array(text.utf8) }
        guard let value = members[name], value.members.count == 1,
            let bytes = value["b64"]?.string.flatMap(Base64.decoded)
        else { throw wrong(name, #"a text or {"b64":…}"#) }
        return bytes
    }

    func object(_ name: String) throws(ToolFailure) -> JSONObject {
        guard let object = members[name].flatMap({ child($0, name) }) else { throw wrong(name, "an object") }
        return object
    }

    func objects(_ name: String) throws(ToolFailure) -> [JSONObject] {
        try list(name, of: "objects") { child($0, name) }
    }

    func integers(_ name: String) throws(ToolFailure) -> [Int] {
        try list(name, of: "numbers") { if case .integer(let number) = $0 { Int(number) } else { nil } }
    }

    func texts(_ name: String) throws(ToolFailure) -> [String] { try list(name, of: "strings") { $0.string } }

    private func child(_ value: JSONValue, _ name: String) -> JSONObject? {
        if case .object = value { JSONObject(value, place: place + ", " + name) } else { nil }
    }

    /// Empty if the member is missing.
    private func list<Element>(
        _ name: String, of kind: String, _ convert: (JSONValue) -> Element?
    ) throws(ToolFailure) -> [Element] {
        guard let value = members[name] else { return [] }
        guard case .list(let elements) = value else { throw wrong(name, "an array") }
        let converted = elements.compactMap(convert)
        guard converted.count == elements.count else { throw wrong(name, "an array of \(kind)") }
        return converted
    }
}
