/// Collects keyspace statistics for INFO and MEMORY, locking one partition at a time.
import A2Base
import A2Keyspace
import A2NodeState

public struct KeyCensus {
    public struct Database {
        public var keys = 0
        public var volatileKeys = 0
        /// The mean deadline, weighted by keys, over the partitions that have sampled one; nil if none has.
        /// `sampledKeys` is the total weight.
        public private(set) var meanDeadlineMilliseconds: Int64?
        private var sampledKeys = 0

        mutating func add(meanDeadlineMilliseconds mean: Int64, keys: Int) {
            sampledKeys += keys
            let known = meanDeadlineMilliseconds ?? mean
            // A running weighted mean, because a sum of deadlines would overflow.
            meanDeadlineMilliseconds = known + Int64(Double(mean - known) * Double(keys) / Double(sampledKeys))
        }
    }

    public var databases: [Database]
    public var spanBytes = 0
    public var quotas = QuotaCounts()
    /// The oldest settle cut among partitions with writes that are not yet stable.
    public var oldestUnsettledMilliseconds: Int64?
    /// For each replica, its latest write applied in any partition.
    public var latest = VersionVector()

    public var keyCount: Int { databases.reduce(0) { $0 + $1.keys } }

    mutating func add(_ partition: borrowing Partition) {
        for database in databases.indices {
            databases[database].keys += partition.count(database: database)
            let volatileKeys = partition.volatileCount(database: database)
            databases[database].volatileKeys += volatileKeys
            if let mean = partition.meanDeadlineMilliseconds(database: database) {
                databases[database].add(meanDeadlineMilliseconds: mean, keys: volatileKeys)
            }
        }
        spanBytes += partition.spanBytes
        quotas.add(partition.quotas.counts)
        latest.formUnion(partition.versions)
        if partition.latestOwnStamp > partition.settleCut {
            let settled = partition.settleCut.unixMilliseconds
            oldestUnsettledMilliseconds = min(oldestUnsettledMilliseconds ?? .max, settled)
        }
    }
}

public final class SurveyWalk: Walk {
    private let node: Node
    private var survey: KeyCensus
    private let reply: (inout Invocation, KeyCensus) -> Void

    /// `reply` is called after all partitions have been visited.
    public init(_ node: Node, reply: @escaping (inout Invocation, KeyCensus) -> Void) {
        self.node = node
        self.reply = reply
        survey = KeyCensus(
            databases: Array(repeating: KeyCensus.Database(), count: node.clientDatabaseCount))
        for report in KeyspaceReport.all(on: node) where report.keyspace.definition.database < survey.databases.count {
            survey.databases[report.keyspace.definition.database].keys += report.summary.keys
            survey.databases[report.keyspace.definition.database].volatileKeys += report.summary.volatileKeys
        }
    }

    public override func visit(_ visit: inout PartitionVisit) {
        visit.add(to: &survey)
        node.memory.report(visit.partition)
        advance()
    }

    public override func passParked() -> Bool {
        guard let summary = partition.flatMap({ node.parked[$0] }) else { return false }
        for (database, counts) in zip(survey.databases.indices, summary.databases) {
            survey.databases[database].keys += counts.keys
            survey.databases[database].volatileKeys += counts.volatileKeys
        }
        survey.spanBytes += summary.spanBytes
        survey.latest.formUnion(summary.contents.versions)
        advance()
        return true
    }

    public override func finish(_ call: inout Invocation) { reply(&call, survey) }
}
