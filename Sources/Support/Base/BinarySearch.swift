/// Binary search over positions, for anything that is sorted.

extension Range<Int> {
    /// Binary search for the first number that satisfies a condition which then holds for all later ones; else the end.
    @inlinable
    public func firstSorted(where holds: (Int) -> Bool) -> Int {
        var low = lowerBound
        var high = upperBound
        while low < high {
            let middle = (low + high) / 2
            if holds(middle) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
