/// What this node knows of its own former writes. `Replicator+Recovery` acts on it.
///
///     decided → asking → confirming → opening → decided
///
/// A node that has waited long enough skips the confirmation. A node that is barred from writing is decided at once.

struct WriteRecovery {
    enum Phase {
        case asking
        /// All peers have answered, and the node has asked them once more.
        case confirming
        /// The gate opens with the next turn, when the disk has the node's name.
        case opening
        case decided
    }

    /// What the disk has of the writes that the node has told to peers under its present name.
    enum Disk {
        case whole
        case unknown
        /// Peers have brought back writes that the disk did not have.
        case lacking
    }

    private(set) var phase = Phase.decided
    private(set) var disk = Disk.unknown
    private(set) var deadlineMilliseconds: Int64 = 0
    /// The node has taken writes although some peers had not answered.
    private(set) var isUnsure = false
    /// The directory was copied from another, or is an older state of itself.
    private(set) var isCopy = false
    /// The member table on the disk names other nodes.
    var hadPeers = false
    /// The node writes nothing with a tick at or below this: a former run has promised that.
    private(set) var promisedTick: UInt64 = 0
    /// A peer cannot resume this node's stream before this position: writes came back that the stream does not have.
    var resumableFrom: UInt64 = 0
    /// The members that a copy has named to its clients as awaited.
    var awaited = ""

    init(_ recovered: RecoveredState) {
        disk = recovered.isWhole ? .whole : .unknown
        isUnsure = recovered.isUnsure
        isCopy = recovered.isCopy
    }

    var isAsking: Bool { phase == .asking || phase == .confirming }
    var isWhole: Bool { disk == .whole }

    mutating func ask(until deadline: Int64) {
        assert(phase == .decided, "a node asks once, at its start")
        phase = .asking
        deadlineMilliseconds = deadline
    }

    mutating func wait(until deadline: Int64) {
        if isAsking { deadlineMilliseconds = deadline }
    }

    mutating func confirm() {
        assert(phase == .asking, "the confirmation follows the first answers")
        phase = .confirming
    }

    /// A whole disk does not end an earlier doubt: another run may have had the name before.
    mutating func noteAnswers(areComplete: Bool) { isUnsure = !areComplete && (isUnsure || !isWhole) }

    mutating func prepareOpening() {
        assert(isAsking, "the gate opens for a node that has asked")
        phase = .opening
    }

    /// Returns whether the gate was about to open.
    mutating func open() -> Bool {
        guard phase == .opening else { return false }
        phase = .decided
        return true
    }

    /// Something else keeps the gate shut from now on.
    mutating func giveUp() { phase = .decided }

    mutating func doubtDisk() {
        if disk == .whole { disk = .unknown }
    }

    mutating func noteComeBack() {
        if isAsking { disk = .lacking }
    }

    /// Returns whether the directory had counted as a copy.
    mutating func adoptDirectory() -> Bool {
        defer { isCopy = false }
        return isCopy
    }

    mutating func promise(_ tick: UInt64) {
        assert(tick >= promisedTick, "a promise is never taken back")
        promisedTick = tick
    }
}
