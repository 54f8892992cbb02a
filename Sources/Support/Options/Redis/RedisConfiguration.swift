/// Directives in Redis' syntax, from a redis.conf or from flags, and the settings that they amount to.

public struct RedisConfiguration: Sendable {
    public struct Line: Sendable, Equatable {
        /// Lowercase.
        public let name: String
        public let words: [String]
        public let source: OptionSource

        public init(name: String, words: [String], source: OptionSource) {
            self.name = name.lowercased()
            self.words = words
            self.source = source
        }

        fileprivate var value: String { words.joined(separator: " ") }
    }

    private let lines: [Line]
    private let hasFile: Bool

    /// `file` is nil without a redis.conf; its includes are already expanded.
    public init(file: [Line]?, flags: [Line]) {
        lines = (file ?? []) + flags
        hasFile = file != nil
    }

    /// Applies the directives to `settings`, which already has a2's own flags and variables. Those keep their values,
    /// except that a flag of Redis overrides a variable. Returns notes for the log.
    public func apply(to settings: inout Settings) throws(SettingsError) -> [String] {
        guard hasFile || !lines.isEmpty else { return [] }
        try refuseActiveReplica()
        var idle = [String]()
        var errors = [SettingsError]()
        settings.redis.directory = hasFile ? lines.last { $0.name == "dir" }?.value ?? "." : "."
        if hasFile { settings.offer(.list(["*", "-::*"]), for: .bind, from: .standard) }
        for line in lines {
            do {
                if try !apply(line, to: &settings), !idle.contains(line.name) { idle.append(line.name) }
            } catch {
                errors.append(SettingsError(place: line.source.description, message: "\(line.name): \(error)"))
            }
        }
        if !settings.redis.users.isEmpty, !settings.text(.aclfile).isEmpty {
            errors.append(SettingsError(place: "aclfile", message: "cannot be combined with user directives"))
        }
        if let error = SettingsError(all: errors) { throw error }
        var notes = choosePersistence(&settings)
        if !idle.isEmpty { notes.append("these Redis directives have no effect in a2: " + idle.joined(separator: " ")) }
        if !settings.redis.users.isEmpty {
            notes.append("user directives make the ACL users local to this node; remove them to replicate users")
        }
        return notes
    }

    /// Rejects KeyDB's `active-replica yes`. If its replicaof were obeyed, the node would be a read-only copy of the
    /// other server, and otherwise an empty cluster of its own.
    private func refuseActiveReplica() throws(SettingsError) {
        guard let line = lines.last(where: { $0.name == "active-replica" }), line.value.lowercased() == "yes" else {
            return
        }
        let others = lines.filter { ["replicaof", "slaveof"].contains($0.name) && $0.words.count == 2 }
        let hosts = ["THIS-HOST"] + (others.isEmpty ? ["OTHER-HOST"] : others.map { $0.words[0] })
        let peers = hosts.map { "\n    peer \($0):\(Settings().integer(.peerPort))" }
        throw SettingsError(
            place: line.source.description,
            message: "active-replica: every a2 node accepts writes, but none links to KeyDB. Replace active-replica, "
                + "multi-master and replicaof by these lines, with the same secret file on all nodes:"
                + peers.joined() + "\n    peer-secret-file /etc/a2/peer-secret"
                + "\nStart the nodes beside KeyDB, and move the data with a2 migrate. See: a2 help two-machines")
    }

    /// Returns whether the directive has an effect.
    private func apply(_ line: Line, to settings: inout Settings) throws(ValueError) -> Bool {
        guard let directive = RedisDirective(named: line.name) else {
            let near = nearestWord(to: line.name, among: OptionTable.rows.map(\.name))
            throw ValueError("unknown directive" + (near.map { "; did you mean '\($0)'?" } ?? ""))
        }
        guard !line.words.isEmpty || line.name == "save" else { throw ValueError("needs a value") }
        switch directive {
        case .option(let option): try set(option, by: line, &settings)
        case .translated: try translate(line, &settings)
        case .withoutEffect:
            try settings.redis.set(line.name, to: line.value)
            return false
        case .refused(let advice, let harmless):
            guard line.value.lowercased() == harmless else { throw ValueError("not supported: " + advice) }
            return false
        }
        return true
    }

    private func set(_ option: Option, by line: Line, _ settings: inout Settings) throws(ValueError) {
        var text = line.value
        switch option {
        // Use a subdirectory, because Redis' `dir` holds Redis' own files, and often others.
        case .dataDir where line.name == "dir": text = settings.redis.path(of: "a2-data") ?? text
        case .clientOutputBufferLimit: text = try OutputLimits(changing: text, from: settings.outputLimits).description
        case .peer: text = (settings.list(.peer) + line.words).joined(separator: " ")
        case .logFormat where ["legacy", "logfmt"].contains(text.lowercased()): text = "plain"
        default: if option.row.kind == .path, !text.isEmpty { text = settings.redis.path(of: text) ?? text }
        }
        settings.offer(try option.row.parse(text), for: option, from: line.source)
    }

