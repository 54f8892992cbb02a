/// Merges the settings. Precedence: flags, A2_ variables, the file, defaults.
import A2Base

/// An invalid name or value, and its location.
public struct SettingsError: Error, Equatable, CustomStringConvertible {
    /// "a2.toml:3:1", "A2_PORT", "--port".
    public let place: String
    public let message: String

    public init(place: String, message: String) {
        self.place = place
        self.message = message
    }

    /// One error that lists each of `errors` on a line; nil if there are none.
    init?(all errors: [SettingsError]) {
        guard let first = errors.first else { return nil }
        let lines = [first.message] + errors.dropFirst().map(\.description)
        self.init(place: first.place, message: lines.joined(separator: "\n"))
    }

    public var description: String { "\(place): \(message)" }
}

public enum ConfigurationFormat: String, CaseIterable, Sendable {
    case toml, json, yaml

    /// Chooses the format by the file's extension. An unknown extension means TOML.
    public init(path: String) {
        let suffix = path.split(separator: ".").last?.lowercased() ?? ""
        self = suffix == "yml" ? .yaml : ConfigurationFormat(rawValue: suffix) ?? .toml
    }
}

/// The text of a configuration file; nothing here opens one.
public struct ConfigurationFile: Sendable {
    /// The server provides it, so that the clients need not link a YAML parser.
    public typealias YAMLReading =
        @Sendable (_ text: String, _ path: String) throws(SettingsError) -> [ConfigurationMember]

    public let path: String
    public let text: String
    private let readYAML: YAMLReading?

    public init(path: String, text: String, readYAML: YAMLReading? = nil) {
        self.path = path
        self.text = text
        self.readYAML = readYAML
    }

    public var format: ConfigurationFormat { ConfigurationFormat(path: path) }

    /// Whether the name marks the file as a redis.conf. `RedisConfiguration` reads such a file, and `Settings.load`
    /// does not.
    public var isOfRedis: Bool {
        path.lowercased().hasSuffix(".conf") || path.split(separator: "/").last?.hasPrefix("redis.conf") == true
    }

    /// The paths to try. An explicitly named file must exist; otherwise the first existing one is used.
    public static func candidates(
        flag: String?, environment: [String: String]
    ) -> (paths: [String], mustExist: Bool) {
        let named = flag ?? environment["A2_CONFIG"] ?? environment["A2DB_CONFIG"]
        if let named, !named.isEmpty { return ([named], true) }
        var paths: [String] = []
        if let home = environment["XDG_CONFIG_HOME"], !home.isEmpty {
            paths.append(home + "/a2/a2.toml")
        } else if let home = environment["HOME"], !home.isEmpty {
            paths.append(home + "/.config/a2/a2.toml")
        }
        return (paths + ["/etc/a2/a2.toml"], false)
    }

    func members() throws(SettingsError) -> [ConfigurationMember] {
        if format == .yaml {
            guard let readYAML else { throw SettingsError(place: path, message: "only a2 serve reads YAML") }
            return try readYAML(text, path)
        }
        let document: JSONValue
        do {
            if format == .toml { return try TOMLDocument.read(text).members }
            document = try JSONReader.read(text)
        } catch { throw SettingsError(place: "\(path):\(error.line):\(error.column)", message: error.message) }
        guard case .object = document else { throw SettingsError(place: "\(path):1:1", message: "expected an object") }
        return leaves(of: document, under: [])
    }

    private func leaves(of object: JSONValue, under table: [String]) -> [ConfigurationMember] {
        object.members.flatMap { member in
            let keys = table + [member.name]
            let place = TextScanner(text).error("", at: member.offset)
            if case .object = member.value { return leaves(of: member.value, under: keys) }
            return [ConfigurationMember(path: keys, value: member.value, line: place.line, column: place.column)]
        }
    }
}

/// A flag of the command line with its value, as spelled.
public struct FlagValue: Sendable, Equatable {
    /// Nil for a flag of `ForeignOptionTable`.
    public let option: Option?
    public let value: String
    /// "--port".
    public let spelling: String
}

extension Settings {
    /// The settings for `a2 serve`, warnings about ignored names, and notes on the options of earlier systems.
    public static func load(
        flags: [FlagValue], environment: [String: String], file: ConfigurationFile?
    ) throws(SettingsError) -> (settings: Settings, warnings: [String], notes: [String]) {
        var settings = Settings()
        var foreign = ForeignTranslation()
        if let file { try settings.apply(file, &foreign) }
        try foreign.apply(environment: environment, to: &settings)
        let warnings = try settings.apply(environment: environment)
        try settings.apply(flags, &foreign)
        try foreign.finish(&settings)
        return (settings, warnings + foreign.warnings, foreign.notes)
    }

    private mutating func apply(_ file: ConfigurationFile, _ foreign: inout ForeignTranslation) throws(SettingsError) {
        var errors: [SettingsError] = []
        for member in try file.members() where !member.isForConsole {
            let place = "\(file.path):\(member.line):\(member.column)"
            let key = member.path.joined(separator: ".")
            let source = OptionSource.file(file.path, line: member.line)
            // Null leaves an option unset. In YAML it is also the value of a table without keys.
            if member.value == .null, OptionTable.sections.contains(key) { continue }
            var name = key
            do {
                if let row = member.foreignRow {
                    if member.value == .null { continue }
                    try foreign.apply(row, key, try member.value.flagText(), from: source, to: &self)
                } else {
                    let row = try Self.row(of: member, place: place)
                    name = row.name
                    if member.value != .null { set(row.option, try row.value(of: member.value), from: source) }
                }
            } catch {
                errors.append(error as? SettingsError ?? SettingsError(place: place, message: "\(name): \(error)"))
            }
        }
        if let error = SettingsError(all: errors) { throw error }
    }

