/// What the frame under way has done so far, while several commands or keys share it.
///
/// The first write of a key takes its entry out of the slot, alive, and puts an entry of the frame's own there. Later
/// writes change that one in place, and readers see it. At the end `DraftCommit` writes one record a key, the net effect
/// of all its writes; until then `DraftUndo` can put everything back.
///
/// An element of a collection is drafted as a key is, in a list that the collection has.
///
/// The draft knows a key by its slot: the frame's entry has the key's number here where its stamp will be. A deleted key
/// keeps its old entry in the slot, marked as gone.
import Base
import CRDT

/// A key that the frame has written.
struct DraftedKey {
    /// The net effect of the frame's writes, against what stood there before.
    struct Effect: OptionSet {
        let rawValue: UInt8
        /// Everything that stood there is removed.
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
    /// In the key's slot.
    var entry: Entry
    /// What stood there before the frame; the same as `entry` while the key is deleted.
    var old: Entry?
    /// The stamp of `old`, while the key's number stands in its place.
    var oldStamp = Stamp.zero
    /// What the frame adds; with `hasExactSum` the place of the amount in the draft.
    var sum: Int64 = 0
    /// The first and the last of the frame's patches in the draft.
    var patches = Chain()
    let database: UInt8
    var effect: Effect = []
    var mergeRule = MergeRule.latest
    var hasExactSum = false
    /// No client has asked to delete this very value, so the clear wins over no PFADD: see `CRDT/Merge/Epochs`.
    var keepsEpoch = false
    /// Taken back by a FLUSHDB that followed.
    var isDropped = false

    init(hash: UInt64, table: UnsafeMutablePointer<Table>, database: Int, entry: Entry, old: Entry?) {
        self.hash = hash
        self.table = table
        self.database = UInt8(truncatingIfNeeded: database)
        self.entry = entry
        self.old = old
    }

    /// The value is the frame's own: whatever the frame did before is part of it.
    @inline(__always)
    mutating func set() {
        effect = [.clears, .sets]
        mergeRule = .latest
    }

    /// Nothing is left of the key, and of what the frame did to it.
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

/// A change of a part of a value; its bytes stand in the draft.
struct DraftedPatch {
    let kind: PatchKind
    /// Of the first byte, or of the bit; of an APPEND nothing.
    let offset: UInt32
    let start: Int
    var count: UInt32
}

/// A list whose links stand in an array of their own.
struct Chain {
    static let end = UInt32.max
    var first = Chain.end
    var last = Chain.end

    var isEmpty: Bool { first == Self.end }
}

/// Things that follow each other in several lists, one beside the other.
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

    /// The elements own nothing. What a large frame took goes back.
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
    var flushes = ChainedBuffer<DraftedFlush>()

    var isEmpty: Bool { keys.count + flushes.count == 0 }

    mutating func removeAll() {
        keys.removeAll()
        if patches.count > 0 {
            patches.removeAll()
            patchBytes.removeAll()
            patchBytes.shrink(to: 1 << 16)
        }
        if !exactSums.isEmpty { exactSums = [] }
        flushes.removeAll()
    }

    // MARK: net effects

    /// `creates`: nothing stood there for a reader, so what the frame adds to is zero.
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

    /// The same for what INCRBYFLOAT adds.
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

    /// The value has been changed already; this is how others will repeat it.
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

    /// What the frame did to the key, as the general rules take it.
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
            // Composing behind a patch copies the key's earlier patches. On a key that exists the order has no effect.
            operations.insert(.setDeadline(deadline), at: key.effect == [.patches, .deadline] ? 0 : operations.count)
        }
        return operations
    }
}

extension Entry {
    /// The bytes that a plain value shows.
    var text: [UInt8] {
        switch kind {
        case .integer: Array(String(integer).utf8)
        case .shared: block.view.array
        case .bytes, .general, .counter, .marked, .collection: inlineBytes.array
        }
    }
}
