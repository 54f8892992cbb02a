/// A large frame is split over several `frames` messages, so that heartbeats and state transfer can be interleaved.
import A2Backlog
import A2Base
import A2PeerWire

/// A large frame whose header has been sent. The link retains its records even if the backlog drops them.
struct OutgoingFrame {
    private let records: LargeBody
    private(set) var sentBytes = 0
    /// The backlog's position after the frame.
    let next: UInt64

    init(records: LargeBody, next: UInt64) {
        self.records = records
        self.next = next
    }

    var isSent: Bool { sentBytes == records.view.count }

    mutating func takePiece() -> ByteView {
        let piece = records.view.slice(sentBytes, min(records.view.count - sentBytes, MessageEnvelope.pieceBytesMax))
        sentBytes += piece.count
        return piece
    }
}

/// Reassembles a frame that has only partly arrived.
final class IncomingFrame {
    private var pending = ByteBuffer(capacity: 16)

    /// Passes any pending bytes plus these to `take`, and keeps the rest. `take` returns how many bytes formed complete
    /// frames, or nil if the link must close; the result is then false.
    func receive(_ bytes: ByteView, _ take: (ByteView) -> Int?) -> Bool {
        if pending.isEmpty {
            guard let taken = take(bytes) else { return false }
            pending.append(bytes.dropFirst(taken))
            return true
        }
        pending.append(bytes)
        guard let taken = take(pending.view) else { return false }
        guard taken > 0 else { return true }
        // Use a new buffer, because the old one has grown to the size of the large frame.
        var rest = ByteBuffer(capacity: 16)
        rest.append(pending.view.dropFirst(taken))
        pending = rest
        return true
    }
}
