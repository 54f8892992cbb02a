/// Builds key states from their parts, for tools that parse them from text and for the keyspace's compact forms.
///
/// Nothing is validated here. To validate untrusted parts, encode the state and decode it again.
import A2Base

extension KeyState {
    public init(modified: Stamp, cell: Cell, lifetime: Lifetime) {
        self.modified = modified
        self.cell = cell
        self.lifetime = lifetime
    }
}

extension Cell {
    public init(
        bases: [CellBase], patches: [Patch], runs: [Run], resets: [Reset], settledSum: Amount?, epoch: Stamp = .zero
    ) {
        self.epoch = epoch
        self.bases = bases
        self.patches = PatchBlocks(patches)
        self.runs = runs
        self.resets = resets
        self.settledSum = settledSum
    }
}

extension KeyState {
    /// Builds a state without patches, such as that of a compact counter. `runs` and `resets` may be in any order.
    public init(
        modified: Stamp, base: CellBase?, runs: [Run] = [], resets: [Reset] = [], settledSum: Amount? = nil,
        lifetime: Lifetime = Lifetime()
    ) {
        self.init()
        self.lifetime = lifetime
        self.modified = modified
        if let base { cell.bases = [base] }
        cell.runs = runs.sorted { $0.last < $1.last }
        cell.resets = resets.sorted { $0.dot < $1.dot }
        cell.settledSum = settledSum
    }

    /// The lifetime marks of a collection with the given deadline.
    public init(collectionDeadline deadline: Int64, stamp: Stamp) {
        self.init(modified: stamp, base: nil, lifetime: Lifetime(marks: [LifetimeMark(expireAt: deadline, dot: stamp)]))
    }
}
