/// Decides which times the backups of one cluster can restore. `list`, `verify`, `restore`, retention and the rules of
/// health all ask here.
///
/// A node acknowledges a write only after it has applied it, and a strong one only after a quorum has stored it. So if
/// the backup of every member covers a time, they have every write that was acknowledged by then. Without the backup of
/// a member, the others must have all partitions and keyspaces, and that member is named as a `Lack`.
import A2Base

public struct RestorePoint {
    /// A member whose backup does not cover the restore time. Its later writes are restored only if they had reached
    /// another node.
    public struct Lack: Equatable {
        public let node: UInt8
        public let nodeName: String
        /// The end of the member's backup; nil if it has no backup before the restore time.
        public let afterUnixMilliseconds: Int64?
        /// The member's peers were still linked to it, so only its backups have failed.
        public var wasRunning = false
    }

    public let unixMilliseconds: Int64
    /// At most one backup of each member. The backups of the members in `lacks` end before the restore time.
    public let sources: [BackupIndex]
    public let lacks: [Lack]
    /// How far the clocks were set back, if that has made the restore time occur twice; otherwise 0.
    fileprivate let stepBackMilliseconds: Int64

    /// How long after the restore time another node may have logged a write of a member in `lacks`.
    private static let lateWritesMilliseconds: Int64 = 60_000

    /// The shipments are needed up to this time.
    public var horizonUnixMilliseconds: Int64 { unixMilliseconds + (lacks.isEmpty ? 0 : Self.lateWritesMilliseconds) }

    /// The most that the clocks have differed or jumped in the part of the logs that is searched for the restore time.
    public var uncertaintyMilliseconds: Int64 {
        sources.flatMap { source in searchedScopes(of: source).map { source.scopes[$0].scope.uncertaintyMilliseconds } }
            .reduce(stepBackMilliseconds, max)
    }

    private func searchedScopes(of source: BackupIndex) -> [Int] {
        guard source.untilUnixMilliseconds >= unixMilliseconds else { return [] }
        let first = source.scopes.lastIndex { $0.afterUnixMilliseconds < unixMilliseconds } ?? 0
        return source.scopes.indices[first...].prefix {
            source.scopes[$0].afterUnixMilliseconds < horizonUnixMilliseconds
        }.map(\.self)
    }
}

/// Two data directories have sent backups as the same node at the same time.
public struct BackupFork: CustomStringConvertible {
    public let earlier: BackupIndex
    public let later: BackupIndex

    public var description: String {
        "two machines have sent backups as \(later.nodeName) since \(String(unixMilliseconds: later.fromUnixMilliseconds)): "
            + "\(earlier.id) and \(later.id)"
    }
}

public struct BackupTimeline {
    public struct Period {
        public var unixMilliseconds: ClosedRange<Int64>
        public let lacks: [RestorePoint.Lack]
    }

    /// A backup that is damaged, or that the operator has left out.
    public struct Omission {
        let node: UInt8
        let unixMilliseconds: ClosedRange<Int64>
    }

    /// The backups of one node are in the order in which it began them.
    public let backups: [BackupIndex]
    /// The first fork of each node. No later time is restorable, because only the operator knows which side is right.
    public private(set) var forks: [BackupFork] = []
    let trust: BackupTrust
    private let omissions: [Omission]

    public init(_ backups: [BackupIndex], omissions: [Omission] = []) {
        self.omissions = omissions
        trust = BackupTrust(backups.filter { !$0.isExpired })
        self.backups = trust.backupsUntilRevoked.filter { !$0.scopes.isEmpty }
            .sorted {
                ($0.sequence, $0.fromUnixMilliseconds, $0.node) < ($1.sequence, $1.fromUnixMilliseconds, $1.node)
            }
        let byID = Dictionary(grouping: self.backups, by: \.id)
        let dated = self.backups.map { (backup: $0, start: Self.startUnixMilliseconds(of: $0, among: byID)) }
        let byNode = Dictionary(grouping: dated, by: \.backup.node)
        for (later, start) in dated.sorted(by: { $0.backup.fromUnixMilliseconds < $1.backup.fromUnixMilliseconds })
        where !forks.contains(where: { $0.later.node == later.node }) {
            // A rival is a backup of the same node that began first and was still being sent after this one began, by
            // more than the clocks can explain. It does not count if one of the two continues the other.
            let rival = byNode[later.node]?.first { earlier, earlierStart in
                earlierStart <= start && earlier.untilUnixMilliseconds - start > Self.uncertainty(of: earlier, later)
                    && earlier.id != later.id && earlier.sequence + later.sequence > 0
                    && !earlier.precedes(later.predecessor) && !branch(from: earlier.id).contains(later.id)
                    && !branch(from: later.id).contains(earlier.id)
            }
            if let rival { forks.append(BackupFork(earlier: rival.backup, later: later)) }
        }
    }

