/// The words of all text fields of one part, their stems, and the lengths of the documents.
import A2Base

struct TextIndex {
    private var words: InvertedIndex
    /// A stem has no postings of its own, but a chain of the words that were reduced to it.
    private var stems: TermTable
    private var latestWordOfStem: [UInt32] = []
    private var previousWordOfStem: [UInt32] = []
    /// For each document, the weights of all its words, and those of its most frequent word in any field.
    private(set) var lengths: [Float] = []
    private(set) var topFrequencies: [Float] = []

    private static var chainEnd: UInt32 { .max }
    /// Keeps phrases from spanning two values.
    private static var positionGap: Int { 100 }

    init(seed: UInt64) {
        words = InvertedIndex(seed: seed)
        stems = TermTable(seed: seed)
    }

    var footprintBytes: Int {
        words.footprintBytes + stems.footprintBytes + latestWordOfStem.footprintBytes
            + previousWordOfStem.footprintBytes + lengths.footprintBytes + topFrequencies.footprintBytes
    }

    /// Adds the next document. Call it for every number, also without texts.
    mutating func append(_ texts: [(field: Int, values: [[UInt8]])], _ schema: Schema, _ stemmer: Stemmer) {
        var position = 0
        var length = 0.0
        var topFrequency = 0.0
        for (field, values) in texts {
            var occurrences: [(word: Int, position: Int)] = []
            for value in values {
                if value.isEmpty, schema.fields[field].has(.indexesEmpty) {
                    occurrences.append((number(of: [], stemmer), position))
                }
                value.forEachWord { word in
                    guard !schema.stopWords.contains(word) else { return }
                    occurrences.append((number(of: word, stemmer), position))
                    position += 1
                }
                position += Self.positionGap
            }
            occurrences.sort(by: <)
            let weight = schema.fields[field].textWeight ?? 1
            length += weight * Double(occurrences.count)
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

    private mutating func number(of word: [UInt8], _ stemmer: Stemmer) -> Int {
        let number = words.insert(word)
        guard number == previousWordOfStem.count else { return number }
        var previous = Self.chainEnd
        if case let stem = stemmer.stem(of: word), stem != word {
            let stemNumber = stem.withView { stems.insert($0) }
            if stemNumber == latestWordOfStem.count { latestWordOfStem.append(Self.chainEnd) }
            previous = exchange(&latestWordOfStem[stemNumber], with: UInt32(number))
        }
        previousWordOfStem.makeRoom(for: 1)
        previousWordOfStem.append(previous)
        return number
    }

    /// Includes the postings of removed documents.
    func forEachPosting(of term: TextTerm, _ body: (Posting) -> Void) {
        func visit(_ word: Int) { words.forEachPosting(of: word) { if term.isInField[$0.field] { body($0) } } }
        guard case .inflections(let stem) = term.pattern else {
            return words.forEachTerm(matching: term.pattern, visit)
        }
        var word = stem.withView(stems.number(of:)).map { latestWordOfStem[$0] } ?? Self.chainEnd
        while word != Self.chainEnd {
            visit(Int(word))
            word = previousWordOfStem[Int(word)]
        }
    }
}
