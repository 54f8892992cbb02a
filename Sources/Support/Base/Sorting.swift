/// One sort for all element types.
///
/// The optimizer copies the standard library's sort, some kilobytes of code, into every place that calls it. These
/// functions shadow `sorted` in every module that imports Base, and share one copy. They are stable too, but cost a call
/// for each comparison. Where that matters, use `sort` in place or `sortedInline`.

extension Sequence {
    @inlinable
    public func sorted(by areInOrder: (Element, Element) throws -> Bool) rethrows -> [Element] {
        let elements = Array(self)
        guard elements.count > 1 else { return elements }
        return try sortedOffsets(count: elements.count) { try areInOrder(elements[$0], elements[$1]) }.map {
            elements[$0]
        }
    }

    /// The standard library's sort, for the path of a request and for many elements.
    @inlinable
    public func sortedInline(by areInOrder: (Element, Element) -> Bool) -> [Element] {
        var elements = Array(self)
        elements.sort(by: areInOrder)
        return elements
    }
}

extension Sequence where Element: Comparable {
    @inlinable
    public func sorted() -> [Element] { sorted(by: <) }
}

@usableFromInline @inline(never)
func sortedOffsets(count: Int, by areInOrder: (Int, Int) throws -> Bool) rethrows -> [Int] {
    var offsets = Array(0..<count)
    try offsets.sort(by: areInOrder)
    return offsets
}
