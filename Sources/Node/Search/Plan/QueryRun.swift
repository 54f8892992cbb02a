/// One execution of a plan over any number of parts.
///
/// Where other nodes hold some of the parts, each has a run that only collects rows, and sends them as its *findings*,
/// which are unrelated to the findings of health. The run of the client's node passes all rows through the steps.
import A2Base

/// Reads the documents of the partition whose part is being searched.
public protocol DocumentLoader {
    /// `identifier` is a position in `RowLayout.identifiers`.
    func value(at identifier: Int, of key: ByteView) throws(SearchError) -> Value?
    func allFields(of key: ByteView) throws(SearchError) -> [(name: [UInt8], value: [UInt8])]
}

public final class QueryRun {
    public let plan: QueryPlan
    private var pipeline: Pipeline
    /// The first step, if it sorts. A row that it would drop need not be loaded.
    private let sorter: Sorter?
    private var source: RowSource?
    /// The encoded rows from other nodes' runs, and how far each has been read. The last element is read first.
    private var findings: [(bytes: [UInt8], offset: Int)] = []
    public private(set) var matchCount = 0
    /// Nil if every score is zero.
    private let scores: Scores?
    /// Whether `countTerms` has to see every part before `search` sees the first.
    public let needsTermCounts: Bool
    /// Whether `countTerms` also learns where the best matches are, so that `nextPartition` directs the search.
    public let ranksPartitions: Bool
    private var outlook = Outlook()
    /// The first-pass results of the partitions that have or may have matches. After ranking, the best partition is
    /// last.
    private var outlooks: [Outlook] = []
    private var isRanked = false

    /// The result of the first pass over a partition.
    private struct Outlook {
        var partition = 0
        var matchCount = 0
        /// For each part, the range of its score shares in `Scores`.
        var shares: [Range<Int>] = []
        /// The highest score of a match in the partition; infinite if it is not known.
        var bestScore = 0.0
    }

    /// A slice makes at least this many rows, whatever their size.
    private static var rowsPerSliceMin: Int { 16 }

    public init(_ plan: QueryPlan, onlyCollects: Bool, bytesMax: Int) {
        self.plan = plan
        scores = plan.hasScores && plan.query.root.canScore ? Scores(for: plan) : nil
        var steps = plan.steps
        if onlyCollects {
            // A run that only collects keeps all rows up to the end of the first page, since any of them may end up on
            // that page.
            steps =
                if case .arrange(let keys, let page) = steps.first { [.arrange(keys, 0..<page.upperBound)] } else { [] }
        }
        pipeline = Pipeline(steps, bytesMax: bytesMax)
        sorter = pipeline.firstSorter
        needsTermCounts = scores != nil && !plan.query.terms.isEmpty && sorter?.countMax != 0
        let isByScore =
            sorter.map { $0.keys[0].isDescending && plan.layout.origins[$0.keys[0].slot] == .score } ?? false
        ranksPartitions = needsTermCounts && isByScore && plan.query.vectors.isEmpty
    }

    /// The memory of the rows that the run holds. Half is added for the spare capacity of their arrays and tables.
    public var workingBytes: Int { pipeline.heldBytes + pipeline.heldBytes / 2 }

    /// Points the matcher at the slice's documents, and returns the source of their rows; nil if the slice has no
    /// documents.
    private func begin(_ slice: PartSlice) -> RowSource? {
        let documents = slice.documents
        if documents.isEmpty { return nil }
        if source == nil {
            source = RowSource(plan.layout, Matcher(slice.part, plan.query), scores, bytesMax: pipeline.bytesMax)
        }
        source?.matcher.begin(slice.part, among: documents)
        return source
    }

    public func countTerms(in slice: PartSlice) {
        guard let scores, let matcher = begin(slice)?.matcher else { return }
        scores.statistics.add(slice, matcher)
        guard ranksPartitions else { return }
        guard scores.canKeepShares else {
            outlook.bestScore = .infinity
            return
        }
        guard case let matches = matcher.matches(distanceMax: .infinity), !matches.isEmpty else { return }
        outlook.matchCount += matches.count
        if let shares = scores.keepShares(of: matches, matcher) {
            outlook.shares.append(shares)
        } else {
            outlook.bestScore = .infinity
        }
    }

    /// Call after `countTerms` has seen the last part of a partition.
    public func endCounting(partition: Int) {
        guard outlook.matchCount > 0 || outlook.bestScore > 0 else { return }
        outlook.partition = partition
        outlooks.append(exchange(&outlook, with: Outlook()))
    }

