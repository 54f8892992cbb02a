/// The work of FT.SPELLCHECK. Each word of the query has a pass of its own, so that a slice scans a part's words only once.
import A2Base
import A2NodeState
import A2RESP
import A2Search

final class SpellingTask: IndexTask {
    private typealias Suggestion = (word: [UInt8], documentCount: Int)

    private let check: SpellCheck
    private let memory: RequestMemory
    private var included: [Set<[UInt8]>] = []
    private var excluded: [Set<[UInt8]>] = []
    private var documentCount = 0
    /// For each word of the query, how many documents have the words that are near it.
    private var counts: [[[UInt8]: Int]]
    private var footprintBytes = 0
    /// The suggestions for each query word that `prepareReply` has processed; nil for a correctly spelled word.
    private var suggestions: [[Suggestion]?] = []

    init(
        _ command: Command.Reference, arguments: Arguments, session: borrowing Session, _ index: SearchIndex,
        _ setting: Setting
    ) throws(CommandError) {
        let words = (setting.isPart ? [] : setting.node.queryDefaults) + arguments.dropFirst(3).words
        check = try searching { () throws(SearchError) in
            try SpellCheck(arguments[2].array, arguments: words, index.schema)
        }
        memory = RequestMemory(setting.node)
        counts = check.words.map { _ in [:] }
        super.init(index, setting)
        // Only the client's node uses the dictionaries.
        if setting.isPart { return }
        let known = setting.node.indexes.contents.dictionaries
        for name in check.included + check.excluded {
            try name.withView { (view) throws(CommandError) in
                try session.requireAccess(toDictionary: view, command, arguments)
                if known[name] == nil { throw .quoting("Dict does not exist: ", view, "") }
            }
        }
        included = Set(check.included).compactMap { known[$0] }
        excluded = Set(check.excluded).compactMap { known[$0] }
    }

    override var passCount: Int { max(check.words.count, 1) }

    override var deadlineMilliseconds: Int64 {
        check.timeoutMilliseconds == 0 ? .max : setting.nowMilliseconds + Int64(check.timeoutMilliseconds)
    }

    private func add(_ count: Int, to near: [UInt8], forWord word: Int) {
        if counts[word][near] == nil { footprintBytes += near.count + 96 }
        counts[word][near, default: 0] += count
    }

    override func visit(_ slice: PartSlice, _ visit: PartitionVisit, pass: Int) throws(CommandError) -> Int {
        if check.words.isEmpty { return slice.end }
        if pass == 0 { documentCount += slice.documentCount }
        let word = check.words[pass]
        // A word that some document has needs no suggestions.
        if counts[pass][word.text] == nil { slice.forEachWord(near: word) { add($1, to: $0.array, forWord: pass) } }
        if footprintBytes > memory.temporaryBytesMax { throw memory.refusal }
        return slice.end
    }

    override func writeFindings(to bytes: inout ByteBuffer) throws(CommandError) {
        bytes.append(varint: documentCount)
        for near in counts {
            let words = near.keys.sorted { $0.lexicographicallyPrecedes($1) }
            bytes.append(words: words)
            for word in words { bytes.append(varint: near[word] ?? 0) }
        }
    }

    override func addFindings(from reader: inout ByteReader) throws(CommandError) {
        documentCount += Int(min(reader.varint(), 1 << 32))
        for word in counts.indices {
            for near in reader.words() { add(Int(min(reader.varint(), 1 << 32)), to: near, forWord: word) }
        }
    }

    override func prepareReply() throws(CommandError) -> Bool {
        guard !setting.isPart, suggestions.count < counts.count else { return true }
        let word = check.words[suggestions.count]
        var near = counts[suggestions.count]
        guard near[word.text] == nil, !excluded.contains(where: { $0.contains(word.text) }) else {
            suggestions.append(nil)
            return false
        }
        for known in included.joined() where word.isNear(known) { near[known, default: 0] += 0 }
        suggestions.append(
            near.map { (word: $0.key, documentCount: $0.value) }.sortedInline { left, right in
                left.documentCount == right.documentCount
                    ? left.word.lexicographicallyPrecedes(right.word) : left.documentCount > right.documentCount
            })
        return false
    }

    override func writeReply(to reply: inout ReplyWriter, randomWord: UInt64) throws(CommandError) {
        while try !prepareReply() {}
        let hasMaps = setting.protocolVersion == 3
        let count = suggestions.count { $0 != nil }
        if hasMaps {
            reply.map(1)
            reply.bulk("results")
        }
        if hasMaps { reply.map(count) } else { reply.array(count) }
        for case (let word, let near?) in zip(check.words, suggestions) {
            if !hasMaps {
                reply.array(3)
                reply.bulk("TERM")
            }
            reply.bulk(bytes: word.text)
            reply.array(near.count)
            for suggestion in near {
                // RESP2 has the score before the word.
                reply.map(1)
                if hasMaps { reply.bulk(bytes: suggestion.word) }
                reply.double(Double(suggestion.documentCount) / Double(max(documentCount, 1)))
                if !hasMaps { reply.bulk(bytes: suggestion.word) }
            }
        }
    }
}
