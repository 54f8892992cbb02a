/// The number of clients that the limit of open files allows.
import A2NodeState
import A2OS

struct DescriptorBudget {
    /// Descriptors reserved for other uses than clients: 32, as in Redis, and two for each loop.
    let reserved: Int
    /// Requested in addition and not available to clients: for peer links, log files and snapshots. The log cannot
    /// continue without a descriptor for its next file.
    private let spare: Int

    init(loopCount: Int) {
        reserved = 32 + 2 * loopCount
        // Each loop may have a link to and from every other node, and a ring. Each strong keyspace has four files.
        spare = 1024 + 64 + (2 * 255 + 1) * loopCount + 4 * KeyspaceDefinition.countMax
    }

    /// Raises the limit as far as `clients` need and the system allows; returns how many of them fit and the limit.
    func fit(_ clients: Int) -> (clients: Int, limit: Int) {
        let answer = ProcessFacts.raiseDescriptorLimit(to: clients + reserved + spare)
        // Assume the usual limit if the real one is unknown.
        let limit = answer < 0 ? 1024 : answer
        return (min(clients, limit - reserved), limit)
    }
}
