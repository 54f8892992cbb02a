/// The plan of which nodes should hold each partition, as the peer thread publishes it for the loops.
import A2Base
import A2Membership
import Synchronization

public final class PlanRegistry: Sendable {
    private let plan = Guarded<Placement?>(nil)
    private let changes = Atomic<UInt64>(0)

    /// The plan of this node's region. Nil in a cluster that has never been spread, and before the node has joined.
    public var current: Placement? { plan.withLock { $0 } }

    /// Rises with every change of the plan. A caller that caches something derived from the plan must read this before
    /// `current`.
    public var version: UInt64 { changes.load(ordering: .acquiring) }

    public func publish(_ followed: Placement?) {
        plan.withLock { $0 = followed }
        changes.add(1, ordering: .releasing)
    }
}
