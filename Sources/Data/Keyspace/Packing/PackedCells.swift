/// The packed cells of one collection, in the layout of its type. This and the layouts know nothing of partitions or merging.
import A2Base
import A2CIntrinsics
import A2CRDT

struct PackedCells: ~Copyable {
    enum Layout: UInt8 {
        /// All cells are loose: in a large sorted set, a quota, or a system database.
        case none
        case named
        case sequence
    }

    private(set) var layout: Layout
    let packing: Packing
    private let cellBytesMax: UInt16
    var named: NamedCells
    var sequence: CellSequence
    /// A cache of the cells' highest stamps, in ascending order. It is empty until `latestStamp` is called.
    private var latest: [Stamp] = []
    private static var latestCount: Int { 4096 }

    init(_ type: ValueType, _ packing: Packing, hashSeed: UInt64, memory: BlockMemory) {
        self.packing = packing
        cellBytesMax = UInt16(type.hasRootCell ? packing.rootBytesMax : packing.cellBytesMax)
        named = NamedCells(type, packing, hashSeed: hashSeed, memory: memory)
        sequence = CellSequence(type, packing, memory: memory)
        switch packing == .off ? .string : type {
        case .hash, .set, .sortedSet: layout = .named
        case .list, .stream, .json: layout = .sequence
        case .string, .quota: layout = .none
        }
    }

    @inline(__always) var count: Int { named.count &+ sequence.count }
    @inline(__always) var footprintBytes: Int { named.footprintBytes &+ sequence.footprintBytes }
    /// Whether all cells are in one block that is searched by name.
    @inline(__always) var isSmall: Bool { layout == .named && named.isSmall }

    /// Frees up to `blocksMax` blocks, and returns true once everything is freed. No other method may be called
    /// afterwards.
    mutating func free(blocksMax: Int = .max) -> Bool {
        layout == .sequence ? sequence.free(blocksMax: blocksMax) : named.free(blocksMax: blocksMax)
    }

    /// Lets `mover` relocate the block with this index, if it has to move. Returns false if the index is past the last
    /// block.
    mutating func moveBlock(at index: Int, _ mover: inout BlockRelocator) -> Bool {
        layout == .sequence ? sequence.moveBlock(at: index, &mover) : named.moveBlock(at: index, &mover)
    }

    /// Keeps all future cells loose. There must be no packed cells.
    mutating func stopPacking() {
        precondition(count == 0, "cells left in blocks")
        layout = .none
    }

    // MARK: single cells

    /// The result of a search. Valid until the next change.
    enum Spot {
        case named(NamedCells.Spot)
        case sequence(CellSequence.Spot)

        /// The stamp of the cell with the searched name; nil if there is no such cell.
        @inline(__always)
        var stamp: Stamp? {
            switch self {
            case .named(let spot): spot.stamp
            case .sequence(let spot): spot.stamp
            }
        }
    }

    @inline(__always)
    func locate(_ name: ByteView, _ hash: @autoclosure () -> UInt64) -> Spot {
        layout == .sequence ? .sequence(sequence.locate(name)) : .named(named.locate(name, hash()))
    }

    @inline(__always)
    func cell(at spot: Spot, _ scratch: UnsafeMutablePointer<UInt8>) -> PackedCell? {
        switch spot {
        case .named(let spot): named.cell(at: spot, scratch)
        case .sequence(let spot): sequence.cell(at: spot, scratch)
        }
    }

    /// Adds or replaces the cell, whose views must not point into a block. Returns false, and changes nothing, if it must be
    /// loose.
    @inline(__always)
    mutating func put(_ cell: PackedCell, at spot: Spot) -> Bool {
        guard layout != .none, cell.name.count &+ cell.text.count <= Int(cellBytesMax) else { return false }
        let isPut =
            switch spot {
            case .named(let spot): named.put(cell, at: spot)
            case .sequence(let spot): sequence.put(cell, at: spot)
            }
        if isPut, !latest.isEmpty { noteStamps(added: cell.stamp, removed: spot.stamp) }
        return isPut
    }

    @inline(__always)
    mutating func remove(at spot: Spot) {
        switch spot {
        case .named(let spot): named.remove(at: spot)
        case .sequence(let spot): sequence.remove(at: spot)
        }
        if !latest.isEmpty { noteStamps(added: nil, removed: spot.stamp) }
    }

    /// See `CellSequence.push`.
    @inline(__always)
    mutating func push(_ cell: PackedCell, _ end: ListEnd) -> Bool {
        guard cell.name.count &+ cell.text.count <= packing.cellBytesMax, sequence.push(cell, end) else { return false }
        if !latest.isEmpty { noteStamps(added: cell.stamp, removed: nil) }
        return true
    }

    @inline(__always)
    mutating func pop(_ end: ListEnd) {
        if !latest.isEmpty { noteStamps(added: nil, removed: Stamp(rawValue: sequence.cursor(at: end).head.stamp)) }
        sequence.pop(end)
    }

    /// Removes the packed cell, if any, so that a loose cell can take its name. A small hash keeps a placeholder, which
    /// preserves the order of its fields.
    mutating func vacate(_ name: ByteView, at spot: Spot) {
        guard case .named(let place) = spot, named.keepsPlaces else { return remove(at: spot) }
        named.holdPlace(of: name, at: place)
        if !latest.isEmpty { noteStamps(added: nil, removed: spot.stamp) }
    }

    // MARK: many cells

    /// Visits the stamps of the cells until `body` returns false.
    func visitStamps(_ body: (Stamp) -> Bool) {
        if layout == .sequence { sequence.visitStamps(body) } else { named.visitStamps(body) }
    }