    /// The option for a key in the file, which must be in its own table or at the top level.
    static func row(of member: ConfigurationMember, place: String) throws(SettingsError) -> OptionRow {
        let spelled = member.path.joined(separator: ".")
        let name = member.path.last ?? ""
        guard let row = OptionTable.row(named: name), !row.isCommandLineOnly else {
            if member.path.count > 1, !OptionTable.sections.contains(member.path[0]) {
                let near = nearestWord(to: member.path[0], among: OptionTable.sections)
                let hint = near.map { "; did you mean [\($0)]?" } ?? ""
                throw SettingsError(place: place, message: "unknown table [\(member.path[0])]" + hint)
            }
            throw SettingsError(place: place, message: "unknown key '\(spelled)'" + suggestion(for: name))
        }
        if member.path == [name] || member.path == [row.section, name] { return row }
        throw SettingsError(place: place, message: "'\(name)' belongs in [\(row.section)], not in '\(spelled)'")
    }

    private static func suggestion(for name: String) -> String {
        let names = OptionTable.rows.filter { !$0.isCommandLineOnly }.map(\.name)
        return nearestWord(to: name, among: names).map { "; did you mean '\($0)'?" } ?? ""
    }

    private mutating func apply(environment: [String: String]) throws(SettingsError) -> [String] {
        for row in OptionTable.rows where !row.isCommandLineOnly {
            guard let text = environment[row.variable] else { continue }
            do {
                set(row.option, try row.parse(text), from: .variable(row.variable))
            } catch {
                throw SettingsError(place: row.variable, message: error.description)
            }
        }
        // The environment is shared with other programs, so an unknown name is only a warning.
        let known = OptionTable.rows.map(\.variable)
        let unknown = environment.keys.sorted().filter { name in
            // The console has variables of its own.
            name.hasPrefix("A2_") && !name.hasPrefix("A2_CONSOLE_") && !known.contains(name)
        }
        return unknown.map { name in
            let near = nearestWord(to: name, among: known.map { $0.lowercased() })
            return "unknown variable \(name) ignored" + (near.map { "; did you mean \($0.uppercased())?" } ?? "")
        }
    }

    private mutating func apply(_ flags: [FlagValue], _ foreign: inout ForeignTranslation) throws(SettingsError) {
        for flag in flags {
            do throws(ValueError) {
                guard let option = flag.option else {
                    guard let row = ForeignOptionTable.row(spelled: flag.spelling, value: flag.value) else {
                        preconditionFailure("no flag \(flag.spelling)")
                    }
                    try foreign.apply(row, flag.spelling, flag.value, from: .flag(flag.spelling), to: &self)
                    continue
                }
                var value = try option.row.parse(flag.value)
                // A list may be given a word at a time.
                if case .list(let more) = value, case .flag = source(of: option) { value = .list(list(option) + more) }
                set(option, value, from: .flag(flag.spelling))
            } catch {
                throw SettingsError(place: flag.spelling, message: error.description)
            }
        }
    }
}

extension ConfigurationMember {
    var isForConsole: Bool { path.starts(with: ["console", "nodes"]) }

    var foreignRow: ForeignOption? {
        path.first?.first?.isLowercase == true ? ForeignOptionTable.row(spelled: path.joined(separator: ".")) : nil
    }
}

extension OptionRow {
    /// Accepts a value of the option's type, or a string in flag syntax.
    func value(of given: JSONValue) throws(ValueError) -> OptionValue {
        switch (given, kind) {
        case (.text(let text), _): return try parse(text)
        case (.boolean(let on), .flag), (.boolean(let on), .choice): return try parse(on ? "yes" : "no")
        case (.integer(let number), .integer), (.integer(let number), .bytes): return try parse(String(number))
        case (.integer(let number), .percentiles), (.integer(let number), .list): return try parse(String(number))
        case (.integer(let number), .text) where option == .maxmemoryClients || option == .unixsocketperm:
            return try parse(String(number))
        case (.number(let number), .percentiles): return try parse("\(number)")
        case (.list(let elements), .list), (.list(let elements), .percentiles),
            (.list(let elements), .outputLimits):
            return try parse(try elements.map(Self.word).joined(separator: " "))
        default: throw ValueError("expected \(expected)")
        }
    }

    private static func word(_ value: JSONValue) throws(ValueError) -> String {
        switch value {
        case .text(let text): return text
        case .integer(let number): return String(number)
        case .number(let number): return "\(number)"
        default: throw ValueError("expected texts or numbers in the array")
        }
    }

    private var expected: String {
        switch kind {
        case .text, .path: "a text"
        case .flag: "true or false"
        case .integer: "a whole number"
        case .bytes: "a number of bytes, such as \"100mb\""
        case .choice(let words): "one of " + words.joined(separator: ", ")
        case .list, .percentiles, .outputLimits: "an array"
        }
    }
}
