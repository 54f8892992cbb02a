/// The draft: the write set, with undo information, of a frame that several commands or keys share.
///
/// The first write of a key replaces its entry with a new one owned by the frame, and keeps the old entry. Later writes
/// change the new entry in place, and readers see it. The commit writes one record per key, the net effect of its
/// writes; until then a rollback can restore everything.
///
/// Collection elements are drafted like keys, in a list that the collection holds.
///
/// A drafted entry stores the key's number in the draft in place of its stamp. A deleted key keeps its old entry in the
/// slot, flagged as gone.
import A2Base
import A2CRDT

/// A key that the frame has written.
struct DraftedKey {
    /// The net effect of the frame's writes, relative to the state before the frame.
    struct Effect: OptionSet {
        let rawValue: UInt8
        /// The previous state is removed.
        static let clears = Effect(rawValue: 1)
        /// The frame's entry has the value, and its own deadline.
        static let sets = Effect(rawValue: 2)
        static let adds = Effect(rawValue: 4)
        static let patches = Effect(rawValue: 8)
        /// The frame's entry has the key's deadline, or none after a PERSIST.
        static let deadline = Effect(rawValue: 16)
    }

    /// How a value that the frame sets merges with concurrent writes.
    enum MergeRule {
        case latest
        case score(ScoreMark)
        /// LSET: the value replaces that of an earlier frame's push, which stays the element's only base.
        case replacesPushed

        @inline(__always)
        var isLatest: Bool { if case .latest = self { true } else { false } }
    }

    let hash: UInt64
    let table: UnsafeMutablePointer<Table>
    /// The entry now in the key's slot.
    var entry: Entry
    /// The entry from before the frame; nil if there was none. The same as `entry` if the frame has only deleted the
    /// key.
    var old: Entry?
    /// Saves the stamp of `old` while that entry's stamp field holds the key's number in the draft.
    var oldStamp = Stamp.zero
    /// The frame's increment; with `hasExactSum`, its index in `exactSums`.
    var sum: Int64 = 0
    /// The first and the last of the frame's patches in the draft.
    var patches = Chain()
    let database: UInt8
    var effect: Effect = []
    var mergeRule = MergeRule.latest
    var hasExactSum = false
    /// No client asked to delete this value, so the clear begins no HyperLogLog epoch.
    var keepsEpoch = false
    /// Whether these writes were rolled back, as by a later FLUSHDB or DEL of their collection in the same frame. The
    /// commit then skips the key.
    var isDropped = false

    init(hash: UInt64, table: UnsafeMutablePointer<Table>, database: Int, entry: Entry, old: Entry?) {
        self.hash = hash
        self.table = table
        self.database = UInt8(truncatingIfNeeded: database)
        self.entry = entry
        self.old = old
    }

    /// Notes that the frame sets the whole value, which supersedes its earlier changes to the key.
    @inline(__always)
    mutating func set() {
        effect = [.clears, .sets]
        mergeRule = .latest
    }

    /// Removes the key, including the frame's earlier changes.
    @inline(__always)
    mutating func clear() {
        effect = .clears
        mergeRule = .latest
        patches = Chain()
        hasExactSum = false
    }

    /// The deadline of the frame's EXPIRE, or `Lifetime.never` for a PERSIST; nil for neither.
    @inline(__always)
    var newDeadline: Int64? {
        effect.contains(.deadline) ? entry.effectiveDeadline ?? Lifetime.never : nil
    }

    @inline(__always)
    mutating func setDeadline() {
        if !effect.contains(.sets) { effect.insert(.deadline) }
    }
}

/// A partial update of a value. Its bytes are in the draft's `patchBytes`.
struct DraftedPatch {
    let kind: PatchKind
    /// The byte or bit offset; unused for APPEND.
    let offset: UInt32
    let start: Int
    var count: UInt32
}

/// A linked list whose links are stored in a separate array.
struct Chain {
    static let end = UInt32.max
    var first = Chain.end
    var last = Chain.end

    var isEmpty: Bool { first == Self.end }
}

/// Shared storage for the elements of several `Chain`s.
struct ChainedBuffer<Element>: ~Copyable {
    private(set) var elements: UnsafeMutablePointer<Element>
    private var links: UnsafeMutablePointer<UInt32>
    private(set) var count = 0
    private var capacity = 64

    init() {
        elements = .allocate(capacity: capacity)
        links = .allocate(capacity: capacity)
    }

    deinit {
        elements.deallocate()
        links.deallocate()
    }

