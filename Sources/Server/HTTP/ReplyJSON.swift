/// Replies of RESP2 as JSON, in the form of Upstash's REST API.
import Base
import RESP

struct ReplyJSON {
    /// `Upstash-Encoding: base64`. Without it, bytes that are no UTF-8 become U+FFFD.
    var usesBase64 = false

    /// {"result":…} or {"error":…}.
    func outcome(_ reply: ReplyValue) -> [UInt8] {
        if case .error = reply { return value(reply) }
        return "{\"result\":".utf8 + value(reply) + "}".utf8
    }

    func outcomes(_ replies: [ReplyValue]) -> [UInt8] { Self.list(replies.map(outcome)) }

    func value(_ reply: ReplyValue) -> [UInt8] {
        switch reply {
        case .error(let text): "{\"error\":".utf8 + Self.string(text) + "}".utf8
        case .integer(let number): Array(String(number).utf8)
        case .simple(let text) where text.elementsEqual("OK".utf8): Self.string(text)
        case .simple(let text), .bulk(let text):
            Self.string(usesBase64 ? Array(text.withView(Base64.encoded).utf8) : text)
        case .array(let elements): Self.list(elements.map(value))
        default: Array("null".utf8)
        }
    }

    private static func list(_ elements: [[UInt8]]) -> [UInt8] {
        "[".utf8 + Array(elements.joined(separator: ",".utf8)) + "]".utf8
    }

    private static func string(_ bytes: [UInt8]) -> [UInt8] {
        let (quote, backslash) = (UInt8(ascii: "\""), UInt8(ascii: "\\"))
        var text = [quote]
        text.reserveCapacity(bytes.count + 16)
        for byte in String(decoding: bytes, as: UTF8.self).utf8 {
            if byte == quote || byte == backslash { text.append(backslash) }
            if byte < 32 { text += "\\u00\([byte].hexadecimal)".utf8 } else { text.append(byte) }
        }
        text.append(quote)
        return text
    }
}
