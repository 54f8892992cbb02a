/// The connection of a direct link, after the peer thread has authenticated it: its buffers, its seal or TLS session.
import A2Base
import A2Consensus
import A2OS
import A2PeerWire
import A2Replication
import A2TLS

/// The peer thread creates it and posts it to the voting thread. Other threads use only its `output`.
final class DirectSocket: @unchecked Sendable {
    let end: LinkEnd
    let output: DirectOutput
    private var seal: LinkSeal?
    /// The acceptor sends no message before the dialler's first bytes show that it has handed its end over too.
    var isAnnounced: Bool
    var mayHaveInput = true
    var heardMilliseconds: Int64 = 0
    /// See `VotingThreadMessage.closeIfSilent`.
    var isSuspected = false
    /// Why the connection has ended, once it has.
    private(set) var endReason: String?
    /// The poller has reported that the other end is closed, so reading continues to the end of the stream.
    var isClosing = false
    private var receiver = MessageReceiver()
    /// Received messages, of which the last may be incomplete.
    private var input = ByteBuffer(capacity: bytesKept)
    private var sealedInput = ByteBuffer()
    private var delayed = DelayedBytes()

    fileprivate static let bytesKept = 256 << 10
    private static let receiveBytesMin = 64 << 10
    /// The most bytes that one link receives, and sends, in one turn.
    fileprivate static let turnBytesMax = 2 << 20

    init(_ link: OpenedDirectLink, descriptor: Int32, tls: TLSStream?) {
        end = link.end
        seal = link.seal
        isAnnounced = link.isDialler
        output = DirectOutput(link, descriptor: descriptor, tls: tls)
    }

    var delayedUntilMilliseconds: Int64? { delayed.nextMilliseconds }

    /// Part of a message has arrived.
    var isReceiving: Bool { receiver.isAssembling || !input.isEmpty || !sealedInput.isEmpty }

    /// The end takes effect once the bytes before it have been delivered.
    var hasEnded: Bool { endReason != nil && delayed.isEmpty }

    func fail(_ reason: String) {
        endReason = reason
        delayed = DelayedBytes()
        input.removeAll()
    }

    func nextMessage() throws(DirectMessage.Malformed) -> DirectMessage? { try receiver.next(from: &input) }

    /// Returns the number of bytes sent.
    func send() -> Int {
        let (count, failure) = output.send()
        endReason = endReason ?? failure
        return count
    }

    /// Appends to `input`. Returns the number of bytes that have been delivered, after the delay of A2.LINK.
    func receive(delayMilliseconds: Int, nowMilliseconds: Int64) -> Int {
        input.shrink(to: 8 * Self.bytesKept)
        let before = input.count + sealedInput.count
        if delayMilliseconds == 0, delayed.isEmpty {
            if seal == nil { read(into: &input) } else { read(into: &sealedInput) }
        } else {
            var bytes = ByteBuffer(capacity: 16)
            read(into: &bytes)
            if !bytes.isEmpty {
                delayed.append(bytes.view, dueMilliseconds: nowMilliseconds + Int64(delayMilliseconds))
            }
            if seal == nil {
                _ = delayed.take(into: &input, nowMilliseconds: nowMilliseconds)
            } else {
                _ = delayed.take(into: &sealedInput, nowMilliseconds: nowMilliseconds)
            }
        }
        let count = input.count + sealedInput.count - before
        do { try seal?.open(&sealedInput, into: &input) } catch { fail("it sent \(error)") }
        return count
    }

    private func read(into buffer: inout ByteBuffer) {
        var total = 0
        while mayHaveInput, total < Self.turnBytesMax {
            buffer.reserve(Self.receiveBytesMin)
            let wanted = min(buffer.writableCount, Self.turnBytesMax)
            let (got, failure) = output.receive(into: buffer.writable, count: wanted)
            // A short read has drained the socket. The poller reports the end of the stream separately.
            mayHaveInput = got == wanted || got > 0 && isClosing
            guard got > 0 else {
                endReason = endReason ?? failure
                return
            }
            buffer.commit(got)
            total += got
        }
    }
}

