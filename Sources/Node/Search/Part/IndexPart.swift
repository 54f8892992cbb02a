/// One index's structures for the documents of one partition.
///
/// Documents are numbered densely, so that a result is a small bitmap. A changed document gets a new number, and its old
/// entries stay until a copy replaces the part.
///
/// Each key has a *position*, which is taken from its hash. A full part divides its positions between two successors, so
/// that searching one part never takes long. A query that resumes at a position sees each key once, as SCAN does.
import A2Base

public final class IndexPart {
    /// A key that has the index's type, but is not indexed because a value has the wrong type or form for its field.
    public struct Failure: Sendable {
        public let key: [UInt8]
        public let reason: String

        public init(key: [UInt8], reason: String) {
            self.key = key
            self.reason = reason
        }
    }

    /// The structures of one field. Its kind decides which of them are used.
    struct FieldIndex {
        let tags: InvertedIndex
        var numbers = Column<Double>()
        var places = Column<Coordinates>()
        var vectors = VectorColumn()
        /// Each document's sort key, as its term number in `IndexPart.sortKeys`.
        var sortKeys = Column<UInt32>()
        var missing = DocumentSet()

        var footprintBytes: Int {
            tags.footprintBytes + numbers.footprintBytes + places.footprintBytes + vectors.footprintBytes
                + sortKeys.footprintBytes + missing.footprintBytes
        }
    }

    let schema: Schema
    public let positions: Range<Int>
    private let seed: UInt64
    /// The names of the keys. The value stored with each name is the key's latest document number.
    let keys: TermTable
    private(set) var keyOfDocument: [UInt32] = []
    private(set) var positionOfDocument: [UInt32] = []
    /// `current` has the document numbers that describe the present state of a key, and `live` those that are indexed.
    /// The others have failed the schema, or only have a deadline at which the key may become a document.
    private var current = DocumentSet()
    private(set) var live = DocumentSet() { didSet { knownLiveTotals = nil } }
    private var knownLiveTotals: TextTotals?
    private var failed = DocumentSet()
    public private(set) var latestFailure: Failure?
    private var deadlines = Column<Int64>()
    /// The scores of the documents that have a score of their own.
    private var scores = Column<Double>()
    /// Before this time, `removeDue` has nothing to do.
    public private(set) var earliestDeadlineMilliseconds = Int64.max
    let text: TextIndex
    /// Empty until the first document, because most parts of a small index have none.
    private(set) var fields: [FieldIndex] = []
    private let sortKeys: TermTable
    private var staleCount = 0

    public static var allPositions: Range<Int> { 0..<1 << 32 }
    private static var keyCountMax: Int { 4096 }
    /// These two limits bound the time that a copy of the part takes.
    private static var postingBytesMax: Int { 512 << 10 }
    private static var footprintBytesMax: Int { 8 << 20 }

    public init(_ schema: Schema, positions: Range<Int>, seed: UInt64) {
        self.positions = positions
        self.schema = schema
        self.seed = seed
        keys = TermTable(seed: seed)
        text = TextIndex(seed: seed)
        sortKeys = TermTable(seed: seed)
    }

    /// One more than the highest document number, stale numbers included.
    var numberCount: Int { keyOfDocument.count }

    public var footprintBytes: Int {
        keys.footprintBytes + 2 * keyOfDocument.footprintBytes + 3 * current.footprintBytes
            + deadlines.footprintBytes + scores.footprintBytes + text.footprintBytes + sortKeys.footprintBytes
            + fields.reduce(fields.footprintBytes) { $0 + $1.footprintBytes }
    }

    public var census: IndexCensus {
        var census = IndexCensus()
        let indexes = [text.words] + fields.map(\.tags)
        census[.failures] = failed.count
        census[.footprintBytes] = footprintBytes
        census[.numbers] = numberCount
        census[.terms] = text.words.terms.count
        census[.postings] = indexes.reduce(0) { $0 + $1.postingCount }
        census[.postingBytes] = indexes.reduce(0) { $0 + $1.postingBytes }
        census[.positions] = text.words.positionCount
        census[.positionBytes] = text.words.positionBytes
        census[.keyBytes] = keys.footprintBytes
        census[.documentBytes] = 2 * keyOfDocument.footprintBytes
        return census
    }

