/// Decides which times the backups of one cluster can restore, and which of them retention may delete.
import A2Base

public struct BackupTimeline {
    /// The oldest first.
    public let backups: [BackupIndex]

    public init(_ backups: [BackupIndex]) {
        self.backups = backups.filter { !$0.isExpired }.sorted { $0.fromUnixMilliseconds < $1.fromUnixMilliseconds }
    }

    public func isComplete(at time: Int64) -> Bool {
        let scopes = backups.compactMap { $0.scope(at: time) }
        return scopes.reduce(PartitionSet()) { $0.union($1.partitions) } == .all
            && Set(scopes.flatMap(\.allKeyspaces)).isSubset(of: scopes.flatMap(\.heldKeyspaces))
    }

    /// The times after which something changes, ascending.
    private var boundaries: [Int64] {
        Set(backups.flatMap { $0.scopes.map(\.afterUnixMilliseconds) + [$0.untilUnixMilliseconds] }).sorted()
    }

    public var latestCompleteUnixMilliseconds: Int64? { boundaries.last(where: isComplete) }

    /// In Unix milliseconds, ascending.
    public var completePeriods: [ClosedRange<Int64>] {
        let times = boundaries
        var periods: [ClosedRange<Int64>] = []
        for (after, until) in zip(times, times.dropFirst()) where isComplete(at: until) {
            let start = periods.last?.upperBound == after ? periods.removeLast().lowerBound : after + 1
            periods.append(start...until)
        }
        return periods
    }

    /// One backup of each member at that time. A backup that ends earlier is included, because the nodes that cover
    /// the time may have lacked some of its writes.
    public func sources(at time: Int64) -> [BackupIndex] {
        let members = Set(backups.compactMap { $0.scope(at: time) }.flatMap(\.members))
        return members.sorted().compactMap { node in
            let begun = backups.filter { $0.node == node && $0.fromUnixMilliseconds < time }
            return begun.last { $0.untilUnixMilliseconds >= time } ?? begun.last
        }
    }

    /// The backups that no restore to `time` or later needs, nor one to the latest complete time.
    public func dispensable(before time: Int64) -> [BackupIndex] {
        guard let latest = latestCompleteUnixMilliseconds else { return [] }
        let oldest = min(time, latest)
        let needed = (sources(at: oldest) + sources(at: latest)).map(\.id)
        return backups.filter { $0.untilUnixMilliseconds < oldest && !needed.contains($0.id) }
    }
}
