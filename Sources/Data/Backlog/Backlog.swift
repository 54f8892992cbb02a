/// The backlog: a ring buffer of this node's recent log entries, read by its peers and by the log writer.
///
/// All loops write to one ring. Space is reserved under the lock of the entry's partition, so a partition's entries are
/// in the order in which they were applied. The bytes may be copied later, so each entry is preceded by a word that is
/// written last. A position counts bytes and never wraps; a node with a data directory begins above the positions of
/// its earlier runs. A peer that falls more than the capacity behind does not slow down writers: it catches up from
/// the log or by state transfer.
///
/// Only the part of the ring that a reader may need is resident; see `releaseMemory`.
///
/// A large frame has only its header in the ring; see `LargeFrames`.
///
/// Peers are sent only local writes. A node with a log also appends the data that it receives, for the log alone. The
/// log's reader must never be overrun; see `LogBuffer`.
///
///     word   u64   from the top: position / 8 + 1 (30 bits), kind of the entry (6 bits), length (28 bits)
///     entry, padded to 8 bytes
import A2Base
import A2CIntrinsics
import A2PeerWire
import Synchronization

public final class Backlog: @unchecked Sendable {
    /// The kind of an entry, from 1 to 63, so that zeroed memory is never taken for an entry.
    public enum Kind: UInt32, Sendable {
        /// Frames that this node wrote.
        case own = 1
        /// A local frame whose records are stored outside the ring.
        case ownLarge = 2
        /// A frame that a peer wrote.
        case foreign = 3
        /// A state, key states or an event; see `LogEntryContent`. Large bodies are stored outside the ring.
        case state = 4
        case keyStates = 5
        case event = 6
        /// Empty markers around a transaction too large for one entry. The log writes everything between them,
        /// including other writers' entries, as one batch.
        case groupBegins = 7
        case groupEnds = 8

        public var isOwn: Bool { self == .own || self == .ownLarge }
    }

    private let memory: UnsafeMutableRawPointer
    /// The size of the ring in bytes, a power of two.
    public let capacity: Int
    /// The first position. Positions from before a restart are lower.
    public let start: UInt64
    /// Every write changes `reserved` and reads the other fields, so it has a cache line to itself.
    private let paddingBefore = InlineArray<7, UInt64>(repeating: 0)
    private let reserved: Atomic<UInt64>
    private let paddingAfter = InlineArray<7, UInt64>(repeating: 0)
    /// The memory of the entries before this position may have been returned to the system.
    private let releasedEnd: Atomic<UInt64>
    /// Writers wait at this position while the memory there is being returned.
    private let writableEnd = Atomic<UInt64>(.max)
    private let peersNeedFrom = Atomic<UInt64>(.max)
    /// Nil on a node without a log.
    public let log: LogBuffer?
    private let largeFrames: Guarded<LargeFrames>
    private let level = Atomic(FormatLevel.base.rawValue)

    private static let wordBytes = 8
    private static let lengthBits: UInt64 = 28
    private static let kindBits: UInt64 = 6

    /// `memory` must be zeroed. Otherwise data that another backlog left at the same positions could be mistaken for
    /// entries that are reserved but not yet written.
    public init(capacity: Int, memory: UnsafeMutableRawPointer, start: UInt64 = 0, log: LogBuffer? = nil) {
        precondition(
            capacity >= 4096 && capacity & (capacity - 1) == 0 && capacity / 4 < 1 << Self.lengthBits,
            "backlog of \(capacity) bytes")
        precondition(start % 8 == 0, "a backlog that starts at \(start)")
        self.capacity = capacity
        self.memory = memory
        self.start = start
        self.log = log
        reserved = Atomic(start)
        releasedEnd = Atomic(start)
        largeFrames = Guarded(LargeFrames(capacityBytes: capacity))
        log?.begin(at: start, capacity: capacity)
    }

    /// The format level that this node writes, which its disk already records.
    public var formatLevel: FormatLevel {
        @inline(__always) get { FormatLevel(rawValue: level.load(ordering: .relaxed)) ?? .base }
        set { level.store(newValue.rawValue, ordering: .relaxed) }
    }

    /// Where the next entry will begin.
    public var end: UInt64 { reserved.load(ordering: .acquiring) }

    /// The positions whose entries may still be read here.
    public var readableRange: ClosedRange<UInt64> {
        let droppedEnd = largeFrames.withLock { $0.droppedEnd }
        let resident = residentRange
        return max(resident.lowerBound, droppedEnd)...resident.upperBound
    }

    private var residentRange: Range<UInt64> {
        let releasedEnd = releasedEnd.load(ordering: .acquiring)
        let end = self.end
        return max(releasedEnd, end - min(end, UInt64(capacity)))..<end
    }

