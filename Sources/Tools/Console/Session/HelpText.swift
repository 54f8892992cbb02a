/// `help`, `help COMMAND`, `help @GROUP` and `help :COMMAND`, based on the server's command docs.
import A2OS
import A2Options

enum HelpText {
    static func text(_ topic: [String], _ catalog: Catalog, _ style: ReplyStyle) -> String {
        guard var first = topic.first else {
            let demo = Demo.commands.isEmpty ? "" : "Demo: " + Demo.commands.map(\.usage).joined(separator: "  ") + "\n"
            return HelpOverview.lines(style.view).written(style.view) + demo
        }
        if first.lowercased() == "lines" { return lines(catalog, width: max(style.width, 40)) }
        var also = ""
        if topic.count == 1, ColonCommand.names.contains(first) {
            if catalog.find([first]) == nil { first = ":" + first } else { also = text([":" + first], catalog, style) }
        }
        if first.hasPrefix("@") {
            let group = String(first.dropFirst()).lowercased()
            let rows = catalog.entries.values.filter { $0.group == group }.sorted { $0.name < $1.name }
            return rows.isEmpty
                ? style.paint("There is no group '\(first)'. \(groups(catalog))\n", .plain)
                : rows.map { entry($0, style, isShort: true) }.joined()
        }
        if first.hasPrefix(":") {
            let rows = colonRows.filter { $0.usage.split(separator: " ").first.map(String.init) == first.lowercased() }
            return rows.isEmpty
                ? "There is no '\(first)'. Try help.\n"
                : rows.map { "\n  \($0.usage)\n" + wrapped($0.summary, indent: 2, width: max(style.width, 40)) }
                    .joined()
        }
        let name = topic.joined(separator: " ").uppercased()
        var rows = catalog.entries.values.filter { $0.name == name || $0.name.hasPrefix(name + " ") }
        if rows.isEmpty { rows = catalog.entries.values.filter { $0.name.hasPrefix(name) } }
        if rows.isEmpty { return "There is no command '\(name)'. Try help.\n" }
        let sorted = rows.sorted { $0.name < $1.name }
        return sorted.map { entry($0, style, isShort: rows.count > 1) }.joined() + also
    }

    private static func entry(_ entry: Catalog.Entry, _ style: ReplyStyle, isShort: Bool) -> String {
        let width = max(style.width, 40)
        let usage = wrapped("\(entry.name) \(entry.syntax)", indent: 2, width: width)
        var text =
            "\n  " + style.paint(entry.name, .plain)
            + style.dim(String(usage.dropFirst(2 + entry.name.count).dropLast())) + "\n"
        func line(_ label: String, _ value: String) {
            if !value.isEmpty { text += wrapped("\(label): \(value)", indent: 2, width: width) }
        }
        line("summary", entry.summary)
        if isShort { return text }
        let notes = OptionNotes.all(of: entry)
        let column = (notes.map(\.option.count).max() ?? 0) + 6
        for note in notes {
            text +=
                "    " + ViewText.padded(note.option, to: column - 4)
                + wrapped(note.text, indent: column, width: width).dropFirst(column)
        }
        line("since", entry.since)
        line("group", entry.group)
        line("complexity", entry.complexity)
        line("in two regions at once", entry.conflict)
        return text + "\n"
    }

    private static var colonRows: [(usage: String, summary: String)] {
        ColonCommand.all.map { ($0.row.usage, $0.row.summary) }
            + ColonViews.help + Demo.commands.map { ($0.usage, $0.summary) }
    }

    private static func lines(_ catalog: Catalog, width: Int) -> String {
        (ConsoleCommand.lineNotes + [groups(catalog)]).map { wrapped($0, indent: 0, width: width) }.joined()
    }

    private static func groups(_ catalog: Catalog) -> String {
        "Groups: " + catalog.groups.map { "@" + $0 }.joined(separator: " ")
    }

    static func wrapped(_ text: String, indent: Int, width: Int) -> String {
        let margin = String(repeating: " ", count: indent)
        var lines = ""
        var line = margin
        for word in ControlCharacters.escaped(text).split(separator: " ") {
            if line.count > indent, line.count + 1 + word.count > width {
                lines += line + "\n"
                line = margin
            }
            line += (line.count > indent ? " " : "") + word
        }
        return lines + line + "\n"
    }
}
