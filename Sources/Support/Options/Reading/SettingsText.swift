/// Settings as text: the commented default file, the merged settings with their sources, and CONFIG REWRITE.
import A2Base

extension OptionRow {
    /// The value in TOML, with a unit for sizes that are exact multiples.
    public func literal(_ value: OptionValue) -> String {
        switch value {
        case .flag(let on): return on ? "true" : "false"
        case .integer(let number):
            if case .bytes = kind, number > 0, let sized = Self.sized(number) { return JSONSpelling.quoted(sized) }
            return String(number)
        case .text(let text): return JSONSpelling.quoted(text)
        case .list(let words):
            if kind == .percentiles { return "[" + words.joined(separator: ", ") + "]" }
            return "[" + words.map(JSONSpelling.quoted).joined(separator: ", ") + "]"
        }
    }

    private static func sized(_ bytes: Int) -> String? {
        for (unit, name) in [(1 << 30, "gb"), (1 << 20, "mb"), (1 << 10, "kb")] where bytes % unit == 0 {
            return "\(bytes / unit)\(name)"
        }
        return nil
    }
}

extension Option {
    /// Whether setting the option to its default value differs from leaving it unset. Generated files must neither drop
    /// nor add such a setting.
    public var isChoiceWhenGiven: Bool {
        switch self {
        case .httpTLS, .grpcTLS, .maxmemory, .backlogBytes, .peerBufferBytes, .scriptMemoryMax: true
        default: false
        }
    }
}

extension Settings {
    /// The output of `--generate-config`: every option in its table with its default, commented out except in JSON.
    public static func generatedConfiguration(_ format: ConfigurationFormat) -> String {
        let tables = OptionTable.sections.map { section in
            (name: section, rows: OptionTable.rows.filter { $0.section == section && !$0.isCommandLineOnly })
        }
        if format == .json {
            let members = tables.map { table in
                // Setting one of these three, even to its default, opens the peer port.
                let lines = table.rows.map { row in
                    let isUnset =
                        [.peer, .peerPort, .advertise].contains(row.option) || row.option.isChoiceWhenGiven
                    return "    \"\(row.name)\": \(isUnset ? "null" : row.literal(row.defaultValue))"
                }
                return "  \"\(table.name)\": {\n\(lines.joined(separator: ",\n"))\n  }"
            }
            return "{\n" + members.joined(separator: ",\n") + "\n}\n"
        }
        var text = """
            # Configuration of a2 serve. Lines commented out show the defaults.
            # Flags override A2_ variables, which override this file. See a2.toml(5).

            """
        let (comment, sign) = format == .yaml ? ("  # ", ": ") : ("# ", " = ")
        for table in tables {
            text += format == .yaml ? "\n\(table.name):\n" : "\n[\(table.name)]\n"
            for row in table.rows {
                text += "\n\(comment)\(row.summary)\n"
                if case .choice(let words) = row.kind {
                    text += "\(comment)One of: \(words.joined(separator: ", ")).\n"
                }
                text += "\(comment)\(row.name)\(sign)\(row.literal(row.defaultValue))\n"
            }
        }
        return text
    }

    public static var generatedConfiguration: String { generatedConfiguration(.toml) }

    private func shown(_ row: OptionRow) -> OptionValue {
        row.isRedacted && self[row.option] != row.defaultValue ? .text("(redacted)") : self[row.option]
    }

    /// The output of `--check-config`: one TOML line per option, followed by its source.
    public var report: String {
        var text = ""
        for section in OptionTable.sections {
            text += (text.isEmpty ? "" : "\n") + "[\(section)]\n"
            for row in OptionTable.rows where row.section == section && !row.isCommandLineOnly {
                let line = "\(row.name) = \(row.literal(shown(row)))"
                let gap = String(repeating: " ", count: max(1, 44 - line.count))
                text += line + gap + "# \(source(of: row.option).description)\n"
            }
        }
        return text
    }

