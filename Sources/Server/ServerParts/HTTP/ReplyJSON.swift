/// Replies of RESP2 as JSON, in the form of Upstash's REST API.
import A2Base
import A2RESP

public struct ReplyJSON {
    /// Whether strings are sent in base64, as `Upstash-Encoding: base64` asks. Otherwise invalid UTF-8 becomes U+FFFD.
    let usesBase64: Bool

    public init(usesBase64: Bool = false) { self.usesBase64 = usesBase64 }

    /// {"result":…} or {"error":…}.
    public func outcome(_ reply: ReplyValue) -> [UInt8] { Array(result(reply).text.utf8) }

    func outcomes(_ replies: [ReplyValue]) -> [UInt8] { Array(JSONValue.list(replies.map(result)).text.utf8) }

    private func result(_ reply: ReplyValue) -> JSONValue {
        if case .error = reply { value(reply) } else { ["result": value(reply)] }
    }

    func value(_ reply: ReplyValue) -> JSONValue {
        switch reply {
        case .error(let text): ["error": .text(String(decoding: text, as: UTF8.self))]
        case .integer(let number): .integer(number)
        case .simple(let text) where text.elementsEqual("OK".utf8): .text("OK")
        case .simple(let text), .bulk(let text):
            .text(usesBase64 ? text.withView(Base64.encoded) : String(decoding: text, as: UTF8.self))
        case .array(let elements): .list(elements.map(value))
        default: .null
        }
    }
}
