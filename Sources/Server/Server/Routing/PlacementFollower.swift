/// Keeps one loop's `RouteTable` up to date, and reports which version of the holdings its commands still rely on.
import A2Base
import A2Execution
import A2NodeState
import A2Options
import A2Remote

final class PlacementFollower {
    let routes: RouteTable
    /// The node was loading when this turn began, so `routes` may not know yet which partitions it lacks.
    private(set) var wasLoading = false
    /// Whether each command has to be checked against `routes` and `wasLoading` before it runs.
    private(set) var isActive = false
    private let node: Node
    private let homes: HomeDestination
    private let loopIndex: Int
    /// The node's data has been spread, or another node has treated it as spread.
    var isInUse = false
    /// `RouteTable.isActive`, as last followed.
    private var isRouting = false
    /// The versions of the holdings and of the plan that `routes` follow.
    private var adopted: (holdings: UInt64, plan: UInt64) = (0, 0)
    private var nextView: MonotonicTime = .zero
    private var published: (homes: [UInt8], view: RoutingView)?
    /// By client: the version of the holdings under which its job for the script thread was admitted.
    private var scriptJobs: [UInt64: UInt64] = [:]
    private var reportedVersion: UInt64 = 0

    /// How often `routes` are updated although no version has changed, because the health of the peers has no version.
    private static let viewMilliseconds: Int64 = 100

    init(_ node: Node, homes: HomeDestination, loopIndex: Int) {
        self.node = node
        self.homes = homes
        self.loopIndex = loopIndex
        routes = homes.routes
        node.noteRouting(by: 0, onLoop: loopIndex)
    }

    /// The partitions for which this node runs clients' commands; none while it is loading.
    var served: PartitionSet { wasLoading ? PartitionSet() : routes.served }
    var hasScriptJobs: Bool { !scriptJobs.isEmpty }

    func describe(in conditions: inout LoopConditions) {
        if isActive {
            conditions.routes = isRouting ? routes : nil
            conditions.wasLoading = wasLoading
        }
    }

    func noteScriptJob(of client: ClientAddress, isRunning: Bool) {
        scriptJobs[client.client] = isRunning ? adopted.holdings : nil
    }

    /// Call before any command of a turn. Returns whether `adoptView` and `reportAdopted` have to follow.
    @inline(__always)
    func beginTurn() -> Bool {
        // Read this before the holdings' version, because a node publishes its holding before it ends loading.
        wasLoading = node.isLoading
        isActive = wasLoading || isRouting
        return node.cluster.holdings.version != reportedVersion || isInUse
    }

    /// Updates `routes` from the holdings, the plan and the peers' health, and returns what has changed. Nil if no
    /// update was due, or the data is not spread.
    func adoptView(now: MonotonicTime) -> (hasBecomeSpread: Bool, hasLostPartitions: Bool)? {
        let versions = (node.cluster.holdings.version, node.cluster.plans.version)
        guard versions != adopted || now >= nextView || routes.isActive != isRouting else { return nil }
        adopted = versions
        guard isInUse || node.cluster.holdings.isSpread else { return nil }
        isInUse = true
        nextView = now + Self.viewMilliseconds
        let served = routes.served
        homes.update(RoutingView(node, region: node.settings.text(.region), now: now), now: now)
        let wasRouting = exchange(&isRouting, with: routes.isActive)
        isActive = isRouting || wasLoading
        publish()
        return (isRouting && !wasRouting, !served.isSubset(of: routes.served))
    }

    /// Reports the oldest version of the holdings on which this loop's commands still rely. Call while no command of
    /// the loop is in progress, apart from those on the script thread.
    func reportAdopted() {
        guard reportedVersion != adopted.holdings else { return }
        reportedVersion = scriptJobs.values.min() ?? adopted.holdings
        node.noteRouting(by: reportedVersion, onLoop: loopIndex)
    }

    func publish() {
        // The first loop publishes each change. The others publish only once, so that their clients need not wait for
        // the first loop.
        guard loopIndex == 0 || published == nil, published?.homes != routes.wanted || published?.view != routes.view
        else { return }
        published = (routes.wanted, routes.view)
        node.cluster.routing.publish(
            homes: routes.wanted, neighbours: routes.view.neighbours, replaces: loopIndex == 0)
    }
}
