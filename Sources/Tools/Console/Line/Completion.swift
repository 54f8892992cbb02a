/// Tab completions and the hint after the line, as pure functions of the line.
import A2Options
import A2RESP
import A2RESPClient

struct Completion: Equatable {
    enum Subject: Equatable {
        case command, subcommand(of: String), colonCommand, node, helpTopic
        /// The keywords in a command's syntax.
        case option(of: String)
        case key
        /// A field of this hash.
        case field(ofKey: [UInt8])
        /// The name of a search index and, below, a field of the given index.
        case index
        case indexField(ofIndex: [UInt8])
        /// A setting of the console and, below, a setting of the server.
        case setting, serverSetting
        /// A flag of a console command.
        case flag(of: String)

        /// Whether the word is a command, subcommand, option or help topic. These are case-insensitive.
        var isWordOfServer: Bool {
            switch self {
            case .command, .subcommand, .option, .helpTopic: true
            case .colonCommand, .node, .key, .field, .index, .indexField, .setting, .serverSetting, .flag: false
            }
        }
    }

    let subjects: [Subject]
    /// The word under the cursor, as typed so far.
    let word: String

    /// Determines what can be completed from the text before the cursor. Nil inside quotes.
    init?(_ before: String, catalog: Catalog) {
        guard let words = Quoting.words(of: before) else { return nil }
        var texts = words.map { String(decoding: $0, as: UTF8.self) }
        let endsWithSpace = before.last.map { $0 == " " || $0 == "\t" } ?? true
        let word = endsWithSpace ? "" : texts.popLast() ?? ""
        // Gives up on a quoted word, which is recognized by its text on the line differing from its value.
        guard endsWithSpace || before.hasSuffix(word) else { return nil }
        self.word = word
        let skipped = texts.prefix { $0.hasPrefix("@") || Int($0) != nil }.count
        texts.removeFirst(skipped)
        guard let first = texts.first else {
            subjects = word.hasPrefix(":") ? [.colonCommand] : word.hasPrefix("@") ? [.node] : [.command]
            return
        }
        switch first.lowercased() {
        case "help", "?", ":help":
            subjects =
                word.hasPrefix(":")
                ? [.colonCommand] : texts.count == 1 ? [.helpTopic] : [.subcommand(of: texts[1].uppercased())]
            return
        case ":set":
            subjects = texts.count == 1 ? [.setting] : []
            return
        case ":connect", "connect":
            subjects = [.node]
            return
        default: break
        }
        if first.hasPrefix(":") {
            subjects = word.hasPrefix("-") ? [.flag(of: first)] : [.key]
            return
        }
        var found: [Subject] = []
        if texts.count == 1, !catalog.subcommands(of: first.uppercased()).isEmpty {
            found.append(.subcommand(of: first.uppercased()))
        }
        if let (entry, _) = catalog.find(texts) {
            if entry.isKey(at: texts.count) {
                found.append(.key)
            } else if entry.name == "CONFIG GET" || entry.name == "CONFIG SET" && texts.count.isMultiple(of: 2) {
                found.append(.serverSetting)
            } else if Self.isField(after: texts, in: entry) {
                found.append(.field(ofKey: words[skipped + 1]))
            } else if entry.group == "search", entry.name != "FT.CREATE",
                Self.parts(entry.syntax).dropFirst(max(texts.count - entry.name.split(separator: " ").count, 0)).first
                    == "index"
            {
                found.append(.index)
            } else if entry.syntax.hasPrefix("index query"), word.hasPrefix("@") || texts.last?.uppercased() == "SORTBY"
            {
                found.append(.indexField(ofIndex: words[skipped + 1]))
            } else if found.isEmpty {
                found.append(.option(of: entry.name))
            }
        }
        subjects = found
    }

    /// Whether the word after `texts` names a field of the hash that is the first argument.
    private static func isField(after texts: [String], in entry: Catalog.Entry) -> Bool {
        guard entry.group == "hash", entry.syntax.contains(" field"), texts.count > 1 else { return false }
        var first = 2
        if tokens(entry.syntax).contains("FIELDS") {
            // The number of fields follows the keyword.
            guard let keyword = texts[2...].firstIndex(where: { $0.uppercased() == "FIELDS" }) else { return false }
            first = keyword + 2
        }
        let step = entry.syntax.hasSuffix("value ...]") ? 2 : 1
        let repeats = entry.syntax.hasSuffix("...]")
        return texts.count == first || repeats && texts.count > first && (texts.count - first).isMultiple(of: step)
    }

    /// The option of a command that the line ends with, and its explanation.
    static func explanation(_ line: String, catalog: Catalog) -> (option: String, text: String)? {
        let all = (Quoting.words(of: line) ?? []).map { String(decoding: $0, as: UTF8.self) }
        let texts = Array(all.drop { $0.hasPrefix("@") || Int($0) != nil })
        guard let (entry, nameWords) = catalog.find(texts), let last = texts.dropFirst(nameWords).last?.uppercased(),
            !entry.isKey(at: texts.count - 1)
        else { return nil }
        return OptionNotes.all(of: entry).first { $0.option == last }
    }