    // MARK: Copying

    /// The parts that should replace this one: two if it is full, one if many of its entries are stale or scattered,
    /// and otherwise nil.
    public func makeSuccessors() -> [IndexPart]? {
        let keyCount = numberCount - staleCount
        let postingBytes = fields.reduce(text.words.postingBytes) { $0 + $1.tags.postingBytes }
        let isLarge = postingBytes > Self.postingBytesMax || footprintBytes > Self.footprintBytesMax
        if keyCount > (isLarge ? 64 : Self.keyCountMax), positions.count > 1 {
            return [positions.prefix(positions.count / 2), positions.dropFirst(positions.count / 2)].map { copy($0) }
        }
        let isScattered = text.words.isScattered || fields.contains { $0.tags.isScattered }
        return 8 * staleCount > numberCount || isScattered ? [copy(positions)] : nil
    }

    private func copy(_ range: Range<Int>) -> IndexPart {
        invariant(current.count == numberCount - staleCount, "an index has miscounted its stale entries")
        invariant(live.subtracting(current).isEmpty, "an index can find a former state of a key")
        let copy = IndexPart(schema, positions: range, seed: seed)
        let numbers = Renumbering(keeping: current.filter { range ~= Int(positionOfDocument[$0]) }, of: numberCount)
        if numbers.kept.isEmpty { return copy }
        for former in numbers.kept {
            let position = Int(positionOfDocument[former])
            let deadline = deadlines.firstValue(of: former)
            withKey(of: former) { _ = copy.appendNumber(for: $0, at: position, deadlineMilliseconds: deadline) }
        }
        copy.live = numbers.apply(to: live)
        copy.failed = numbers.apply(to: failed)
        copy.latestFailure = latestFailure
        copy.scores = scores.copy(numbers)
        copy.text.copy(text, numbers)
        invariant(copy.staleCount == 0, "a key has two current numbers in an index")
        invariant(copy.text.documentCount == copy.numberCount, "a copy of a text index has lost documents")
        copy.fields = zip(fields, schema.fields).map { former, definition in
            var field = FieldIndex(tags: InvertedIndex(seed: seed))
            field.tags.copy(former.tags, numbers)
            field.numbers = former.numbers.copy(numbers)
            field.places = former.places.copy(numbers)
            if let format = definition.vectorFormat { field.vectors = former.vectors.copy(numbers, format) }
            field.sortKeys = former.sortKeys.copy(numbers) {
                sortKeys.withTerm(Int($0)) { UInt32(copy.sortKeys.insert($0)) }
            }
            field.missing = numbers.apply(to: former.missing)
            return field
        }
        return copy
    }

    // MARK: Writing

    public func remove(_ key: ByteView) {
        guard let number = document(of: key), current.contains(number) else { return }
        current.remove(number)
        live.remove(number)
        failed.remove(number)
        staleCount += 1
    }

    /// Notes a key that is no document now, but may be one after its deadline.
    public func insertOther(_ key: ByteView, at position: Int, deadlineMilliseconds: Int64) {
        _ = appendNumber(for: key, at: position, deadlineMilliseconds: deadlineMilliseconds)
        text.append([], schema, Stemmer(language: schema.language))
    }

