/// Relevance. Only words score, and `*` scores 1: a tag or a range decides whether a document matches, not how well.
import A2Base
import A2CIntrinsics

enum Scorer: String {
    case bm25 = "BM25STD"
    case tfidf = "TFIDF"
    /// The form that Redis had before BM25STD, in which the length of a document does not count.
    case legacyBM25 = "BM25"
}

/// The counts behind the scores, summed over the parts before any document is scored.
struct TermStatistics {
    private var documentCount = 0
    private var totalLength = 0.0
    /// For each term of the query, the number of documents that have it.
    private var frequencies: [Int]

    /// The customary constants of BM25: how soon repetitions stop counting, and how much a long text is penalized.
    private static var saturation: Double { 1.2 }
    private static var lengthInfluence: Double { 0.75 }

    init(for query: Query) { frequencies = query.terms.map { _ in 0 } }

    /// Adds the counts of a slice. `Matcher.begin` must have been called for that slice.
    mutating func add(_ slice: PartSlice, _ matcher: Matcher) {
        let totals = slice.totals
        documentCount += totals.documentCount
        totalLength += totals.length
        for term in frequencies.indices { frequencies[term] += matcher.places(ofTerm: term).count }
    }

    /// The inverse document frequency of a term. Its count may be zero, because documents may have arrived since the
    /// counting.
    fileprivate func rarity(of term: Int, _ scorer: Scorer) -> Double {
        let having = Double(max(frequencies[term], 1))
        let all = max(Double(documentCount), having)
        return switch scorer {
        case .bm25: a2_logarithm(1 + (all - having + 0.5) / (having + 0.5))
        case .tfidf: a2_binary_logarithm(1 + all / having)
        case .legacyBM25: a2_binary_logarithm(1 + all / having).rounded(.down)
        }
    }

    fileprivate func prominence(frequency: Double, in text: TextSize, _ scorer: Scorer) -> Double {
        if scorer == .tfidf { return frequency / Double(text.topFrequency) }
        if scorer == .legacyBM25 {
            return frequency / (frequency + Self.saturation * (1 + totalLength / Double(max(documentCount, 1))) / 2)
        }
        let relativeLength = totalLength > 0 ? Double(text.length) * Double(documentCount) / totalLength : 1
        let damping = Self.saturation * (1 - Self.lengthInfluence + Self.lengthInfluence * relativeLength)
        return frequency * (Self.saturation + 1) / (frequency + damping)
    }
}

extension QueryNode {
    var canScore: Bool {
        switch self {
        case .everything, .term: true
        case .allOf(let nodes, _), .anyOf(let nodes): nodes.contains(where: \.canScore)
        case .optional(let inner), .weighted(let inner, _): inner.canScore
        default: false
        }
    }
}

/// The scores of one part's matches at a time.
///
/// While the terms are counted it can also keep what each score depends on. A query then knows the best score of every
/// partition before its second pass, and visits only those that may reach its page.
final class Scores {
    /// The contribution of one query node to the score of a document.
    private struct Share {
        let document: Int32
        /// The term's position in the query; negative for `*`.
        let term: Int32
        let weight: Double
        let frequency: Double
        let size: TextSize
    }

    private let scorer: Scorer
    private let termCount: Int
    var statistics: TermStatistics
    /// The inverse document frequency of each term, once all parts are counted.
    private var rarities = FlatArray<Double>()
    private var sums = FlatArray<Double>()
    private var kept = FlatArray<Share>()
    private var isKeeping = false

    /// The most shares that a query keeps. This bounds its memory, and the time to rank its partitions.
    private static var keptCountMax: Int { workLimit(1 << 16, small: 8) }

    init(for plan: QueryPlan) {
        scorer = plan.scorer
        termCount = plan.query.terms.count
        statistics = TermStatistics(for: plan.query)
    }

    var canKeepShares: Bool { kept.count < Self.keptCountMax }