    /// The bytes of the entries in the ring, which is about the memory that it takes.
    public var residentBytes: Int { residentRange.count }

    /// The largest entry that the ring takes.
    public var frameBytesMax: Int { capacity / 4 }

    /// Appends one entry given in two pieces. Called with the entry's partition locked.
    @inline(__always)
    public func append(_ header: ByteView, _ body: ByteView, _ kind: Kind = .own) {
        let length = header.count + body.count
        precondition(length <= frameBytesMax, "an entry of \(length) bytes in a backlog of \(capacity)")
        let position = reserve(length)
        write(header, at: position + UInt64(Self.wordBytes))
        write(body, at: position + UInt64(Self.wordBytes + header.count))
        publish(position, length, kind)
    }

    /// Appends a log-only entry whose body is stored outside the ring.
    public func append(_ header: ByteView, beside body: LargeBody, _ kind: Kind) {
        guard let log else { preconditionFailure("bytes beside a backlog without a log") }
        let position = reserve(header.count)
        log.put(body, at: position)
        write(header, at: position + UInt64(Self.wordBytes))
        publish(position, header.count, kind)
    }

    /// Appends a large local frame, whose records are stored outside the ring. Without `isForPeers` they are kept only
    /// for the log, and a peer that reads this entry gets `lost`.
    public func append(_ header: ByteView, largeRecords records: LargeBody, isForPeers: Bool) {
        let position = reserve(header.count)
        let next = position + UInt64(Self.wordBytes + (header.count + 7) & ~7)
        log?.put(records, at: position)
        largeFrames.withLock { $0.insert(isForPeers ? records : nil, at: position..<next) }
        write(header, at: position + UInt64(Self.wordBytes))
        publish(position, header.count, .ownLarge)
    }

    /// The memory that large frames take outside the ring.
    public var largeFrameBytes: Int { largeFrames.withLock { $0.byteCount } }

    /// Frees the large frames that the connected peers have acknowledged. For a disconnected peer they are kept, up to
    /// the capacity, while the ring has their headers.
    public func releaseLargeFrames(acknowledged: UInt64, isPeerAway: Bool) {
        let unwanted = max(readableRange.lowerBound, isPeerAway ? 0 : acknowledged)
        largeFrames.withLock { $0.release(before: unwanted, orExcessBefore: acknowledged) }
    }

    /// Keeps the entries from this position on in memory, as far as the capacity allows.
    public func keepForPeers(from position: UInt64) { peersNeedFrom.store(position, ordering: .relaxed) }

    /// Passes `release` the memory of the entries before `position` that neither the log nor a peer needs. That memory may
    /// read as zero afterwards. Only one thread may call this.
    public func releaseMemory(before position: UInt64, _ release: (UnsafeMutableRawBufferPointer) -> Void) {
        let unneededEnd = min(position, end, log?.consumed ?? .max, peersNeedFrom.load(ordering: .relaxed))
        let pieceBytes = UInt64(min(capacity / 16, 256 << 10))
        var piece = (residentRange.lowerBound + pieceBytes - 1) / pieceBytes * pieceBytes
        while piece + pieceBytes <= unneededEnd {
            // Either this thread sees the reservation of a writer that reuses the piece, or that writer sees the limit.
            let nextLap = piece + UInt64(capacity)
            writableEnd.store(nextLap, ordering: .sequentiallyConsistent)
            if reserved.load(ordering: .sequentiallyConsistent) <= nextLap {
                releasedEnd.store(piece + pieceBytes, ordering: .relaxed)
                atomicMemoryFence(ordering: .sequentiallyConsistent)
                release(UnsafeMutableRawBufferPointer(start: memory + offset(piece), count: Int(pieceBytes)))
            }
            writableEnd.store(.max, ordering: .sequentiallyConsistent)
            piece += pieceBytes
        }
    }

    /// Passes `body` the memory of the next `bytes` that will be written, unless entries occupy it.
    func visitMemoryAhead(bytes: Int, _ body: (UnsafeMutableRawBufferPointer) -> Void) {
        let count = min(bytes, capacity - residentBytes)
        let start = offset(end)
        let first = min(count, capacity - start)
        if first > 0 { body(UnsafeMutableRawBufferPointer(start: memory + start, count: first)) }
        if first < count { body(UnsafeMutableRawBufferPointer(start: memory, count: count - first)) }
    }

    @inline(__always)
    private func reserve(_ length: Int) -> UInt64 {
        let total = UInt64(Self.wordBytes + (length + 7) & ~7)
        let position = reserved.add(total, ordering: .sequentiallyConsistent).oldValue
        // The reservation must be visible before any byte is written: readers use it to detect overwrites.
        atomicMemoryFence(ordering: .acquiringAndReleasing)
        if let log { log.waitForRoom(upTo: position + total) }
        while position &+ total > writableEnd.load(ordering: .sequentiallyConsistent) { a2_pause() }
        return position
    }

