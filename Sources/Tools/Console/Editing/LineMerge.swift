/// A three-way line merge. Conflicting lines are both kept, between conflict markers.
enum LineMerge {
    private typealias Line = ArraySlice<UInt8>

    private static let marks = ["<<<<<<< mine", "=======", ">>>>>>> theirs"].map { Line($0.utf8) }

    static func hasMarks(_ text: [UInt8]) -> Bool { lines(text).contains { $0 == marks[0] || $0 == marks[2] } }

    static func merge(base: [UInt8], mine: [UInt8], theirs: [UInt8]) -> [UInt8] {
        let texts = [base, mine, theirs].map(lines)
        let places = texts.map { self.places(of: texts[0], in: $0) }
        // Lines common to all three separate the changed regions.
        let anchors = texts[0].indices.map { line in places.compactMap { $0[line] } }.filter { $0.count == 3 }
        var merged = [Line]()
        var starts = [0, 0, 0]
        for ends in anchors + [texts.map(\.count)] {
            let parts = (0..<3).map { Array(texts[$0][starts[$0]..<ends[$0]]) }
            merged += join(parts[0], parts[1], parts[2])
            merged += texts[0][ends[0]...].prefix(1)
            starts = ends.map { $0 + 1 }
        }
        return Array(merged.joined(separator: [0x0A]))
    }

    private static func join(_ base: [Line], _ mine: [Line], _ theirs: [Line]) -> [Line] {
        if mine == base { return theirs }
        if theirs == base || theirs == mine { return mine }
        // Regions of equal length are merged line by line, so that changes to adjacent lines, such as two fields of a
        // hash, do not conflict.
        if base.count > 1, mine.count == base.count, theirs.count == base.count {
            return base.indices.flatMap { join([base[$0]], [mine[$0]], [theirs[$0]]) }
        }
        return Array([[marks[0]], mine, [marks[1]], theirs, [marks[2]]].joined())
    }

    private static func lines(_ text: [UInt8]) -> [Line] {
        text.split(separator: 0x0A, omittingEmptySubsequences: false)
    }

    /// The new positions of the unchanged lines of `base`.
    private static func places(of base: [Line], in changed: [Line]) -> [Int: Int] {
        var removed = Set<Int>()
        var inserted = Set<Int>()
        for change in changed.difference(from: base) {
            switch change {
            case .remove(let offset, _, _): removed.insert(offset)
            case .insert(let offset, _, _): inserted.insert(offset)
            }
        }
        return Dictionary(
            uniqueKeysWithValues: zip(
                base.indices.filter { !removed.contains($0) }, changed.indices.filter { !inserted.contains($0) }))
    }
}
