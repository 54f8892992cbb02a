/// A queue of messages from any thread to one receiving thread. Posting wakes the receiver.
import A2Base
import A2OS

final class Mailbox<Message: Sendable>: Sendable {
    private let messages = Guarded<[Message]>([])
    let wakeUp: WakeUp

    init(_ wakeUp: WakeUp) { self.wakeUp = wakeUp }

    func post(_ message: Message) {
        messages.withLock { $0.append(message) }
        wakeUp.signal()
    }

    func post(contentsOf more: some Sequence<Message>) {
        let more = Array(more)
        messages.withLock { $0 += more }
        wakeUp.signal()
    }

    /// All messages so far, in order. The wake-up is cleared first, so that none is missed.
    func takeAll() -> [Message] {
        wakeUp.clear()
        return messages.withLock { exchange(&$0, with: []) }
    }

    /// Waits for the wake-up, and takes all messages. For a thread that has nothing else to wait for.
    func waitAndTakeAll() -> [Message] {
        wakeUp.wait(timeoutMilliseconds: -1)
        return takeAll()
    }
}