    /// Writes the entry's word, which readers wait for.
    @inline(__always)
    private func publish(_ position: UInt64, _ length: Int, _ kind: Kind) {
        word(at: position).pointee.store(Self.word(position, length, kind), ordering: .sequentiallyConsistent)
        if kind.isOwn { log?.noteOwnEntry() }
    }

    @inline(__always)
    private static func word(_ position: UInt64, _ length: Int, _ kind: Kind) -> UInt64 {
        (position / 8 &+ 1) << (kindBits + lengthBits) | UInt64(kind.rawValue) << lengthBits | UInt64(length)
    }

    @inline(__always)
    private func word(at position: UInt64) -> UnsafeMutablePointer<Atomic<UInt64>> {
        (memory + offset(position)).assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    @inline(__always)
    private func offset(_ position: UInt64) -> Int { Int(position & UInt64(capacity - 1)) }

    @inline(__always)
    private func write(_ bytes: ByteView, at position: UInt64) {
        let start = offset(position)
        let first = min(bytes.count, capacity - start)
        a2_memory_copy(memory + start, bytes.start, first)
        if first < bytes.count { a2_memory_copy(memory, bytes.start + first, bytes.count - first) }
    }

    public enum Reading: Equatable {
        /// The entry's frames were appended to the caller's buffer; the next entry begins at `next`.
        case frame(next: UInt64)
        /// The header of a large frame was appended to the buffer. These records follow it.
        case largeFrame(records: LargeBody, next: UInt64)
        /// The entry is not for peers.
        case skipped(next: UInt64)
        /// Nothing is written there yet.
        case end
        /// The backlog has moved past this position.
        case lost
    }

    @inline(__always)
    private func isLost(_ position: UInt64) -> Bool {
        position < releasedEnd.load(ordering: .acquiring) || end - position > UInt64(capacity)
    }

    /// Appends the entry at `position` to `buffer` if it has this node's own frames. Any other entry is `skipped`.
    public func read(at position: UInt64, into buffer: inout ByteBuffer) -> Reading {
        if position < start { return .lost }
        if position >= end { return .end }
        if isLost(position) { return .lost }
        guard let (kind, length) = entry(at: position) else {
            // Reserved but not yet written, or overwritten since we looked.
            return isLost(position) ? .lost : .end
        }
        let mark = buffer.count
        if kind.isOwn { copy(position, length, into: &buffer) }
        // A writer may have overwritten the entry during the copy, so check again.
        atomicMemoryFence(ordering: .acquiring)
        if isLost(position) {
            buffer.truncate(to: mark)
            return .lost
        }
        let next = position + UInt64(Self.wordBytes + (length + 7) & ~7)
        guard kind == .ownLarge else { return kind == .own ? .frame(next: next) : .skipped(next: next) }
        guard let records = largeFrames.withLock({ $0.records(at: position) }) else {
            buffer.truncate(to: mark)
            return .lost
        }
        return .largeFrame(records: records, next: next)
    }

    /// The entry at `position`, for the log: nil where none is written yet. Its bytes may be copied until the log's
    /// reader has gone past it.
    @inline(__always)
    public func entryForLog(at position: UInt64) -> (kind: Kind, length: Int, next: UInt64)? {
        guard position < end, let (kind, length) = entry(at: position) else { return nil }
        return (kind, length, position + UInt64(Self.wordBytes + (length + 7) & ~7))
    }

    /// The entry at a position; nil if it is not completely written yet.
    @inline(__always)
    private func entry(at position: UInt64) -> (kind: Kind, length: Int)? {
        let present = word(at: position).pointee.load(ordering: .acquiring)
        guard (present ^ Self.word(position, 0, .own)) >> (Self.kindBits + Self.lengthBits) == 0 else { return nil }
        let length = Int(present & (1 << Self.lengthBits - 1))
        let kind = Kind(rawValue: UInt32(truncatingIfNeeded: present >> Self.lengthBits & (1 << Self.kindBits - 1)))
        // Stale bytes that happen to look like the word must not cause an out-of-bounds read.
        guard length <= frameBytesMax, let kind else { return nil }
        return (kind, length)
    }

    @inline(__always)
    public func copy(_ position: UInt64, _ length: Int, into buffer: inout ByteBuffer) {
        buffer.reserve(length)
        let start = offset(position + UInt64(Self.wordBytes))
        let first = min(length, capacity - start)
        a2_memory_copy(buffer.writable, memory + start, first)
        if first < length { a2_memory_copy(buffer.writable + first, memory, length - first) }
        buffer.commit(length)
    }
}
