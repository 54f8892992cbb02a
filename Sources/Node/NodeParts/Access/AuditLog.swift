/// The latest administrative and destructive commands and failed logins of this node. The server appends them to a file.
import A2Base

public struct AuditEntry: Sendable {
    public enum Outcome: String, Sendable {
        /// The command has started. It may have failed later, on another thread or node.
        case accepted
        case failed, rejected
        case loginFailed = "login-failed"
    }

    public let unixMilliseconds: Int64
    public let user: String
    public let address: String
    public let command: String
    public let outcome: Outcome
    /// How many times in a row the user has sent this command from this host, from `unixMilliseconds` on.
    public fileprivate(set) var count = 1

    /// A repetition after more than this time gets an entry of its own, so that its time is known.
    public static let repeatMillisecondsMax: Int64 = 60_000

    fileprivate func isRepeated(by next: AuditEntry) -> Bool {
        user == next.user && host == next.host && command == next.command && outcome == next.outcome
            && 0...Self.repeatMillisecondsMax ~= next.unixMilliseconds &- unixMilliseconds
    }

    /// The client's address without the port, because a client may use several connections.
    private var host: Substring { address[..<(address.lastIndex(of: ":") ?? address.endIndex)] }

    /// The user, the name of the command, and its subcommand or first argument.
    fileprivate var source: [String] {
        let words = command.split(separator: " ", maxSplits: 2).map { $0.lowercased() }
        return [user] + (words + ["", ""]).prefix(2)
    }

    /// A rejected command or a failed login. Any client can cause these at will.
    fileprivate var isRefusal: Bool { outcome == .rejected || outcome == .loginFailed }

    public func line(node: String) -> String {
        let json: JSONValue = [
            "time": .text(String(unixMilliseconds: unixMilliseconds)), "unix-ms": .integer(unixMilliseconds),
            "node": .text(node), "user": .text(user), "address": .text(address), "command": .text(command),
            "outcome": .text(outcome.rawValue), "count": .number(count),
        ]
        return json.text + "\n"
    }
}

extension AuditEntry {
    public init?(line: String) {
        guard let json = try? JSONReader.read(line), let time = json["unix-ms"]?.int64,
            let outcome = json["outcome"]?.string.flatMap(Outcome.init)
        else { return nil }
        self.init(
            unixMilliseconds: time, user: json["user"]?.string ?? "", address: json["address"]?.string ?? "",
            command: json["command"]?.string ?? "", outcome: outcome)
        count = Int(Int32(clamping: json["count"]?.int64 ?? 1))
    }
}

/// The entries that a node keeps in memory. When they are too many, the busiest user loses the oldest entry of their most
/// frequent command, so that a flood displaces only itself.
private struct KeptEntries {
    private(set) var entries: [AuditEntry] = []
    /// The `source` of each entry.
    private var sources: [[String]] = []

    private static let countMax = 1000

    mutating func add(_ entry: AuditEntry) {
        if entries.last?.isRepeated(by: entry) == true {
            entries[entries.count - 1].count += entry.count
            return
        }
        let source = entry.source
        entries.append(entry)
        sources.append(source)
        guard entries.count > Self.countMax else { return }
        var candidates = Array(entries.indices)
        for level in source.indices {
            let groups = Dictionary(grouping: candidates) { sources[$0][level] }.values
            // Between groups of equal size, choose the one with the oldest entry.
            candidates = groups.max { ($0.count, $1[0]) < ($1.count, $0[0]) } ?? candidates
        }
        entries.remove(at: candidates[0])
        sources.remove(at: candidates[0])
    }
}

public final class AuditLog: Sendable {
    private struct State {
        /// Kept apart, so that a flood of refusals displaces no command.
        var commands = KeptEntries()
        var refusals = KeptEntries()
        var refusalsOfMinute = (minute: Int64(0), count: 0)
        var unwritten: [AuditEntry] = []
        /// How many leading entries of `unwritten` the writer has a copy of. Their counts must not change.
        var takenCount = 0
        var lostCount = 0
        var wakeWriter: (@Sendable () -> Void)?

        mutating func keep(_ entry: AuditEntry) {
            if entry.isRefusal { refusals.add(entry) } else { commands.add(entry) }
        }

        mutating func enqueue(_ entry: AuditEntry) {
            if unwritten.count > takenCount, unwritten.last?.isRepeated(by: entry) == true {
                unwritten[unwritten.count - 1].count += 1
            } else if unwritten.count < AuditLog.unwrittenMax {
                unwritten.append(entry)
            } else {
                lostCount += 1
            }
        }
    }

    private let state = Guarded(State())
    /// Why the audit file cannot be written; nil while it can.
    public let failure = Guarded<String?>(nil)

    private static let unwrittenMax = 20_000
    private static let refusalsPerMinute = 100

    /// In order of time.
    public var latest: [AuditEntry] {
        state.withLock { $0.commands.entries + $0.refusals.entries }.sorted {
            $0.unixMilliseconds < $1.unixMilliseconds
        }
    }

    /// The number of entries that the file will never get, because too many were waiting to be written.
    public var lostCount: Int { state.withLock { $0.lostCount } }