    @inline(__always)
    func next(_ index: UInt32) -> UInt32 { links[Int(index)] }

    @inline(__always)
    subscript(index: UInt32) -> UnsafeMutablePointer<Element> { elements + Int(index) }

    /// Returns the element's number.
    @inline(__always)
    @discardableResult
    mutating func append(_ element: Element, to chain: inout Chain) -> UInt32 {
        if count == capacity { changeCapacity(to: capacity * 2) }
        let index = UInt32(truncatingIfNeeded: count)
        (elements + count).initialize(to: element)
        links[count] = Chain.end
        if chain.isEmpty { chain.first = index } else { links[Int(chain.last)] = index }
        chain.last = index
        count += 1
        return index
    }

    @inline(never)
    private mutating func changeCapacity(to wanted: Int) {
        precondition(wanted < Int(UInt32.max), "a frame of too many writes")
        let larger = UnsafeMutablePointer<Element>.allocate(capacity: wanted)
        larger.moveInitialize(from: elements, count: count)
        elements.deallocate()
        elements = larger
        let longer = UnsafeMutablePointer<UInt32>.allocate(capacity: wanted)
        longer.moveInitialize(from: links, count: count)
        links.deallocate()
        links = longer
        capacity = wanted
    }

    /// Elements need no deinitialization. Releases the excess capacity left by a large frame.
    mutating func removeAll() {
        count = 0
        if capacity > 16384 { changeCapacity(to: 64) }
    }
}

struct Draft: ~Copyable {
    var keys = ChainedBuffer<DraftedKey>()
    var patches = ChainedBuffer<DraftedPatch>()
    private(set) var patchBytes = ByteBuffer(capacity: 64)
    private var exactSums: [Amount] = []
    /// Undo information for blocks that were patched in place, by the address of the old entry. `saved` is a range of
    /// `patchBytes`.
    private var overwritten: [UnsafeMutableRawPointer: [(offset: Int, saved: Range<Int>, formerCount: Int)]] = [:]
    var flushes = ChainedBuffer<DraftedFlush>()

    var isEmpty: Bool { keys.count + flushes.count == 0 }

    mutating func removeAll() {
        keys.removeAll()
        if patches.count > 0 {
            patches.removeAll()
            if !overwritten.isEmpty { overwritten = [:] }
            patchBytes.removeAll()
            patchBytes.shrink(to: 1 << 16)
        }
        if !exactSums.isEmpty { exactSums = [] }
        flushes.removeAll()
    }

    // MARK: large strings

    /// Lets a patch change these bytes of the block that a drafted entry shares with the old one, because a copy would
    /// cost as much as the value is long. Returns the block's bytes, or nil if it has to be copied.
    mutating func patchInPlace(_ range: Range<Int>, of number: UInt32) -> UnsafeMutablePointer<UInt8>? {
        let key = keys[number].pointee
        guard key.entry.kind == .shared, let old = key.old, old.kind == .shared, !key.effect.contains(.clears),
            case let block = old.block, block.address == key.entry.block.address, block.referenceCount == 2,
            range.upperBound <= block.capacity
        else { return nil }
        let present = range.clamped(to: 0..<block.count)
        let start = patchBytes.count
        patchBytes.append(block.view.slice(present.lowerBound, present.count))
        overwritten[old.address, default: []].append((present.lowerBound, start..<patchBytes.count, block.count))
        if range.upperBound > block.count {
            (block.bytes + block.count).update(repeating: 0, count: range.upperBound - block.count)
            block.count = range.upperBound
        }
        key.entry.isRaw = true
        return block.bytes
    }

    /// Gives an old entry its value back. It gets a copy, because a reply or another key may hold the patched block.
    mutating func restoreBlock(of old: Entry) {
        guard let changes = overwritten.removeValue(forKey: old.address) else { return }
        let block = CountedBlock.copying(old.block.view, capacity: old.block.capacity)
        for (offset, saved, formerCount) in changes.reversed() {
            (block.bytes + offset).update(from: patchBytes.view.start + saved.lowerBound, count: saved.count)
            block.count = formerCount
        }
        old.block.release()
        old.block = block
    }

    // MARK: net effects

