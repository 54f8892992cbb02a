/// Finds the names of diverged keys for the alerts of `:top`. The comparison blocks, so it has its own thread and
/// connections.
import A2Base
import A2OS
import A2RESPClient

final class DivergedKeySearch: Sendable {
    struct Key {
        let name: [UInt8]
        /// The nodes that differ from the majority.
        let nodes: [String]
    }

    /// The partitions that had diverged when it began.
    let partitions: [Int]
    /// Shared by two threads: the search sets `keys`, and the console's thread sets `isCancelled`.
    private let state = Guarded<(keys: [Key]?, isCancelled: Bool)>((nil, false))

    init(partitions: [Int], _ routes: [NodeRoute], _ limits: ClusterLimits) throws(SystemError) {
        self.partitions = partitions
        _ = try Thread.start(name: "a2-compare") { [self] in
            let gatherer = ClusterGatherer(routes: routes, discovers: false, limits: limits)
            gatherer.isStopped = { self.state.withLock { $0.isCancelled } }
            let reading = ClusterComparison(gatherer, gatherer.read()).run()
            let keys = reading.keys.filter {
                $0.agreement == .diverged && $0.fingerprints.count == reading.compared.count
            }.map {
                Key(
                    name: $0.key,
                    nodes: $0.outliers.map(reading.label))
            }
            state.withLock { $0.keys = keys }
        }
    }

    /// The diverged keys that were found; nil while the search runs.
    var keys: [Key]? { state.withLock { $0.keys } }

    func cancel() { state.withLock { $0.isCancelled = true } }
}
