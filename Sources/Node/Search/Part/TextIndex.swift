/// The words of all text fields of one part, their stems, and the lengths of the documents.
import A2Base

struct TextTotals {
    var documentCount = 0
    var length = 0.0
}

/// The summed weights of all words of a document, and the highest weighted frequency of a word within any one field.
struct TextSize {
    let length: Float
    let topFrequency: Float
}

final class TextIndex {
    /// The dictionary lookup for a pattern.
    struct Lookup {
        enum Kind { case word, stem, prefix }

        let kind: Kind
        private let start: UnsafePointer<UInt8>
        private let count: Int

        init(kind: Kind, text: ByteView) {
            self.kind = kind
            start = text.start
            count = text.count
        }

        var text: ByteView { ByteView(start: start, count: count) }

        static func parts(of pattern: TermPattern) -> (kind: Kind, text: [UInt8]) {
            switch pattern {
            case .exact(let word): (.word, word)
            case .inflections(let stem): (.stem, stem)
            case .glob, .fuzzy: (.prefix, pattern.literalPrefix)
            }
        }
    }

    let words: InvertedIndex
    /// A stem has no postings of its own. Its value is the latest in a chain of the words that were reduced to it.
    private let stems: TermTable
    private var previousWordOfStem = FlatArray<Int32>()
    private var sizes = FlatArray<TextSize>()

    /// A word can be in the chain of only one stem, so its stem in another language is indexed as a word of its own
    /// that begins with this byte.
    private static var foreignMark: UInt8 { 0xFF }
    /// The gap in word positions that keeps phrases, and words within a slop, from spanning two values of a field.
    /// Across two fields, only phrases are kept from matching.
    private static var positionGap: Int { 100 }

    init(seed: UInt64) {
        words = InvertedIndex(seed: seed)
        stems = TermTable(seed: seed)
    }

    var footprintBytes: Int {
        words.footprintBytes + stems.footprintBytes + previousWordOfStem.footprintBytes + sizes.footprintBytes
    }

    var documentCount: Int { sizes.count }

    func size(of document: Int) -> TextSize { sizes[document] }

    /// Fills this index, which must be empty, with the documents of `other` that `numbers` keeps.
    func copy(_ other: TextIndex, _ numbers: Renumbering) {
        for former in numbers.kept { sizes.append(other.sizes[former]) }
        let wordNumbers = words.copy(other.words, numbers)
        previousWordOfStem.extend(to: words.terms.count, with: -1)
        for stem in 0..<other.stems.count {
            other.forEachWord(ofStem: stem) { former in
                if let word = wordNumbers[former] { other.stems.withTerm(stem) { link(word, toStem: $0) } }
            }
        }
    }

    func totals(of documents: DocumentSet) -> TextTotals {
        var totals = TextTotals(documentCount: documents.count)
        documents.forEach { totals.length += Double(sizes[$0].length) }
        return totals
    }

    /// Adds the texts of the next document. Call it for every document number, even one without texts. `foreign` is the
    /// stemmer of the document's own language, if that is not the index's.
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
                words.add(term: word, document: sizes.count, field: field, positions: run.lazy.map { $0.position })
                topFrequency = max(topFrequency, weight * Double(run.count))
                rest = rest.dropFirst(run.count)
            }
        }
        sizes.append(TextSize(length: min(Float(length), .greatestFiniteMagnitude), topFrequency: Float(topFrequency)))
    }

    private func number(of word: [UInt8], _ stemmer: Stemmer) -> Int {
        let number = words.insert(word)
        guard number == previousWordOfStem.count else { return number }
        previousWordOfStem.append(-1)
        let stem = word.first == Self.foreignMark ? Array(word.dropFirst()) : stemmer.stem(of: word)
        if stem != word { stem.withView { link(number, toStem: $0) } }
        return number
    }

    private func link(_ word: Int, toStem stem: ByteView) {
        let number = stems.insert(stem)
        previousWordOfStem[word] = Int32(exchange(&stems[valueOf: number], with: word))
    }

    func prefetch(_ lookup: Lookup) {
        if lookup.kind == .word { words.terms.prefetch(lookup.text) }
        if lookup.kind == .stem { stems.prefetch(lookup.text) }
    }

    /// Visits the numbers of the words that a pattern stands for.
    @inline(always)
    func forEachWord(_ lookup: Lookup, pattern: @autoclosure () -> TermPattern, _ body: (Int) -> Void) {
        switch lookup.kind {
        case .word: if let word = words.terms.number(of: lookup.text) { body(word) }
        case .stem: if let stem = stems.number(of: lookup.text) { forEachWord(ofStem: stem, body) }
        case .prefix:
            let pattern = pattern()
            words.terms.forEachTerm(beginningWith: lookup.text) { word, text in
                if text.raw.first != TextIndex.foreignMark, pattern.matches(text) { body(word) }
            }
        }
    }

    @inline(always)
    private func forEachWord(ofStem stem: Int, _ body: (Int) -> Void) {
        var word = stems[valueOf: stem]
        while word >= 0 {
            let previous = Int(previousWordOfStem[word])
            body(word)
            word = previous
        }
    }
}
