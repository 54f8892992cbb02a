/// The conflicts that this node has counted, by family of keys, and the keys that clients use together.
/// All times are monotonic milliseconds.
import A2Base
import A2Keyspace

public final class ConflictLog: Sendable {
    public struct Row: Sendable {
        /// The family of the row's keys; see `WorkloadSummary.family`. It is `*` for the row that collects the rest
        /// once there are too many rows.
        public let prefix: WaitedKey
        public let kind: Conflict.Kind
        public fileprivate(set) var count = 0
        /// The newest comes last.
        public fileprivate(set) var samples: [Conflict] = []
        /// The bytes with which all keys of its conflicts begin.
        fileprivate var commonPrefix: [UInt8] = []
        fileprivate var recent = HourlyCount()

        public func countOfLastHour(now: Int64) -> Int { recent.sum(now: now) }

        fileprivate mutating func add(_ conflict: Conflict, now: Int64) {
            commonPrefix = count == 0 ? conflict.key : WorkloadSummary.commonPrefix([commonPrefix, conflict.key])
            count += 1
            if samples.count == 4 { samples.removeFirst() }
            samples.append(conflict)
            recent.add(1, now: now)
        }
    }

    fileprivate struct HourlyCount: Sendable {
        private var minutes: [(minute: Int64, count: Int)] = []

        func sum(now: Int64) -> Int { minutes.reduce(0) { $0 + ($1.minute > now / 60_000 - 60 ? $1.count : 0) } }

        mutating func add(_ count: Int, now: Int64) {
            if minutes.last?.minute != now / 60_000 { minutes = minutes.suffix(59) + [(now / 60_000, 0)] }
            minutes[minutes.count - 1].count += count
        }

        mutating func removeLast() { if let last = minutes.indices.last { minutes[last].count -= 1 } }
    }

    private struct RowKey: Hashable {
        let prefix: WaitedKey
        let kind: Conflict.Kind
    }

    private let table = Guarded<[RowKey: Row]>([:])
    private let groups = Guarded(WorkloadSummary())
    private let unchecked = Guarded((total: 0, recent: HourlyCount()))

    private static let rowsMax = 256
    private static let groupKeysMax = 32

    public var rows: [Row] {
        table.withLock { Array($0.values) }.sorted { ($0.prefix, $0.kind.rawValue) < ($1.prefix, $1.kind.rawValue) }
    }

    /// See `ClaimJournal.uncheckedCount`.
    public var uncheckedCount: Int { unchecked.withLock { $0.total } }

    public func uncheckedCountOfLastHour(now: Int64) -> Int { unchecked.withLock { $0.recent.sum(now: now) } }

    public func noteUnchecked(_ count: Int, now: Int64) {
        unchecked.withLock {
            $0.total += count
            $0.recent.add(count, now: now)
        }
    }

    public func removeAll() {
        table.withLock { $0 = [:] }
        unchecked.withLock { $0.recent = HourlyCount() }
    }

    public func add(_ conflict: Conflict, now: Int64) {
        func key(_ prefix: [UInt8]) -> RowKey {
            RowKey(prefix: WaitedKey(database: conflict.database, name: prefix), kind: conflict.kind)
        }
        let own = key(WorkloadSummary.family(of: conflict.key))
        table.withLock { table in
            // Overwrites are common, so they get only half of the rows. The rest is for the kinds of conflict that need
            // action.
            let hasRoom = table.count < (conflict.kind == .overwritten ? Self.rowsMax / 2 : Self.rowsMax)
            let key = hasRoom || table[own] != nil ? own : key([UInt8(ascii: "*")])
            table[key, default: Row(prefix: key.prefix, kind: key.kind)].add(conflict, now: now)
        }
    }

    /// Removes the key's latest conflict of the kind `granted`, because the key has turned out to be a counter.
    public func withdrawGrant(of key: ByteView, database: Int) {
        let name = key.array
        let place = RowKey(
            prefix: WaitedKey(database: database, name: WorkloadSummary.family(of: name)), kind: .granted)
        table.withLock { table in
            guard var row = table[place], let sample = row.samples.lastIndex(where: { $0.key == name }) else { return }
            row.samples.remove(at: sample)
            row.count -= 1
            row.recent.removeLast()
            table[place] = row.count > 0 ? row : nil
        }
    }

    /// The narrowest prefix that covers the row's keys, and all keys that this node's clients use together with them.
    public func protectingPrefix(for row: Row) -> [UInt8] {
        let uses = groups.withLock { $0.uses }.filter { $0.database == row.prefix.database }
        var prefix = WorkloadSummary.stem(of: row.commonPrefix)
        while let split = uses.first(where: { use in
            use.prefixes.contains { $0.starts(with: prefix) || prefix.starts(with: $0) }
                && !use.prefixes.allSatisfy { $0.starts(with: prefix) }
        }) {
            let common = WorkloadSummary.commonPrefix(split.prefixes + [prefix])
            prefix = Array(common.prefix(common.lastIndex(where: WorkloadSummary.isSeparator).map { $0 + 1 } ?? 0))
        }
        return prefix
    }

    /// Samples which keys clients use together in one command or transaction, for `protectingPrefix`. Call it for a
    /// sample of the commands that may have several keys.
    public func noteKeys(_ command: CommandSpec.Reference, _ arguments: Arguments, _ session: borrowing Session) {
        var keys: [[UInt8]] = []
        func add(_ command: CommandSpec.Reference, _ arguments: Arguments) {
            command.pointee.forEachKey(arguments) { index, _ in
                if keys.count < Self.groupKeysMax { keys.append(arguments[index].array) }
            }
        }
        if command.pointee.flags.contains(.runsTransaction) {
            session.transaction?.forEach(add)
        } else if !command.pointee.spread.splitsAcrossKeyspaces {
            add(command, arguments)
        }
        guard keys.contains(where: { $0 != keys[0] }) else { return }
        let use = WorkloadSummary.Use(.together, database: session.database, example: "", keys: keys)
        groups.withLock { $0.add(use) }
    }
}
