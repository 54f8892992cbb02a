/// Random queries find what a plain scan finds, and damaged queries, expressions and definitions stop nothing.
import A2Base
import A2Execution
import A2TestSupport
import Testing

private struct PlainDocument {
    let key: String
    let words: [String]
    let tags: [String]
    let number: Int?
    let vector: [Float]
}

/// A query in dialect 2, and the same as a predicate.
private struct PlainQuery {
    let text: String
    let matches: (PlainDocument) -> Bool

    /// None is the stem of another.
    static let words = ["ant", "anx", "bee", "cow", "elk", "owl"]
    static let tags = ["a", "ab", "b", "c"]

    static func random(_ random: inout SeededRandom, depth: Int = 0) -> PlainQuery {
        let word = random.pick(words)
        let other = random.pick(words)
        let tag = random.pick(tags)
        let low = random.below(20)
        switch random.below(depth < 3 ? 12 : 7) {
        case 0: return PlainQuery(text: word) { $0.words.contains(word) }
        case 1:
            return PlainQuery(text: "\"\(word) \(other)\"") { $0.words.firstRange(of: [word, other]) != nil }
        case 2: return PlainQuery(text: "\(word.prefix(2))*") { $0.words.contains { $0.hasPrefix(word.prefix(2)) } }
        case 3: return PlainQuery(text: "@g:{\(tag) | c}") { $0.tags.contains(tag) || $0.tags.contains("c") }
        case 4:
            return PlainQuery(text: "@n:[(\(low) \(low + 6)]") { $0.number.map((low + 1...low + 6).contains) ?? false }
        case 5: return PlainQuery(text: "ismissing(@n)") { $0.number == nil }
        case 6:
            return PlainQuery(text: "(\(word) \(other))=>{$slop: 1; $inorder: true}") { document in
                document.words.indices.contains {
                    document.words[$0] == word && document.words[($0 + 1)...].prefix(2).contains(other)
                }
            }
        case let kind:
            let left = Self.random(&random, depth: depth + 1)
            let right = Self.random(&random, depth: depth + 1)
            if kind == 7 { return PlainQuery(text: "-(\(left.text))") { !left.matches($0) } }
            if kind < 10 {
                return PlainQuery(text: "(\(left.text) \(right.text))") { left.matches($0) && right.matches($0) }
            }
            return PlainQuery(text: "(\(left.text) | \(right.text))") { left.matches($0) || right.matches($0) }
        }
    }
}

@Suite(.longRunning) struct QueryFuzzTests {
    private let harness = NodeHarness(databaseCount: Limits.storedDatabases)
    private static let schema =
        "SCHEMA t TEXT SORTABLE g TAG INDEXEMPTY n NUMERIC INDEXMISSING l GEO v VECTOR HNSW 6 TYPE FLOAT32 DIM 19 DISTANCE_METRIC L2"

    init() {
        harness.walkBucketsMax = 256
        #expect(harness.line("FT.CREATE i " + Self.schema) == "+OK")
    }

    /// Whole numbers, so that distances are exact.
    private func vector(_ random: inout SeededRandom) -> [Float] { (0..<19).map { _ in Float(random.below(9)) } }

    private func write(key: String, _ random: inout SeededRandom) -> PlainDocument {
        let document = PlainDocument(
            key: key, words: (0..<random.below(6)).map { _ in random.pick(PlainQuery.words) },
            tags: (0..<random.below(3)).map { _ in random.pick(PlainQuery.tags) },
            number: random.below(5) == 0 ? nil : random.below(24), vector: vector(&random))
        _ = harness("DEL", key)
        let fields = [
            "t", document.words.joined(separator: " "), "g", document.tags.joined(separator: ","), "l", "1,2",
        ]
        let words = ["HSET", key] + fields + (document.number.map { ["n", "\($0)"] } ?? []) + ["v"]
        _ = harness.run(words.map { Array($0.utf8) } + [document.vector.withUnsafeBytes(Array.init)])
        return document
    }

    /// Runs the command with PARAMS appended, of which the last one is `vector`.
    private func run(_ words: [[UInt8]], vector: [Float]) -> [UInt8] {
        harness.run(words + Transcript.words(of: "PARAMS 4 p ant b") + [vector.withUnsafeBytes(Array.init)])
    }

