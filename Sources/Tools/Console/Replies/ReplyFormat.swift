/// Reply formats: redis-cli's standard, raw and CSV formats exactly, plus JSON and tables.
import A2Base
import A2OS
import A2RESP
import A2RESPClient

enum ReplyFormat: String, Sendable, CaseIterable {
    /// `PrettyFormat` if it handles the reply; else as `typed`, with readable UTF-8.
    case pretty
    /// redis-cli's format on a terminal: quoted strings, numbered elements, and types such as "(integer)".
    case typed
    case raw, json, csv, table

    /// Prints one reply and the end of its line.
    func write(
        _ reply: ReplyValue, to output: Output, style: ReplyStyle = ReplyStyle(),
        delimiters: ReplyDelimiters = ReplyDelimiters()
    ) {
        switch self {
        case .typed, .pretty:
            TypedFormat(output: output, style: style, showsUTF8: self == .pretty && style.isUnicode).write(
                reply, indent: "")
        case .raw:
            RawFormat(output: output, delimiter: delimiters.elements, pairDelimiter: delimiters.pairs).write(reply)
            output.append(raw: delimiters.replies)
        case .csv:
            CSVFormat(output: output).write(reply)
            output.append(0x0A)
        case .json:
            JSONFormat(output: output).write(reply)
            output.append(0x0A)
        case .table: TableFormat(output: output, style: style).write(reply)
        }
    }
}

/// The separators of the raw format.
struct ReplyDelimiters: Sendable {
    var elements: [UInt8] = [0x0A]
    /// Between a key and its value. redis-cli -3 uses a blank; without -3 it sees no maps, and scripts written for it
    /// expect one element per line.
    var pairs: [UInt8] = [0x0A]
    var replies: [UInt8] = [0x0A]
}

struct ReplyStyle: Sendable {
    var usesColor = false
    var width = 80
    /// On a terminal, wide output is wrapped for readability.
    var isTerminal = false
    var isUnicode = true

    var view: ViewStyle { ViewStyle(width: isTerminal ? width : 200, usesColour: usesColor, isUnicode: isUnicode) }

    func paint(_ text: String, _ tone: ViewTone) -> String {
        (usesColor ? tone : .plain).paint(ControlCharacters.escaped(text))
    }

    func error(_ text: String) -> String {
        let escaped = ControlCharacters.escaped(text)
        return usesColor ? "\u{1B}[31m\(escaped)\u{1B}[0m" : escaped
    }

    /// Faint, and not grey: bright black is the background in some colour schemes, Solarized Dark among them.
    func dim(_ text: String) -> String { paint(text, .dim) }
}

private struct TypedFormat {
    let output: Output
    let style: ReplyStyle
    let showsUTF8: Bool

    func write(_ reply: ReplyValue, indent: String, endsLine: Bool = true) {
        switch reply {
        case .simple(let text): output.append(text)
        case .error(let text):
            output.append(painted: style.error("(error) " + String(decoding: text, as: UTF8.self)))
        case .integer(let number): output.append("(integer) \(number)")
        case .bulk(let bytes): output.append(showsUTF8 ? ViewText.quoted(bytes) : Quoting.quoted(bytes))
        case .verbatim(_, let text): output.append(text)
        case .null, .nullArray: output.append(painted: style.dim("(nil)"))
        case .double(let number):
            output.append("(double) ")
            output.append(doubleText(number))
        case .boolean(let value): output.append(value ? "(true)" : "(false)")
        case .bigNumber(let digits):
            output.append("(big number) ")
            output.append(digits)
        case .array(let elements): return list(elements, sign: ")", kind: "array", indent: indent, endsLine: endsLine)
        case .set(let elements): return list(elements, sign: "~", kind: "set", indent: indent, endsLine: endsLine)
        case .push(let elements): return list(elements, sign: ")", kind: "push", indent: indent, endsLine: endsLine)
        case .map(let pairs): return map(pairs, indent, endsLine)
        case .attributed(_, let value): return write(value, indent: indent, endsLine: endsLine)
        }
        if endsLine { output.append(0x0A) }
    }