    /// Adds an increment to the key with this number. `creates` means that the key had no visible value, so the
    /// increment starts from zero.
    @inline(__always)
    mutating func add(_ amount: Int64, to number: UInt32, creates: Bool) {
        let key = keys[number]
        if creates {
            key.pointee.clear()
            key.pointee.sum = 0
        }
        if key.pointee.effect.contains(.sets) { return }
        if key.pointee.effect.contains(.patches) { return key.pointee.set() }
        if !key.pointee.effect.contains(.adds) { key.pointee.sum = 0 }
        key.pointee.effect.insert(.adds)
        let (sum, overflow) = key.pointee.sum.addingReportingOverflow(amount)
        if key.pointee.hasExactSum || overflow { return addExactly(Amount(amount), to: key) }
        key.pointee.sum = sum
    }

    /// Adds an INCRBYFLOAT amount.
    mutating func add(_ amount: Amount, to number: UInt32, creates: Bool) {
        add(0, to: number, creates: creates)
        if keys[number].pointee.effect.contains(.adds) { addExactly(amount, to: keys[number]) }
    }

    private mutating func addExactly(_ amount: Amount, to key: UnsafeMutablePointer<DraftedKey>) {
        if !key.pointee.hasExactSum {
            exactSums.append(Amount(key.pointee.sum))
            key.pointee.sum = Int64(exactSums.count - 1)
            key.pointee.hasExactSum = true
        }
        exactSums[Int(key.pointee.sum)] += amount
    }

    func amount(of key: DraftedKey) -> Amount {
        key.hasExactSum ? exactSums[Int(key.sum)] : Amount(key.sum)
    }

    /// Records a patch for replication. The value has already been changed.
    mutating func patch(_ number: UInt32, _ kind: PatchKind, at offset: Int, _ bytes: ByteView, creates: Bool) {
        let key = keys[number]
        if creates { key.pointee.clear() }
        if key.pointee.effect.contains(.sets) { return }
        key.pointee.effect.insert(.patches)
        let start = patchBytes.count
        patchBytes.append(bytes)
        if kind == .append, !key.pointee.patches.isEmpty {
            let last = patches[key.pointee.patches.last]
            if last.pointee.kind == .append, last.pointee.start + Int(last.pointee.count) == start {
                last.pointee.count += UInt32(bytes.count)
                return
            }
        }
        patches.append(
            DraftedPatch(
                kind: kind, offset: UInt32(truncatingIfNeeded: offset), start: start, count: UInt32(bytes.count)),
            to: &key.pointee.patches)
    }

    func forEachPatch(of key: DraftedKey, _ body: (DraftedPatch, ByteView) -> Void) {
        var number = key.patches.first
        while number != Chain.end {
            let patch = patches[number].pointee
            body(patch, patchBytes.view.slice(patch.start, Int(patch.count)))
            number = patches.next(number)
        }
    }

    func patchCount(of key: DraftedKey) -> Int {
        var count = 0
        var number = key.patches.first
        while number != Chain.end {
            count += 1
            number = patches.next(number)
        }
        return count
    }

    func patchOperations(of key: DraftedKey) -> [PatchOperation] {
        var operations: [PatchOperation] = []
        forEachPatch(of: key) { operations.append(PatchOperation($0.kind, offset: Int($0.offset), bytes: $1.array)) }
        return operations
    }

    /// The frame's changes to the key, as operations for the general path.
    func operations(of key: DraftedKey) -> [KeyOperation] {
        switch key.mergeRule {
        case .latest: break
        case .score(let mark): return [.setScore(key.entry.text, mark)]
        case .replacesPushed: return [.patches([.replace(key.entry.text)])]
        }
        let deadline = key.entry.effectiveDeadline
        if key.effect.contains(.sets) { return [.set(key.entry.text, deadline.map { .at($0) } ?? .none)] }
        var operations: [KeyOperation] = []
        if key.effect.contains(.clears) { operations.append(.clear) }
        if key.effect.contains(.adds) { operations.append(.count(amount(of: key))) }
        if key.effect.contains(.patches) { operations.append(.patches(patchOperations(of: key))) }
        if key.effect.contains(.deadline) {
            // Composing after a patch copies the key's earlier patches. On an existing key the order does not matter.
            operations.insert(.setDeadline(deadline), at: key.effect == [.patches, .deadline] ? 0 : operations.count)
        }
        return operations
    }
}

extension Entry {
    /// The bytes of a plain value.
    var text: [UInt8] {
        switch kind {
        case .integer: Array(String(integer).utf8)
        case .shared: block.view.array
        case .marked: markedText.array
        case .bytes, .general, .counter, .collection: inlineBytes.array
        case .cold: preconditionFailure("a value is read that has not been loaded")
        }
    }
}
