/// What the peer thread obeys: a node's replication as a state machine without sockets, clocks or threads.
///
/// Everything is called on the peer thread. Link numbers are given by the thread and never used again. For every link
/// that was dialled or accepted `closed` is called exactly once, whichever side ended it.
import Base
import Commands
import Core
import Replication

protocol PeerMachine: ~Copyable {
    mutating func start(_ now: Moment)
    /// `socket` is the other end, "ip:port".
    mutating func dialled(target: Int, link: Int, socket: String, _ now: Moment)
    mutating func dialFailed(target: Int, reason: String, _ now: Moment)
    /// `socket` is this end, "ip:port".
    mutating func accepted(link: Int, from: String, socket: String, _ now: Moment)
    /// The link runs over a TLS session. Called before the first `receive`.
    func encrypted(link: Int, binding: [UInt8])
    /// Consumes whole messages and leaves the rest.
    mutating func receive(link: Int, _ bytes: inout ByteBuffer, _ now: Moment)
    mutating func closed(link: Int, reason: String, _ now: Moment)
    mutating func request(_ request: PeerRequest, _ now: Moment)
    /// Timers and output. Returns the monotonic milliseconds at which it wants to be called again; it is called
    /// earlier when something has happened, and when a link with much to send has sent it.
    mutating func turn(_ now: Moment) -> Int64
    /// What is to be sent over a link; the thread consumes what it has sent. Nil once the link is closed.
    func output(link: Int) -> UnsafeMutablePointer<ByteBuffer>?
    /// The connection was offered a link's output, and took so much of it.
    func noteSent(link: Int, byteCount: Int, _ now: Moment)
    /// What a peer has asked for and not taken yet. While that is too much, nothing more is read from it.
    func waitingByteCount(link: Int) -> Int
    mutating func takeActions() -> [PeerAction]
    /// The other end of a link has proved that it belongs to the cluster.
    func isProved(link: Int) -> Bool
    /// What it has asked for of the log.
    mutating func logRead(link: Int, _ outcome: LogReadOutcome, _ now: Moment)
    /// What it has written into the log so far.
    var logEntriesWritten: UInt64 { get }
    /// Whether it is sure of all that it ever wrote.
    var hasAllOwnWrites: Bool { get }
    /// After the request `handOver`: whether the request `goodbye` may follow.
    func hasHandedOver(_ now: Moment) -> Bool
    /// How much later than it came what comes over this link is to be received: A2.LINK DELAY.
    func deliveryDelayMilliseconds(link: Int) -> Int
}

extension PeerMachine where Self: ~Copyable {
    func deliveryDelayMilliseconds(link: Int) -> Int { 0 }
    func noteSent(link: Int, byteCount: Int, _ now: Moment) {}
    func waitingByteCount(link: Int) -> Int { output(link: link)?.pointee.count ?? 0 }
    var hasAllOwnWrites: Bool { true }
    func hasHandedOver(_ now: Moment) -> Bool { true }
    func encrypted(link: Int, binding: [UInt8]) {}
    var logEntriesWritten: UInt64 { 0 }
    mutating func logRead(link: Int, _ outcome: LogReadOutcome, _ now: Moment) {}
}
