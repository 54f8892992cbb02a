/// The packed cells of a hash, set or sorted set.
///
/// A small collection is one block: a hash or set in the order of arrival, a sorted set in the order of its scores. A large
/// hash or set has a block for each bucket, and grows and shrinks by linear hashing (Litwin, 1980). The bucket's number is
/// the reversed prefix of the hash, so a bucket is a range of hashes as in `Table`, and one SCAN cursor serves both.
import A2Base
import A2CIntrinsics
import A2CRDT

struct NamedCells {
    private(set) var small: NamedBlock?
    /// Empty while the collection is small. The first `bucketCount` are in use.
    private var buckets = UnsafeMutableBufferPointer<NamedBlock?>(start: nil, count: 0)
    private var bucketCount = 1
    /// The number of cells, without placeholders.
    private(set) var count = 0
    private(set) var footprintBytes = 0
    private let hashSeed: UInt64
    let memory: BlockMemory
    private let type: ValueType
    private let packing: Packing

    init(_ type: ValueType, _ packing: Packing, hashSeed: UInt64, memory: BlockMemory) {
        self.memory = memory
        self.type = type
        self.packing = packing
        self.hashSeed = hashSeed
    }

    @inline(__always) var isSmall: Bool { buckets.isEmpty }
    @inline(__always) var placeholderCount: Int { isSmall ? (small?.count ?? 0) - count : 0 }

    /// Takes over the block of a small collection without placeholders.
    mutating func adopt(_ block: NamedBlock) {
        small = block
        count = block.count
        footprintBytes = block.footprintBytes
    }

    /// Frees up to `blocksMax` blocks, and returns true once everything is freed. No other method may be called
    /// afterwards.
    mutating func free(blocksMax: Int) -> Bool {
        let memory = memory
        if isSmall {
            small.take()?.free(in: memory)
            footprintBytes = 0
            return true
        }
        for _ in 0..<min(blocksMax, bucketCount) {
            bucketCount -= 1
            change(bucketCount) { $0.take()?.free(in: memory) }
        }
        guard bucketCount == 0 else { return false }
        resizeBuckets(to: 0)
        return true
    }

    @inline(__always)
    private subscript(bucket: Int) -> NamedBlock? { isSmall ? small : buckets[bucket] }

    /// Accounts for the change of a block, and frees one that is left empty.
    @inline(__always)
    private mutating func change(_ bucket: Int, _ body: (inout NamedBlock?) -> Void) {
        var block = self[bucket]
        footprintBytes -= block?.footprintBytes ?? 0
        body(&block)
        if block?.count == 0 { block.take()?.free(in: memory) }
        footprintBytes += block?.footprintBytes ?? 0
        if isSmall { small = block } else { buckets[bucket] = block }
    }

    /// See `PackedCells.moveBlock`.
    mutating func moveBlock(at bucket: Int, _ mover: inout BlockRelocator) -> Bool {
        guard bucket < bucketCount else { return false }
        if isSmall { small?.move(&mover) } else { buckets[bucket]?.move(&mover) }
        return true
    }

    // MARK: single cells

    /// The result of a search. Valid until the next change.
    struct Spot {
        fileprivate let bucket: Int
        /// The offset of the cell or its placeholder.
        fileprivate let offset: Int?
        /// The stamp of the cell with the searched name; nil if there is no such cell, or only its placeholder.
        let stamp: Stamp?

        var isPlaceholder: Bool { offset != nil && stamp == nil }
    }

    /// `hash` is evaluated only for a large collection.
    @inline(__always)
    func locate(_ name: ByteView, _ hash: @autoclosure () -> UInt64) -> Spot {
        let bucket = isSmall ? 0 : Self.bucket(of: hash(), among: bucketCount)
        if !isSmall { buckets[bucket]?.prefetch() }
        guard let block = self[bucket], let offset = block.cells.find(name) else {
            return Spot(bucket: bucket, offset: nil, stamp: nil)
        }
        return Spot(
            bucket: bucket, offset: offset,
            stamp: block.cells.isPlaceholder(at: offset) ? nil : block.cells.stamp(at: offset))
    }

