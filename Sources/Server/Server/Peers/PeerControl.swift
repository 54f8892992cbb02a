/// The peer thread's interface to other threads: a mailbox, and a wake-up for newly written frames.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2PeerWire
import A2Replication
import Synchronization

enum PeerThreadMessage: Sendable {
    case request(PeerRequest, reply: PendingReply? = nil)
    case quorum(QuorumRequest, ClientAddress)
    /// The resolved addresses for a link that is being dialled.
    case resolved(link: Int, [SocketAddress], failure: String?)
    /// The result of a log read.
    case logRead(link: Int, LogReadOutcome)
    case direct(DirectLinkNotice)
    /// Shut down: send the pending output, close the links, and exit.
    case end
}

final class PeerControl: Sendable {
    /// Signalled while the thread sleeps and has peers to send to.
    let notifier: BacklogNotifier
    let mailbox: Mailbox<PeerThreadMessage>
    /// True until the thread has ended.
    let isRunning = Atomic<Bool>(false)
    let linkCount = Atomic<Int>(0)
    let inputBytes = Atomic<UInt64>(0)
    let outputBytes = Atomic<UInt64>(0)

    init() throws(SystemError) {
        notifier = try BacklogNotifier()
        mailbox = Mailbox(notifier.wakeUp)
    }

    var wakeUp: WakeUp { notifier.wakeUp }
}