    /// Indexes a key as a document. `matches` has the values at the identifier of each field. The deadline is the
    /// earliest time at which one of these values may change by expiry.
    public func insert(
        _ key: ByteView, at position: Int, matches: Result<[[StoredValue]], SearchError>, deadlineMilliseconds: Int64?,
        traits: DocumentRules.Traits, stemmer: Stemmer
    ) {
        let number = appendNumber(for: key, at: position, deadlineMilliseconds: deadlineMilliseconds)
        if let score = traits.score { scores.append(score, of: number) }
        var texts: [(field: Int, values: [[UInt8]])] = []
        do throws(SearchError) {
            let matches = try matches.get()
            var contents: [FieldContent] = []
            for (field, values) in zip(schema.fields, matches) {
                contents.append(try FieldContent(values, for: field, in: schema.keyType))
            }
            if fields.isEmpty { fields = schema.fields.map { _ in FieldIndex(tags: InvertedIndex(seed: seed)) } }
            for (field, content) in contents.enumerated() {
                if matches[field].isEmpty, schema.fields[field].has(.indexesMissing) {
                    fields[field].missing.insert(number)
                }
                add(content, field: field, document: number, texts: &texts)
            }
            live.insert(number)
        } catch {
            failed.insert(number)
            latestFailure = Failure(key: key.array, reason: error.text)
        }
        let foreign = traits.language.flatMap { $0 == schema.language ? nil : Stemmer(language: $0) }
        text.append(texts, schema, stemmer, foreign: foreign)
        invariant(text.documentCount == numberCount, "the text index numbers its documents differently")
    }

    private func appendNumber(for key: ByteView, at position: Int, deadlineMilliseconds: Int64?) -> Int {
        invariant(positions.contains(position), "a key is indexed in the part of other positions")
        remove(key)
        let number = numberCount
        let keyNumber = keys.insert(key)
        keys[valueOf: keyNumber] = number
        keyOfDocument.append(UInt32(keyNumber))
        positionOfDocument.append(UInt32(position))
        current.insert(number)
        if let deadlineMilliseconds {
            deadlines.append(deadlineMilliseconds, of: number)
            earliestDeadlineMilliseconds = min(earliestDeadlineMilliseconds, deadlineMilliseconds)
        }
        return number
    }

    private func add(
        _ content: FieldContent, field: Int, document: Int, texts: inout [(field: Int, values: [[UInt8]])]
    ) {
        let definition = schema.fields[field]
        switch content {
        case .numbers(let numbers): for number in numbers { fields[field].numbers.append(number, of: document) }
        case .places(let places): for place in places { fields[field].places.append(place, of: document) }
        case .vectors(let vectors, let format):
            for vector in vectors { fields[field].vectors.append(vector, of: document, format) }
        case .strings(let strings):
            if definition.hasSortKeys, let first = strings.first {
                let sortKey = (definition.has(.sortsUnchanged) ? first : first.lowercased).withView {
                    sortKeys.insert($0)
                }
                fields[field].sortKeys.append(UInt32(sortKey), of: document)
            }
            if definition.has(.noIndex) { return }
            guard case .tag(let separator) = definition.kind else { return texts.append((field, strings)) }
            for tag in strings.flatMap({ Self.tags(in: $0, separator: separator) })
            where !tag.isEmpty || definition.has(.indexesEmpty) {
                let term = fields[field].tags.insert(definition.has(.caseSensitive) ? tag : tag.lowercased)
                fields[field].tags.add(term: term, document: document, field: 0, positions: EmptyCollection())
            }
        }
    }

    private static func tags(in text: [UInt8], separator: UInt8?) -> [[UInt8]] {
        guard let separator else { return [text] }
        return text.split(separator: separator, omittingEmptySubsequences: false).map { piece in
            var tag = piece.drop(while: \.isSpace)
            while tag.last?.isSpace == true { tag.removeLast() }
            return Array(tag)
        }
    }

    /// Removes the keys whose deadlines have come, and passes each to `body`, which must mark it to be indexed again.
    public func removeDue(atMilliseconds now: Int64, _ body: (ByteView) -> Void) {
        guard earliestDeadlineMilliseconds <= now else { return }
        var earliest = Int64.max
        let due = deadlines.documents(among: current) { deadline in
            if deadline > now { earliest = min(earliest, deadline) }
            return deadline <= now
        }
        earliestDeadlineMilliseconds = earliest
        due.forEach { number in
            withKey(of: number, \.array).withView { key in
                remove(key)
                body(key)
            }
        }
    }

