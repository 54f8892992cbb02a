/// A block of consecutive cells of a list, a document or one lane of a stream. It is never empty.
///
///     block = header, free space, body link body … link body, free space
///
/// The header has the heads of the first and last cell, and links read in both directions, so both ends cost no scan.
import A2Base
import A2CIntrinsics
import A2CRDT

struct SequenceBlock {
    private struct Header {
        var first: CellHead
        var last: CellHead
        var start: UInt16
        var end: UInt16
        var capacity: UInt16
        var count: UInt16
    }

    /// A cell of the block.
    struct Cursor {
        var head: CellHead
        var body: UnsafeMutablePointer<UInt8>
        var index: Int

        @inline(__always) var endOfBody: UnsafeMutablePointer<UInt8> { body + Int(head.bodyBytes) }
        @inline(__always) func compare(to name: SequenceName) -> Int { head.compare(body: body, to: name) }

        /// The body without an irregular name.
        @inline(always)
        var text: ByteView {
            let nameBytes = head.prefix == 0 ? Int(truncatingIfNeeded: head.minor) : 0
            return ByteView(start: body + nameBytes, count: Int(head.bodyBytes) &- nameBytes)
        }

        /// Moves to the next cell, or to the previous one if `backwards`. That cell must exist.
        @inline(always)
        mutating func move(backwards: Bool) {
            if !backwards { body = endOfBody }
            head.follow(&body, backwards: backwards)
            if backwards { body -= Int(head.bodyBytes) }
            index &+= backwards ? -1 : 1
        }
    }

    private var header: UnsafeMutablePointer<Header>

    /// `content` is the bodies and links from `first` to `last`.
    init(
        first: CellHead, last: CellHead, count: Int, content: ByteView, roomBefore: Int, roomAfter: Int,
        in memory: BlockMemory
    ) {
        let capacity = roomBefore + content.count + roomAfter
        header = memory.allocate(MemoryLayout<Header>.size + capacity).assumingMemoryBound(to: Header.self)
        header.initialize(
            to: Header(
                first: first, last: last, start: UInt16(roomBefore), end: UInt16(roomBefore + content.count),
                capacity: UInt16(capacity), count: UInt16(count)))
        a2_memory_copy(start, content.start, content.count)
    }

    func free(in memory: BlockMemory) { memory.free(header, footprintBytes) }

    mutating func move(_ mover: inout BlockRelocator) {
        mover.move(header, bytes: footprintBytes) { header = $0.assumingMemoryBound(to: Header.self) }
    }

    @inline(__always)
    private var bytes: UnsafeMutablePointer<UInt8> {
        UnsafeMutableRawPointer(header + 1).assumingMemoryBound(to: UInt8.self)
    }

    @inline(__always) private var start: UnsafeMutablePointer<UInt8> { bytes + Int(header.pointee.start) }
    @inline(__always) private var end: UnsafeMutablePointer<UInt8> { bytes + Int(header.pointee.end) }
    @inline(__always) private var capacity: Int { Int(header.pointee.capacity) }
    @inline(__always) var count: Int { Int(header.pointee.count) }
    @inline(__always) var content: ByteView { ByteView(start: start, count: end - start) }
    @inline(__always) var footprintBytes: Int { Arena.roundedUp(MemoryLayout<Header>.size &+ capacity) }
    @inline(__always) var first: Cursor { Cursor(head: header.pointee.first, body: start, index: 0) }

    @inline(__always)
    var last: Cursor {
        Cursor(head: header.pointee.last, body: end - Int(header.pointee.last.bodyBytes), index: count &- 1)
    }

    /// The cursor of the cell at `index`. The walk begins at `known` if that is nearer than both ends.
    func cursor(at index: Int, from known: Cursor? = nil) -> Cursor {
        var cursor = index * 2 < count ? first : last
        if let known, abs(known.index &- index) < abs(cursor.index &- index) { cursor = known }
        if cursor.index == index { return cursor }
        // Prefetch the path: the links form a chain of dependent loads, so their cache misses would not overlap
        // otherwise.
        let step = cursor.index < index ? 64 : -64
        let lines = abs(cursor.index &- index) &* content.count / count / 64
        for line in 0..<lines { a2_prefetch_read(cursor.body + step &* (line &+ 1)) }
        while cursor.index < index { cursor.move(backwards: false) }
        while cursor.index > index { cursor.move(backwards: true) }
        return cursor
    }

    /// The first cell that does not sort before the name. The block must have such a cell.
    func search(_ name: SequenceName) -> Cursor {
        let cursor = first
        if cursor.compare(to: name) >= 0 { return cursor }
        let low = cursor.head
        let high = header.pointee.last
        let isNearEnd =
            name.prefix == high.prefix
            && (name.prefix != low.prefix
                || (low.major == high.major
                    ? name.minor &- low.minor > high.minor &- name.minor
                    : name.major &- low.major > high.major &- name.major))
        return search(name, from: isNearEnd ? last : cursor)
    }

    /// Like `search(_:)`, but walks from the nearby cell `known`. The block's first cell must sort before the name.
    func search(_ name: SequenceName, from known: Cursor) -> Cursor {
        var cursor = known
        while cursor.compare(to: name) > 0 { cursor.move(backwards: true) }
        while cursor.compare(to: name) < 0 { cursor.move(backwards: false) }
        return cursor
    }

    // MARK: changing

