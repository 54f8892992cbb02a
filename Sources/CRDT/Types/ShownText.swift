/// What a reader sees of a cell: the winning base, and on it patches and increments in the order of their time, as if one
/// node had made them one after the other.
///
/// Increments between two patches add up, in whatever order they come. A run stands where it began: its author begins
/// another once it has seen a patch.
import Base

struct ShownText {
    private var text: [UInt8]?
    /// Counted on it since it was last spelled out.
    private var counted: Amount?

    /// Registers raised since: raising them together rewrites a sparse HyperLogLog once.
    private var raised: [UInt8] = []

    init(_ text: [UInt8]?) { self.text = text }

    mutating func count(_ amount: Amount) {
        if !raised.isEmpty { patch([]) }
        counted = (counted ?? .zero) + amount
    }

    mutating func patch(_ operations: [PatchOperation]) {
        if counted == nil, operations.count == 1, case .raise(let registers) = operations[0], !registers.isEmpty {
            return raised += registers
        }
        var bytes = spelled ?? []
        raised = []
        counted = nil
        text = nil
        for operation in operations { operation.apply(to: &bytes) }
        text = bytes
    }

    /// Nil where there is nothing.
    var spelled: [UInt8]? {
        if !raised.isEmpty {
            var bytes = text ?? []
            PatchOperation.raise(raised).apply(to: &bytes)
            return bytes
        }
        guard counted != nil else { return text }
        // What is no number hides what was counted.
        return sum?.shown.text ?? text
    }

    /// Whether merging took a sum of integers out of Int64. It reads as the largest or smallest of them.
    var isSaturated: Bool { sum?.isSaturated ?? false }

    private var sum: (shown: Amount, isSaturated: Bool)? {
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
    /// What GET shows; nil when there is nothing.
    public var visible: [UInt8]? { exists ? shown.spelled : nil }

    /// See `ShownText.isSaturated`. Such a sum stays one when everything has settled: as a value, it would have forgotten by
    /// how much it is too large, and nodes that have not settled it yet would take another amount from it.
    public var isSaturated: Bool { hasIncrements && shown.isSaturated }

    private var shown: ShownText {
        let winner = winnerIndex()
        var shown = ShownText(winner.map { bases[$0].value })
        if let settledSum { shown.count(settledSum) }
        if patches.isEmpty {
            for run in runs { shown.count(remainder(of: run)) }
            return shown
        }
        var later = runs.sorted { $0.start < $1.start }[...]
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

    /// Patches whose base is gone show only where no base is left.
    func isShown(_ patch: Patch, _ winner: Int?) -> Bool {
        let index = baseIndex(target: patch.target)
        let standsAlone = winner.map { bases[$0].dot.isZero } ?? true
        return index == winner || standsAlone && index == nil
    }

    /// What resets leave of a live run.
    func remainder(of run: Run) -> Amount {
        guard let reset = reset(of: run.last.replica), reset.dot >= run.start else { return run.sum }
        return run.sum - reset.sum
    }

    // MARK: while newer writes keep the cell as a whole unsettled

    /// Folds what can be folded.
    mutating func settlePartly(_ cut: Stamp) {
        // Every concurrent write has come. Without the marks a busy counter gets its compact form back.
        if bases.count == 1, bases[0].isMarked, bases[0].dot <= cut, patches.isEmpty {
            (bases[0].yields, bases[0].scoreMark) = (false, nil)
        }
        if patches.isEmpty { return settleRuns(cut) }
        if hasIncrements { return settleInOrder(cut) }
        // The push of an LSET below the cut has arrived, so a missing one was popped.
        if patches[0].needsBase { patches = patches.filter { $0.stamp > cut || baseIndex(target: $0.target) != nil } }
        guard let first = patches.first, first.stamp <= cut else { return }
        if bases.isEmpty { bases = [CellBase(dot: .zero, value: [])] }
        for index in patches.indices where patches[index].stamp <= cut {
            let patch = patches[index]
            let standsAlone = bases.count == 1 && bases[0].dot.isZero
            guard let target = baseIndex(target: patch.target) ?? (standsAlone ? 0 : nil) else { continue }
            for operation in patch.operations { operation.apply(to: &bases[target].value) }
            bases[target].rank = patch.stamp
            patches[index].operations = []
        }
        patches.removeAll { $0.operations.isEmpty }
    }

    private mutating func settleRuns(_ cut: Stamp) {
        let settled = runs.filter { $0.last <= cut }
        if settled.isEmpty { return }
        settledSum = settled.reduce(settledSum ?? .zero) { $0 + remainder(of: $1) }
        runs.removeAll { $0.last <= cut }
    }

    /// Increments and patches count in their order: those up to the last patch that nothing open stands before become part
    /// of the value, and the runs behind it one sum.
    private mutating func settleInOrder(_ cut: Stamp) {
        // Of several bases it is not settled yet which one they change.
        guard bases.count < 2, bases.first?.dot ?? .zero <= cut else { return }
        // A base that has yielded to patches is not theirs.
        guard bases.isEmpty || winnerIndex() != nil else { return }
        var firstOpen = Stamp.distantFuture
        for run in runs.sorted(by: { $0.start > $1.start }) where run.last > min(cut, firstOpen) {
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
