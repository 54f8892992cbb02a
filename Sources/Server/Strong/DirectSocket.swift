/// The connection of a direct link, after the peer thread has authenticated it: its buffers, its seal or TLS session.
import Base
import Consensus
import Core
import OS
import Replication
import TLS

/// The peer thread creates it and posts it to the voting thread, which is its only user from then on.
final class DirectSocket: @unchecked Sendable {
    let end: LinkEnd
    let descriptor: Int32
    private let tls: TLSStream?
    private var seal: LinkSeal?
    /// The acceptor sends no message before the dialler's first bytes show that it has handed its end over too.
    var isAnnounced: Bool
    var mayHaveInput = true
    var hasRoom = true
    var heardMilliseconds: Int64 = 0
    /// See `VotingThreadMessage.closeIfSilent`.
    var isSuspected = false
    /// Why the connection has ended, once it has.
    private(set) var endReason: String?
    /// The poller has reported that the other end is closed, so reading continues to the end of the stream.
    var isClosing = false
    private var sender = MessageSender()
    private var receiver = MessageReceiver()
    /// Received messages, of which the last may be incomplete.
    private var input = ByteBuffer(capacity: bytesKept)
    private var sealedInput = ByteBuffer()
    private var delayed = DelayedBytes()
    private var unsealedOutput = ByteBuffer()
    private var output = ByteBuffer()

    private static let bytesKept = 256 << 10
    private static let receiveBytesMin = 64 << 10
    /// The most bytes that one link receives, and sends, in one turn.
    private static let turnBytesMax = 2 << 20

    init(_ link: OpenedDirectLink, descriptor: Int32, tls: TLSStream?) {
        end = link.end
        seal = link.seal
        isAnnounced = link.isDialler
        self.descriptor = descriptor
        self.tls = tls
        output.append(link.unsent)
    }

    deinit { Socket.close(descriptor) }

    var delayedUntilMilliseconds: Int64? { delayed.nextMilliseconds }

    /// The socket can take more of the output at once.
    var canSend: Bool { hasRoom && !(output.isEmpty && sender.isEmpty) }

    /// Part of a message has arrived.
    var isReceiving: Bool { receiver.isAssembling || !input.isEmpty || !sealedInput.isEmpty }

    /// The end takes effect once the bytes before it have been delivered.
    var hasEnded: Bool { endReason != nil && delayed.isEmpty }

    func fail(_ reason: String) {
        (endReason, delayed) = (reason, DelayedBytes())
        input.removeAll()
    }

    func queue(_ message: DirectMessage) { sender.queue(message) }

    func nextMessage() throws(DirectMessage.Malformed) -> DirectMessage? { try receiver.next(from: &input) }

    /// Returns the number of bytes sent.
    func send() -> Int {
        var total = 0
        while canSend, total < Self.turnBytesMax {
            if output.isEmpty, seal == nil { sender.fill(&output) }
            if output.isEmpty {
                sender.fill(&unsealedOutput)
                seal?.seal(&unsealedOutput, into: &output)
                unsealedOutput.shrink(to: 8 * Self.bytesKept)
            }
            let view = output.view
            let sent = tls?.send(view) ?? Socket.send(descriptor, view)
            guard sent > 0 else {
                hasRoom = false
                if sent != Errno.wouldBlock { endReason = endReason ?? reason(sent, "send") }
                break
            }
            output.consume(sent)
            total += sent
        }
        output.shrink(to: 8 * Self.bytesKept)
        return total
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
            let got =
                tls?.receive(into: buffer.writable, count: wanted)
                ?? Socket.receive(descriptor, into: buffer.writable, count: wanted)
            // A short read has drained the socket. The poller reports the end of the stream separately.
            mayHaveInput = got == wanted || got > 0 && isClosing
            guard got > 0 else {
                if got != Errno.wouldBlock { endReason = endReason ?? reason(got, "receive") }
                return
            }
            buffer.commit(got)
            total += got
        }
    }

    private func reason(_ result: Int, _ operation: String) -> String {
        tls?.failure
            ?? (result == 0 ? "closed by the peer" : SystemError(operation: operation, errno: Int32(-result)).reason)
    }
}
