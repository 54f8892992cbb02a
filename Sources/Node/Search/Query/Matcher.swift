/// Evaluates a query in one part after the other.
import A2Base

final class Matcher {
    private(set) var part: IndexPart
    private var documents = DocumentSet()
    let query: Query
    let hits: TermHits
    /// For each vector of the query, the distances that have been computed, by document; otherwise NaN.
    private(set) var distances: [[Double]]

    init(_ part: IndexPart, _ query: Query) {
        self.part = part
        self.query = query
        hits = TermHits(query.terms, part.schema)
        distances = query.vectors.map { _ in [] }
    }

    /// Makes `documents` of this part the ones that later calls evaluate. `documents` must not be empty.
    func begin(_ part: IndexPart, among documents: DocumentSet) {
        hits.begin(part)
        self.part = part
        self.documents = documents
    }

    /// The range of indexes in `hits` at which the term's hits in the present part are. Valid until the next call.
    @inline(always)
    func places(ofTerm term: Int) -> Range<Int> { hits.places(of: term, in: part, among: documents) }

    /// The matching documents. For KNN these are all matches that have a vector, because the nearest are chosen across
    /// the parts later. Those farther than `distanceMax` are left out, since they cannot be among the nearest.
    func matches(distanceMax: Double) -> DocumentSet {
        for vector in distances.indices { distances[vector].removeAll(keepingCapacity: true) }
        let found = matches(of: query.root, among: documents)
        guard let nearest = query.nearest else { return found }
        return matches(of: .vectorRange(vector: nearest.vector, radius: distanceMax), among: found)
    }

    func matches(of node: QueryNode, among candidates: DocumentSet) -> DocumentSet {
        var found = DocumentSet()
        switch node {
        case .nothing: break
        case .everything: return candidates
        case .optional(let inner):
            // The result is unused, but evaluating a vector range computes the distances that rows may need.
            if !query.vectors.isEmpty { _ = matches(of: inner, among: candidates) }
            return candidates
        case .term, .anyOf:
            addMatches(of: node, among: candidates, to: &found)
            return found
        case .tags(let field, let patterns):
            let tags = part.fields[field].tags
            found.makeRoom(capacity: part.numberCount)
            for pattern in patterns {
                tags.forEachTerm(matching: pattern) { tags.forEachPosting(of: $0) { found.insert($0.document) } }
            }
        case .numbers(let field, let range):
            return part.fields[field].numbers.documents(among: candidates, where: range.contains)
        case .circle(let field, let center, let radiusMeters):
            return part.fields[field].places.documents(among: candidates) { center.meters(to: $0) <= radiusMeters }
        case .vectorRange(let vector, let radius):
            // For a field of single precision the radius is rounded likewise, so that a distance copied from a reply
            // includes the vector that had it.
            let isSingle = query.vectors[vector].format.element != .float64
            return documents(among: candidates, within: isSingle ? Double(Float(radius)) : radius, of: vector)
        case .missing(let field): found = part.fields[field].missing
        case .keys(let keys): for key in keys { key.withView(part.document(of:)).map { found.insert($0) } }
        case .allOf(let nodes, let proximity):
            found = candidates
            for node in nodes where !found.isEmpty { found = matches(of: node, among: found) }
            return proximity.isRestricted ? documents(in: found, having: nodes, within: proximity) : found
        case .not(let inner): return candidates.subtracting(matches(of: inner, among: candidates))
        case .weighted(let inner, _): return matches(of: inner, among: candidates)
        }
        found.formIntersection(candidates)
        return found
    }

    /// Adds the node's matches to `found`. A word expands to several terms, which thus share one set instead of each
    /// allocating its own.
    private func addMatches(of node: QueryNode, among candidates: DocumentSet, to found: inout DocumentSet) {
        switch node {
        case .term(let term):
            for place in places(ofTerm: term) where candidates.contains(hits[place].document) {
                found.makeRoom(capacity: part.numberCount)
                found.insert(hits[place].document)
            }
        case .anyOf(let nodes): for node in nodes { addMatches(of: node, among: candidates, to: &found) }
        default: found.formUnion(matches(of: node, among: candidates))
        }
    }

    /// The candidates within `radius` of a vector. The distances are cached by the first call, which has the most
    /// candidates. Later calls, for scoring, have a subset.
    private func documents(among candidates: DocumentSet, within radius: Double, of vector: Int) -> DocumentSet {
        var known = exchange(&distances[vector], with: [])
        defer { distances[vector] = known }
        guard known.isEmpty else { return candidates.filter { known[$0] <= radius } }
        known += repeatElement(.nan, count: part.numberCount)
        var found = DocumentSet()
        let target = query.vectors[vector]
        part.fields[target.field].vectors.measure(target, among: candidates, limit: radius) { document, distance in
            known[document] = .minimum(known[document], distance)
            if distance <= radius { found.insert(document) }
        }
        return found
    }

    // MARK: Phrases

    private func documents(in candidates: DocumentSet, having nodes: [QueryNode], within proximity: Proximity)
        -> DocumentSet
    {
        if candidates.isEmpty { return candidates }
        let positionsByNode = nodes.map { node in
            var positions: [Int: [Int]] = [:]
            addPositions(of: node, among: candidates, to: &positions)
            return positions
        }
        return candidates.filter { document in
            proximity.admits(positionsByNode.compactMap { $0[document]?.sortedInline(by: <) })
        }
    }

    private func addPositions(of node: QueryNode, among candidates: DocumentSet, to positions: inout [Int: [Int]]) {
        switch node {
        case .term(let term):
            hits.forEachPosting(of: term, in: part) { posting in
                guard candidates.contains(posting.document) else { return }
                posting.forEachPosition { positions[posting.document, default: []].append($0) }
            }
        case .allOf(let nodes, _), .anyOf(let nodes):
            for node in nodes { addPositions(of: node, among: candidates, to: &positions) }
        case .weighted(let inner, _): addPositions(of: inner, among: candidates, to: &positions)
        default: break
        }
    }
}

extension Proximity {
    /// Whether one position can be chosen from each list so that the choice satisfies the slop and the order. Each list
    /// must be ascending and not empty.
    fileprivate func admits(_ lists: [[Int]]) -> Bool {
        guard lists.count > 1 else { return true }
        var cursors = lists.map { _ in 0 }
        // Each round tries the shortest span from the lowest position, and then gives that position up.
        while true {
            var lowest = 0
            var end = lists[0][cursors[0]]
            for list in 1..<lists.count {
                while isOrdered, lists[list][cursors[list]] <= end {
                    cursors[list] += 1
                    if cursors[list] == lists[list].count { return false }
                }
                end = max(end, lists[list][cursors[list]])
                if lists[list][cursors[list]] < lists[lowest][cursors[lowest]] { lowest = list }
            }
            let start = lists[lowest][cursors[lowest]]
            // One word of the document cannot be near itself.
            if end == start { end = zip(lists, cursors).compactMap { $0.dropFirst($1 + 1).first }.min() ?? start }
            if end > start, end - start - (lists.count - 1) <= (slop ?? .max) { return true }
            cursors[lowest] += 1
            if cursors[lowest] == lists[lowest].count { return false }
        }
    }
}
