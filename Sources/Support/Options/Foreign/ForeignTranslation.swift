/// Applies options of the earlier systems to the settings, and keeps a log line for each.
import A2Base

struct ForeignTranslation {
    private struct Given {
        let row: ForeignOption
        let spelling: String
        let value: String
        let source: OptionSource

        var place: String { if case .file = source { "\(source.description): \(spelling)" } else { spelling } }
    }

    private var given: [Given] = []
    private(set) var notes: [String] = []
    private(set) var warnings: [String] = []

    /// Applies one option of an earlier system, or notes why it is ignored. Call in the order of precedence, weakest
    /// first.
    mutating func apply(
        _ row: ForeignOption, _ spelling: String, _ value: String, from source: OptionSource,
        to settings: inout Settings
    ) throws(ValueError) {
        let entry = Given(row: row, spelling: spelling, value: value, source: source)
        given.append(entry)
        switch row.treatment {
        case .maps(_, let translate): try assign(try translate(value), for: entry, to: &settings)
        case .derives: break
        case .ignored(let reason): notes.append("\(entry.place) is ignored: \(reason)")
        case .unsupported(let reason): warnings.append("\(entry.place) is ignored: \(reason)")
        }
    }

    mutating func apply(environment: [String: String], to settings: inout Settings) throws(SettingsError) {
        var known: Set<String> = []
        for system in ForeignOptionTable.systems
        where system.markers.isEmpty || system.markers.contains(where: { environment[$0] != nil }) {
            for row in system.options {
                for name in row.spellings where name.first?.isUppercase == true {
                    known.insert(name)
                    guard let value = environment[name], !value.isEmpty else { continue }
                    do { try apply(row, name, value, from: .variable(name), to: &settings) } catch {
                        throw SettingsError(place: name, message: error.description)
                    }
                }
            }
        }
        // The prefixes of the other systems are also used by unrelated programs.
        for name in environment.keys.sorted() where name.hasPrefix("A2DB_") && !known.contains(name) {
            warnings.append("unknown variable \(name) ignored; see a2-switching(7)")
        }
    }

    /// Applies the options that depend on others, and then the earlier systems' defaults. Call after all sources were
    /// read.
    mutating func finish(_ settings: inout Settings) throws(SettingsError) {
        // In the order of the table, where a row may rely on those above it.
        for row in ForeignOptionTable.systems.flatMap(\.options) {
            guard let entry = given.last(where: { $0.row.spellings == row.spellings }),
                case .derives(_, let derive) = row.treatment
            else { continue }
            do { try assign(try derive(entry.value, settings), for: entry, to: &settings) } catch {
                throw SettingsError(place: entry.place, message: error.description)
            }
        }
        for entry in given.reversed() {
            let unset = (entry.row.defaults?(settings) ?? []).filter { settings.source(of: $0.option) == .standard }
            do { if !unset.isEmpty { try assign(unset, for: entry, verb: "implies", to: &settings) } } catch {
                throw SettingsError(place: entry.place, message: error.description)
            }
        }
    }

    private mutating func assign(
        _ assignments: [ForeignOption.Assignment], for entry: Given, verb: String = "means",
        to settings: inout Settings
    ) throws(ValueError) {
        var shown: [String] = []
        for (option, text) in assignments where settings.source(of: option).precedence <= entry.source.precedence {
            var value = try option.row.parse(text)
            // Peers and seeds come from several options, which add up within one source.
            if option == .peer, case .list(let more) = value,
                settings.source(of: option).precedence == entry.source.precedence
            {
                value = .list(settings.list(option) + more.filter { !settings.list(option).contains($0) })
            }
            settings.set(option, value, from: entry.source)
            shown.append("--\(option.name) " + (option.row.isSecret ? "(redacted)" : text.isEmpty ? "''" : text))
        }
        notes.append(
            shown.isEmpty
                ? "\(entry.place) changes nothing" : "\(entry.place) \(verb) \(shown.joined(separator: " "))")
    }
}

extension OptionSource {
    fileprivate var precedence: Int {
        switch self {
        case .standard: 0
        case .file: 1
        case .variable: 2
        case .flag: 3
        case .cluster, .configSet: 4
        }
    }
}

extension JSONValue {
    /// A value of a file in flag syntax.
    func flagText() throws(ValueError) -> String {
        switch self {
        case .text(let text): return text
        case .boolean(let on): return on ? "yes" : "no"
        case .integer(let number): return String(number)
        case .number(let number): return "\(number)"
        case .list(let elements): return try elements.map { (each) throws(ValueError) in try each.flagText() }.spaced
        case .null, .object: throw ValueError("expected a text, a number or an array of them")
        }
    }
}

extension [String] {
    var spaced: String { joined(separator: " ") }
}
