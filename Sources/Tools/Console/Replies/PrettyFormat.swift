/// Human-readable replies, formatted according to the command, in either protocol. An unexpected shape falls back to
/// the typed format, which shows everything.
import A2Options
import A2RESP
import A2RESPClient

struct PrettyFormat {
    let output: Output
    let style: ReplyStyle

    private var table: TableFormat { TableFormat(output: output, style: style, isLight: true) }

    /// Writes the reply to the command `words`. Returns false, having written nothing, if there is no special format
    /// for it.
    func write(_ reply: ReplyValue, of words: [[UInt8]], _ catalog: Catalog) -> Bool {
        let upper = words.map { String(decoding: $0.prefix(32), as: UTF8.self).uppercased() }
        if let error = reply.errorText {
            ReplyFormat.pretty.write(reply, to: output, style: style)
            if let advice = Self.advice(on: error, upper, catalog) {
                write([ViewLine(advice, .dim)].wrapped(style.view))
            }
            return true
        }
        if case .simple = reply { return false }
        let name = catalog.find(upper)?.entry.name ?? upper.first ?? ""
        if let bytes = reply.bytes { return text(bytes, of: name) }
        let options = upper.dropFirst(2)
        switch name {
        case "HGETALL": return pairs(reply, "field", "value")
        case "HRANDFIELD" where options.contains("WITHVALUES"): return pairs(reply, "field", "value")
        case "CONFIG GET", "XINFO STREAM": return pairs(reply, "name", "value")
        case "ZPOPMIN", "ZPOPMAX": return pairs(reply, "member", "score")
        case _ where name.hasPrefix("Z") && name != "ZMSCORE" && options.contains("WITHSCORES"):
            return pairs(reply, "member", "score")
        case "XRANGE", "XREVRANGE", "XCLAIM": return entries(reply)
        case "FT.SEARCH" where options.allSatisfy { !["NOCONTENT", "WITHSCORES", "WITHSORTKEYS"].contains($0) }:
            return results(reply, hasKeys: true)
        case "FT.AGGREGATE": return results(reply, hasKeys: false)
        case "XREAD", "XREADGROUP": return streams(reply)
        case "XPENDING" where words.count == 3: return pendingSummary(reply)
        case "XPENDING": return rows(reply, ["id", "consumer", "idle-ms", "deliveries"])
        case "XINFO GROUPS", "XINFO CONSUMERS", "A2.PEERS", "A2.EVENTS", "A2.HISTORY", "ACL LOG": return records(reply)
        default:
            guard case .map = reply.plain else { return false }
            return pairs(reply, "name", "value")
        }
    }

    private func write(_ lines: [ViewLine]) { output.append(painted: lines.written(style.view)) }

    private static func advice(on error: String, _ words: [String], _ catalog: Catalog) -> String? {
        func near(_ word: String, _ names: [String]) -> String? {
            nearestWord(to: word, among: names.map { $0.lowercased() })?.uppercased()
        }
        guard let name = words.first else { return nil }
        let error = error.lowercased()
        if error.hasPrefix("err unknown command") {
            if ColonCommand.names.contains(name.lowercased()) { return "did you mean :\(name.lowercased())?" }
            if let absence = CommandHelp.absence(of: name) { return absence }
            return near(name, catalog.names.filter { $0 != name }).map { "did you mean \($0)?" }
        }
        if error.hasPrefix("err unknown subcommand"), words.count > 1 {
            return near(words[1], catalog.subcommands(of: name)).map { "did you mean \(name) \($0)?" }
        }
        if error.hasPrefix("wrongtype") { return ":show KEY reads a key of every type" }
        guard error.hasPrefix("err wrong number of arguments") || error == "err syntax error" else { return nil }
        return catalog.find(words).map {
            let subcommands = catalog.subcommands(of: $0.entry.name).joined(separator: " | ")
            return ViewText.plain("\($0.entry.name) \($0.entry.syntax)\(subcommands)")
        }
    }

    // MARK: Text

    private func text(_ bytes: [UInt8], of command: String) -> Bool {
        switch command {
        case "INFO", "CLUSTER INFO":
            for section in InfoText(String(decoding: bytes, as: UTF8.self)).sections where !section.fields.isEmpty {
                if !section.name.isEmpty { write([ViewLine(ViewText.plain(section.name), .strong)]) }
                fields(section.fields.map { (ViewText.plain($0.name), ViewText.plain($0.value)) })
            }
        case "CLIENT INFO": fields(ClientReading.list(bytes).first?.fields ?? [])
        case "CLIENT LIST":
            let list = ClientReading.list(bytes)
            if list.isEmpty { return false }
            write(ClientReading.table(list).lines(style.view) + [ViewLine("CLIENT LIST | cat shows every field", .dim)])
        default:
            guard let text = IndentedJSON.text(bytes, style) else { return false }
            output.append(painted: text + "\n")
        }
        return true
    }

