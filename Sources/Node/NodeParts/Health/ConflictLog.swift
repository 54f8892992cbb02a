/// The conflicts that this node has counted, by key prefix, and the keys that clients use together.
/// All times are monotonic milliseconds.
import A2Base
import A2CRDT
import Synchronization

public final class ConflictLog: Sendable {
    public struct Row: Sendable {
        /// The `WorkloadSummary.stem` of the row's keys. It is `*` for the row that collects the rest
        /// once there are too many rows.
        public let prefix: WaitedKey
        public let kind: Conflict.Kind
        public fileprivate(set) var count = 0
        /// The newest comes last.
        public fileprivate(set) var samples: [Conflict] = []
        fileprivate var recent = HourlyCount()

        public func countOfLastHour(now: MonotonicTime) -> Int { recent.sum(now: now) }

        fileprivate mutating func add(_ conflict: Conflict, now: MonotonicTime) {
            count += 1
            if samples.count == 4 { samples.removeFirst() }
            samples.append(conflict)
            recent.add(1, now: now)
        }
    }

    fileprivate struct HourlyCount: Sendable {
        private var minutes: [(minute: Int64, count: Int)] = []

        private func minute(of time: MonotonicTime) -> Int64 { time.milliseconds / 60_000 }

        func sum(now: MonotonicTime) -> Int {
            minutes.reduce(0) { $0 + ($1.minute > minute(of: now) - 60 ? $1.count : 0) }
        }

        mutating func add(_ count: Int, now: MonotonicTime) {
            if minutes.last?.minute != minute(of: now) { minutes = minutes.suffix(59) + [(minute(of: now), 0)] }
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
    /// The number of times that `groups` has been emptied.
    public let resetCount = Atomic(0)
    private let unchecked = Guarded((total: 0, recent: HourlyCount()))

    private static let rowsMax = 256

    public init() {}

    public var rows: [Row] {
        table.withLock { Array($0.values) }.sorted { ($0.prefix, $0.kind.rawValue) < ($1.prefix, $1.kind.rawValue) }
    }

    /// See `ClaimJournal.uncheckedCount`.
    public var uncheckedCount: Int { unchecked.withLock { $0.total } }

    public func uncheckedCountOfLastHour(now: MonotonicTime) -> Int { unchecked.withLock { $0.recent.sum(now: now) } }

    public func noteUnchecked(_ count: Int, now: MonotonicTime) {
        unchecked.withLock {
            $0.total += count
            $0.recent.add(count, now: now)
        }
    }

    public func removeAll() {
        table.withLock { $0 = [:] }
        groups.withLock { $0 = WorkloadSummary() }
        resetCount.add(1, ordering: .relaxed)
        unchecked.withLock { $0.recent = HourlyCount() }
    }

    public func add(_ conflict: Conflict, now: MonotonicTime) {
        func key(_ prefix: [UInt8]) -> RowKey {
            RowKey(prefix: WaitedKey(database: conflict.database, name: prefix), kind: conflict.kind)
        }
        let own = key(WorkloadSummary.stem(of: conflict.key))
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
            prefix: WaitedKey(database: database, name: WorkloadSummary.stem(of: name)), kind: .granted)
        table.withLock { table in
            guard var row = table[place], let sample = row.samples.lastIndex(where: { $0.key == name }) else { return }
            row.samples.remove(at: sample)
            row.count -= 1
            row.recent.removeLast()
            table[place] = row.count > 0 ? row : nil
        }
    }

    /// The stems whose keys one command, transaction or script has used together on this node.
    public var usedTogether: WorkloadSummary { groups.withLock { $0 } }

    public func add(group use: WorkloadSummary.Use) { groups.withLock { $0.add(use) } }
}
