/// The visible value of a key, or some of its elements, as a conversion copies it or a `KeyRepair` rewrites it.
///
/// As with COPY, the cells keep their names. A DUMP would lose the state of a stream that has several writers.
///
///     copy = kind(1) type(1) hasMore(1) cell count cell …
///     cell = name deadline(8) hasValue(1) value          a deadline is in Unix milliseconds, and 0 is none
import A2Base
import A2CRDT

public struct KeyCopy: Sendable {
    public struct Cell: Sendable {
        public var name: [UInt8]
        /// Nil for a cell that does not exist.
        var value: [UInt8]?
        var deadline: Int64?
    }

    public enum Kind: UInt8, Sendable {
        /// Replaces the key.
        case whole
        /// `furtherSlice` is a further slice of a collection, and `changes` has its changed elements. Both need the
        /// collection that earlier copies built.
        case furtherSlice, changes
    }

    public private(set) var key: Cell
    public private(set) var kind = Kind.whole
    public private(set) var type = ValueType.string
    public private(set) var elements: [Cell] = []
    /// Further slices of the collection follow.
    public var hasMore = false

    /// Collections up to this size are always copied whole.
    public static let smallCountMax = 128
    private static let sliceCountMax = 512
    private static let sliceBytesMax = 256 << 10

    public var byteCount: Int { elements.reduce(key.byteCount) { $0 + $1.byteCount } }

    private init(headOf source: KeyHandle) {
        key = Cell(name: source.name.array)
        guard let type = source.type else { return }
        self.type = type
        key.deadline = source.unixDeadline(source.deadlineMilliseconds)
        if type == .string { key.value = source.bytes(of: source.peek())?.array }
    }

    /// Reads the key, or one slice of a large collection. `position` is nil before the first slice and after the last.
    public init(_ source: KeyHandle, position: inout CellPosition?) {
        self.init(headOf: source)
        guard let collection = source.peekCollection() else {
            position = nil
            return
        }
        if position == nil, collection.count <= Self.smallCountMax {
            collection.forEach { elements.append(Cell($0, of: source)) }
            return
        }
        if position != nil { kind = .furtherSlice }
        // A document exists only with its root cell, and further slices need an existing collection, so the first slice
        // includes the root.
        if position == nil, type.hasRootCell { elements = [Cell(named: ValueType.rootCellName.array, in: collection)] }
        repeat {
            var names: [[UInt8]] = []
            let start = position ?? CellPosition()
            position = collection.collection.visitCells(from: start, &source.partition.pointee.ownedBytes) { place, _ in
                if place.part == .element { names.append(place.element.array) }
            }
            elements += names.map { Cell(named: $0, in: collection) }.filter { $0.value != nil }
        } while position != nil && elements.count < Self.sliceCountMax && byteCount < Self.sliceBytesMax
        hasMore = position != nil
    }

    public init(changes names: [[UInt8]], of collection: CollectionHandle) {
        self.init(headOf: collection.key)
        kind = .changes
        elements = names.map { Cell(named: $0, in: collection) }
    }

    /// Applies the copy to `target`. Returns false if the copy is partial and the collection is missing, as after it
    /// has expired here; the key must then be copied again.
    public func write(to target: KeyHandle) -> Bool {
        let deadline = key.deadline(at: target)
        if type == .string || (deadline ?? .max) <= target.nowMilliseconds {
            if !key.set(target) { target.delete() }
            return true
        }
        guard kind == .whole || target.type == type else { return false }
        let live = elements.filter { $0.isLive(at: target) }
        if kind == .whole, live.isEmpty {
            target.delete()
            return true
        }
        target.openDraft()
        guard let collection = kind == .whole ? target.replace(withEmpty: type) : target.makeCollection(type) else {
            return false
        }
        for cell in live { _ = cell.name.withView { cell.set(collection.elementToChange($0)) } }
        // Removals come last, so that the collection does not run empty in between.
        for cell in elements where !cell.isLive(at: target) { _ = cell.name.withView { collection.remove($0) } }
        guard target.exists, deadline != target.deadlineMilliseconds else { return true }
        if let deadline { target.setDeadline(milliseconds: deadline) } else { _ = target.persist() }
        return true
    }

    public func encode(to bytes: inout ByteBuffer) {
        bytes.append(kind.rawValue)
        bytes.append(type.rawValue)
        bytes.append(UInt8(hasMore ? 1 : 0))
        key.encode(to: &bytes)
        bytes.append(varint: elements.count)
        for cell in elements { cell.encode(to: &bytes) }
    }

    public init(reading reader: inout ByteReader) {
        if let known = Kind(rawValue: reader.byte()) { kind = known } else { reader.fail() }
        if let known = ValueType(rawValue: reader.byte()), known != .quota { type = known } else { reader.fail() }
        hasMore = reader.byte() != 0
        key = Cell(reading: &reader)
        elements = (0..<reader.count()).map { _ in Cell(reading: &reader) }
        if !type.rules.admitsElementDeadlines, elements.contains(where: { $0.deadline != nil }) { reader.fail() }
    }
}

extension KeyCopy.Cell {
    fileprivate init(_ element: CollectionElement, of source: KeyHandle) {
        name = element.name.array
        deadline = source.unixDeadline(element.deadlineMilliseconds)
        element.withBytes { value = $0.array }
    }

    fileprivate init(named name: [UInt8], in collection: CollectionHandle) {
        self.name = name
        name.withView { collection.visit(named: $0) { self = Self($0, of: collection.key) } }
    }

    fileprivate init(reading reader: inout ByteReader) {
        name = reader.boundedString().array
        if case let time = reader.littleEndian(Int64.self), time > 0 { deadline = time }
        if reader.byte() != 0 { value = reader.boundedString().array }
    }

    fileprivate func encode(to bytes: inout ByteBuffer) {
        bytes.append(varint: name.count)
        bytes.append(name)
        bytes.append(littleEndian: deadline ?? 0)
        bytes.append(UInt8(value == nil ? 0 : 1))
        guard let value else { return }
        bytes.append(varint: value.count)
        bytes.append(value)
    }

    fileprivate var byteCount: Int { 32 + name.count + (value?.count ?? 0) }

    fileprivate func deadline(at target: KeyHandle) -> Int64? {
        deadline.map(target.deadline(atUnixMilliseconds:))
    }

    fileprivate func isLive(at target: KeyHandle) -> Bool {
        value != nil && (deadline(at: target) ?? .max) > target.nowMilliseconds
    }

    /// Sets `target` to this cell's value and deadline. Returns false, and writes nothing, if the cell is absent or has
    /// expired.
    fileprivate func set(_ target: KeyHandle) -> Bool {
        guard let value, isLive(at: target) else { return false }
        value.withView { target.set(.bytes($0), deadline: deadline(at: target).map { .at(milliseconds: $0) } ?? .none) }
        return true
    }
}

extension KeyHandle {
    /// Converts a stored deadline to Unix time; see `ExecutionContext.clockOffsetMilliseconds`.
    public func unixDeadline(_ deadline: Int64?) -> Int64? {
        deadline.map { shifted($0, by: -context.pointee.clockOffsetMilliseconds) }
    }

    /// The reverse of `unixDeadline`.
    public func deadline(atUnixMilliseconds time: Int64) -> Int64 {
        shifted(time, by: context.pointee.clockOffsetMilliseconds)
    }
}

private func shifted(_ deadline: Int64, by offset: Int64) -> Int64 {
    max(min(deadline, Lifetime.never - 1 - max(offset, 0)) + offset, 1)
}