    /// As many name and value columns as fit the screen. Long values are printed in full below.
    private func fields(_ fields: [(name: String, value: String)]) {
        let parts = fields.map { InfoText.parts(of: $0.value) }
        if let names = parts.first?.map(\.name), !names.isEmpty, parts.allSatisfy({ $0.map(\.name) == names }) {
            return table.rows([""] + names, zip(fields, parts).map { [$0.name] + $1.map(\.value) })
        }
        let nameWidth = (fields.map { ViewText.width($0.name) }.max() ?? 0) + 2
        let lines = fields.map {
            // Without the dots a value seems to belong to the name at its right.
            let dots = String(repeating: ".", count: nameWidth - 2 - ViewText.width($0.name))
            return ViewLine([ViewCell($0.name, .name), ViewCell(" \(dots) ", .dim), ViewCell($0.value)])
        }
        let short = lines.filter { $0.width <= nameWidth + 16 }
        let width = (short.map(\.width).max() ?? 0) + 3
        let columns = (style.view.width + 3) / width
        var shown = lines
        if columns > 1, !short.isEmpty {
            let height = (short.count + columns - 1) / columns
            shown = (0..<columns).reduce([]) {
                $0.beside(Array(short.dropFirst($1 * height).prefix(height)), width: $1 * width)
            }
            shown += lines.filter { $0.width > nameWidth + 16 }
        }
        output.append(painted: shown.written(ViewStyle(width: .max, usesColour: style.usesColor)))
    }

    // MARK: Collections

    /// The pairs in a map, a flat list, or a list of pairs; nil for any other reply.
    static func pairs(of reply: ReplyValue) -> [ReplyPair]? {
        guard let elements = reply.elements, elements.first?.elements != nil else { return reply.entries }
        let pairs = elements.compactMap { $0.elements?.count == 2 ? $0.entries?.first : nil }
        return pairs.count == elements.count ? pairs : nil
    }

    func pairs(_ reply: ReplyValue, _ name: String, _ value: String) -> Bool {
        guard let pairs = Self.pairs(of: reply), !pairs.isEmpty, pairs.allSatisfy({ Self.fitsCell($0.value) }) else {
            return false
        }
        table.rows([name, value], pairs.map { [table.cell($0.key), table.cell($0.value)] })
        return true
    }

    private static func fitsCell(_ value: ReplyValue, depth: Int = 2) -> Bool {
        if case .map = value.plain { return false }
        return value.elements.map { depth > 0 && $0.allSatisfy { fitsCell($0, depth: depth - 1) } } ?? true
    }

    private func rows(_ reply: ReplyValue, _ head: [String]) -> Bool {
        guard let rows = reply.elements, !rows.isEmpty, rows.allSatisfy({ $0.elements?.count == head.count }) else {
            return false
        }
        table.rows(head, rows.map { ($0.elements ?? []).map(table.cell) })
        return true
    }

    private func records(_ reply: ReplyValue) -> Bool {
        guard let rows = reply.elements, !rows.isEmpty, rows.allSatisfy({ $0.entries != nil }) else { return false }
        table.write(.array(rows.map { .map($0.entries ?? []) }))
        return true
    }

    /// The rows of a search or an aggregation, with a column for each field.
    private func results(_ reply: ReplyValue, hasKeys: Bool) -> Bool {
        var total = reply.elements?.first?.integer
        var parts = Array(reply.elements?.dropFirst() ?? [])
        if case .map = reply.plain {
            total = reply["total_results"]?.integer
            parts = (reply["results"]?.elements ?? []).flatMap {
                [$0["id"], $0["extra_attributes"]].compactMap(\.self)
            }
        }
        guard let total, !parts.isEmpty else { return false }
        let hits = stride(from: 1, to: parts.count, by: 2).map { ReplyValue.array([parts[$0 - 1], parts[$0]]) }
        guard hasKeys ? parts[parts.count - 1].entries != nil && entries(.array(hits)) : records(.array(parts)) else {
            return false
        }
        write([ViewLine("\(hasKeys ? hits.count : parts.count) of \(total)", .dim)])
        return true
    }

    // MARK: Streams

    /// Prints stream entries with a column for each field, or with all fields in one column if they have over 32 names
    /// or repeat one. Returns false if nothing was printed.
    func entries(_ reply: ReplyValue) -> Bool {
        guard reply.elements?.first?.elements != nil, let pairs = Self.pairs(of: reply) else { return false }
        let fields = pairs.map {
            ($0.value.entries ?? []).map { (name: table.cell($0.key), value: table.cell($0.value)) }
        }
        var seen: Set<String> = []
        let names = fields.joined().map(\.name).filter { seen.insert($0).inserted }
        guard names.count <= 32, fields.allSatisfy({ !$0.isEmpty && Set($0.map(\.name)).count == $0.count }) else {
            return rows(reply, ["id", "fields"])
        }
        table.rows(
            ["id"] + names,
            zip(pairs, fields).map { entry, own in
                [table.cell(entry.key)] + names.map { name in own.first { $0.name == name }?.value ?? "" }
            })
        return true
    }

    private func streams(_ reply: ReplyValue) -> Bool {
        guard let streams = Self.pairs(of: reply), !streams.isEmpty else { return false }
        for stream in streams {
            write([ViewLine(table.cell(stream.key), .strong)])
            if !entries(stream.value) { ReplyFormat.pretty.write(stream.value, to: output, style: style) }
        }
        return true
    }

    private func pendingSummary(_ reply: ReplyValue) -> Bool {
        guard let parts = reply.elements, parts.count == 4, let count = parts[0].integer else { return false }
        output.append(
            "\(count) pending" + (count > 0 ? ", from \(table.cell(parts[1])) to \(table.cell(parts[2]))\n" : "\n"))
        _ = pairs(parts[3], "consumer", "pending")
        return true
    }
}