    /// Prefetches the bucket's pointer to its block, the first of the two cache misses of a search in a large
    /// collection.
    @inline(__always)
    func prefetchBucket(_ hash: UInt64) {
        if let first = buckets.baseAddress { a2_prefetch_read(first + Self.bucket(of: hash, among: bucketCount)) }
    }

    @inline(__always)
    func prefetchBlock(_ hash: UInt64) {
        if !isSmall { buckets[Self.bucket(of: hash, among: bucketCount)]?.prefetch() }
    }

    @inline(__always)
    func cell(at spot: Spot, _ scratch: UnsafeMutablePointer<UInt8>) -> PackedCell? {
        guard spot.stamp != nil, let offset = spot.offset else { return nil }
        return self[spot.bucket]?.cells.cell(at: offset, scratch)
    }

    /// Whether a small collection may have this many cells.
    @inline(__always)
    func fitsSmall(_ cellCount: Int) -> Bool {
        if cellCount <= packing.smallCellsMax { return true }
        return cellCount <= packing.smallFieldsMax
            && (type == .hash || type == .set && (small?.length ?? 0) <= packing.closedBytesMax)
    }

    /// Adds the cell, or replaces it or its placeholder. Returns false, and changes nothing, if a block cannot hold it.
    mutating func put(_ cell: PackedCell, at spot: Spot) -> Bool {
        guard cell.name.count <= NamedBlock.nameBytesMax, type != .set || cell.kind == .text && cell.text.isEmpty else {
            return false
        }
        if spot.offset == nil, isSmall, !fitsSmall((small?.count ?? 0) + 1) {
            if type == .sortedSet { return false }
            becomeLarge()
            return put(cell, at: locate(cell.name, keyHash(cell.name, seed: hashSeed)))
        }
        let type = type
        let memory = memory
        let isFirst = count == 0
        change(spot.bucket) { stored in
            var block = stored ?? NamedBlock(stamps: cell.stamp, hasValues: type != .set, in: memory)
            // A block of placeholders has no stamp yet.
            if isFirst { block[stamp: 0] = cell.stamp }
            block.put(cell, over: spot.offset, byScore: type == .sortedSet, in: memory)
            stored = block
        }
        if spot.stamp != nil { return true }
        count += 1
        if !isSmall, count > bucketCount * packing.bucketCellsMax { split() }
        return true
    }

    /// Appends fields from a state to a small hash that has exactly one cell, as long as they are new and fit the
    /// scratch memory, so that the block grows only once. `note` is called for each field taken.
    @inline(__always)
    mutating func appendFields(from reader: inout ByteReader, _ note: (PackedCell) -> Void) {
        guard let cells = small?.cells, cells.count == 1 else { return }
        PackedCell.withScratch { out in
            var length = 0
            var added = 0
            // One bit for each name, by its length and its last byte. Most names then need no search for a duplicate.
            var seen: UInt64 = 0
            var next = reader
            while let field = next.shortField(), case let bytes = field.name.count &+ field.text.count,
                bytes <= packing.cellBytesMax, length &+ bytes &+ 32 <= PackedCell.scratchBytes,
                fitsSmall(added &+ 2), !field.name.isEmpty, cells.name(at: cells.firstOffset, out) != field.name
            {
                let bit: UInt64 = 1 &<< UInt64(field.name.count &* 11 &+ Int(field.name[field.name.count &- 1]))
                let taken = NamedBytes(
                    bytes: out, length: length, count: added, stampCount: 0, hasValues: true, firstStamp: .zero)
                if seen & bit != 0, taken.find(field.name) != nil { break }
                seen |= bit
                length &+= cells.encode(field, to: out + length)
                added &+= 1
                note(field)
                reader = next
            }
            let memory = memory
            let new = ByteView(start: out, count: length)
            change(0) { $0?.replace(cells.length, cells.length, with: new, cellsAdded: added, in: memory) }
            count &+= added
        }
    }

    /// Removes the cell or placeholder, if there is one.
    mutating func remove(at spot: Spot) {
        guard let offset = spot.offset else { return }
        let memory = memory
        change(spot.bucket) { block in
            guard let end = block?.cells.end(ofCellAt: offset) else { return }
            block?.replace(offset, end, with: .empty, cellsAdded: -1, in: memory)
        }
        if spot.stamp != nil { count -= 1 }
        shrinkIfSparse()
    }

