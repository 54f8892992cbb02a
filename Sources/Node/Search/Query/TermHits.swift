/// The documents of one part that have each term of a query. Counting, matching and scoring all need them, and the postings
/// are read once.
import A2Base

final class TermHits {
    struct Hit {
        let document: Int
        /// The occurrences, times the weights of their fields.
        var frequency: Double
    }

    private struct Term {
        let lookup: TextIndex.Lookup
        /// The index of the term's first hit in `hits`; negative until the term is read in the present part.
        var start = -1
        var end = -1
    }

    private let queried: [TextTerm]
    private let fieldWeights: [Double]
    private var terms = FlatArray<Term>()
    /// The texts of the terms. Each `Term.lookup` points into this array.
    private var bytes = FlatArray<UInt8>()
    private var hits = FlatArray<Hit>()
    /// For each document, the index in `hits` at which it was last added. A stale index is detected by checking that
    /// hit.
    private var placeOfDocument = FlatArray<Int>()

    /// With more hits than this, all are discarded, and the terms of a long query are read again when they are needed.
    private static var hitCountMax: Int { 1 << 16 }
    private static var prefetchedCountMax: Int { 12 }

    init(_ queried: [TextTerm], _ schema: Schema) {
        self.queried = queried
        fieldWeights = schema.fields.map { $0.textWeight ?? 1 }
        let lookups = queried.map { TextIndex.Lookup.parts(of: $0.pattern) }
        bytes.reserve(lookups.reduce(0) { $0 + $1.text.count })
        for (kind, text) in lookups {
            text.withView { bytes.append(contentsOf: $0) }
            terms.append(
                Term(lookup: TextIndex.Lookup(kind: kind, text: bytes.view.dropFirst(bytes.count - text.count))))
        }
    }

    func begin(_ part: IndexPart) {
        forget()
        // Prefetch the first terms, so that their cache misses overlap.
        for term in 0..<min(terms.count, Self.prefetchedCountMax) { part.text.prefetch(terms[term].lookup) }
    }

    private func forget() {
        hits.removeAll()
        for term in 0..<terms.count { terms[term].start = -1 }
    }

    subscript(place: Int) -> Hit { hits[place] }

    /// The range of indexes of a term's hits among `documents`. The result is cached, so every call for one part must
    /// pass the same `documents`. Valid until the next call.
    @inline(always)
    func places(of term: Int, in part: IndexPart, among documents: DocumentSet) -> Range<Int> {
        if terms[term].start < 0 { read(term, part, documents) }
        return terms[term].start..<terms[term].end
    }

    private func read(_ term: Int, _ part: IndexPart, _ documents: DocumentSet) {
        if hits.count > Self.hitCountMax { forget() }
        let start = hits.count
        part.text.forEachWord(terms[term].lookup, pattern: queried[term].pattern) { word in
            placeOfDocument.extend(to: part.numberCount, with: 0)
            let isInField = queried[term].isInField
            let fieldWeights = fieldWeights
            part.text.words.forEachPosting(of: word) { posting in
                guard isInField[posting.field], documents.contains(posting.document) else { return }
                let frequency = Double(posting.count) * fieldWeights[posting.field]
                let known = placeOfDocument[posting.document]
                if known >= start, known < hits.count, hits[known].document == posting.document {
                    hits[known].frequency += frequency
                    return
                }
                placeOfDocument[posting.document] = hits.count
                hits.append(Hit(document: posting.document, frequency: frequency))
            }
        }
        terms[term].start = start
        terms[term].end = hits.count
    }

    /// Includes the postings of removed documents.
    func forEachPosting(of term: Int, in part: IndexPart, _ body: (Posting) -> Void) {
        let isInField = queried[term].isInField
        part.text.forEachWord(terms[term].lookup, pattern: queried[term].pattern) { word in
            part.text.words.forEachPosting(of: word) { if isInField[$0.field] { body($0) } }
        }
    }
}