    /// The partition to search next; nil once no remaining partition has a match that would enter the page. For the
    /// skipped partitions, the total uses the match counts of the first pass.
    public func nextPartition() -> Int? {
        guard let scores, let sorter else { return nil }
        if !exchange(&isRanked, with: true) {
            for index in outlooks.indices {
                let known = outlooks[index].bestScore
                outlooks[index].bestScore = outlooks[index].shares.reduce(known) {
                    max($0, scores.bestScore(among: $1))
                }
            }
            outlooks = outlooks.sortedInline { $0.bestScore < $1.bestScore }
        }
        let scoreMin = sorter.last?.values[sorter.keys[0].slot]?.number ?? -.infinity
        if let next = outlooks.last, next.bestScore >= scoreMin { return outlooks.removeLast().partition }
        while let skipped = outlooks.popLast() { matchCount += skipped.matchCount }
        return nil
    }

    /// Searches the slice, and returns the key position (see `IndexPart`) up to which it got. `postpones` is called
    /// with the documents that are about to be loaded. If it returns true, nothing is searched.
    public func search(_ slice: PartSlice, loader: some DocumentLoader, postpones: ([Int]) -> Bool)
        throws(SearchError) -> Int
    {
        guard let source = begin(slice) else { return slice.end }
        let matches = source.matcher.matches(distanceMax: distanceMax)
        if matches.isEmpty { return slice.end }
        var contenders: [Int] = []
        if sorter?.countMax != 0 {
            scores?.compute(for: matches, source.matcher)
            contenders =
                sorter.map { source.contenders(among: matches, for: $0, trimsTo: Self.rowsPerSliceMin) }
                ?? matches.numbers
        }
        let end = contenders.isEmpty ? slice.end : try addRows(of: contenders, in: slice, source, loader, postpones)
        matchCount +=
            end == slice.end ? matches.count : matches.filter { slice.part.positionOfDocument[$0] < end }.count
        return end
    }

    /// For KNN, the largest distance among the nearest matches found so far. Infinite until there are enough of them,
    /// and for other queries.
    private var distanceMax: Double {
        guard plan.query.nearest != nil, let sorter else { return .infinity }
        return sorter.last?.values[sorter.keys[0].slot]?.number ?? .infinity
    }

    /// Loads the contenders' rows into the pipeline. Returns the key position of the first document that is left for
    /// another slice.
    private func addRows(
        of contenders: [Int], in slice: PartSlice, _ source: RowSource, _ loader: some DocumentLoader,
        _ postpones: ([Int]) -> Bool
    ) throws(SearchError) -> Int {
        let positions = slice.part.positionOfDocument
        let documents =
            contenders.count > Self.rowsPerSliceMin
            ? contenders.sortedInline { positions[$0] < positions[$1] } : contenders
        let loads = plan.layout.loadsAllFields || !plan.layout.identifiers.isEmpty
        if loads, postpones(Array(documents.prefix(RowBudget.rowsMax))) { return slice.start }
        var budget = RowBudget()
        for (index, document) in documents.enumerated() {
            if budget.isSpent, index >= Self.rowsPerSliceMin, positions[document] > positions[documents[index - 1]] {
                return Int(positions[document])
            }
            if let sorter, try !source.mayEnter(sorter, document, loader) {
                budget.spend(bytes: 0)
                continue
            }
            budget.spend(bytes: try pipeline.add(source.row(of: document, loader)))
        }
        return slice.end
    }

    /// One slice of the work after the last match. Returns the next rows of the reply, if any are ready; nil at the end.
    public func takeRows() throws(SearchError) -> [Row]? {
        guard let (bytes, offset) = findings.last else { return try pipeline.takeRows() }
        try bytes.withView { (bytes) throws(SearchError) in
            var reader = ByteReader(bytes.dropFirst(offset))
            var budget = RowBudget()
            while !budget.isSpent, !reader.isAtEnd {
                let row = Row(reading: &reader, slotCount: plan.layout.origins.count)
                guard reader.isValid else { throw .unexpectedFindings }
                budget.spend(bytes: try pipeline.add(row))
            }
            if reader.isAtEnd { findings.removeLast() } else { findings[findings.count - 1].offset += reader.offset }
        }
        return []
    }

    /// How many rows the reply would have without its LIMIT. Valid once `takeRows` has returned a row, or nil.
    public var totalCount: Int {
        // KNN adds a sort and a page before the client's own steps. The matches that these two stages drop are not
        // counted as results.
        pipeline.totalCount(matchCount: matchCount, skippedStages: plan.query.nearest == nil ? 0 : 2)
    }

    /// Takes the count of matches and the rows of another run. `takeRows` reads these in slices.
    public func addFindings(from reader: inout ByteReader) {
        matchCount += Int(min(reader.varint(), UInt64(WordReader.integerMax)))
        findings.insert((reader.view(reader.remaining).array, 0), at: 0)
    }
}

/// Makes the rows of the matches in the matcher's present part.
private final class RowSource {
    private let layout: RowLayout
    let matcher: Matcher
    private let scores: Scores?
    private let bytesMax: Int

    init(_ layout: RowLayout, _ matcher: Matcher, _ scores: Scores?, bytesMax: Int) {
        self.layout = layout
        self.matcher = matcher
        self.scores = scores
        self.bytesMax = bytesMax
    }