    // MARK: placeholders

    /// Whether clients see the order of arrival, so that loose cells need placeholders.
    @inline(__always) var keepsPlaces: Bool { type == .hash && isSmall }

    /// Replaces the cell with a placeholder, which keeps the field's position while it is loose. If there is no such
    /// cell, the placeholder is added at the end.
    mutating func holdPlace(of name: ByteView, at spot: Spot) {
        if spot.isPlaceholder { remove(at: spot) }
        let memory = memory
        guard name.count <= NamedBlock.nameBytesMax, spot.stamp != nil || fitsSmall((small?.count ?? 0) + 1) else {
            return
        }
        change(0) { stored in
            var block = stored ?? NamedBlock(stamps: .zero, hasValues: true, in: memory)
            let cell = spot.stamp == nil ? nil : spot.offset
            PackedCell.withScratch { out in
                block.replace(
                    cell ?? block.length, cell.map { block.cells.end(ofCellAt: $0) } ?? block.length,
                    with: ByteView(start: out, count: block.cells.encodePlaceholder(name, to: out)),
                    cellsAdded: cell == nil ? 1 : 0, in: memory)
            }
            stored = block
        }
        if spot.stamp != nil { count -= 1 }
    }

    mutating func removePlaceholders(where isUnused: (ByteView) -> Bool) {
        guard placeholderCount > 0, let block = small else { return }
        let memory = memory
        PackedCell.withScratch { scratch in
            change(0) {
                $0?.extract(in: memory) {
                    block.cells.isPlaceholder(at: $0) && isUnused(block.cells.name(at: $0, scratch))
                }?.free(in: memory)
            }
        }
    }

    // MARK: buckets

    @inline(__always)
    private static func bucket(of hash: UInt64, among count: Int) -> Int {
        var bits = hash.byteSwapped
        bits = bits >> 4 & 0x0F0F_0F0F_0F0F_0F0F | (bits & 0x0F0F_0F0F_0F0F_0F0F) << 4
        bits = bits >> 2 & 0x3333_3333_3333_3333 | (bits & 0x3333_3333_3333_3333) << 2
        bits = bits >> 1 & 0x5555_5555_5555_5555 | (bits & 0x5555_5555_5555_5555) << 1
        let mask = Int.max &>> (count.leadingZeroBitCount &- 1)
        let bucket = Int(truncatingIfNeeded: bits) & mask
        return bucket < count ? bucket : bucket & mask >> 1
    }

    /// The bucket that was split to make this one.
    private static func parent(of bucket: Int) -> Int { bucket & Int.max >> bucket.leadingZeroBitCount }

    /// The hashes of the bucket that holds `position`.
    func hashes(ofBucketWith position: UInt64) -> ClosedRange<UInt64> {
        let depth = Int.bitWidth - 1 - bucketCount.leadingZeroBitCount
        let unsplit = Self.bucket(of: position, among: 1 << depth)
        let rest = UInt64.max >> UInt64(unsplit + 1 << depth < bucketCount ? depth + 1 : depth)
        return position & ~rest...position | rest
    }

    mutating func becomeLarge() {
        removePlaceholders { _ in true }
        resizeBuckets(to: 4)
        buckets[0] = small.take()
        while count > bucketCount * packing.bucketCellsMax { split() }
    }

    private mutating func resizeBuckets(to capacity: Int) {
        let former = buckets
        buckets = capacity == 0 ? .init(start: nil, count: 0) : .allocate(capacity: capacity)
        if !former.isEmpty { _ = buckets.initialize(fromContentsOf: former[..<bucketCount]) }
        former.deallocate()
        footprintBytes += (capacity - former.count) * MemoryLayout<NamedBlock?>.stride
    }

