/// The parts of a `RemoteBatch`, and the places to which they go.
import A2Base
import A2Commands
import A2Consensus
import A2NodeState

extension RemoteBatch {
    public enum Purpose {
        case commands
        /// One command for one keyspace after the other, up to the first error.
        case gathering(Command.Reference, KeyMigrationOutcome?)
        /// The reply of CLIENT TRACKING waits until each target has answered, or has failed to.
        case subscription
        case relay(node: UInt8)
        /// Pushes back the element that was popped for a client that has gone.
        case restitution
    }

    public enum Target {
        case keyspace(KeyspaceID)
        /// The Redis server whose data is being moved.
        case source
        /// A session on this node that routes the piece again, because its keys have left their keyspace or the source.
        case routedAgain
        case node(UInt8)
        case slot(Int)
        /// See `SlotRoute.shared`.
        case shared(slot: Int)
        /// The homes of all these. The piece is divided before it is sent.
        case partitions(PartitionSet)
        /// The home of this partition, which also covers the following ones that it is the home of.
        case scan(partition: Int)
        /// For WAIT. The piece is divided into one for each link.
        case writtenHomes(writtenHere: PartitionSet)
        case link(LinkEnd, PartitionSet)
    }

    public enum WatchRole {
        case none, firstWatch, furtherWatch, guardedTransaction
    }

    /// A SCAN continues at the next home while it has found fewer keys than it asks for.
    struct Scan {
        var words: [[UInt8]]
        var missingCount: Int64
    }

    enum TokenUse {
        case collects(cluster: UInt64)
        case awaits(SessionToken)
    }

    enum State: Equatable {
        case pending, sent
        /// The place of its reply in `replies`.
        case answered(Range<Int>)
    }

    public struct Piece {
        /// The piece's item in `body`.
        var bytes: Range<Int>
        public var target: Target
        public var mayWrite = false
        public var watchRole = WatchRole.none
        var state = State.pending

        /// Nil if it has several, or needs none.
        var partition: Int? {
            switch target {
            case .slot(let slot), .shared(let slot): slot / Slots.perPartition
            case .scan(let partition): partition
            case .keyspace, .source, .routedAgain, .node, .partitions, .writtenHomes, .link: nil
            }
        }
    }
}
