/// Deliberate corruption of a state, for testing that anti-entropy detects it.
import A2Base

extension KeyState {
    /// Changes the visible value but not the stamps. Returns false if there is no visible value.
    public mutating func damage() -> Bool {
        guard cell.exists else { return false }
        if let winner = cell.winnerIndex() {
            if cell.bases[winner].value.isEmpty { cell.bases[winner].value = [48] }
            // A digit remains a digit.
            cell.bases[winner].value[cell.bases[winner].value.count - 1] ^= 1
        } else if !cell.runs.isEmpty {
            cell.runs[0].sum += Amount(1)
        } else if let sum = cell.settledSum {
            cell.settledSum = sum + Amount(1)
        } else {
            cell.patches[cell.patches.count - 1].operations.append(.append([33]))
        }
        return true
    }
}
