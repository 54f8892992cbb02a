/// The holdings of this node and the other members, as the peer thread knows them. `Moves` maintains them.
import Base
import Replication

struct MemberHoldings {
    /// The holding that this node acts on and announces.
    var own = Holding.everything
    /// The held partitions whose drop has not been logged. Only these take frames and states.
    var receiving = PartitionSet.all
    /// The last holding that each peer has announced in its stream. Looked up, never iterated for an order.
    var announced: [Replica: Holding] = [:]
    var isSpread = false
    /// Once the cluster was spread, the node announces its holding until it stops.
    var isAnnouncing = false

    /// Nil if the peer has not announced one since this node started.
    subscript(replica: Replica) -> Holding? { announced[replica] ?? (isSpread ? nil : .everything) }
}
