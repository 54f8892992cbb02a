/// The holdings of this node and the other members, as the peer thread knows them.
///
/// `Moves` and `HoldingExchange` maintain them. The replicator reads them, and notes the states that it joins and sends.
import A2Base
import A2PeerWire

struct MemberHoldings {
    /// The holding that this node acts on and announces.
    var own = Holding.everything
    /// The holding in the log. It becomes `own` once it is durable.
    var logged = Holding.everything
    /// The log position that must be durable for `logged` to take effect; nil if no holding is pending.
    var pendingPosition: UInt64?
    /// The last holding that each peer has announced in its stream.
    var announced: [Replica: Holding] = [:]
    var isSpread = false
    /// Whether the node announces its holding to peers. Once the cluster was spread, this stays true until the process
    /// stops.
    var isAnnouncing = false
    /// The filling partitions that have their base: a state with every write up to this node's stable cut.
    var based = PartitionSet()
    /// The stamps up to which this node's copies have every write; see `FloorKeeper`. `durableFloors` are the persisted
    /// ones.
    var floors = Floors()
    var durableFloors = Floors()
    /// By node id, the last holdings of absent members, which are persisted for the sharing of quotas. See
    /// `QuotaHolders.lastHolding`.
    var ofAbsentMembers: [UInt8: Holding] = [:]
    /// The partitions whose state was sent to a peer since `MoveReview` last considered dropping them.
    var passedOn = PartitionSet()
    /// The disk is a copy or has lost entries, so it may lack partitions in which this replica has written.
    var hasForgottenPartitions = false

    /// The peer's last announced holding. If it has announced none since this node started: nil in a spread cluster,
    /// and otherwise everything.
    subscript(replica: Replica) -> Holding? { announced[replica] ?? (isSpread ? nil : .everything) }

    /// Whether the partition accepts frames and states. Once its drop is logged, nothing more of it may be logged.
    @inline(__always)
    func receives(_ partition: Int) -> Bool { !isAnnouncing || own[partition].isHeld && logged[partition].isHeld }

    var received: PartitionSet { isAnnouncing ? own.held.intersection(logged.held) : .all }

    /// The partitions that are filling. Writes that they lack do not hold back a peer's heartbeats and
    /// acknowledgements.
    var filling: PartitionSet { own.partitions(in: .filling).intersection(logged.partitions(in: .filling)) }
}

/// A downstream's side of the holdings on a link.
struct HoldingQuestion {
    /// The number of the last holding that was sent.
    var sentNumber: UInt64 = 0
    /// The peer's holding, in order with its stream; nil if it has sent none, and so holds everything.
    var theirs: Holding?
    /// The phase and floor of the peer's copy of the partition whose state is arriving; nil if none was announced.
    var stateSource: (phase: HoldingPhase, floor: Stamp)?
    var floors = Floors()
    var newCopies = NewCopies()
    /// The peer has sent a fence, so it has recovered its own writes and reported them.
    var hasFence = false
}

/// The serving partitions that have all earlier writes of a link's upstream, and so count for its WAIT and quorums.
struct NewCopies {
    private(set) var caughtUp = PartitionSet()
    /// The partitions that have caught up in memory. They join `caughtUp` once the log is durable up to `position`.
    private var unsynced = PartitionSet()
    private var position: UInt64 = 0

    func isNews(_ serving: PartitionSet) -> Bool { unsynced.isEmpty && !serving.isSubset(of: caughtUp) }

    mutating func noteCaughtUp(_ serving: PartitionSet, at position: UInt64) {
        unsynced = serving
        self.position = position
    }

    /// Moves the partitions that have become durable to `caughtUp`, and returns whether there were any. Forgets those
    /// that are no longer `serving`.
    mutating func advance(serving: PartitionSet, durablePosition: UInt64) -> Bool {
        caughtUp = caughtUp.intersection(serving)
        unsynced = unsynced.intersection(serving)
        guard !unsynced.isEmpty, durablePosition >= position else { return false }
        caughtUp.formUnion(exchange(&unsynced, with: PartitionSet()))
        return true
    }
}
