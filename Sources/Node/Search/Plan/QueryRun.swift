/// One execution of a plan over any number of parts.
///
/// Where other nodes hold some of the parts, each has a run that only collects rows, and sends them as its *findings*.
/// The run of the client's node passes all rows through the steps.
import A2Base

/// Reads the documents of the partition whose part is being searched.
public protocol DocumentLoader {
    /// `identifier` is a position in `RowLayout.identifiers`.
    func value(at identifier: Int, of key: ByteView) throws(SearchError) -> Value?
    func allFields(of key: ByteView) throws(SearchError) -> [(name: [UInt8], value: [UInt8])]
}

public struct QueryRun {
    public let plan: QueryPlan
    private var statistics: TermStatistics
    private var pipeline: Pipeline
    private var matchCount = 0
    /// Otherwise every score is zero.
    private let computesScores: Bool

    public init(_ plan: QueryPlan, onlyCollects: Bool, bytesMax: Int) {
        self.plan = plan
        computesScores = plan.hasScores && plan.query.root.canScore
        statistics = TermStatistics(for: plan.query)
        var steps = plan.steps
        if onlyCollects {
            // Any of the rows up to the end of the first page may be on that page.
            steps =
                if case .arrange(let keys, let page) = steps.first { [.arrange(keys, 0..<page.upperBound)] } else { [] }
        }
        pipeline = Pipeline(steps, bytesMax: bytesMax)
    }

    /// Whether `countTerms` has to see every part before `search` sees the first.
    public var needsTermCounts: Bool {
        computesScores && !plan.query.terms.isEmpty && pipeline.firstSorter?.countMax != 0
    }

    public mutating func countTerms(in part: IndexPart, isVisible: ((ByteView) -> Bool)?) {
        statistics.add(part.documents(where: isVisible), of: part, for: plan.query)
    }

    public mutating func search(_ part: IndexPart, isVisible: ((ByteView) -> Bool)?, loader: some DocumentLoader)
        throws(SearchError)
    {
        let documents = part.documents(where: isVisible)
        if documents.isEmpty { return }
        var matcher = Matcher(part, plan.query)
        let matches = matcher.matches(among: documents)
        matchCount += matches.count
        if matches.isEmpty || pipeline.firstSorter?.countMax == 0 { return }
        let scores = computesScores ? Scores(of: matches, &matcher, plan.scorer, statistics) : nil
        let source = RowSource(layout: plan.layout, matcher: matcher, scores: scores, loader: loader)
        guard let sorter = pipeline.firstSorter else {
            return try matches.forEach { (document) throws(SearchError) in try pipeline.add(source.row(of: document)) }
        }
        for document in try source.contenders(among: matches, for: sorter) {
            try pipeline.add(source.row(of: document))
        }
    }

    /// The rows of the reply, and how many there would be without its LIMIT.
    public mutating func takeResult() throws(SearchError) -> (rows: [Row], totalCount: Int) {
        let rows = try pipeline.takeResult()
        // KNN sorts and pages before any step of the client's, and the matches that it drops are no results.
        return (rows, pipeline.totalCount(matchCount: matchCount, skippedStages: plan.query.nearest == nil ? 0 : 2))
    }

    public mutating func writeFindings(to bytes: inout ByteBuffer) throws(SearchError) {
        bytes.append(varint: matchCount)
        for row in try pipeline.takeResult() { row.write(to: &bytes) }
    }

    /// Reads to the end, or until the reader fails.
    public mutating func addFindings(from reader: inout ByteReader) throws(SearchError) {
        matchCount += Int(min(reader.varint(), UInt64(WordReader.integerMax)))
        while reader.isValid, !reader.isAtEnd {
            let row = Row(reading: &reader, slotCount: plan.layout.origins.count)
            if reader.isValid { try pipeline.add(row) }
        }
    }
}

/// Makes the rows of one part's matches.
private struct RowSource<Loader: DocumentLoader> {
    let layout: RowLayout
    let matcher: Matcher
    let scores: Scores?
    let loader: Loader

    func row(of document: Int) throws(SearchError) -> Row {
        var row = Row(key: matcher.part.withKey(of: document, \.array), values: [])
        row.values.reserveCapacity(layout.origins.count)
        for origin in layout.origins { row.values.append(try value(origin, of: document)) }
        if layout.loadsAllFields { row.fields = try row.key.withView(loader.allFields(of:)) }
        return row
    }

    private func value(_ origin: RowLayout.Origin, of document: Int) throws(SearchError) -> Value? {
        switch origin {
        case .key: return .text(matcher.part.withKey(of: document, \.array))
        case .score: return .number(scores?[document] ?? 0)
        case .distance(let vector):
            guard !matcher.distances[vector].isEmpty, !matcher.distances[vector][document].isNaN else { return nil }
            return .number(matcher.distances[vector][document])
        case .indexed(let field): return matcher.part.sortValue(of: field, in: document)
        case .stored(let identifier):
            return try matcher.part.withKey(of: document, \.array).withView { (key) throws(SearchError) in
                try loader.value(at: identifier, of: key)
            }
        case .computed: return nil
        }
    }

    /// The matches that the sorter may keep, judged by its first key. The others are never loaded.
    func contenders(among matches: DocumentSet, for sorter: Sorter) throws(SearchError) -> [Int] {
        let key = sorter.keys[0]
        let origin = layout.origins[key.slot]
        let isDecisive = sorter.keys.count == 1
        let last = sorter.last
        let lastValue = last?.values[key.slot]
        let lastKey = last?.key ?? []
        var found: [(document: Int, value: Value?)] = []
        try matches.forEach { (document) throws(SearchError) in
            let value = try value(origin, of: document)
            let order = last == nil ? -1 : key.compare(value, lastValue)
            if order > 0 { return }
            if order == 0, isDecisive, matcher.part.withKey(of: document, { own in lastKey.withView { $0 < own } }) {
                return
            }
            found.append((document, value))
        }
        guard isDecisive, found.count > sorter.countMax else { return found.map(\.document) }
        found.sort { left, right in
            let order = key.compare(left.value, right.value)
            if order != 0 { return order < 0 }
            return matcher.part.withKey(of: left.document) { own in
                matcher.part.withKey(of: right.document) { own < $0 }
            }
        }
        return found.prefix(sorter.countMax).map(\.document)
    }
}
