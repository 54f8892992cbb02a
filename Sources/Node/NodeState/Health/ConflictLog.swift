/// The conflicts that this node has counted, by key prefix, and the prefixes whose keys clients use together with others.
/// All times are monotonic milliseconds.
import A2Base
import A2Keyspace
import Synchronization

public final class ConflictLog: Sendable {
    public struct Row: Sendable {
        /// The key up to the first colon after a letter, else the whole key, or `*` once there are too many rows.
        public let prefix: WaitedKey
        public let kind: Conflict.Kind
        public fileprivate(set) var count = 0
        /// The newest comes last.
        public fileprivate(set) var samples: [Conflict] = []
        fileprivate var minutes: [(minute: Int64, count: Int)] = []

        public func countOfLastHour(now: Int64) -> Int {
            minutes.reduce(0) { $0 + ($1.minute > now / 60_000 - 60 ? $1.count : 0) }
        }

        fileprivate mutating func add(_ conflict: Conflict, minute: Int64) {
            count += 1
            if samples.count == 4 { samples.removeFirst() }
            samples.append(conflict)
            if minutes.last?.minute != minute { minutes = minutes.suffix(59) + [(minute, 0)] }
            minutes[minutes.count - 1].count += 1
        }
    }

    private struct RowKey: Hashable {
        let prefix: WaitedKey
        let kind: Conflict.Kind
    }

    private let table = Guarded<[RowKey: Row]>([:])
    private let mixedPrefixes = Guarded<Set<WaitedKey>>([])
    private let unchecked = Atomic(0)

    private static let rowsMax = 256
    private static let mixedPrefixesMax = 1024

    public var rows: [Row] {
        table.withLock { Array($0.values) }.sorted { ($0.prefix, $0.kind.rawValue) < ($1.prefix, $1.kind.rawValue) }
    }

    /// See `ClaimJournal.uncheckedCount`.
    public var uncheckedCount: Int { unchecked.load(ordering: .relaxed) }

    public func noteUnchecked(_ count: Int) { if count > 0 { unchecked.add(count, ordering: .relaxed) } }

    public func removeAll() { table.withLock { $0 = [:] } }

    public func add(_ conflict: Conflict, now: Int64) {
        func key(_ prefix: [UInt8]) -> RowKey {
            RowKey(prefix: WaitedKey(database: conflict.database, name: prefix), kind: conflict.kind)
        }
        let own = key(conflict.key.withView { Self.prefix(of: $0)?.array } ?? conflict.key)
        table.withLock { table in
            // Overwrites are common, and must leave room for the kinds that need a cure.
            let hasRoom = table.count < (conflict.kind == .overwritten ? Self.rowsMax / 2 : Self.rowsMax)
            let key = hasRoom || table[own] != nil ? own : key([UInt8(ascii: "*")])
            table[key, default: Row(prefix: key.prefix, kind: key.kind)].add(conflict, minute: now / 60_000)
        }
    }

    static func prefix(of key: ByteView) -> ByteView? {
        let start = key.raw.prefix(200).drop { $0 < 128 && !(97...122 ~= asciiLowercased($0)) }
        return start.firstIndex(of: UInt8(ascii: ":")).map { key.slice(0, $0 + 1) }
    }

    /// Whether a strong keyspace can have this prefix alone, as far as this node's clients show.
    public func isSelfContained(_ prefix: WaitedKey) -> Bool {
        prefix.name.withView(Self.prefix(of:)) != nil && !mixedPrefixes.withLock { $0.contains(prefix) }
    }

    /// Call for a sample of the commands that may have several keys.
    public func notePrefixes(_ command: CommandSpec.Reference, _ arguments: Arguments, _ session: borrowing Session) {
        var prefixes: [[UInt8]] = []
        func add(_ command: CommandSpec.Reference, _ arguments: Arguments) {
            command.pointee.forEachKey(arguments) { index, _ in
                let prefix = Self.prefix(of: arguments[index]) ?? .empty
                if prefixes.count < 16, !prefixes.contains(where: { $0.withView { $0 == prefix } }) {
                    prefixes.append(prefix.array)
                }
            }
        }
        if command.pointee.flags.contains(.runsTransaction) {
            session.transaction?.forEach(add)
        } else {
            add(command, arguments)
        }
        guard prefixes.count > 1 else { return }
        let database = session.database
        mixedPrefixes.withLock { mixed in
            if mixed.count > Self.mixedPrefixesMax { mixed = [] }
            mixed.formUnion(prefixes.map { WaitedKey(database: database, name: $0) })
        }
    }
}
