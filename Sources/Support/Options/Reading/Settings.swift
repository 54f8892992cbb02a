/// The effective option values and their sources. CONFIG reads and changes them.

/// Where a value came from, weakest first.
public enum OptionSource: Sendable, Equatable {
    case standard
    case file(String, line: Int)
    case variable(String)
    case flag(String)
    case cluster
    case configSet

    public var description: String {
        switch self {
        case .standard: "default"
        case .file(let path, let line): "\(path):\(line)"
        case .variable(let name): name
        case .flag(let name): name
        case .cluster: "a2 cluster config"
        case .configSet: "CONFIG SET"
        }
    }
}

public struct Settings: Sendable {
    private var values: [OptionValue]
    private var sources: [OptionSource]
    public internal(set) var redis = RedisSettings()
    /// The memory of the control group or the machine; see `MemoryShares`.
    public var usableMemoryBytes = 0

    /// Every option at its default.
    public init() {
        values = OptionTable.rows.map(\.defaultValue)
        sources = Array(repeating: .standard, count: values.count)
    }

    public subscript(option: Option) -> OptionValue { values[option.rawValue] }

    public func source(of option: Option) -> OptionSource { sources[option.rawValue] }

    public mutating func set(_ option: Option, _ value: OptionValue, from source: OptionSource) {
        values[option.rawValue] = value
        sources[option.rawValue] = source
    }

    /// The value of an integer or size option; a percentage or default of maxmemory is resolved to bytes. Asking for an
    /// option by the wrong type is a bug.
    public func integer(_ option: Option) -> Int {
        if option == .maxmemory, case .text(let share) = self[option] {
            return (integer(.memoryLimit) > 0 ? integer(.memoryLimit) : usableMemoryBytes) / 100
                * (Int(share.dropLast()) ?? 0)
        }
        if option == .maxmemory, source(of: option) == .standard, integer(.memoryLimit) > 0 {
            return memoryShares.largestMaxmemoryBytes
        }
        guard case .integer(let number) = self[option] else { preconditionFailure("\(option.name) is no integer") }
        return number
    }

    public func flag(_ option: Option) -> Bool {
        guard case .flag(let on) = self[option] else { preconditionFailure("\(option.name) is no flag") }
        return on
    }

    /// For text, path, choice and output-limit options.
    public func text(_ option: Option) -> String {
        guard case .text(let text) = self[option] else { preconditionFailure("\(option.name) is no text") }
        return text
    }

    public func list(_ option: Option) -> [String] {
        guard case .list(let words) = self[option] else { preconditionFailure("\(option.name) is no list") }
        return words
    }

    public var outputLimits: OutputLimits {
        let text = text(.clientOutputBufferLimit)
        return (try? OutputLimits(changing: text, from: .standard)) ?? .standard
    }

    /// `maxmemory-clients` in bytes; 0 for no limit. It is at least what a few idle clients need.
    public var clientBytesMax: Int {
        let text = text(.maxmemoryClients)
        let bytes = Int(text) ?? integer(.maxmemory) / 100 * (Int(text.dropLast()) ?? 0)
        return bytes == 0 ? 0 : max(bytes, 128 << 10)
    }

    /// Takes over what CONFIG SET has changed in a running node's settings, for CONFIG REWRITE.
    public mutating func adoptChanges(of running: Settings) {
        for option in Option.allCases where running.source(of: option) == .configSet {
            set(option, running[option], from: .configSet)
        }
        for name in running.redis.changed { redis.values[name] = running.redis.values[name] }
        redis.changed = running.redis.changed
    }

    /// Whether CONFIG SET has set a password, which CONFIG REWRITE then writes.
    public var hasChangedSecret: Bool {
        redis.changed.contains(where: RedisDirective.isSecret)
            || Option.allCases.contains { $0.row.isSecret && source(of: $0) == .configSet && !text($0).isEmpty }
    }

    /// The name option, or one made from the node's number.
    public var nodeName: String {
        let name = text(.name)
        return name.isEmpty ? "node-\(max(integer(.nodeID), 1))" : name
    }