    /// Stores the shares of these matches, and returns their range for `bestScore`; nil if the scores cannot be derived
    /// from them.
    func keepShares(of matches: DocumentSet, _ matcher: Matcher) -> Range<Int>? {
        guard matcher.part.schema.scoreField == nil else { return nil }
        let start = kept.count
        isKeeping = true
        addShares(of: matches, matcher)
        isKeeping = false
        return canKeepShares ? start..<kept.count : nil
    }

    /// The highest score among the stored shares in this range. It adds in the same order as `compute`, so both round
    /// alike.
    func bestScore(among places: Range<Int>) -> Double {
        prepareRarities()
        for place in places { sums[Int(kept[place].document)] = 0 }
        for place in places { add(kept[place]) }
        return places.reduce(0) { max($0, self[Int(kept[$1].document)]) }
    }

    private func prepareRarities() {
        while rarities.count < termCount { rarities.append(statistics.rarity(of: rarities.count, scorer)) }
    }

    func compute(for matches: DocumentSet, _ matcher: Matcher) {
        prepareRarities()
        addShares(of: matches, matcher)
        if matcher.part.schema.scoreField != nil { matches.forEach { sums[$0] *= matcher.part.score(of: $0) } }
    }

    private func addShares(of matches: DocumentSet, _ matcher: Matcher) {
        sums.extend(to: matcher.part.numberCount, with: 0)
        matches.forEach { sums[$0] = 0 }
        let weight = matcher.part.schema.scoreField != nil ? 1 : matcher.part.schema.score
        // The matches already satisfy the root node, so the root need not be evaluated again.
        if case .allOf(let nodes, _) = matcher.query.root {
            for node in nodes { add(node, for: matches, weight: weight, matcher) }
        } else {
            add(matcher.query.root, for: matches, weight: weight, matcher)
        }
    }

    /// The document's score. Extreme weights can produce NaN, which cannot be ordered, and so becomes 0.
    subscript(document: Int) -> Double { sums[document].isNaN ? 0 : sums[document] }

    /// Adds the node's share to those of the candidates that it matches.
    private func add(_ node: QueryNode, for candidates: DocumentSet, weight: Double, _ matcher: Matcher) {
        switch node {
        case .everything:
            let size = TextSize(length: 0, topFrequency: 0)
            candidates.forEach { note(Share(document: Int32($0), term: -1, weight: weight, frequency: 0, size: size)) }
        case .term(let term): add(term: term, for: candidates, weight: weight, matcher)
        case .allOf(let nodes, _):
            guard node.canScore else { return }
            let matches = matcher.matches(of: node, among: candidates)
            for node in nodes { add(node, for: matches, weight: weight, matcher) }
        case .anyOf(let nodes): for node in nodes { add(node, for: candidates, weight: weight, matcher) }
        case .optional(let inner): add(inner, for: candidates, weight: weight, matcher)
        case .weighted(let inner, let factor): add(inner, for: candidates, weight: weight * factor, matcher)
        default: break
        }
    }

    private func add(term: Int, for candidates: DocumentSet, weight: Double, _ matcher: Matcher) {
        for place in matcher.places(ofTerm: term) {
            guard case let hit = matcher.hits[place], hit.frequency > 0, candidates.contains(hit.document) else {
                continue
            }
            note(
                Share(
                    document: Int32(hit.document), term: Int32(term), weight: weight, frequency: hit.frequency,
                    size: matcher.part.text.size(of: hit.document)))
        }
    }

    @inline(always)
    private func note(_ share: Share) {
        if !isKeeping { add(share) } else if canKeepShares { kept.append(share) }
    }

    @inline(always)
    private func add(_ share: Share) {
        sums[Int(share.document)] +=
            share.term < 0
            ? share.weight
            : share.weight * rarities[Int(share.term)]
                * statistics.prominence(frequency: share.frequency, in: share.size, scorer)
    }
}
