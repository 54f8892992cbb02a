/// Between a link's messages and its connection, where the cluster has a secret: both ends prove that they know it, and
/// from then on every byte is sealed, unless TLS protects it.
import A2Base
import A2PeerWire

final class SealedConnection {
    enum State {
        /// Authentication is in progress, and no link message is sent or accepted.
        case opening(LinkOpening)
        case open(LinkSeal?)
    }

    private(set) var state: State
    /// Nil until the link is open.
    private(set) var credentials: LinkCredentials?
    /// Bytes ready for the connection.
    let outgoing: UnsafeMutablePointer<ByteBuffer>
    /// Received and verified messages; the last may be incomplete.
    let incoming: UnsafeMutablePointer<ByteBuffer>

    private static let bytesKept = 256 * 1024

    init(_ opening: LinkOpening) {
        state = .opening(opening)
        outgoing = .allocate(capacity: 1)
        outgoing.initialize(to: ByteBuffer())
        incoming = .allocate(capacity: 1)
        incoming.initialize(to: ByteBuffer())
    }

    deinit {
        outgoing.deinitialize(count: 1)
        outgoing.deallocate()
        incoming.deinitialize(count: 1)
        incoming.deallocate()
    }

    var isOpen: Bool {
        if case .open = state { true } else { false }
    }

    func bind(to binding: [UInt8]) {
        guard case .opening(var opening) = state else { return }
        opening.binding = binding
        state = .opening(opening)
    }

    /// Sends the dialler's greeting.
    func start() {
        guard case .opening(var opening) = state, let greeting = opening.start() else { return }
        state = .opening(opening)
        outgoing.pointee.append(greeting)
    }

    /// Handles one authentication message from the front of `bytes`. Nil if there is none, or authentication is over.
    func takeOpening(_ bytes: inout ByteBuffer) -> LinkOpening.Step? {
        guard case .opening(var opening) = state else { return nil }
        let step: LinkOpening.Step
        do {
            guard
                let (message, byteCount, _) = try LinkMessage.decode(
                    bytes.view, bytesMax: MessageEnvelope.bytesMaxBeforeHandshake)
            else { return nil }
            step = opening.receive(message)
            bytes.consume(byteCount)
        } catch {
            step = opening.receive(error)
        }
        state = .opening(opening)
        switch step {
        case .send(let answer): outgoing.pointee.append(answer)
        case .opened(let seal, let answer):
            credentials = opening.credentials
            if let answer { outgoing.pointee.append(answer) }
            state = .open(seal)
        case .refused(_, _, let answer): if let answer { outgoing.pointee.append(answer) }
        }
        return step
    }

    func seal(_ output: inout ByteBuffer, on lanes: Lanes) {
        guard !output.isEmpty, case .open(var seal) = state else { return }
        if seal == nil { Self.move(&output, to: outgoing) }
        seal?.seal(&output, into: &outgoing.pointee, on: lanes)
        state = .open(seal)
        output.shrink(to: Self.bytesKept)
    }

    func open(_ bytes: inout ByteBuffer, on lanes: Lanes) throws(MessageFailure) {
        guard case .open(var seal) = state else { return }
        incoming.pointee.shrink(to: Self.bytesKept)
        if seal == nil { Self.move(&bytes, to: incoming) }
        try seal?.open(&bytes, into: &incoming.pointee, on: lanes)
        state = .open(seal)
    }

    private static func move(_ bytes: inout ByteBuffer, to target: UnsafeMutablePointer<ByteBuffer>) {
        target.pointee.append(bytes.view)
        bytes.removeAll()
    }
}

extension PeerLink {
    /// The bytes to write to the connection now.
    func outgoing(on lanes: Lanes = .one) -> UnsafeMutablePointer<ByteBuffer> {
        guard let sealed else { return output }
        sealed.seal(&output.pointee, on: lanes)
        return sealed.outgoing
    }

    /// Bytes queued but not yet accepted by the connection.
    var unsentByteCount: Int { output.pointee.count + (sealed?.outgoing.pointee.count ?? 0) }
}