    /// The number of copies of each partition in a region; nil for `all`.
    public var copies: UInt8? { UInt8(text(.copies)) }

    public var percentiles: [Double] { list(.latencyPercentiles).compactMap(Double.init) }
}

/// Why CONFIG SET changed nothing.
public enum ChangeError: Error, Equatable {
    /// "ERR Unknown option or number of arguments for CONFIG SET - 'x'".
    case unknown(String)
    /// "ERR CONFIG SET failed (possibly related to argument 'x') - reason".
    case refused(String, reason: String)

    /// Redis' error reply without its dash.
    public var reply: String {
        switch self {
        case .unknown(let name): "ERR Unknown option or number of arguments for CONFIG SET - '\(name)'"
        case .refused(let name, let reason):
            "ERR CONFIG SET failed (possibly related to argument '\(name)') - \(reason)"
        }
    }
}

extension Settings {
    /// Redis' other parameters: those that were set, defaults, and values derived from a2's options.
    private var compatibility: [(name: String, value: String)] {
        let known = CompatibilityOptions.values.map(\.name) + ["appendonly"]
        return CompatibilityOptions.values.map {
            ($0.name, redis.values[RedisSettings.nameOfToday($0.name)] ?? $0.value)
        }
            + [("appendonly", flag(.ephemeral) ? "no" : "yes")]
            + redis.values.filter { !known.contains($0.key) }.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// The value of a Redis parameter such as hash-max-listpack-entries: a limit up to which a collection reports a
    /// compact encoding.
    public func threshold(_ name: String) -> Int {
        let value = redis.values[name] ?? CompatibilityOptions.values.first { $0.name == name }?.value
        return value.flatMap { Int($0) } ?? 0
    }

    /// Names and values for CONFIG GET, options first, aliases after their options; `matches` is the glob,
    /// given lower-case names.
    public func parameters(where matches: (String) -> Bool) -> [(name: String, value: String)] {
        var found: [(name: String, value: String)] = []
        for row in OptionTable.rows where !row.isCommandLineOnly {
            for name in [row.name, row.alias].compactMap({ $0 }) where matches(name) {
                // Clients of Redis expect a number of bytes.
                found.append((name, row.option == .maxmemory ? "\(integer(.maxmemory))" : self[row.option].text))
            }
        }
        return found + compatibility.filter { matches($0.name) }
    }

    /// The settings after CONFIG SET, all changes or none, and which options differ.
    public func changed(
        _ changes: [(name: String, value: String)]
    ) throws(ChangeError) -> (settings: Settings, options: [Option]) {
        var result = self
        var options = [Option]()
        var seen = Set<String>()
        for change in changes {
            guard let directive = RedisDirective(named: change.name) else { throw .unknown(change.name) }
            if case .option(let option) = directive {
                let row = option.row
                if !seen.insert(row.name).inserted { throw .refused(change.name, reason: "duplicate parameter") }
                let value = try result.value(of: change, for: row)
                // The default of maxmemory follows memory-limit, and an explicit 0 does not.
                if value != self[row.option] || option == .maxmemory && source(of: option) == .standard {
                    result.set(row.option, value, from: .configSet)
                    options.append(row.option)
                }
                continue
            }
            let name = change.name.lowercased()
            if !seen.insert(name).inserted { throw .refused(change.name, reason: "duplicate parameter") }
            do { try result.change(name, to: change.value, directive) } catch {
                throw .refused(change.name, reason: error.description)
            }
        }
        return (result, options)
    }

    private func value(
        of change: (name: String, value: String), for row: OptionRow
    ) throws(ChangeError) -> OptionValue {
        if !row.isChangeable { throw .refused(change.name, reason: "can't set immutable config") }
        do {
            if row.kind == .outputLimits {
                return .text(try OutputLimits(changing: change.value, from: outputLimits).description)
            }
            return try row.parse(change.value)
        } catch {
            throw .refused(change.name, reason: error.description)
        }
    }
}