    // MARK: Reading

    @inline(__always)
    func withKey<Result>(of document: Int, _ body: (ByteView) -> Result) -> Result {
        keys.withTerm(Int(keyOfDocument[document]), body)
    }

    func document(of key: ByteView) -> Int? { keys.number(of: key).map { keys[valueOf: $0] } }

    func score(of document: Int) -> Double { scores.firstValue(of: document) ?? schema.score }

    fileprivate var liveTotals: TextTotals {
        let totals = knownLiveTotals ?? text.totals(of: live)
        knownLiveTotals = totals
        return totals
    }

    /// The value by which the document sorts in a numeric field, or in a field with sort keys; nil if it has none.
    func sortValue(of field: Int, in document: Int) -> Value? {
        if schema.fields[field].isNumeric { return fields[field].numbers.firstValue(of: document).map(Value.number) }
        return fields[field].sortKeys.firstValue(of: document).map { .text(sortKeys.withTerm(Int($0), \.array)) }
    }
}

/// The documents of a part that a query has yet to see. Valid until the part changes.
public struct PartSlice {
    public let part: IndexPart
    public let start: Int
    /// The documents in this slice; nil if these are all live documents of the part.
    private var selection: DocumentSet?

    public init(_ part: IndexPart, from start: Int, where isVisible: ((ByteView) -> Bool)?) {
        invariant(part.positions.contains(start), "a query resumes outside the part that it was given")
        self.part = part
        self.start = start
        if start > part.positions.lowerBound { selection = part.live.filter { part.positionOfDocument[$0] >= start } }
        if let isVisible { selection = documents.filter { part.withKey(of: $0, isVisible) } }
    }

    public var end: Int { part.positions.upperBound }
    var documents: DocumentSet { selection ?? part.live }
    var totals: TextTotals { selection.map { part.text.totals(of: $0) } ?? part.liveTotals }
    public var documentCount: Int { documents.count }
    public var keys: [[UInt8]] { keys(of: documents.numbers) }

    /// The distinct tags that these documents have in a field.
    public func forEachTag(in field: Int, _ body: (ByteView) -> Void) {
        guard case let documents = documents, !documents.isEmpty else { return }
        let tags = part.fields[field].tags
        for term in 0..<tags.terms.count {
            var isUsed = false
            tags.forEachPosting(of: term) { isUsed = isUsed || documents.contains($0.document) }
            if isUsed { tags.terms.withTerm(term, body) }
        }
    }

    /// The words within a distance of this one, and how many of these documents have each.
    public func forEachWord(near word: MisspelledWord, _ body: (ByteView, _ documentCount: Int) -> Void) {
        let documents = documents
        let words = part.text.words
        part.text.forEachWord(TextIndex.Lookup(kind: .prefix, text: .empty), pattern: word.pattern) { number in
            var found = DocumentSet()
            words.forEachPosting(of: number) { if word.isInField[$0.field] { found.insert($0.document) } }
            found.formIntersection(documents)
            if !found.isEmpty { words.terms.withTerm(number) { body($0, found.count) } }
        }
    }

    public func keys(of documents: [Int]) -> [[UInt8]] { documents.map { part.withKey(of: $0, \.array) } }
}

/// The sizes that FT.INFO sums over the parts. Stale entries count until their part is copied.
public struct IndexCensus {
    /// Only the first three figures are sent between nodes.
    public enum Figure: Int, CaseIterable {
        case documents, failures, footprintBytes
        case numbers, terms, postings, postingBytes, positions, positionBytes, keyBytes, documentBytes
    }

    private var figures = Figure.allCases.map { _ in 0 }

    public init() {}

    public subscript(figure: Figure) -> Int {
        get { figures[figure.rawValue] }
        set { figures[figure.rawValue] = newValue }
    }
}
