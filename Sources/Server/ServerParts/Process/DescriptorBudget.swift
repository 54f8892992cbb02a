/// Divides the limit of open files between the clients and the node itself.
///
/// The node needs descriptors for its logs, snapshots, keyspaces, tier, backups and links. Their number changes while it
/// runs, so two rules apply. maxclients leaves a share of the limit to the node. And whatever the node has open already,
/// no client gets a descriptor from the upper half of that share.
import A2NodeState
import A2OS

public struct DescriptorBudget: Sendable {
    /// For the threads and the listeners: 32, as in Redis, and two for each loop.
    private let fixedCount: Int
    /// The descriptors that the node needs in the largest cluster.
    private let shareMax: Int

    private static let shareMin = 64

    public init(loopCount: Int) {
        fixedCount = 32 + 2 * loopCount
        // Each loop may have a link to and from every other node, and an io_uring. Each strong keyspace has four files.
        shareMax = 1024 + 64 + (2 * 255 + 1) * loopCount + 4 * KeyspaceDefinition.countMax
    }

    /// The highest limit of open files that leaves no room for any client.
    public var uselessLimitMax: Int { fixedCount + Self.shareMin }

    private func share(of limit: Int) -> Int { min(max(limit / 4, Self.shareMin), shareMax) }

    /// Raises the limit of open files as far as `clients` need and the system allows. Returns the number of clients
    /// that it has room for, and the limit.
    public func fit(_ clients: Int) -> (clients: Int, limit: Int) {
        let answer = ProcessFacts.raiseDescriptorLimit(to: clients + fixedCount + shareMax)
        // Assume the usual limit if the real one is unknown.
        let limit = answer < 0 ? 1024 : answer
        return (min(clients, limit - fixedCount - share(of: limit)), limit)
    }

    /// The first descriptor that no client may keep. The kernel hands out the lowest free one, so a connection with this
    /// number shows that all below are in use. The limit is read each time, because an operator may change it.
    public var clientDescriptorEnd: Int {
        let limit = MachineFacts.descriptorLimit
        return limit - share(of: limit) / 2
    }

    /// The most connections to the peer port that may be open without having authenticated.
    public var unauthenticatedLinksMax: Int { share(of: MachineFacts.descriptorLimit) / 4 }
}