    /// The local completions of the word under the cursor. Keys, fields, indexes and server settings are not included,
    /// because they need a query.
    func candidates(_ catalog: Catalog, colonCommands: [String], nodes: [String], settings: [String]) -> [String] {
        var found: [String] = []
        for subject in subjects {
            switch subject {
            case .command:
                found += matching(catalog.names + Self.localCommands)
            case .subcommand(let name): found += matching(catalog.subcommands(of: name))
            case .colonCommand: found += colonCommands.map { ":" + $0 }.filter { $0.hasPrefix(word.lowercased()) }
            case .node:
                let sign = word.hasPrefix("@") ? "@" : ""
                let names = nodes + (sign.isEmpty ? [] : ["all"])
                found += names.map { sign + $0 }.filter { $0.hasPrefix(word) }
            case .helpTopic:
                found += matching(catalog.names) + catalog.groups.map { "@" + $0 }.filter { $0.hasPrefix(word) }
            case .option(let name): found += matching(Self.tokens(catalog.entries[name]?.syntax ?? ""))
            case .setting: found += settings.filter { $0.hasPrefix(word.lowercased()) }
            case .flag(let name):
                found += Self.arguments(ofColonCommand: name).split { " []".contains($0) }.map(String.init).filter {
                    $0.hasPrefix(word)
                }
            case .key, .field, .index, .indexField, .serverSetting: break
            }
        }
        return found.sorted()
    }

    static let localCommands = ["CONNECT", "CLEAR", "EXIT", "HELP", "QUIT"]

    private func matching(_ names: [String]) -> [String] {
        let upper = word.uppercased()
        return Array(Set(names.filter { $0.hasPrefix(upper) }))
    }

    /// The upper-case keywords of a syntax.
    static func tokens(_ syntax: String) -> [String] {
        syntax.split { " []<>|".contains($0) }.map(String.init).filter { word in
            word.count > 1 && word.allSatisfy { $0.isUppercase || $0.isNumber || $0 == "-" || $0 == "_" }
        }
    }

    static func commonPrefix(_ words: [String]) -> String {
        guard var prefix = words.first else { return "" }
        for word in words.dropFirst() {
            while !word.hasPrefix(prefix) { prefix.removeLast() }
        }
        return prefix
    }

    // MARK: Hints

    /// The syntax that may follow the typed text.
    static func hint(_ line: String, catalog: Catalog) -> String {
        guard !line.isEmpty, let words = Quoting.words(of: line) else { return "" }
        var texts = words.map { String(decoding: $0, as: UTF8.self) }
        while let first = texts.first, first.hasPrefix("@") || Int(first) != nil { texts.removeFirst() }
        if texts.count == 1, texts[0].hasPrefix(":") { return arguments(ofColonCommand: texts[0]) }
        guard let (entry, nameWords) = catalog.find(texts) else { return "" }
        let endsWithSpace = line.hasSuffix(" ")
        if nameWords == texts.count, !endsWithSpace {
            return entry.syntax
        }
        let complete = texts.count - nameWords - (endsWithSpace ? 0 : 1)
        return rest(
            entry.syntax, after: complete, typed: Array(texts.dropFirst(nameWords)), endsWithSpace: endsWithSpace)
    }

    private static func arguments(ofColonCommand name: String) -> String {
        (ConsoleCommand.own + ConsoleCommand.views + Demo.commands).first { ":" + $0.name == name }?.arguments ?? ""
    }

    /// The parts of a syntax on its top level: "key", "[NX | XX]", "<a | b>".
    static func parts(_ syntax: String) -> [String] {
        var parts: [String] = []
        var part = ""
        var depth = 0
        for character in syntax {
            if "[<".contains(character) { depth += 1 }
            if "]>".contains(character) { depth -= 1 }
            if character == " ", depth == 0 {
                if !part.isEmpty { parts.append(part) }
                part = ""
            } else {
                part.append(character)
            }
        }
        return part.isEmpty ? parts : parts + [part]
    }

    /// Drops the mandatory arguments and options already typed.
    private static func rest(_ syntax: String, after count: Int, typed: [String], endsWithSpace: Bool) -> String {
        var left = parts(syntax)
        var words = typed[...]
        if !endsWithSpace { words = words.dropLast(0) }
        while let word = words.first, let part = left.first {
            words = words.dropFirst()
            if part.hasPrefix("[") {
                let upper = word.uppercased()
                if let index = left.firstIndex(where: { tokens($0).contains(upper) }) {
                    // The token's value, if it takes one, is the next word.
                    let inner = alternative(of: left[index], with: upper)
                    words = words.dropFirst(max(inner - 1, 0))
                    left.remove(at: index)
                } else if part.hasSuffix(" ...]") {
                    continue
                } else {
                    break
                }
            } else {
                left.removeFirst()
            }
        }
        return left.joined(separator: " ")
    }

    /// The number of words in that alternative of the option `part` which contains `token`, such as 2 for "EX seconds";
    /// 1 if none does.
    private static func alternative(of part: String, with token: String) -> Int {
        for choice in part.split(separator: "|") {
            let words = choice.split { " []<>".contains($0) }
            if words.contains(Substring(token)) { return words.count }
        }
        return 1
    }
}
