/// The documents of /stats and /config: one flat object each, in which numbers are numbers.
import A2Base
import A2Options
import A2RESP

enum ServerReports {
    static func statistics(_ info: ReplyValue) -> JSONValue {
        let fields = text(info).split(whereSeparator: \.isNewline).map { $0.split(separator: ":", maxSplits: 1) }
        return .object(fields.filter { $0.count == 2 }.map { JSONValue.Member(String($0[0]), value(String($0[1]))) })
    }

    static func configuration(_ parameters: ReplyValue) -> JSONValue {
        guard case .array(let flat) = parameters else { return [:] }
        return .object(
            stride(from: 0, to: flat.count - 1, by: 2).compactMap { index in
                let name = text(flat[index])
                let shown = text(flat[index + 1])
                guard let row = OptionTable.row(named: name), row.name == name, !row.isRedacted else { return nil }
                if case .integer(let number)? = try? row.parse(shown) { return JSONValue.Member(name, .number(number)) }
                return JSONValue.Member(name, row.kind == .flag ? .boolean(shown == "yes") : .text(shown))
            })
    }

    private static func text(_ reply: ReplyValue) -> String {
        if case .bulk(let bytes) = reply { String(decoding: bytes, as: UTF8.self) } else { "" }
    }

    private static func value(_ text: String) -> JSONValue {
        text.withBytes { $0.canonicalInteger }.map { .integer($0) } ?? .text(text)
    }
}