    private mutating func split() {
        if bucketCount == buckets.count { resizeBuckets(to: bucketCount + bucketCount / 2) }
        let added = bucketCount
        let seed = hashSeed
        let memory = memory
        buckets[added] = nil
        bucketCount += 1
        buckets[Self.parent(of: bucketCount)]?.prefetch()
        guard let block = buckets[Self.parent(of: added)] else { return }
        var moved: NamedBlock?
        PackedCell.withScratch { scratch in
            change(Self.parent(of: added)) {
                moved = $0?.extract(in: memory) {
                    Self.bucket(of: keyHash(block.cells.name(at: $0, scratch), seed: seed), among: added + 1) == added
                }
            }
        }
        change(added) { $0 = moved }
    }

    private mutating func shrinkIfSparse() {
        let memory = memory
        while bucketCount > 1, count * 3 < bucketCount * packing.bucketCellsMax {
            bucketCount -= 1
            guard let last = buckets[bucketCount] else { continue }
            change(Self.parent(of: bucketCount)) { stored in
                var block = stored ?? NamedBlock(stamps: last[stamp: 0], hasValues: last.hasValues, in: memory)
                PackedCell.withScratch { scratch in
                    last.cells.forEachOffset { block.append(last.cells.cell(at: $0, scratch), in: memory) }
                }
                stored = block
            }
            change(bucketCount) { $0.take()?.free(in: memory) }
        }
        if buckets.count > 4 * bucketCount { resizeBuckets(to: max(2 * bucketCount, 4)) }
    }

    // MARK: many cells

    /// Visits the cells and placeholders of the bucket that holds `position`, in their order.
    @inline(__always)
    func visitBucket(with position: UInt64, placeholder: (ByteView) -> Void, _ body: (PackedCell) -> Void) {
        countVisit()
        guard let block = self[isSmall ? 0 : Self.bucket(of: position, among: bucketCount)] else { return }
        block.prefetch()
        PackedCell.withScratch { scratch in
            block.cells.forEachOffset {
                if block.cells.isPlaceholder(at: $0) {
                    placeholder(block.cells.name(at: $0, scratch))
                } else {
                    body(block.cells.cell(at: $0, scratch))
                }
            }
        }
    }

    /// Visits the stamps of the cells until `body` returns false.
    func visitStamps(_ body: (Stamp) -> Bool) {
        var goesOn = true
        for bucket in 0..<bucketCount {
            countVisit()
            guard let block = self[bucket] else { continue }
            block.cells.forEachOffset {
                if goesOn, !block.cells.isPlaceholder(at: $0) { goesOn = body(block.cells.stamp(at: $0)) }
            }
            if !goesOn { return }
        }
    }

    mutating func removeAll(where isRemoved: (Stamp) -> Bool, _ removed: (PackedCell) -> Void) {
        let memory = memory
        for bucket in 0..<bucketCount {
            guard let block = self[bucket] else { continue }
            var taken: NamedBlock?
            change(bucket) {
                taken = $0?.extract(in: memory) {
                    !block.cells.isPlaceholder(at: $0) && isRemoved(block.cells.stamp(at: $0))
                }
            }
            guard let taken else { continue }
            count -= taken.count
            PackedCell.withScratch { scratch in taken.cells.forEachOffset { removed(taken.cells.cell(at: $0, scratch)) }
            }
            taken.free(in: memory)
        }
        shrinkIfSparse()
    }

    /// Gives all cells this stamp. They must all have the stamp zero.
    func setStamps(to stamp: Stamp) {
        for bucket in 0..<bucketCount { self[bucket]?[stamp: 0] = stamp }
    }

    /// A random cell. The collection must have at least one packed cell.
    func randomCell(_ random: inout SeededRandom, _ scratch: UnsafeMutablePointer<UInt8>) -> PackedCell {
        while true {
            guard let block = self[random.below(bucketCount)] else { continue }
            // Rejection sampling evens out the sizes of the buckets.
            let index = random.below(max(block.count, isSmall ? 0 : 2 * count / bucketCount))
            guard index < block.count else { continue }
            var offset = block.firstOffset
            for _ in 0..<index { offset = block.cells.end(ofCellAt: offset) }
            if !block.cells.isPlaceholder(at: offset) { return block.cells.cell(at: offset, scratch) }
        }
    }

