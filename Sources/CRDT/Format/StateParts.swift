/// Key states put together out of their parts, for tools that read them from a text and for the Engine's compact forms.
///
/// Nothing is checked here: a caller that does not know that the parts fit together encodes the state and reads it
/// back.
import Base

extension KeyState {
    public init(modified: Stamp, cell: Cell, deadline: DeadlineRegister) {
        self.modified = modified
        self.cell = cell
        self.deadline = deadline
    }
}

extension Cell {
    public init(
        bases: [CellBase], patches: [Patch], runs: [Run], resets: [Reset], settledSum: Amount?, epoch: Stamp = .zero
    ) {
        self.epoch = epoch
        self.bases = bases
        self.patches = patches
        self.runs = runs
        self.resets = resets
        self.settledSum = settledSum
    }
}

extension DeadlineRegister {
    public init(entries: [Entry]) { self.entries = entries }
}

extension KeyState {
    /// From the Engine's compact counter. Runs and resets in any order.
    public init(modified: Stamp, base: CellBase?, runs: [Run], resets: [Reset], settledSum: Amount?) {
        self.init()
        self.modified = modified
        if let base { cell.bases = [base] }
        cell.runs = runs.sorted { $0.last < $1.last }
        cell.resets = resets.sorted { $0.dot < $1.dot }
        cell.settledSum = settledSum
    }
}
