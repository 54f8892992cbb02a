/// The interface between the peer thread and a node's replication, a state machine without sockets, clocks or threads.
///
/// Everything is called on the peer thread, which assigns link numbers and never reuses them. For every link that was
/// dialled or accepted `closed` is called exactly once, whichever side ended it.
import A2Base
import A2Commands
import A2Membership
import A2PeerWire
import A2Replication

protocol PeerMachine: ~Copyable {
    mutating func start(_ now: Moment)
    /// A dial has succeeded. `socket` is the address of the other end, "ip:port".
    mutating func dialled(target: Int, link: Int, socket: String, _ now: Moment)
    mutating func dialFailed(target: Int, reason: String, _ now: Moment)
    /// A connection was accepted. `from` is the address of the other end, and `socket` that of this end, "ip:port".
    mutating func accepted(link: Int, from: String, socket: String, _ now: Moment)
    /// The link runs over a TLS session. Called before the first `receive`.
    func encrypted(link: Int, binding: [UInt8])
    /// Consumes whole messages and leaves the rest.
    mutating func receive(link: Int, _ bytes: inout ByteBuffer, _ now: Moment)
    /// Whether the last `receive` left whole messages unconsumed, and must be called again before the link is read.
    func hasWaitingInput(link: Int) -> Bool
    mutating func closed(link: Int, reason: String, _ now: Moment)
    mutating func request(_ request: PeerRequest, _ now: Moment)
    /// `deliver` is called exactly once, with whether the request's goal was reached in time.
    func submit(_ request: QuorumRequest, _ now: Moment, deliver: @escaping (QuorumOutcome) -> Void)
    /// Runs timers and produces output. Returns the monotonic deadline for the next call. It is called earlier when an
    /// event occurs, and when a link has drained a large output.
    mutating func turn(_ now: Moment) -> MonotonicTime
    /// The bytes to send on a link; the thread consumes what it has sent. Nil once the link is closed.
    func output(link: Int) -> UnsafeMutablePointer<ByteBuffer>?
    /// The connection accepted `byteCount` bytes of a link's output.
    func noteSent(link: Int, byteCount: Int, _ now: Moment)
    /// A link is not read for now, because the log, the tier or the return of free memory is behind.
    func notePausedForLog(link: Int)
    /// Whether input from this link could make the thread wait for a disk that has stopped.
    func wouldWaitForDisk(link: Int) -> Bool
    /// Whether input from this link needs room in the log.
    func bringsData(link: Int) -> Bool
    /// Whether the machine wants the counters of this link's socket.
    func watchesLoss(link: Int) -> Bool
    func note(_ counters: PacketLoss.Counters, link: Int, _ now: Moment)
    /// The size of the unsent answers to a peer's requests. While it is too large, the peer is not read.
    func waitingByteCount(link: Int) -> Int
    mutating func takeActions() -> [PeerAction]
    /// The other end of a link has proved that it belongs to the cluster.
    func isProved(link: Int) -> Bool
    /// Delivers the result of a log read that the machine requested.
    mutating func logRead(link: Int, _ outcome: LogReadOutcome, _ now: Moment)
    /// Whether new frames can wait until the deadline that the last `turn` returned, so that they need not wake the
    /// thread.
    var isBatching: Bool { get }
    /// Whether input can wait until the deadline that the last `turn` returned, so that it need not wake the thread.
    var defersInput: Bool { get }
    /// The threads that may share the work of the sockets while the machine does not use them.
    var lanes: Lanes { get }
    /// The number of log entries that the machine has written so far.
    var logEntriesWritten: UInt64 { get }
    /// Whether the node is sure to have all its own writes.
    var hasAllOwnWrites: Bool { get }
    /// The cluster's clock, with which the host corrects its time after each turn.
    var clusterLead: ClockLead? { get }
    /// After the request `handOver`: whether the linked peers have acknowledged this node's writes or the wait has
    /// timed out, so that the request `goodbye` may follow.
    func hasHandedOver(_ now: Moment) -> Bool
    /// News from a thread that uses direct links.
    func take(_ notice: DirectLinkNotice, _ now: Moment)
    /// The artificial receive delay of a link, set by A2.LINK DELAY.
    func deliveryDelayMilliseconds(link: Int) -> Int
}

extension PeerMachine where Self: ~Copyable {
    func submit(_ request: QuorumRequest, _ now: Moment, deliver: @escaping (QuorumOutcome) -> Void) {
        deliver(QuorumOutcome(isReached: false))
    }
    var clusterLead: ClockLead? { nil }
    func deliveryDelayMilliseconds(link: Int) -> Int { 0 }
    func noteSent(link: Int, byteCount: Int, _ now: Moment) {}
    func notePausedForLog(link: Int) {}
    func hasWaitingInput(link: Int) -> Bool { false }
    func wouldWaitForDisk(link: Int) -> Bool { false }
    func bringsData(link: Int) -> Bool { true }
    func watchesLoss(link: Int) -> Bool { false }
    func note(_ counters: PacketLoss.Counters, link: Int, _ now: Moment) {}
    func waitingByteCount(link: Int) -> Int { output(link: link)?.pointee.count ?? 0 }
    var hasAllOwnWrites: Bool { true }
    func hasHandedOver(_ now: Moment) -> Bool { true }
    func encrypted(link: Int, binding: [UInt8]) {}
    func take(_ notice: DirectLinkNotice, _ now: Moment) {}
    var lanes: Lanes { .one }
    var isBatching: Bool { false }
    var defersInput: Bool { false }
    var logEntriesWritten: UInt64 { 0 }
    mutating func logRead(link: Int, _ outcome: LogReadOutcome, _ now: Moment) {}
}