    /// The start of a backup, corrected to be no earlier than that of its predecessor: a process that starts with its
    /// clock behind dates its backup too early.
    private static func startUnixMilliseconds(of backup: BackupIndex, among byID: [String: [BackupIndex]]) -> Int64 {
        let named = backup.predecessor.flatMap { byID[$0.id] } ?? []
        guard let earliest = named.first(where: { $0.precedes(backup.predecessor) })?.fromUnixMilliseconds,
            earliest <= backup.untilUnixMilliseconds
        else { return backup.fromUnixMilliseconds }
        return max(backup.fromUnixMilliseconds, earliest)
    }

    private static func uncertainty(of earlier: BackupIndex, _ later: BackupIndex) -> Int64 {
        max(
            earlier.scopes.last?.scope.uncertaintyMilliseconds ?? 0,
            later.scopes.first?.scope.uncertaintyMilliseconds ?? 0)
    }

    /// The ids of a backup, and of all that its data directory has sent after it.
    public func branch(from id: String) -> Set<String> {
        var branch = backups.filter { $0.id == id }
        for backup in backups where branch.contains(where: { $0.precedes(backup.predecessor) }) {
            branch.append(backup)
        }
        return Set(branch.map(\.id))
    }

    /// The backups from which to restore `time`; nil if that time cannot be restored.
    public func point(at time: Int64) -> RestorePoint? {
        guard forks.allSatisfy({ time <= $0.later.fromUnixMilliseconds }) else { return nil }
        var covering: [UInt8: (backup: BackupIndex, scope: BackupScope)] = [:]
        for backup in backups { if let scope = backup.scope(at: time) { covering[backup.node] = (backup, scope) } }
        // After the clocks were set back, a time occurs twice. The backups of the two occurrences must not be mixed.
        let setBack = covering.values.map(\.backup).filter(followsStepBack)
        covering = covering.filter { node, _ in
            guard let newest = backups.last(where: { $0.node == node }), newest.untilUnixMilliseconds < time else {
                return true
            }
            // The nodes begin their new backups within a shipment, and their former ones end as far apart.
            return !setBack.contains {
                isRepetition(at: time, in: $0)
                    || abs($0.fromUnixMilliseconds - newest.fromUnixMilliseconds) <= 2 * $0.intervalMilliseconds
            }
        }
        // Any node's word that a member has left counts, because an expelled node that is cut off does not know of it.
        let former = Set(covering.values.flatMap(\.scope.formerMembers))
        let scopes = covering.filter { !former.contains($0.key) }.map(\.value.scope)
        var sources: [BackupIndex] = []
        var lacks: [RestorePoint.Lack] = []
        for node in Set(scopes.flatMap(\.members)).subtracting(former).sorted() {
            let own = backups.filter { $0.node == node }
            let source = covering[node]?.backup ?? own.last { $0.untilUnixMilliseconds < time }
            if let source { sources.append(source) }
            if covering[node] != nil { continue }
            // If the node was running, its shipment is probably about to arrive, so the time is not restorable yet.
            guard
                omissions.contains(where: { $0.node == node && $0.unixMilliseconds ~= time })
                    || scopes.contains(where: { $0.silentMembers.contains(node) })
                    || isLongWithoutBackup(node, at: time)
            else { return nil }
            lacks.append(
                RestorePoint.Lack(
                    node: node, nodeName: own.last?.nodeName ?? "node \(node)",
                    afterUnixMilliseconds: source?.untilUnixMilliseconds,
                    wasRunning: !scopes.contains { $0.silentMembers.contains(node) }))
        }
        // A partition that moves may be on the lacking member at that time.
        let partitions = scopes.reduce(PartitionSet()) {
            $0.union(lacks.isEmpty ? $1.partitions : $1.partitions.subtracting($1.movingPartitions))
        }
        // A node without a vote may never have seen a short-lived keyspace, whose voters may be the lacking members.
        let keyspaces = Set(scopes.flatMap { $0.allKeyspaces + (lacks.isEmpty ? [] : $0.endedKeyspaces) })
        guard partitions == .all, keyspaces.isSubset(of: scopes.flatMap(\.heldKeyspaces)) else { return nil }
        let step = sources.map { stepBackMilliseconds(repeating: time, in: $0) }.max() ?? 0
        return RestorePoint(unixMilliseconds: time, sources: sources, lacks: lacks, stepBackMilliseconds: step)
    }

    /// An upper bound of the step back after which this backup has reached `time` for the second time; 0 without one.
    private func stepBackMilliseconds(repeating time: Int64, in backup: BackupIndex) -> Int64 {
        let own = backups.filter { $0.node == backup.node && $0.sequence <= backup.sequence }
        return own.filter(followsStepBack).map { first in
            // The step came within an interval after the last shipment by the former time.
            let end = own.filter { $0.sequence < first.sequence }.map {
                $0.untilUnixMilliseconds + 2 * $0.intervalMilliseconds
            }
            return end.max().map { time <= $0 ? $0 - first.fromUnixMilliseconds : 0 } ?? 0
        }.max() ?? 0
    }