/// The sending half of a direct link. An event loop sends its forwarded commands and replies itself, because waking
/// the voting thread for them would take as long as the network does.
final class DirectOutput: Sendable {
    private struct State: ~Copyable, @unchecked Sendable {
        let descriptor: Int32
        let tls: TLSStream?
        var seal: LinkSeal?
        var sender = MessageSender()
        var unsealed = ByteBuffer()
        var bytes = ByteBuffer()
        var hasRoom = true
        var failure: String?

        var isEmpty: Bool { bytes.isEmpty && sender.isEmpty }
        var canSend: Bool { hasRoom && !isEmpty }

        mutating func send() -> Int {
            var total = 0
            while canSend, total < DirectSocket.turnBytesMax {
                if bytes.isEmpty, seal == nil { sender.fill(&bytes) }
                if bytes.isEmpty {
                    sender.fill(&unsealed)
                    seal?.seal(&unsealed, into: &bytes)
                    unsealed.shrink(to: 8 * DirectSocket.bytesKept)
                }
                let view = bytes.view
                let sent = tls?.send(view) ?? Socket.send(descriptor, view)
                guard sent > 0 else {
                    hasRoom = false
                    failure = failure ?? reason(sent, "send")
                    break
                }
                bytes.consume(sent)
                total += sent
            }
            bytes.shrink(to: 8 * DirectSocket.bytesKept)
            return total
        }

        /// Nil if the call has not failed for good.
        func reason(_ result: Int, _ operation: String) -> String? {
            if result > 0 || result == Errno.wouldBlock { return nil }
            return tls?.failure
                ?? (result == 0
                    ? "closed by the peer" : SystemError(operation: operation, errno: Int32(-result)).reason)
        }
    }

    /// The socket stays open while any thread holds this object, so no thread can write to a later connection of that
    /// number.
    let descriptor: Int32
    private let isEncrypted: Bool
    private let state: Guarded<State>

    /// The voting thread sends more than this, so that a loop is not held up.
    private static let immediateBytesMax = 64 << 10

    fileprivate init(_ link: OpenedDirectLink, descriptor: Int32, tls: TLSStream?) {
        self.descriptor = descriptor
        isEncrypted = tls != nil
        var initial = State(descriptor: descriptor, tls: tls, seal: link.seal)
        initial.bytes.append(link.unsent)
        state = Guarded(initial)
    }

    deinit { Socket.close(descriptor) }

    /// The socket can take more of the output at once.
    var canSend: Bool { state.withLock { $0.canSend } }

    func noteRoom() { state.withLock { $0.hasRoom = true } }

    func queue(_ message: DirectMessage) { state.withLock { $0.sender.queue(message) } }

    /// Returns the number of bytes sent at once, and whether the voting thread has to continue.
    func send(messages: [[UInt8]]) -> (count: Int, needsVotingThread: Bool) {
        let isSmall = messages.reduce(0) { $0 + $1.count } <= Self.immediateBytesMax
        return state.withLock { state in
            let isImmediate = isSmall && state.isEmpty
            for message in messages { state.sender.queue(.addressed(message)) }
            let count = isImmediate ? state.send() : 0
            return (count, state.canSend || state.failure != nil)
        }
    }

    fileprivate func send() -> (count: Int, failure: String?) { state.withLock { ($0.send(), $0.failure) } }

    /// Both directions share a TLS session, so its reads need the lock too.
    fileprivate func receive(into bytes: UnsafeMutableRawPointer, count: Int) -> (count: Int, failure: String?) {
        let plain = isEncrypted ? 0 : Socket.receive(descriptor, into: bytes, count: count)
        if plain > 0 { return (plain, nil) }
        return state.withLock { state in
            let got = state.tls?.receive(into: bytes, count: count) ?? plain
            return (got, state.reason(got, "receive"))
        }
    }
}