    private func list(
        _ elements: [ReplyValue], sign: String, kind: String, indent: String, endsLine: Bool
    ) {
        if elements.isEmpty { return empty(kind, endsLine) }
        let digits = String(elements.count).utf8.count
        let deeper = indent + String(repeating: " ", count: digits + 2)
        for (index, element) in elements.enumerated() {
            if output.isStopped { return }
            number(index, digits: digits, sign: sign, indent: indent)
            write(element, indent: deeper, endsLine: endsLine || index + 1 < elements.count)
        }
    }

    private func map(_ pairs: [ReplyPair], _ indent: String, _ endsLine: Bool) {
        if pairs.isEmpty { return empty("hash", endsLine) }
        let digits = String(pairs.count).utf8.count
        let deeper = indent + String(repeating: " ", count: digits + 2)
        for (index, pair) in pairs.enumerated() {
            if output.isStopped { return }
            number(index, digits: digits, sign: "#", indent: indent)
            write(pair.key, indent: deeper, endsLine: false)
            // A multi-line value starts below its key.
            output.append(" => " + (isLong(pair.value) ? "\n" + deeper : ""))
            write(pair.value, indent: deeper, endsLine: endsLine || index + 1 < pairs.count)
        }
    }

    private func isLong(_ value: ReplyValue) -> Bool {
        if case .map(let pairs) = value.plain { return pairs.count > 1 }
        return value.elements.map { $0.count > 1 } ?? false
    }

    private func empty(_ kind: String, _ endsLine: Bool) {
        output.append("(empty \(kind))" + (endsLine ? "\n" : ""))
    }

    /// The first element shares its parent's line.
    private func number(_ index: Int, digits: Int, sign: String, indent: String) {
        let text = String(index + 1)
        let padding = String(repeating: " ", count: max(digits - text.utf8.count, 0))
        output.append((index == 0 ? "" : indent) + padding + text + sign + " ")
    }
}

private struct RawFormat {
    let output: Output
    let delimiter: [UInt8]
    let pairDelimiter: [UInt8]

    func write(_ reply: ReplyValue) {
        switch reply {
        case .null, .nullArray: break
        case .error(let text):
            output.append(raw: text)
            output.append(0x0A)
        case .boolean(let value): output.append(value ? "(true)" : "(false)")
        case .array(let elements), .set(let elements), .push(let elements):
            for (index, element) in elements.enumerated() {
                if output.isStopped { return }
                if index > 0 { output.append(raw: delimiter) }
                write(element)
            }
        case .map(let pairs):
            for (index, pair) in pairs.enumerated() {
                if output.isStopped { return }
                if index > 0 { output.append(raw: delimiter) }
                write(pair.key)
                output.append(raw: pairDelimiter)
                write(pair.value)
            }
        case .attributed(_, let value): write(value)
        default: output.append(raw: reply.bytes ?? [])
        }
    }
}

private struct CSVFormat {
    let output: Output

    func write(_ reply: ReplyValue) {
        switch reply {
        case .null, .nullArray: output.append("NULL")
        case .error(let text): output.append("ERROR," + Quoting.quoted(text))
        case .simple(let text), .bulk(let text), .verbatim(_, let text): output.append(Quoting.quoted(text))
        case .boolean(let value): output.append(value ? "true" : "false")
        case .array(let elements), .set(let elements), .push(let elements): list(elements)
        case .map(let pairs): list(pairs.flatMap { [$0.key, $0.value] })
        case .attributed(_, let value): write(value)
        default: output.append(reply.bytes ?? [])
        }
    }

    private func list(_ elements: [ReplyValue]) {
        for (index, element) in elements.enumerated() {
            if output.isStopped { return }
            if index > 0 { output.append(UInt8(ascii: ",")) }
            write(element)
        }
    }
}
