/// Joins consecutive messages of frames that have arrived together, because one message has too little work for many lanes.
import A2Base
import A2Membership
import A2PeerWire

final class CollectedFrames {
    fileprivate var link: PeerLink?
    fileprivate var position: UInt64 = 0
    fileprivate var frames = ByteBuffer()

    /// The sender of a shorter message had nothing more to send.
    fileprivate static var messageBytesMin: Int { workLimit(8 << 10, small: 64) }
    fileprivate static let bytesKept = 2 << 20
}

extension PeerNetwork {
    /// Dispatches a message of frames, or keeps it until `dispatchCollected`.
    func collect(_ frames: ByteView, position: UInt64, _ link: PeerLink, _ now: Moment) {
        // A relay passes each message on as it is.
        let isRelayed = !link.relayInbox.targets.isEmpty
        if collected.link !== link || position < collected.position || isRelayed { dispatchCollected(now) }
        guard lanes.count > 1, !isRelayed, collected.link != nil || frames.count >= CollectedFrames.messageBytesMin
        else {
            return dispatch(.frames(position: position, frames: frames), link, now)
        }
        collected.link = link
        collected.position = position
        collected.frames.append(frames)
    }

    /// Call before any other message is handled, and at the end of a delivery.
    func dispatchCollected(_ now: Moment) {
        guard let link = collected.link.take() else { return }
        if link.isEstablished {
            dispatch(.frames(position: collected.position, frames: collected.frames.view), link, now)
        }
        collected.frames.removeAll()
        collected.frames.shrink(to: CollectedFrames.bytesKept)
    }
}
