/// Replies as JSON. Bytes that are not UTF-8 become {"b64": …}, and errors become {"error": …}.
import A2Base
import A2RESP
import A2RESPClient

struct JSONFormat {
    let output: Output

    func write(_ reply: ReplyValue) {
        var json = JSONWriter()
        write(reply, to: &json)
        output.append(json.takeBytes())
    }

    private func write(_ reply: ReplyValue, to json: inout JSONWriter) {
        // A long reply is printed in pieces, so that Ctrl-C can stop it.
        if json.bytes.count >= 16 * 1024 { output.append(json.takeBytes()) }
        switch reply {
        case .null, .nullArray: json.value(.null)
        case .integer(let number): json.value(number)
        case .double(let number) where !number.isFinite: json.value("\(number)")
        case .double(let number): json.literal(String(decoding: doubleText(number), as: UTF8.self))
        case .boolean(let value): json.value(.boolean(value))
        case .bigNumber(let digits):
            json.literal(String(decoding: digits.dropFirst(digits.first == UInt8(ascii: "+") ? 1 : 0), as: UTF8.self))
        case .simple(let bytes), .bulk(let bytes), .verbatim(_, let bytes): json.value(.bytes(bytes))
        case .error(let text): json.object { $0.field("error", text) }
        case .array(let elements), .set(let elements), .push(let elements):
            json.array { for element in elements where !output.isStopped { write(element, to: &$0) } }
        case .map(let pairs):
            json.object { json in
                for pair in pairs where !output.isStopped {
                    json.key(key(pair.key))
                    write(pair.value, to: &json)
                }
            }
        case .attributed(_, let value): write(value, to: &json)
        }
    }

    /// JSON keys are strings, so an aggregate is written as its JSON text, and other bytes are quoted.
    private func key(_ value: ReplyValue) -> String {
        guard let bytes = value.bytes else {
            let inner = Output()
            inner.capture()
            JSONFormat(output: inner).write(value)
            return String(decoding: inner.captured(), as: UTF8.self)
        }
        return String(validating: bytes, as: UTF8.self) ?? Quoting.quoted(bytes)
    }
}
