/// The words of all text fields of one part, their stems, and the lengths of the documents.
import A2Base

struct TextTotals {
    var documentCount = 0
    var length = 0.0
}

final class TextIndex {
    let words: InvertedIndex
    /// A stem has no postings of its own, but a chain of the words that were reduced to it.
    private let stems: TermTable
    private var latestWordOfStem: [UInt32] = []
    private var previousWordOfStem: [UInt32] = []
    /// For each document, the weights of all its words, and those of its most frequent word in any field.
    private(set) var lengths: [Float] = []
    private(set) var topFrequencies: [Float] = []

    private static var chainEnd: UInt32 { .max }
    /// A word is in one chain, so its stem in another language is indexed as a word that begins with this byte.
    private static var foreignMark: UInt8 { 0xFF }
    /// Keeps phrases, and words within a slop, from spanning two values of a field. Only phrases cannot span two fields.
    private static var positionGap: Int { 100 }

    init(seed: UInt64) {
        words = InvertedIndex(seed: seed)
        stems = TermTable(seed: seed)
    }

    var footprintBytes: Int {
        words.footprintBytes + stems.footprintBytes + latestWordOfStem.footprintBytes
            + previousWordOfStem.footprintBytes + lengths.footprintBytes + topFrequencies.footprintBytes
    }

    /// Fills an empty index.
    func copy(_ other: TextIndex, _ numbers: Renumbering) {
        lengths = numbers.kept.map { other.lengths[$0] }
        topFrequencies = numbers.kept.map { other.topFrequencies[$0] }
        let wordNumbers = words.copy(other.words, numbers)
        previousWordOfStem = Array(repeating: Self.chainEnd, count: words.terms.count)
        for stem in 0..<other.stems.count {
            other.forEachWord(ofStem: stem) { former in
                if let word = wordNumbers[former] { other.stems.withTerm(stem) { link(word, toStem: $0) } }
            }
        }
    }

    func totals(of documents: DocumentSet) -> TextTotals {
        var totals = TextTotals(documentCount: documents.count)
        documents.forEach { totals.length += Double(lengths[$0]) }
        return totals
    }

    /// Adds the next document. Call it for every number, also without texts. `foreign` is for a document in another language.
    func append(
        _ texts: [(field: Int, values: [[UInt8]])], _ schema: Schema, _ stemmer: Stemmer, foreign: Stemmer? = nil
    ) {
        var position = 0
        var length = 0.0
        var topFrequency = 0.0
        for (field, values) in texts {
            var occurrences: [(word: Int, position: Int)] = []
            var foreignStemCount = 0
            for (index, value) in values.enumerated() {
                if value.isEmpty, schema.fields[field].has(.indexesEmpty) {
                    occurrences.append((number(of: [], stemmer), position))
                }
                value.forEachWord { word in
                    guard !schema.stopWords.contains(word) else { return }
                    occurrences.append((number(of: word, stemmer), position))
                    if let stem = foreign?.stem(of: word), stem != word {
                        occurrences.append((number(of: [Self.foreignMark] + stem, stemmer), position))
                        foreignStemCount += 1
                    }
                    position += 1
                }
                position += index + 1 < values.count ? Self.positionGap : 1
            }
            occurrences.sort(by: <)
            let weight = schema.fields[field].textWeight ?? 1
            length += weight * Double(occurrences.count - foreignStemCount)
            var rest = occurrences[...]
            while let word = rest.first?.word {
                let run = rest.prefix { $0.word == word }
                words.add(term: word, document: lengths.count, field: field, positions: run.lazy.map { $0.position })
                topFrequency = max(topFrequency, weight * Double(run.count))
                rest = rest.dropFirst(run.count)
            }
        }
        lengths.append(min(Float(length), .greatestFiniteMagnitude))
        topFrequencies.append(Float(topFrequency))
    }

    private func number(of word: [UInt8], _ stemmer: Stemmer) -> Int {
        let number = words.insert(word)
        guard number == previousWordOfStem.count else { return number }
        previousWordOfStem.makeRoom(for: 1)
        previousWordOfStem.append(Self.chainEnd)
        let stem = word.first == Self.foreignMark ? Array(word.dropFirst()) : stemmer.stem(of: word)
        if stem != word { stem.withView { link(number, toStem: $0) } }
        return number
    }

    private func link(_ word: Int, toStem stem: ByteView) {
        let number = stems.insert(stem)
        if number == latestWordOfStem.count { latestWordOfStem.append(Self.chainEnd) }
        previousWordOfStem[word] = exchange(&latestWordOfStem[number], with: UInt32(word))
    }

    /// Visits the numbers of the words that a pattern stands for.
    private func forEachWord(matching pattern: TermPattern, _ body: (Int) -> Void) {
        if case .exact = pattern { return words.forEachTerm(matching: pattern, body) }
        guard case .inflections(let stem) = pattern else {
            return words.forEachTerm(matching: pattern) { word in
                if words.terms.withTerm(word, { $0.raw.first != Self.foreignMark }) { body(word) }
            }
        }
        if let number = stem.withView(stems.number(of:)) { forEachWord(ofStem: number, body) }
    }

    private func forEachWord(ofStem stem: Int, _ body: (Int) -> Void) {
        var word = latestWordOfStem[stem]
        while word != Self.chainEnd {
            body(Int(word))
            word = previousWordOfStem[Int(word)]
        }
    }

    /// Includes the postings of removed documents.
    @inline(always)
    func forEachPosting(of term: TextTerm, _ body: (Posting) -> Void) {
        forEachWord(matching: term.pattern) { word in
            words.forEachPosting(of: word) { if term.isInField[$0.field] { body($0) } }
        }
    }
}
