/// Relevance. Only words score, and `*` scores 1: a tag or a range decides whether a document matches, not how well.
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

    /// The customary constants of BM25: how soon repetitions stop counting, and how much a long text is held against it.
    private static var saturation: Double { 1.2 }
    private static var lengthInfluence: Double { 0.75 }

    init(for query: Query) { frequencies = query.terms.map { _ in 0 } }

    mutating func add(_ slice: PartSlice, for terms: [TextTerm]) {
        let totals = slice.totals
        documentCount += totals.documentCount
        totalLength += totals.length
        for index in terms.indices {
            var found = DocumentSet()
            slice.part.text.forEachPosting(of: terms[index]) { found.insert($0.document) }
            if found.isEmpty { continue }
            found.formIntersection(slice.documents)
            frequencies[index] += found.count
        }
    }

    /// Documents may have arrived since they were counted, so a count may be zero.
    fileprivate func rarity(of term: Int, _ scorer: Scorer) -> Double {
        let having = Double(max(frequencies[term], 1))
        let all = max(Double(documentCount), having)
        return switch scorer {
        case .bm25: a2_logarithm(1 + (all - having + 0.5) / (having + 0.5))
        case .tfidf: a2_binary_logarithm(1 + all / having)
        case .legacyBM25: a2_binary_logarithm(1 + all / having).rounded(.down)
        }
    }

    fileprivate func prominence(frequency: Double, in document: Int, of text: TextIndex, _ scorer: Scorer) -> Double {
        if scorer == .tfidf { return frequency / Double(text.topFrequencies[document]) }
        if scorer == .legacyBM25 {
            return frequency / (frequency + Self.saturation * (1 + totalLength / Double(max(documentCount, 1))) / 2)
        }
        let relativeLength = totalLength > 0 ? Double(text.lengths[document]) * Double(documentCount) / totalLength : 1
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
final class Scores {
    private let scorer: Scorer
    var statistics: TermStatistics
    private let fieldWeights: [Double]
    private var sums: [Double] = []
    /// Zero between two terms.
    private var frequencies: [Double] = []
    /// The documents whose frequencies are not zero.
    private var counted: [Int] = []

    init(for plan: QueryPlan) {
        scorer = plan.scorer
        statistics = TermStatistics(for: plan.query)
        fieldWeights = plan.layout.schema.fields.map { $0.textWeight ?? 1 }
    }

    func compute(for matches: DocumentSet, _ matcher: Matcher) {
        if sums.count < matcher.part.numberCount {
            sums = Array(repeating: 0, count: matcher.part.numberCount)
            frequencies = sums
        }
        matches.forEach { sums[$0] = 0 }
        let hasOwnScores = matcher.part.schema.scoreField != nil
        let weight = hasOwnScores ? 1 : matcher.part.schema.score
        // The matches are those of the root, so it need not be evaluated again.
        if case .allOf(let nodes, _) = matcher.query.root {
            for node in nodes { add(node, for: matches, weight: weight, matcher) }
        } else {
            add(matcher.query.root, for: matches, weight: weight, matcher)
        }
        if hasOwnScores { matches.forEach { sums[$0] *= matcher.part.score(of: $0) } }
    }

    /// Extreme weights must not make a score that cannot be ordered.
    subscript(document: Int) -> Double { sums[document].isNaN ? 0 : sums[document] }

    /// Adds the node's share to those of the candidates that it matches.
    private func add(_ node: QueryNode, for candidates: DocumentSet, weight: Double, _ matcher: Matcher) {
        switch node {
        case .everything: candidates.forEach { sums[$0] += weight }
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
        let text = matcher.part.text
        text.forEachPosting(of: matcher.query.terms[term]) { posting in
            guard candidates.contains(posting.document), fieldWeights[posting.field] > 0 else { return }
            if frequencies[posting.document] == 0 { counted.append(posting.document) }
            frequencies[posting.document] += Double(posting.count) * fieldWeights[posting.field]
        }
        if counted.isEmpty { return }
        let factor = weight * statistics.rarity(of: term, scorer)
        while let document = counted.popLast() {
            sums[document] +=
                factor * statistics.prominence(frequency: frequencies[document], in: document, of: text, scorer)
            frequencies[document] = 0
        }
    }
}
