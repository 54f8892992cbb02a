/// The records of this node's large frames, kept for peers outside the backlog's ring, which has only their headers.
///
/// Large frames take at most the ring's capacity or four times the largest of them, just as the ring holds at least
/// four entries. So no frame is too large to send, and a peer loses its position only by falling several frames behind.
import A2Base

/// Immutable bytes that are too large for the ring.
public final class LargeBody: @unchecked Sendable, Equatable {
    private let buffer: ByteBuffer
    public let view: ByteView
    private let release: (@Sendable (ByteView) -> Void)?

    public init(_ buffer: consuming ByteBuffer) {
        view = buffer.view
        self.buffer = buffer
        release = nil
    }

    /// For bytes that something else owns, such as the mapping of a file.
    public init(_ view: ByteView, release: @escaping @Sendable (ByteView) -> Void) {
        buffer = ByteBuffer(capacity: 0)
        self.view = view
        self.release = release
    }

    deinit { release?(view) }

    public static func == (left: LargeBody, right: LargeBody) -> Bool { left === right }
}

struct LargeFrames: Sendable {
    private struct Kept {
        /// The positions of its header's entry in the backlog.
        let positions: Range<UInt64>
        let records: LargeBody
    }

    /// Ascending.
    private var frames: [Kept] = []
    private let capacityBytes: Int
    private(set) var byteCount = 0
    /// The end of the latest large frame whose records were dropped. A reader before this position cannot continue.
    private(set) var droppedEnd: UInt64 = 0

    init(capacityBytes: Int) { self.capacityBytes = capacityBytes }

    func records(at position: UInt64) -> LargeBody? { frames.first { $0.positions.lowerBound == position }?.records }

    /// Keeps a large frame's records, and drops the oldest frames if they take too much memory. With nil, the records
    /// are not for peers, and readers before the frame lose their position.
    mutating func insert(_ records: LargeBody?, at positions: Range<UInt64>) {
        guard let records else {
            droppedEnd = max(droppedEnd, positions.upperBound)
            return
        }
        // Writers of different partitions may arrive in another order than they reserved.
        let index = frames.firstIndex { $0.positions.lowerBound > positions.lowerBound } ?? frames.count
        frames.insert(Kept(positions: positions, records: records), at: index)
        byteCount += records.view.count
        while byteCount > capacityBytes, frames.allSatisfy({ byteCount > 4 * $0.records.view.count }) { dropFirst() }
    }

    /// Drops the frames before `unwanted`, and those before `acknowledged` as far as they exceed the capacity.
    mutating func release(before unwanted: UInt64, orExcessBefore acknowledged: UInt64) {
        while let end = frames.first?.positions.upperBound,
            end <= unwanted || end <= acknowledged && byteCount > capacityBytes
        {
            dropFirst()
        }
    }

    private mutating func dropFirst() {
        let frame = frames.removeFirst()
        byteCount -= frame.records.view.count
        droppedEnd = max(droppedEnd, frame.positions.upperBound)
    }
}