    func hasStamp(where matches: (Stamp) -> Bool) -> Bool {
        var isFound = false
        visitStamps {
            isFound = matches($0)
            return !isFound
        }
        return isFound
    }

    /// Nil if there are no cells.
    var earliestStamp: Stamp? {
        var earliest = Stamp.distantFuture
        visitStamps {
            earliest = min(earliest, $0)
            return true
        }
        return count == 0 ? nil : earliest
    }

    /// Visits all cells in their order.
    func forEach(_ body: (PackedCell) -> Void) {
        guard layout == .named else {
            return sequence.visit(0..<sequence.count, reversed: false) {
                body($0)
                return true
            }
        }
        var position: UInt64 = 0
        repeat {
            named.visitBucket(with: position, placeholder: { _ in }, body)
            position = named.hashes(ofBucketWith: position).upperBound &+ 1
        } while position != 0
    }

    /// Visits the cells of a list, stream or sorted set at these positions, until `body` returns false.
    @inline(__always)
    func visit(_ places: Range<Int>, reversed: Bool, _ body: (PackedCell) -> Bool) {
        if layout == .sequence { return sequence.visit(places, reversed: reversed, body) }
        named.small?.visit(places, reversed: reversed, body)
    }

    mutating func removeAll(where isRemoved: (Stamp) -> Bool, _ removed: (PackedCell) -> Void) {
        guard hasStamp(where: isRemoved) else { return }
        latest = []
        if layout == .sequence {
            sequence.removeAll(where: isRemoved, removed)
        } else {
            named.removeAll(where: isRemoved, removed)
        }
    }

    /// Gives all cells this stamp. They must all have the stamp zero.
    mutating func setStamps(to stamp: Stamp) {
        latest = []
        if layout == .sequence { sequence.setStamps(to: stamp) } else { named.setStamps(to: stamp) }
    }

    /// See `StampSharing`.
    mutating func shareStamps(upTo cut: Stamp) {
        latest = []
        named.shareStamps(upTo: cut)
    }

    // MARK: the latest write, which decides a type conflict

    /// The highest stamp of any cell; zero if there are none. A scan caches the highest stamps, so that it serves
    /// thousands of writes.
    mutating func latestStamp() -> Stamp {
        if let stamp = latest.last { return stamp }
        var stamps: [Stamp] = []
        visitStamps {
            stamps.append($0)
            return true
        }
        latest = Array(stamps.sortedInline(by: <).suffix(Self.latestCount))
        return latest.last ?? .zero
    }

    @inline(never)
    private mutating func noteStamps(added: Stamp?, removed: Stamp?) {
        func indexAfter(_ stamp: Stamp, in stamps: [Stamp]) -> Int {
            var low = 0
            var high = stamps.count
            while low < high {
                let middle = (low + high) / 2
                if stamps[middle] <= stamp { low = middle + 1 } else { high = middle }
            }
            return low
        }
        if let added, added >= latest[0] { latest.insert(added, at: indexAfter(added, in: latest)) }
        if let removed, removed >= latest[0] { latest.remove(at: indexAfter(removed, in: latest) - 1) }
        if latest.count > 2 * Self.latestCount { latest.removeFirst(Self.latestCount) }
    }

    // MARK: inside a key's entry
    //
    //     cells    = named | sequence       for `named` see `NamedBytes`
    //     sequence = count, link from the entry's stamp to the first cell, link from that to the last, then the block's bytes

    /// Whether the cells are one block that fits a key's entry.
    @inline(__always)
    var isClosable: Bool {
        let length = layout == .sequence ? sequence.onlyBlock?.content.count : named.small?.length
        return (length ?? .max) <= packing.closedBytesMax
    }

    /// Writes the beginning of the closed form to `out`, and returns a view of the remaining bytes for the caller to
    /// copy.
    func encodeClosed(entryStamp: Stamp, to out: inout UnsafeMutablePointer<UInt8>) -> ByteView {
        if let cells = named.small?.cells {
            cells.writeClosedHead(count: cells.count, entryStamp: entryStamp, to: &out)
            return cells.closedRest
        }
        guard let block = sequence.onlyBlock else { preconditionFailure("closing cells that are not one block") }
        out.write(closedCount: block.count)
        Self.origin(entryStamp).writeLink(to: block.first.head, &out)
        block.first.head.writeLink(to: block.last.head, &out)
        return block.content
    }

    /// Loads the cells from the closed form that `encodeClosed` has written. There must be no cells yet.
    mutating func decodeClosed(_ bytes: ByteView, entryStamp: Stamp, hasValues: Bool) {
        guard layout == .sequence else {
            let cells = NamedBytes(closed: bytes, entryStamp: entryStamp, hasValues: hasValues)
            let block = NamedBlock(
                length: cells.length, count: cells.count, stampCount: cells.stampCount, hasValues: hasValues,
                in: named.memory)
            block[stamp: 0] = cells.firstStamp
            a2_memory_copy(block.bytes + 8, cells.closedRest.start, cells.closedRest.count)
            return named.adopt(block)
        }
        var at = UnsafeMutablePointer(mutating: bytes.start)
        let end = at + bytes.count
        let count = at.readClosedCount()
        var first = Self.origin(entryStamp)
        first.follow(&at, backwards: false)
        var last = first
        last.follow(&at, backwards: false)
        sequence.adopt(
            SequenceBlock(
                first: first, last: last, count: count, content: ByteView(start: at, count: end - at), roomBefore: 64,
                roomAfter: 64, in: sequence.memory))
    }

    private static func origin(_ stamp: Stamp) -> CellHead { CellHead(stamp: stamp.rawValue) }
}