    /// Gives the members of a small set that are at or below `cut` the latest such stamp of their replica. Does nothing
    /// unless their own stamps take more than a sixteenth of the block.
    mutating func shareStamps(upTo cut: Stamp) {
        guard type == .set, let block = small else { return }
        var latest = VersionVector()
        var spentBytes = 0
        block.cells.forEachOffset { offset in
            guard block.cells.stamp(at: offset) <= cut else { return }
            latest.advance(to: block.cells.stamp(at: offset))
            spentBytes += block.cells.stampBytes(at: offset)
        }
        guard spentBytes * 16 > block.length else { return }
        let memory = memory
        let stamps = latest.stamps.sortedInline(by: >).prefix(NamedBlock.stampsMax)
        var shared = NamedBlock(stamps: stamps[0], Array(stamps.dropFirst()), hasValues: false, in: memory)
        var cells = ByteBuffer(capacity: block.length + 8 * block.count + 16)
        PackedCell.withScratch { scratch in
            block.cells.forEachOffset { offset in
                var cell = block.cells.cell(at: offset, scratch)
                if cell.stamp <= cut { cell.stamp = latest[cell.stamp.replica] }
                cells.commit(shared.cells.encode(cell, to: cells.writable))
            }
        }
        shared.replace(shared.length, shared.length, with: cells.view, cellsAdded: block.count, in: memory)
        change(0) {
            $0?.free(in: memory)
            $0 = shared
        }
    }
}

// MARK: the order of a sorted set

extension NamedBlock {
    /// Calls `body` with the offsets of the block's cells. A sorted set in one block has few enough members that these
    /// fit the scratch memory.
    @inline(__always)
    private func withOffsets<Result>(_ body: (UnsafeMutablePointer<UInt32>) -> Result) -> Result {
        precondition(count < PackedCell.scratchBytes / 4, "a sorted set of \(count) members in one block")
        return PackedCell.withScratch { scratch in
            let offsets = UnsafeMutableRawPointer(scratch).assumingMemoryBound(to: UInt32.self)
            var index = 0
            cells.forEachOffset {
                offsets[index] = UInt32(truncatingIfNeeded: $0)
                index &+= 1
            }
            offsets[index] = UInt32(truncatingIfNeeded: length)
            return body(offsets)
        }
    }

    /// The number of leading members that satisfy `isBefore`, and the offset of the next. Parsing a score is expensive, so
    /// the search is binary.
    func search(_ isBefore: (PackedCell) -> Bool) -> (count: Int, offset: Int) {
        withOffsets { offsets in
            var low = 0
            var high = count
            while low < high {
                let middle = (low + high) / 2
                // `bytes` is a dummy for the scratch memory, which only the names of a plain set need.
                if isBefore(cells.cell(at: Int(offsets[middle]), bytes)) { low = middle + 1 } else { high = middle }
            }
            return (low, Int(offsets[low]))
        }
    }

    /// Visits the members at these positions until `body` returns false.
    func visit(_ places: Range<Int>, reversed: Bool, _ body: (PackedCell) -> Bool) {
        withOffsets { offsets in
            for step in 0..<places.count {
                let index = reversed ? places.upperBound - 1 - step : places.lowerBound + step
                if !body(cells.cell(at: Int(offsets[index]), bytes)) { return }
            }
        }
    }

    fileprivate mutating func put(_ cell: PackedCell, over former: Int?, byScore: Bool, in memory: BlockMemory) {
        PackedCell.withScratch { out in
            let new = ByteView(start: out, count: cells.encode(cell, to: out))
            if let former {
                replace(
                    former, cells.end(ofCellAt: former), with: byScore ? .empty : new, cellsAdded: byScore ? -1 : 0,
                    in: memory)
                if !byScore { return }
            }
            var offset = length
            if byScore {
                let rank = cell.score.orderedBits
                offset = search { $0.precedes(rank: rank, name: cell.name) }.offset
            }
            replace(offset, offset, with: new, cellsAdded: 1, in: memory)
        }
    }
}

extension PackedCell {
    /// Whether this member sorts before the one with the given rank and name, in the order of `OrderedItem`: by score,
    /// then by name.
    @inline(__always)
    func precedes(rank: UInt64, name other: ByteView) -> Bool {
        let own = score.orderedBits
        return own == rank ? name < other : own < rank
    }
}