    /// Whether an earlier backup of the same node had already reached this time.
    private func isRepetition(at time: Int64, in backup: BackupIndex) -> Bool {
        backups.contains { $0.node == backup.node && $0.sequence < backup.sequence && $0.untilUnixMilliseconds >= time }
    }

    /// Whether the clocks were set back before this backup began. Otherwise its predecessor ends at its first shipment.
    private func followsStepBack(_ backup: BackupIndex) -> Bool {
        isRepetition(
            at: (backup.milestones.first?.untilUnixMilliseconds ?? backup.fromUnixMilliseconds) + 1000, in: backup)
    }

    private func isLongWithoutBackup(_ node: UInt8, at time: Int64) -> Bool {
        var start = time
        var end = time
        for backup in backups {
            let ends = backup.scopes.dropFirst().map(\.afterUnixMilliseconds) + [backup.untilUnixMilliseconds]
            for ((after, scope), until) in zip(backup.scopes, ends) where scope.members.contains(node) {
                start = min(start, after)
                end = max(end, until)
            }
        }
        for backup in backups where backup.node == node {
            if backup.untilUnixMilliseconds < time { start = max(start, backup.untilUnixMilliseconds) }
            if backup.startUnixMilliseconds >= time { end = min(end, backup.startUnixMilliseconds) }
        }
        return end - start > 2 * (backups.map(\.intervalMilliseconds).max() ?? 0) + 2000
    }

    /// The times at which a backup or a scope begins or ends, in ascending order.
    private var boundaries: [Int64] {
        Set(
            backups.flatMap {
                $0.scopes.map(\.afterUnixMilliseconds) + [$0.fromUnixMilliseconds, $0.untilUnixMilliseconds]
            }
        )
        .sorted()
    }

    /// The latest restorable point. It ignores times after the end of the nodes' last backups, which an earlier backup
    /// can have if the clock was wrong then.
    public var latest: RestorePoint? {
        let newest = Dictionary(backups.map { ($0.node, $0) }) { $1 }.values
        let setBack = newest.filter { isRepetition(at: $0.untilUnixMilliseconds + 1, in: $0) }
        guard 2 * setBack.count > newest.count else { return latestPoint(within: Array(newest)) }
        // The last backup of a node that stopped before the clocks were set back has such times too.
        let stopped = setBack.compactMap(\.scopes.last?.scope).flatMap { $0.silentMembers + $0.formerMembers }
        let point = latestPoint(within: setBack + newest.filter { !stopped.contains($0.node) })
        // Until the new backups have a time in common, the former ones have the latest writes.
        let isNew = point?.sources.contains { source in setBack.contains { $0.id == source.id } }
        return isNew == true ? point : latestPoint(within: backups)
    }

    private func latestPoint(within backups: [BackupIndex]) -> RestorePoint? {
        let end = backups.map(\.untilUnixMilliseconds).max() ?? 0
        return boundaries.reversed().lazy.filter { $0 <= end }.compactMap(point).first
    }

    /// The restorable periods in ascending order. A period also ends where its lacking members change.
    public var periods: [Period] {
        let times = boundaries
        var periods: [Period] = []
        for (after, until) in zip(times, times.dropFirst()) {
            guard let point = point(at: until) else { continue }
            if let last = periods.last, last.unixMilliseconds.upperBound == after, last.lacks == point.lacks {
                periods[periods.count - 1].unixMilliseconds = last.unixMilliseconds.lowerBound...until
            } else {
                periods.append(Period(unixMilliseconds: after + 1...until, lacks: point.lacks))
            }
        }
        return periods
    }

    // MARK: Retention

    /// The Unix time after which the node's backups record `milliseconds` of monotonic running time; nil if they record
    /// less. Retention deletes only before this time, so a jump of the wall clock cannot expire backups early.
    public func time(runningFor milliseconds: Int64, on node: UInt8) -> Int64? {
        var rest = milliseconds
        for backup in backups.reversed() where backup.node == node {
            if backup.runningMilliseconds >= rest {
                return backup.fromUnixMilliseconds + backup.runningMilliseconds - rest
            }
            rest -= backup.runningMilliseconds
        }
        return nil
    }

    /// The backups that no restore to `time` or later needs, nor one to the latest restorable time.
    public func dispensable(before time: Int64) -> [BackupIndex] {
        guard let latest else { return [] }
        let oldest = min(time, latest.unixMilliseconds)
        let first = ([oldest] + boundaries.filter { $0 > oldest }).lazy.compactMap(point).first
        let needed = (latest.sources + (first?.sources ?? [])).map(\.id)
        return backups.filter { $0.untilUnixMilliseconds < oldest && !needed.contains($0.id) }
    }
}
