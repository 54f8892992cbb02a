/// Computes a cell's visible value: the winning base, with patches and increments applied in stamp order as if one node
/// had executed them serially.
///
/// Increments between two patches commute. A run is ordered by its start; its author starts a new one after seeing a
/// patch.
import A2Base

struct ShownText {
    private var text: [UInt8]?
    /// Increments not yet applied to `text`.
    private var counted: Amount?

    /// Register updates not yet applied to `text`. Batching them rewrites a sparse HyperLogLog only once.
    private var raised: [UInt8] = []

    init(_ text: [UInt8]?) { self.text = text }

    mutating func count(_ amount: Amount) {
        if !raised.isEmpty { patch([]) }
        counted = (counted ?? .zero) + amount
    }

    mutating func patch(_ operations: [PatchOperation]) {
        if counted == nil, operations.count == 1, case .raise(let registers) = operations[0], !registers.isEmpty {
            raised += registers
            return
        }
        var bytes = spelled ?? []
        raised = []
        counted = nil
        text = nil
        for operation in operations { operation.apply(to: &bytes) }
        text = bytes
    }

    /// The resulting value, or nil if there is none.
    var spelled: [UInt8]? {
        if !raised.isEmpty {
            var bytes = text ?? []
            PatchOperation.raise(raised).apply(to: &bytes)
            return bytes
        }
        guard counted != nil else { return text }
        // A non-numeric value hides the increments.
        return sum?.shown.text ?? text
    }

    /// Whether merging made an integer sum overflow Int64. It then reads as the nearest Int64 limit.
    var isSaturated: Bool { sum?.isSaturated ?? false }

    fileprivate var sum: (shown: Amount, isSaturated: Bool)? {
        guard let counted else { return nil }
        var sum = counted
        var addsIntegers = true
        if let text {
            guard let number = text.withView({ Amount(rounding: $0) }) else { return nil }
            sum += number
            addsIntegers = text.withView { $0.canonicalInteger } != nil
        }
        guard addsIntegers, sum.isWhole, sum.integer == nil else { return (sum, false) }
        return (Amount(sum.units < 0 ? .min : .max), true)
    }
}

extension Cell {
    /// The value that GET returns, or nil.
    public var visible: [UInt8]? { exists ? shown.spelled : nil }

    /// See `ShownText.isSaturated`. Such a sum is never folded into the value: that would lose the excess, and later
    /// decrements would give different results on nodes that have not settled it yet.
    public var isSaturated: Bool { hasIncrements && shown.isSaturated }

    /// Whether the cell has increments, its value is a number, and the sum is not saturated.
    var isCountable: Bool { shown.sum?.isSaturated == false }

    private var shown: ShownText {
        let winner = winnerIndex()
        var shown = ShownText(winner.map { bases[$0].value })
        if let settledSum { shown.count(settledSum) }
        if patches.isEmpty {
            for run in runs { shown.count(remainder(of: run)) }
            return shown
        }
        var later = runs.sortedInline { $0.start < $1.start }[...]
        for patch in patches where isShown(patch, winner) {
            countVisit()
            while let run = later.first, run.start <= patch.stamp {
                shown.count(remainder(of: run))
                later.removeFirst()
            }
            shown.patch(patch.operations)
        }
        for run in later { shown.count(remainder(of: run)) }
        return shown
    }

    /// Whether the patch is part of the visible value; `winner` is the index of the visible base. A patch whose base is
    /// missing is visible only if the value of no SET is visible.
    func isShown(_ patch: Patch, _ winner: Int?) -> Bool {
        let index = baseIndex(target: patch.target)
        let standsAlone = winner.map { bases[$0].dot.isZero } ?? true
        return index == winner || standsAlone && index == nil
    }

    /// A live run's sum after resets.
    func remainder(of run: Run) -> Amount {
        guard let reset = reset(of: run.last.replica), reset.dot >= run.start else { return run.sum }
        return run.sum - reset.sum
    }

    // MARK: partial settling

    /// Folds the parts up to the settle cut `cut`, in a cell that cannot settle as a whole.
    mutating func settlePartly(_ cut: Stamp) {
        // All writes concurrent with the base have arrived. Dropping its undo flag and score mark lets a busy counter
        // return to its compact form.
        if bases.count == 1, bases[0].isMarked, bases[0].dot <= cut, patches.isEmpty {
            bases[0].yields = false
            bases[0].scoreMark = nil
        }
        if patches.isEmpty { return settleRuns(cut) }
        if hasIncrements { return settleInOrder(cut) }
        // For an LSET at or below the cut, the push of its element has arrived. If that base is missing, the element
        // was popped, so drop the LSET.
        if patches[0].needsBase {
            patches = PatchBlocks(patches.filter { $0.stamp > cut || baseIndex(target: $0.target) != nil })
        }
        guard let first = patches.first, first.stamp <= cut else { return }
        if bases.isEmpty { bases = [CellBase(dot: .zero, value: [])] }
        var values = bases.map { ShownText($0.value) }
        for index in patches.indices where patches[index].stamp <= cut {
            let patch = patches[index]
            let standsAlone = bases.count == 1 && bases[0].dot.isZero
            guard let target = baseIndex(target: patch.target) ?? (standsAlone ? 0 : nil) else { continue }
            values[target].patch(patch.operations)
            bases[target].rank = max(patch.stamp, bases[target].dot)
            patches[index].operations = []
        }
        for index in bases.indices { bases[index].value = values[index].spelled ?? [] }
        patches.removeAll { $0.operations.isEmpty }
    }

    private mutating func settleRuns(_ cut: Stamp) {
        let settled = runs.filter { $0.last <= cut }
        if settled.isEmpty { return }
        settledSum = settled.reduce(settledSum ?? .zero) { $0 + remainder(of: $1) }
        runs.removeAll { $0.last <= cut }
    }

    /// Increments and patches apply in stamp order. Folds them into the value up to the last patch that no unsettled
    /// run precedes, and folds the later runs into one sum.
    private mutating func settleInOrder(_ cut: Stamp) {
        // With several bases, it is not yet decided to which one the increments and patches apply.
        guard bases.count < 2, (bases.first?.dot ?? .zero) <= cut else { return }
        // The patches must not be folded into a base that yielded to them.
        guard bases.isEmpty || winnerIndex() != nil else { return }
        var firstOpen = Stamp.distantFuture
        for run in runs.sortedInline(by: { $0.start > $1.start }) where run.last > min(cut, firstOpen) {
            firstOpen = run.start
        }
        guard let last = patches.last(where: { $0.stamp <= cut && $0.stamp < firstOpen })?.stamp else { return }
        var folded = self
        folded.patches.removeAll { $0.stamp > last }
        folded.runs.removeAll { $0.start > last }
        var base = bases.first ?? CellBase(dot: .zero, value: [])
        base.value = folded.shown.spelled ?? []
        base.rank = max(base.rank, last, folded.runs.last?.last ?? .zero)
        bases = [base]
        settledSum = nil
        patches.removeAll { $0.stamp <= last }
        runs.removeAll { $0.start <= last }
        if patches.isEmpty { settleRuns(cut) }
    }
}
