/// The two ends of a link whose frames may take a detour through a relay; see `RegionRelay`.
///
/// The parts of the stream that take the detour are numbered, and the link itself has a mark before and after each run of
/// them. So the downstream handles all messages in the order in which the upstream sent them, whichever path is faster.
import A2Base
import A2Membership
import A2PeerWire

/// One message of frames that goes through a relay, in one or more parts.
struct RelayedFrames {
    let origin: Replica
    let position: UInt64
    let frames: [UInt8]

    /// The size limit of a part. A part is never sent in pieces, so it can overtake the messages that wait for it.
    private static let partBytesMax = 96 << 10

    var partCount: Int { (frames.count + Self.partBytesMax - 1) / Self.partBytesMax }

    func send(on link: PeerLink, firstNumber: UInt64) {
        link.endRelayedRun()
        frames.withView { frames in
            for index in 0..<partCount {
                let rest = frames.dropFirst(index * Self.partBytesMax)
                let part = RelayMessage.part(
                    origin: origin, number: firstNumber &+ UInt64(index),
                    position: index == partCount - 1 ? position : 0,
                    frames: rest.slice(0, min(rest.count, Self.partBytesMax)))
                link.output.pointee.append(.relay(part))
            }
        }
    }
}

struct RelayOutbox {
    /// The number of the next relayed part. Zero until the first run; it then starts at a random value, so that a late
    /// part of an earlier link matches nothing.
    var nextNumber: UInt64 = 0
    var isRunOpen = false
    /// The number of the link to the relay through which the unacknowledged parts went.
    var relay = 0
    private(set) var unacknowledged = Fifo<(firstNumber: UInt64, message: RelayedFrames)>()
    private(set) var byteCount = 0
    /// When the downstream last acknowledged a part, or had none outstanding.
    private(set) var lastProgress: MonotonicTime = .zero
    /// After a relay has failed, this link's frames are sent directly until this monotonic time.
    var directUntil = MonotonicTime.distantPast

    mutating func append(_ message: RelayedFrames, _ now: Moment) {
        if unacknowledged.isEmpty { lastProgress = now.monotonic }
        unacknowledged.append((nextNumber, message))
        byteCount += message.frames.count
        nextNumber += UInt64(message.partCount)
    }

    mutating func remove(before number: UInt64, _ now: Moment) {
        while let (first, message) = unacknowledged.first, first + UInt64(message.partCount) <= number {
            unacknowledged.removeFirst()
            byteCount -= message.frames.count
            lastProgress = now.monotonic
        }
    }
}

final class RelayInbox {
    private(set) var nextNumber: UInt64 = 0
    /// The number at which the current run of relayed parts ends; nil until the link has delivered its end mark.
    private var endNumber: UInt64? = 0
    /// By number, the relayed parts that have arrived before their turn in the stream.
    private var early: [UInt64: (position: UInt64, frames: [UInt8])] = [:]
    private var earlyBytes = 0
    /// The link's messages that follow a missing part.
    var waiting = ByteBuffer(capacity: 16)
    /// On a relay: the receivers of the link's next message of frames.
    var targets: [(replica: Replica, number: UInt64)] = []

    static let bytesMax = 32 << 20
    private static let overheadBytes = 96
    private static let leadMax: UInt64 = 1 << 32

    var isBlocked: Bool { (endNumber ?? nextNumber) != nextNumber }

    func begin(at number: UInt64) {
        nextNumber = number
        endNumber = nil
        early = early.filter { $0.key &- number < Self.leadMax }
        earlyBytes = early.values.reduce(0) { $0 + $1.frames.count + Self.overheadBytes }
    }

    func end(before number: UInt64) { endNumber = number }

    /// Stores a relayed part. An early part is dropped if the buffer is full; the origin then sends it again, in order.
    func insert(_ frames: ByteView, number: UInt64, position: UInt64) {
        guard number >= nextNumber, early[number] == nil, number == nextNumber || earlyBytes < Self.bytesMax else {
            return
        }
        early[number] = (position, frames.array)
        earlyBytes += frames.count + Self.overheadBytes
    }

    func takeNext() -> (position: UInt64, frames: [UInt8])? {
        guard endNumber != nextNumber, let part = early.removeValue(forKey: nextNumber) else { return nil }
        nextNumber &+= 1
        earlyBytes -= part.frames.count + Self.overheadBytes
        return part
    }
}

extension PeerLink {
    /// Sends the end mark of an open run of relayed parts. Call before appending anything else to the output, so that
    /// the downstream keeps the order.
    @inline(__always)
    func endRelayedRun() {
        guard relayOutbox.isRunOpen else { return }
        relayOutbox.isRunOpen = false
        output.pointee.append(.relay(.end(number: relayOutbox.nextNumber)))
        // Skip a number, so that the downstream stops at the gap if the next run overtakes this mark.
        relayOutbox.nextNumber += 1
    }
}