    /// Replaces the bytes from `low` to `high` with a gap, and returns the gap. May move the block.
    @inline(__always)
    private mutating func makeGap(
        _ low: UnsafeMutablePointer<UInt8>, _ high: UnsafeMutablePointer<UInt8>, bytes gap: Int, atFront: Bool,
        in memory: BlockMemory
    ) -> UnsafeMutablePointer<UInt8> {
        let growth = gap &- (high - low)
        if BlockMemory.movesAlways || growth > (atFront ? start - bytes : bytes + capacity - end) {
            return moveWithGap(low, high, gap, atFront: atFront, in: memory)
        }
        if atFront {
            header.pointee.start = UInt16(truncatingIfNeeded: start - bytes &- growth)
            return start
        }
        if high != end { a2_memory_move(low + gap, high, end - high) }
        header.pointee.end = UInt16(truncatingIfNeeded: end - bytes &+ growth)
        return low
    }

    @inline(never)
    private mutating func moveWithGap(
        _ low: UnsafeMutablePointer<UInt8>, _ high: UnsafeMutablePointer<UInt8>, _ gap: Int, atFront: Bool,
        in memory: BlockMemory
    ) -> UnsafeMutablePointer<UInt8> {
        let former = self
        let before = low - start
        let after = end - high
        let growth = gap - (high - low)
        var roomBefore = start - bytes
        var roomAfter = bytes + capacity - end
        if growth > (atFront ? roomBefore : roomAfter) {
            // Reserve more room at an end, where further pushes are likely, than for an insert in the middle.
            let room = growth + (atFront || after == 0 ? min(content.count + 32, 1024) : content.count / 16)
            roomBefore = atFront ? room : 0
            roomAfter = atFront ? 0 : room
        }
        if atFront { roomBefore -= growth } else { roomAfter -= growth }
        self = SequenceBlock(
            first: first.head, last: last.head, count: count, content: content.slice(0, before),
            roomBefore: roomBefore, roomAfter: gap + after + roomAfter, in: memory)
        a2_memory_copy(end + gap, high, after)
        header.pointee.end += UInt16(gap + after)
        former.free(in: memory)
        return start + before
    }

    /// Inserts a cell before `next`, or at the end.
    mutating func insert(_ head: CellHead, _ body: ByteView, before next: Cursor?, in memory: BlockMemory) {
        var previous = next == nil ? last : next?.index == 0 ? nil : next
        if next != nil { previous?.move(backwards: true) }
        PackedCell.withScratch { links in
            var out = links
            previous?.head.writeLink(to: head, &out)
            let firstLink = out - links
            if let next { head.writeLink(to: next.head, &out) }
            let gap = makeGap(
                previous?.endOfBody ?? start, next?.body ?? end, bytes: out - links &+ body.count,
                atFront: previous == nil, in: memory)
            for index in 0..<firstLink { gap[index] = links[index] }
            a2_memory_copy(gap + firstLink, body.start, body.count)
            for index in firstLink..<out - links { gap[body.count &+ index] = links[index] }
        }
        if previous == nil { header.pointee.first = head }
        if next == nil { header.pointee.last = head }
        header.pointee.count += 1
    }

    /// Removes the cell, which must not be the block's only one.
    mutating func remove(_ cell: Cursor, in memory: BlockMemory) {
        var previous = cell
        var next = cell
        if cell.index == 0 {
            next.move(backwards: false)
            _ = makeGap(start, next.body, bytes: 0, atFront: true, in: memory)
            header.pointee.first = next.head
        } else if cell.index == count - 1 {
            previous.move(backwards: true)
            _ = makeGap(previous.endOfBody, end, bytes: 0, atFront: false, in: memory)
            header.pointee.last = previous.head
        } else {
            previous.move(backwards: true)
            next.move(backwards: false)
            PackedCell.withScratch { link in
                var out = link
                previous.head.writeLink(to: next.head, &out)
                a2_memory_copy(
                    makeGap(previous.endOfBody, next.body, bytes: out - link, atFront: false, in: memory), link,
                    out - link)
            }
            if content.count * 2 < capacity { trim(in: memory) }
        }
        header.pointee.count -= 1
    }

    /// Reallocates the block without its free space, unless that is less than 16 bytes.
    mutating func trim(in memory: BlockMemory) {
        guard capacity - content.count >= 16 else { return }
        let former = self
        self = SequenceBlock(
            first: first.head, last: last.head, count: count, content: content, roomBefore: 0, roomAfter: 0, in: memory)
        former.free(in: memory)
    }

    /// Moves the second half of the cells into a new block.
    mutating func split(in memory: BlockMemory) -> SequenceBlock {
        var cell = cursor(at: count / 2)
        let second = SequenceBlock(
            first: cell.head, last: last.head, count: count - cell.index,
            content: ByteView(start: cell.body, count: end - cell.body), roomBefore: 0, roomAfter: 0, in: memory)
        cell.move(backwards: true)
        header.pointee.last = cell.head
        header.pointee.count = UInt16(cell.index + 1)
        header.pointee.end = UInt16(cell.endOfBody - bytes)
        trim(in: memory)
        return second
    }

    /// Appends the cells of the next block, and frees it.
    mutating func join(_ next: SequenceBlock, in memory: BlockMemory) {
        insert(next.first.head, next.content, before: nil, in: memory)
        header.pointee.last = next.last.head
        header.pointee.count += UInt16(next.count - 1)
        next.free(in: memory)
        trim(in: memory)
    }

    /// Gives all cells this stamp. They must all have the stamp zero, so that the links between them stay valid.
    func setStamps(to stamp: Stamp) {
        header.pointee.first.setStamp(stamp)
        header.pointee.last.setStamp(stamp)
    }
}
