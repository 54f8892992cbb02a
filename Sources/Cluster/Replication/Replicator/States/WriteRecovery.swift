/// The progress of recovering this node's own earlier writes from its peers. `Replicator+Recovery` acts on it.
///
///     decided → asking → confirming → opening → decided
///
/// A node that has waited long enough skips the confirmation. A node that is barred from writing goes to `decided` at
/// once.
import A2Base
import A2Execution

struct WriteRecovery {
    enum Phase {
        case asking
        /// All peers have answered, and the node has asked them once more.
        case confirming
        /// The write gate opens on the next turn, when the node's replica id is durable.
        case opening
        case decided
    }

    /// Whether the disk has all the writes that the node has sent to peers under its current replica id.
    enum Disk {
        case whole
        case unknown
        /// Peers have returned writes that the disk did not have.
        case lacking
    }

    private(set) var phase = Phase.decided
    private(set) var disk = Disk.unknown
    private(set) var deadline: MonotonicTime = .zero
    /// The node has accepted writes although some peers had not answered.
    private(set) var isUnsure = false
    /// The directory was copied from another, or is an older state of itself.
    private(set) var isCopy = false
    /// The persisted member table lists other nodes.
    var hadPeers = false
    /// The ids of the other nodes that were members in the persisted member table.
    var membersAtStart: Set<UInt8> = []
    /// An earlier run's fence: the node writes nothing with a tick at or below this.
    private(set) var promisedTick: UInt64 = 0
    /// A peer cannot resume this node's stream before this position, because the stream lacks recovered writes.
    var resumableFrom: UInt64 = 0
    /// The awaited members that a copied node lists in its error reply.
    var awaited = ""

    init(_ recovered: RecoveredState) {
        disk = recovered.isWhole ? .whole : .unknown
        isUnsure = recovered.isUnsure
        isCopy = recovered.isCopy
    }

    var isAsking: Bool { phase == .asking || phase == .confirming }
    var isWhole: Bool { disk == .whole }

    mutating func ask(until deadline: MonotonicTime) {
        invariant(phase == .decided, "a node asks twice for its earlier writes")
        phase = .asking
        self.deadline = deadline
    }

    mutating func wait(until deadline: MonotonicTime) {
        if isAsking { self.deadline = deadline }
    }

    mutating func confirm() {
        invariant(phase == .asking, "a node confirms answers that it has not asked for")
        phase = .confirming
    }

    /// Records whether all peers have answered. If some have not, a complete disk does not clear `isUnsure`, because
    /// another run may have used the replica id before.
    mutating func noteAnswers(areComplete: Bool) { isUnsure = !areComplete && (isUnsure || !isWhole) }

    mutating func prepareOpening() {
        invariant(isAsking, "a node accepts writes without having asked its peers")
        phase = .opening
    }

    /// Ends the phase `opening` and returns true, so that the caller opens the write gate. Returns false in any other
    /// phase.
    mutating func open() -> Bool {
        guard phase == .opening else { return false }
        phase = .decided
        return true
    }

    /// Ends the recovery without opening the write gate, which stays closed for another reason.
    mutating func giveUp() { phase = .decided }

    mutating func doubtDisk() {
        if disk == .whole { disk = .unknown }
    }

    mutating func noteRollback() {
        doubtDisk()
        isCopy = true
    }

    mutating func noteComeBack() {
        if isAsking { disk = .lacking }
    }

    /// Stops treating the directory as a copy. Returns whether it had counted as one.
    mutating func adoptDirectory() -> Bool {
        defer { isCopy = false }
        return isCopy
    }

    mutating func promise(_ tick: UInt64) {
        assert(tick >= promisedTick, "a promise never falls")
        promisedTick = tick
    }
}