    public func attachWriter(earlier: [AuditEntry], wake: @escaping @Sendable () -> Void) {
        state.withLock { state in
            for entry in earlier { state.keep(entry) }
            state.wakeWriter = wake
        }
    }

    public var hasUnwritten: Bool { state.withLock { !$0.unwritten.isEmpty } }

    /// Returns the entries for the file. They stay queued until `noteWritten`.
    public func takeUnwritten() -> [AuditEntry] {
        state.withLock { state in
            state.takenCount = state.unwritten.count
            return state.unwritten
        }
    }

    public func noteWritten() { state.withLock { $0.unwritten.removeFirst(exchange(&$0.takenCount, with: 0)) } }

    @inline(never)
    public func add(
        _ command: CommandSpec.Reference, _ arguments: Arguments, _ session: borrowing Session,
        outcome: AuditEntry.Outcome, nowMilliseconds: Int64
    ) {
        let impact = command.pointee.impact.ofCall { word in
            (1..<arguments.count).contains { arguments.isWord($0, word) }
        }
        guard impact.isAudited else { return }
        let words = SlowLog.trimmed(arguments) { command.pointee.hidesInAudit($0, of: arguments) }
        let database = session.database == 0 ? "" : " (database \(session.database))"
        add(
            AuditEntry(
                unixMilliseconds: nowMilliseconds, user: session.user.name.text, address: session.address.text,
                command: words.spaced.text + database, outcome: outcome))
    }

    public func addFailedLogin(user: String, _ session: borrowing Session, nowMilliseconds: Int64) {
        add(
            AuditEntry(
                unixMilliseconds: nowMilliseconds, user: user, address: session.address.text, command: "AUTH",
                outcome: .loginFailed))
    }

    /// Records that a new node has redeemed an invitation. That node has not logged in, so the entry names the user who
    /// invited it.
    public func addRedemption(of name: String, inviter: String, _ session: borrowing Session, nowMilliseconds: Int64) {
        add(
            AuditEntry(
                unixMilliseconds: nowMilliseconds, user: "(invitation)", address: session.address.text,
                command: "A2.REDEEM (node \(name), invited by \(inviter))", outcome: .accepted))
    }

    /// Records a start-up option that makes the node give up data.
    public func addOption(_ text: String, nowMilliseconds: Int64) {
        add(
            AuditEntry(
                unixMilliseconds: nowMilliseconds, user: "(start)", address: "", command: "a2 serve " + text,
                outcome: .accepted))
    }

    private func add(_ entry: AuditEntry) {
        let wake: (@Sendable () -> Void)? = state.withLock { state in
            guard let entry = entry.isRefusal ? Self.limited(entry, &state) : entry else { return nil }
            let isRepeated = state.commands.entries.last?.isRepeated(by: entry) == true
            state.keep(entry)
            guard state.wakeWriter != nil else { return nil }
            state.enqueue(entry)
            // Repetitions wait for the writer's next second, so that a flood adds one line a second to the file.
            return isRepeated ? nil : state.wakeWriter
        }
        wake?()
    }

    private static func limited(_ entry: AuditEntry, _ state: inout State) -> AuditEntry? {
        let minute = entry.unixMilliseconds / 60_000
        if state.refusalsOfMinute.minute != minute { state.refusalsOfMinute = (minute, 0) }
        state.refusalsOfMinute.count += 1
        if state.refusalsOfMinute.count < refusalsPerMinute { return entry }
        guard state.refusalsOfMinute.count == refusalsPerMinute else { return nil }
        return AuditEntry(
            unixMilliseconds: entry.unixMilliseconds, user: entry.user, address: entry.address,
            command: entry.command + " (further refusals of this minute are not recorded)", outcome: entry.outcome)
    }
}

extension CommandSpec {
    /// Whether an argument is redacted. Unlike MONITOR, the audit log has to show which user got which rights.
    fileprivate func hidesInAudit(_ index: Int, of arguments: Arguments) -> Bool {
        switch fullName {
        case "acl|deluser": return false
        case "acl|setuser":
            let rule = arguments[index].string.lowercased()
            let keywords = [
                "on", "off", "nopass", "reset", "resetpass", "resetkeys", "resetchannels", "allkeys", "allchannels",
                "allcommands", "nocommands", "clearselectors",
            ]
            // Look for passwords in every word: several rules in one argument are an error, but a failed command is
            // recorded too.
            let parts = rule.utf8.split { $0 <= UInt8(ascii: " ") || $0 == UInt8(ascii: "(") }
            if parts.contains(where: { "><#!".utf8.contains($0.first ?? 0) }) { return true }
            return index > 2 && !keywords.contains(rule) && rule.first.map("+-~%&(".contains) != true
        case "a2.invite": return index > 1
        case "function|load", "function|restore": return index > 1 && arguments[index].count > "replace".count
        case "a2.records|set": return hides(index, of: arguments)
        // Also hide any argument with an "@", because a rejected address may be a URI with a password.
        default: return hides(index, of: arguments) || arguments[index].firstIndex(of: UInt8(ascii: "@")) != nil
        }
    }
}