    private func translate(_ line: Line, _ settings: inout Settings) throws(ValueError) {
        switch line.name {
        case "user": settings.redis.users.append("user " + line.value)
        case "io-threads", "server-threads":
            // 1 is Redis' default, so it is not taken as a request for a single thread.
            let count = try Option.threads.row.parse(line.value)
            if count != .integer(1) { settings.offer(count, for: .threads, from: line.source) }
        case "save" where !line.value.isEmpty:
            let former = settings.redis.values["save"] ?? ""
            try settings.redis.set("save", to: former.isEmpty ? line.value : former + " " + line.value)
        default: try settings.redis.set(line.name, to: line.value)
        }
    }

    /// Makes the node ephemeral if both `save` and `appendonly` are off, as Redis then keeps nothing on disk. Returns
    /// notes for the log.
    private func choosePersistence(_ settings: inout Settings) -> [String] {
        guard settings.redis.values["save"] == "", settings.redis.values["appendonly"] != "yes",
            let line = lines.last(where: { $0.name == "save" }), settings.source(of: .ephemeral) == .standard
        else { return [] }
        settings.set(.ephemeral, .flag(true), from: line.source)
        return ["save \"\" without appendonly yes means --ephemeral: this node keeps nothing on disk"]
    }
}

extension Settings {
    /// Sets the option unless a stronger source has.
    fileprivate mutating func offer(_ value: OptionValue, for option: Option, from given: OptionSource) {
        switch (source(of: option), given) {
        case (.standard, _), (.file, .file), (.file, .flag), (.variable, .flag): set(option, value, from: given)
        default: break
        }
    }

    /// CONFIG SET of a directive that is no option. An ephemeral node refuses to turn on `save` or `appendonly`,
    /// because a node gets its disk only at its start.
    mutating func change(_ name: String, to value: String, _ directive: RedisDirective) throws(ValueError) {
        switch directive {
        case .refused(let advice, let harmless):
            guard value.lowercased() == harmless else { throw ValueError("not supported: " + advice) }
            return
        case .translated where name == "save" || name == "appendonly":
            if flag(.ephemeral), !value.isEmpty, value.lowercased() != "no" {
                throw ValueError("this node keeps nothing on disk: restart it without --ephemeral")
            }
        case .withoutEffect where name != "daemonize" && name != "supervised": break
        default:
            guard parameters(where: { $0 == name }).first?.value == value else {
                throw ValueError("can't set immutable config")
            }
            return
        }
        try redis.set(name, to: value)
        redis.changed.insert(RedisSettings.nameOfToday(name))
    }
}

extension ConfigurationFile {
    /// CONFIG REWRITE of a redis.conf. The directives that CONFIG SET has changed move to the end, after any include.
    func rewrittenAsRedis(with settings: Settings) -> String {
        let options = Option.allCases.filter { settings.source(of: $0) == .configSet }
        let kept = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).filter { line in
            let name = line.split(whereSeparator: \.isWhitespace).first?.lowercased() ?? ""
            if case .option(let option) = RedisDirective(named: name) { return !options.contains(option) }
            return !settings.redis.changed.contains(RedisSettings.nameOfToday(name))
        }
        let changes =
            options.map {
                ($0.row.alias.flatMap { $0.hasPrefix("commandlog") ? nil : $0 } ?? $0.name, settings[$0].text)
            }
            + settings.redis.changed.sorted().compactMap { name in settings.redis.values[name].map { (name, $0) } }
        // `save ""` or `appendonly no` alone would make the next start ephemeral, and hide the data directory.
        let isAtRisk = !settings.flag(.ephemeral) && settings.redis.values["save"] == ""
        let added = (changes.filter { !isAtRisk || $0.0 != "appendonly" } + (isAtRisk ? [("appendonly", "yes")] : []))
            .map { "\($0.0) \(Self.quoted($0.1))" }
        let former = kept.reversed().drop(while: \.isEmpty).reversed().map(String.init).filter { !added.contains($0) }
        return (former + added).map { $0 + "\n" }.joined()
    }

    private static func quoted(_ value: String) -> String {
        func isPlain(_ byte: UInt8) -> Bool { 32...126 ~= byte && !#""'\"#.utf8.contains(byte) }
        if !value.isEmpty, value.utf8.allSatisfy({ isPlain($0) && $0 != 32 }) { return value }
        let escaped = value.utf8.map { byte in
            isPlain(byte) ? String(Unicode.Scalar(byte)) : "\\x" + (byte < 16 ? "0" : "") + String(byte, radix: 16)
        }
        return "\"" + escaped.joined() + "\""
    }
}