    /// The output of `--check-config --json`: the contents of `report`, as JSON.
    public var jsonReport: String {
        let lines = OptionTable.rows.filter { !$0.isCommandLineOnly }.map { row in
            let value = shown(row)
            let spelled: String
            switch value {
            case .text(let text): spelled = JSONSpelling.quoted(text)
            case .list(let words): spelled = "[" + words.map(JSONSpelling.quoted).joined(separator: ", ") + "]"
            case .flag(let on): spelled = on ? "true" : "false"
            case .integer(let number): spelled = String(number)
            }
            return "    \(JSONSpelling.quoted(row.name)): {\"value\": \(spelled), "
                + "\"source\": \(JSONSpelling.quoted(source(of: row.option).description))}"
        }
        return "{\n  \"schema_version\": 1,\n  \"options\": {\n" + lines.joined(separator: ",\n") + "\n  }\n}\n"
    }
}

extension ConfigurationFile {
    /// The file after CONFIG REWRITE. Existing keys get the values of `settings`, missing keys set by CONFIG SET are
    /// added to their tables, and everything else is preserved.
    public func rewritten(with settings: Settings) throws(SettingsError) -> String {
        if isOfRedis { return rewrittenAsRedis(with: settings) }
        if format != .toml { throw SettingsError(place: path, message: "only a TOML file can be rewritten") }
        let document: TOMLDocument
        do { document = try TOMLDocument.read(text) } catch {
            throw SettingsError(place: "\(path):\(error.line):\(error.column)", message: error.message)
        }
        var edits: [(bytes: Range<Int>, text: String)] = []
        var present = Set<String>()
        for member in document.members where !member.isForConsole {
            if member.foreignRow != nil {
                throw SettingsError(
                    place: "\(path):\(member.line)",
                    message: "keys of an earlier system cannot be rewritten; --check-config prints them in a2's form")
            }
            let row = try Settings.row(of: member, place: "\(path):\(member.line):\(member.column)")
            present.insert(row.name)
            if (try? row.value(of: member.value)) != settings[row.option] {
                edits.append((member.valueBytes, row.literal(settings[row.option])))
            }
        }
        var sectionsAdded = ""
        for section in OptionTable.sections {
            let missing = OptionTable.rows.filter {
                $0.section == section && !present.contains($0.name) && settings.source(of: $0.option) == .configSet
                    && (settings[$0.option] != $0.defaultValue || $0.option.isChoiceWhenGiven)
            }
            if missing.isEmpty { continue }
            let lines = missing.map { "\($0.name) = \($0.literal(settings[$0.option]))" }
            if let table = document.tables.first(where: { $0.path == [section] }) {
                edits.append((table.end..<table.end, lines.map { "\n" + $0 }.joined()))
            } else if document.members.contains(where: { $0.path.count > 1 && $0.path[0] == section }) {
                // The table was made by dotted keys or inline: a header would define it twice.
                let end = document.tables[0].end
                let joined = lines.joined(separator: "\n")
                edits.append((end..<end, end == 0 ? joined + "\n" : "\n" + joined))
            } else {
                sectionsAdded += "\n[\(section)]\n" + lines.map { $0 + "\n" }.joined()
            }
        }
        return Self.applying(edits, to: text) + sectionsAdded
    }

    private static func applying(_ edits: [(bytes: Range<Int>, text: String)], to text: String) -> String {
        let old = Array(text.utf8)
        var new = [UInt8]()
        var at = 0
        for edit in edits.sorted(by: { $0.bytes.lowerBound < $1.bytes.lowerBound }) {
            new += old[at..<edit.bytes.lowerBound]
            new += Array(edit.text.utf8)
            at = edit.bytes.upperBound
        }
        new += old[at...]
        if let last = new.last, last != UInt8(ascii: "\n") { new.append(UInt8(ascii: "\n")) }
        return String(decoding: new, as: UTF8.self)
    }
}
