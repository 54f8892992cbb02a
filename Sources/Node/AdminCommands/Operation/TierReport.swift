/// The figures of the tier, for INFO and the metrics.
import A2Commands
import A2Keyspace
import A2NodeState

struct TierReport {
    /// `gauges` and `counters` are empty without a tier.
    private(set) var gauges: [(name: String, help: String, value: Int)] = []
    private(set) var counters: [(name: String, help: String, value: UInt64)] = []

    init(_ node: Node) {
        guard let store = node.memory.tier else { return }
        let statistics = store.statistics
        gauges = [
            ("a2_tier_keys", "Keys whose values are in the tier.", statistics.recordCount),
            ("a2_tier_bytes", "Bytes of the values in the tier.", statistics.liveBytes),
            ("a2_tier_max_bytes", "Bytes of values that the tier can hold.", statistics.liveBytesMax),
            ("a2_tier_file_bytes", "Size of the tier's file.", statistics.fileBytes),
            ("a2_tier_file_max_bytes", "Size to which the tier's file can grow.", statistics.fileBytesMax),
            (
                "a2_tier_ineligible_bytes", "Memory that cannot move to the tier, measured while the node spills.",
                node.memory.ineligibleBytes
            ),
            ("a2_tier_full", "1 while the tier has no room for more values.", store.room == .full ? 1 : 0),
        ]
        counters = [
            ("a2_tier_spills", "Values moved to the tier.", statistics.appendedRecords),
            ("a2_tier_written_bytes", "Bytes written to the tier, including compaction.", statistics.writtenBytes),
            ("a2_tier_reads", "Values read from the tier's disk.", statistics.reads),
            ("a2_tier_read_microseconds", "Total time of those reads.", statistics.readMicroseconds),
            ("a2_tier_blocking_loads", "Reads during which other commands had to wait.", statistics.blockingLoads),
            ("a2_tier_blocking_microseconds", "Total time of blocking loads.", statistics.blockingMicroseconds),
        ]
    }

    var fields: InfoReport.Fields {
        [("a2_tier_enabled", gauges.isEmpty ? "0" : "1")] + gauges.map { ($0.name, "\($0.value)") }
            + counters.map { ($0.name, "\($0.value)") }
    }
}