    func row(of document: Int, _ loader: some DocumentLoader) throws(SearchError) -> Row {
        var row = Row(key: matcher.part.withKey(of: document, \.array), values: [])
        row.values.reserveCapacity(layout.origins.count)
        // Limit the size of the row, because a query can name one large field thousands of times.
        var bytes = 0
        for origin in layout.origins {
            let loaded = try value(origin, of: document, loader)
            bytes += loaded?.footprintBytes ?? 0
            if bytes > bytesMax { throw .tooLarge }
            row.values.append(loaded)
        }
        guard layout.loadsAllFields else { return row }
        row.fields = try row.key.withView(loader.allFields(of:))
        if let payload = layout.schema.payloadField { row.fields.removeAll { $0.name == payload } }
        return row
    }

    private func value(_ origin: RowLayout.Origin, of document: Int, _ loader: some DocumentLoader) throws(SearchError)
        -> Value?
    {
        guard case .stored(let identifier) = origin else { return indexedValue(origin, of: document) }
        return try matcher.part.withKey(of: document, \.array).withView { (key) throws(SearchError) in
            try loader.value(at: identifier, of: key)
        }
    }

    private func indexedValue(_ origin: RowLayout.Origin, of document: Int) -> Value? {
        switch origin {
        case .key: return .text(matcher.part.withKey(of: document, \.array))
        case .score: return .number(scores?[document] ?? 0)
        case .distance(let vector):
            guard !matcher.distances[vector].isEmpty, !matcher.distances[vector][document].isNaN else { return nil }
            return .number(matcher.distances[vector][document])
        case .indexed(let field): return matcher.part.sortValue(of: field, in: document)
        case .stored, .computed: return nil
        }
    }

    /// Whether the document may precede the sorter's last row. It compares only the first sort key, which costs less
    /// than loading the whole row.
    func mayEnter(_ sorter: Sorter, _ document: Int, _ loader: some DocumentLoader) throws(SearchError) -> Bool {
        guard let last = sorter.last else { return true }
        let key = sorter.keys[0]
        let order = key.compare(try value(layout.origins[key.slot], of: document, loader), last.values[key.slot])
        guard order == 0, sorter.keys.count == 1 else { return order <= 0 }
        return matcher.part.withKey(of: document, \.array).precedes(last.key)
    }

    /// The matches that the sorter may keep, as far as the index can tell.
    ///
    /// If the sorter keeps at most `countMax` rows, only the best matches are returned. A larger set is not trimmed:
    /// loading it could take several slices, and a match must not be dropped in favour of one that is deleted before it
    /// is loaded.
    func contenders(among matches: DocumentSet, for sorter: Sorter, trimsTo countMax: Int) -> [Int] {
        let key = sorter.keys[0]
        let origin = layout.origins[key.slot]
        if case .stored = origin { return matches.numbers }
        let isDecisive = sorter.keys.count == 1
        let found = sorter.last.map { documents(among: matches, before: $0, by: key, isDecisive) } ?? matches.numbers
        guard isDecisive, found.count > sorter.countMax, sorter.countMax <= countMax else { return found }
        let part = matcher.part
        let ordered = found.map { (document: $0, value: indexedValue(origin, of: $0)) }.sortedInline { left, right in
            let order = key.compare(left.value, right.value)
            if order != 0 { return order < 0 }
            return part.withKey(of: left.document) { own in part.withKey(of: right.document) { own < $0 } }
        }
        return ordered.prefix(sorter.countMax).map(\.document)
    }

    /// The matches that may sort before the row `last`. Every match passes through here, so scores and distances are
    /// compared as plain numbers.
    private func documents(among matches: DocumentSet, before last: Row, by key: SortKey, _ isDecisive: Bool) -> [Int] {
        let origin = layout.origins[key.slot]
        let lastValue = last.values[key.slot]
        let tieBreaker = isDecisive ? last.key : nil
        switch (origin, lastValue) {
        case (.score, .number(let bound)) where !bound.isNaN:
            return select(matches, tieBreaker) { key.compare(scores?[$0] ?? 0, bound) }
        case (.distance(let vector), .number(let bound)) where !bound.isNaN && !matcher.distances[vector].isEmpty:
            let distances = matcher.distances[vector]
            return select(matches, tieBreaker) { distances[$0].isNaN ? 1 : key.compare(distances[$0], bound) }
        default: return select(matches, tieBreaker) { key.compare(indexedValue(origin, of: $0), lastValue) }
        }
    }

    /// The matches for which `order` is negative, and those for which it is zero unless their keys sort after
    /// `lastKey`.
    @inline(always)
    private func select(_ matches: DocumentSet, _ lastKey: [UInt8]?, order: (Int) -> Int) -> [Int] {
        let part = matcher.part
        var found: [Int] = []
        matches.forEach { document in
            let order = order(document)
            if order > 0 { return }
            if order == 0, let lastKey, part.withKey(of: document, { key in lastKey.withView { $0 < key } }) { return }
            found.append(document)
        }
        return found
    }
}