    @Test("Pages and nearest neighbours equal those of a plain scan", arguments: Search.seeds(count: 2, from: 1))
    func plainScan(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        // In partitions with more documents than a page, and than a word of a bitmap.
        var documents = (0..<210).map { write(key: "{\($0 % 3)}\($0)", &random) }
        for _ in 0..<40 {
            for _ in 0..<8 {
                let changed = random.below(documents.count)
                documents[changed] = write(key: documents[changed].key, &random)
            }
            let query = PlainQuery.random(&random)
            let target = vector(&random)
            let isNearest = random.below(3) == 0
            func rank(_ document: PlainDocument) -> Float {
                guard isNearest else { return document.number.map { -Float($0) } ?? .infinity }
                return zip(document.vector, target).reduce(0) { $0 + ($1.0 - $1.1) * ($1.0 - $1.1) }
            }
            let sorted = documents.filter(query.matches).map { (rank($0), $0.key) }.sorted(by: <).map { $0.1 }
            let expected = isNearest ? Array(sorted.prefix(9)) : sorted
            let text = isNearest ? "(\(query.text))=>[KNN 9 @v $b]" : query.text
            let options = "NOCONTENT DIALECT 2 LIMIT 2 10" + (isNearest ? "" : " SORTBY n DESC")
            let reply = run(
                ["FT.SEARCH", "i", text].map { Array($0.utf8) } + Transcript.words(of: options), vector: target)
            let shown = Transcript.shown(reply).split(separator: "|").dropFirst().filter { !$0.hasPrefix("$") }
            try #require(
                shown.map(String.init) == [":\(expected.count)"] + expected.dropFirst(2).prefix(10),
                "seed \(seed): \(text)")
        }
    }

    private static let queries = [
        "ant -(bee | \"cow elk\") ~%owl%", "@t|g:(an* *lk w'?o*') @g:{a\\ b | \"\" | $p* | *b*}",
        "ismissing(@n) | @n>=-1.5",
        "@n:[(1 +inf] @l:[1 2 3 km] $p", "(ant bee)=>{$weight: 2; $slop: 1; $inorder: true}",
        "(*)=>[KNN 3 @v $b EF_RUNTIME 5 AS d]=>{$batch_size: 2}", "@v:[VECTOR_RANGE 99 $b]=>{$yield_distance_as: d}",
    ]
    private static let expressions = [
        "(@n + 1.5e-3) * -2 ^ 0.5 % 3 / 0", "!exists(@n) || lower(@t) >= 'a\\'' && NULL != \"b\"",
        "startswith(upper(@g), strlen(@__key)) + log(ceil(@__score))",
    ]
    private static let pieces = [
        "(", ")", "[", "]", "{", "}", "\"", "'", "\\", "@", "$", "*", "%", "|", "-", "~", ":", ";", "=>", " ", "0", "é",
        "1e308", "9223372036854775807", "inf", "nan", "$b", "@v", "@n", "w'",
    ]

    @Test("Any query and any expression gets a reply")
    func damagedQueries() throws {
        var filler = SeededRandom(seed: 1)
        for number in 0..<6 { _ = write(key: "{a}\(number)", &filler) }
        let target = vector(&filler)
        try TextFuzzer.run("queries", rounds: 250) { random, _ in
            let isQuery = random.below(3) > 0
            let sample = Array(random.pick(isQuery ? Self.queries : Self.expressions).utf8)
            let text = TextFuzzer.damaged(sample, with: Self.pieces, &random)
            let steps = "AS x GROUPBY 1 @x REDUCE MAX 1 @x REDUCE TOLIST 1 @t AS y APPLY @y==@x AS z SORTBY 2 @x @y"
            let words =
                isQuery
                ? Transcript.words(of: "FT.SEARCH i") + [text]
                    + Transcript.words(of: "WITHSCORES DIALECT \(min(1 + random.below(4), 2))")
                : Transcript.words(of: "FT.AGGREGATE i * ADDSCORES FILTER exists(@n) APPLY") + [text]
                    + Transcript.words(of: steps)
            return run(words, vector: target).first == UInt8(ascii: "*")
        }
    }

    @Test("Any definition gets a reply, and one that is accepted can be searched")
    func damagedDefinitions() throws {
        var filler = SeededRandom(seed: 1)
        _ = write(key: "d", &filler)
        let sample = Array(("FT.CREATE j SCORE 1 STOPWORDS 1 ant LANGUAGE german " + Self.schema).utf8)
        try TextFuzzer.run("definitions", rounds: 40) { random, label in
            let text = sample[..<12] + TextFuzzer.damaged(Array(sample[12...]), with: Self.pieces, &random)
            guard harness.run(text.split(separator: 32).map(Array.init)).first == UInt8(ascii: "+") else {
                return false
            }
            try #require(harness.line("FT.SEARCH j bee|*").hasPrefix("*"), "\(label)")
            _ = harness("FT.DROPINDEX", "j")
            // Upkeep frees each partition's part of the dropped index.
            harness.nowMilliseconds += 10_000
            for partition in 0..<Slots.partitionCount { _ = harness.executor.maintain(partition, bucketsMax: 1) }
            return true
        }
    }
}
