/// The parts of a `RemoteBatch`, and the places to which they go.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2NodeState
import A2RESP

extension RemoteBatch {
    public enum Purpose {
        case commands
        /// Runs one command in each keyspace in turn, up to the first error.
        case gathering(Command.Reference, KeyMigrationOutcome?)
        /// The reply of CLIENT TRACKING waits until each target has answered, or has failed to.
        case subscription
        case relay(node: UInt8)
        /// Pushes back the element that was popped for a client that has disconnected.
        case restitution
    }

    public enum Target {
        case keyspace(KeyspaceID)
        /// The Redis server whose data is being moved.
        case source
        /// A session on this node that routes the piece again: its keys have left their keyspace or the source, or they are
        /// the CRDT keys of a command that also has strong ones.
        case routedAgain
        case node(UInt8)
        case slot(Int)
        /// See `Destination.shared`.
        case shared(slot: Int)
        /// The homes of all these partitions. The piece is divided among them before it is sent.
        case partitions(PartitionSet)
        /// For SCAN: the home of this partition. It also scans the following partitions, as long as it is their home
        /// too.
        case scan(partition: Int)
        /// For WAIT: the homes at which the client has written. `writtenHere` are the partitions that it wrote on this
        /// node. The piece is divided into one for each link.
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
        /// The piece has its reply, at this range of `replies`.
        case answered(Range<Int>)
    }

    public struct Piece {
        /// The range of `body` that holds the piece's encoded command or transaction.
        var bytes: Range<Int>
        public var target: Target
        public var mayWrite = false
        public var watchRole = WatchRole.none
        var state = State.pending

        /// The partition of the piece's target. Nil if the target has several partitions, or none.
        var partition: Int? {
            switch target {
            case .slot(let slot), .shared(let slot): slot / Slots.perPartition
            case .scan(let partition): partition
            case .keyspace, .source, .routedAgain, .node, .partitions, .writtenHomes, .link: nil
            }
        }

        /// Counts an error that replaces the piece's reply. `client` is the client's address.
        func count(_ error: CommandError, in statistics: LoopStatistics, body: ByteView, client: [UInt8]) {
            let command = BodyReader.applicationCommand(of: body.slice(bytes.lowerBound, bytes.count))
            error.text.withView { statistics.countError($0, of: .init(command, address: client)) }
        }
    }
}

extension RemoteBatch {
    /// The indexes of the consecutive pieces from `first` on that are pending and go to the keyspace `id`.
    public func pendingPieces(from first: Int, in id: KeyspaceID) -> [Int] {
        (first..<pieces.count).prefix { index in
            guard case .keyspace(id) = pieces[index].target else { return false }
            return pieces[index].state == .pending
        }.map { $0 }
    }
}

extension RemoteBatch.Target {
    /// Converts a destination whose keys are all in one place; one that has to be split is not allowed.
    init(_ destination: Destination) {
        switch destination {
        case .thisNode: self = .routedAgain
        case .slot(let slot): self = .slot(slot)
        case .shared(let slot): self = .shared(slot: slot)
        case .keyspace(let keyspace): self = .keyspace(keyspace.id)
        case .source: self = .source
        default: preconditionFailure("keys have no single place")
        }
    }

    func watchPlace(epoch: Int) -> WatchPlace {
        switch self {
        case .slot(let slot): .slot(slot, isShared: false, epoch: epoch)
        case .shared(let slot): .slot(slot, isShared: true, epoch: epoch)
        case .keyspace(let id): .keyspace(id)
        case .source: .source
        default: .lost
        }
    }
}

/// The keys of one command, grouped by the place that serves them.
struct KeyParts {
    /// Each target with its keys, given as positions among the arguments. The groups of CRDT keys come first, so that
    /// all their homes can be asked in one round.
    private(set) var groups: [(target: RemoteBatch.Target, keys: [Int])] = []
    /// For each key in argument order, the index of its group in `groups`.
    private(set) var order: [Int] = []

    init(_ split: KeySplit, _ arguments: Arguments, keysEnd: Int, database: Int) {
        // The extra last element is for the keys whose target is neither a slot nor a strong keyspace.
        var groupsByPartition = [Int?](repeating: nil, count: Slots.partitionCount + 1)
        var groupsByKeyspace: [KeyspaceID: Int] = [:]
        var strongKeys: [(id: KeyspaceID, place: Int)] = []
        func add(_ key: Int, to group: inout Int?, for target: RemoteBatch.Target) -> Int {
            let index = group ?? groups.count
            if group == nil { groups.append((target, [])) }
            group = index
            groups[index].keys.append(key)
            return index
        }
        for key in stride(from: 1, to: keysEnd, by: split.step) {
            let target = RemoteBatch.Target(split.destination(of: arguments[key], database: database))
            switch target {
            case .keyspace(let id):
                strongKeys.append((id, order.count))
                order.append(0)
            case .slot(let slot): order.append(add(key, to: &groupsByPartition[slot / Slots.perPartition], for: target))
            default: order.append(add(key, to: &groupsByPartition[Slots.partitionCount], for: target))
            }
        }
        for (id, place) in strongKeys {
            order[place] = add(1 + place * split.step, to: &groupsByKeyspace[id], for: .keyspace(id))
        }
    }
}
