/// The routing state that the threads of a node share: the homes, the options, and counters.
import A2Base
import A2Options
import Synchronization

public final class RoutingStatus: Sendable {
    private struct State {
        var homes: [UInt8] = []
        /// The other nodes of this region, with the partitions that they hold.
        var neighbours: [UInt8: PartitionSet] = [:]
        /// For each loop, the `HoldingRegistry.version` by which it routes commands.
        var adoptedVersions: [Int: UInt64] = [:]
    }

    private let state = Guarded(State())
    private let wasSpread = Atomic<Bool>(false)
    private let redirectsClients = Atomic<Bool>(false)
    private let isClusterEnabled = Atomic<Bool>(false)
    /// The data directory is a copy, and the node has not fetched what happened since the copy was made.
    public let isOutdated = Atomic<Bool>(false)
    /// Requests that this node has sent to other nodes, and that it has run for them. One may have many commands.
    public let forwardedRequests = Atomic<Int>(0)
    public let hostedRequests = Atomic<Int>(0)
    /// Calls of A2.RELAY.
    public let relayedRequests = Atomic<Int>(0)
    /// MOVED replies.
    public let redirections = Atomic<Int>(0)
    public let uncertainErrors = Atomic<Int>(0)
    public let clusterDownErrors = Atomic<Int>(0)

    public init() {}

    /// The node id of each partition's home, or 0 if no holder is reachable. Empty unless the data is spread.
    public var homes: [UInt8] { state.withLock { $0.homes } }
    public var hasBeenSpread: Bool { wasSpread.load(ordering: .relaxed) }
    public var redirects: Bool { redirectsClients.load(ordering: .relaxed) }
    /// Whether SCAN, KEYS and DBSIZE cover only this node's own slots, because cluster clients add up the answers of
    /// all nodes.
    public var listsOwnSlots: Bool { redirects || isClusterEnabled.load(ordering: .relaxed) }

    /// Records the loop's version, and passes the lowest version of all loops to `store`. That call runs under the
    /// lock, so that an older minimum cannot overwrite a newer one.
    public func noteAdopted(_ version: UInt64, byLoop loop: Int, store: (UInt64) -> Void) {
        state.withLock { state in
            state.adoptedVersions[loop] = version
            store(state.adoptedVersions.values.min() ?? version)
        }
    }

    public func publish(homes: [UInt8], neighbours: [UInt8: PartitionSet], replaces: Bool) {
        if !homes.isEmpty { wasSpread.store(true, ordering: .relaxed) }
        state.withLock {
            if replaces || $0.homes.isEmpty {
                $0.homes = homes
                $0.neighbours = neighbours
            }
        }
    }

    /// The nodes to which this node, `own`, has to send a partition's keyspace notifications. Empty unless it is the
    /// partition's home in this region, so that each notification arrives once. With `holdersNotify` the other holders
    /// are left out, because they derive the notifications from the frames.
    public func nodesToNotify(of partition: Int, own: UInt8, holdersNotify: Bool) -> [UInt8] {
        state.withLock { state in
            guard !state.homes.isEmpty, state.homes[partition] == own else { return [] }
            return state.neighbours.filter { !holdersNotify || !$0.value.contains(partition) }.keys.sorted()
        }
    }

    public func adopt(_ settings: Settings) {
        redirectsClients.store(settings.flag(.redirect), ordering: .relaxed)
        isClusterEnabled.store(settings.flag(.clusterEnabled), ordering: .relaxed)
    }
}

extension CommandError {
    public static let crossSlot = CommandError.fixed("CROSSSLOT Keys in request don't hash to the same slot")
    public static let clusterDown = CommandError.fixed(
        "CLUSTERDOWN No node that holds this data is reachable. The command did not run")
    public static let uncertainForward = CommandError.fixed(
        "UNCERTAIN The node that holds this data did not answer. The command may or may not have run")

    /// Whether the error is MOVED, CROSSSLOT or CLUSTERDOWN. Cluster clients act on these codes, so EXEC does not wrap
    /// them in EXECABORT.
    public var isOfRouting: Bool {
        ["MOVED ", "CROSSSLOT ", "CLUSTERDOWN "].contains { text.starts(with: $0.utf8) }
    }
}
