/// The work of FT.SEARCH and FT.AGGREGATE, and the rows that a cursor keeps. The replies have the layouts of Redis.
import A2Base
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP
import A2Search
import Synchronization

final class QueryTask: IndexTask {
    private let run: QueryRun
    private let grant: MemoryGrant
    private let reading: RowReading
    private let user: [UInt8]
    /// The result is collected in `page` for a client, in `cursorRows` for a cursor, or in `findings` for another node.
    private var page: ResultPage?
    private var cursorRows: [Row] = []
    private var cursorBytes = 0
    private var findings = ByteBuffer()

    init(_ arguments: Arguments, aggregates: Bool, user: [UInt8], _ index: SearchIndex, _ setting: Setting)
        throws(CommandError)
    {
        let text = arguments[2].array
        let words = (setting.isPart ? [] : setting.node.queryDefaults) + arguments.dropFirst(3).words
        let plan = try searching { () throws(SearchError) in
            try aggregates
                ? QueryPlan(aggregate: text, words: words, index.schema)
                : QueryPlan(search: text, words: words, index.schema)
        }
        let memory = RequestMemory(setting.node)
        run = QueryRun(plan, onlyCollects: setting.isPart, bytesMax: memory.temporaryBytesMax)
        reading = RowReading(plan.layout, format: plan.hitFormat, index.schema, memory: memory)
        grant = MemoryGrant(on: setting.node)
        self.user = user
        super.init(index, setting)
    }

    override var passCount: Int { run.needsTermCounts ? 2 : 1 }

    override var deadlineMilliseconds: Int64 {
        run.plan.timeoutMilliseconds == 0 ? .max : setting.nowMilliseconds + Int64(run.plan.timeoutMilliseconds)
    }

    override func visit(_ slice: PartSlice, _ visit: PartitionVisit, pass: Int) throws(CommandError) -> Int {
        if pass < passCount - 1 {
            run.countTerms(in: slice)
            return slice.end
        }
        try grant.grow(to: run.workingBytes)
        let loader = PartitionLoader(visit: visit, reading: reading)
        do {
            return try run.search(slice, loader: loader) { awaitsColdValues(of: slice.keys(of: $0), visit) }
        } catch { throw .built(error.text) }
    }

    override func order(inPass pass: Int) -> PassOrder {
        pass == 1 && run.ranksPartitions ? .chosen(run.nextPartition()) : .ascending
    }

    override func end(partition: Int, pass: Int) {
        if pass == 0, run.ranksPartitions { run.endCounting(partition: partition) }
    }

    override func prepareReply() throws(CommandError) -> Bool {
        try grant.grow(to: run.workingBytes)
        guard let rows = try searching({ () throws(SearchError) in try run.takeRows() }) else { return true }
        if setting.isPart {
            for row in rows { row.write(to: &findings) }
        } else if run.plan.cursor != nil {
            cursorRows += rows
            cursorBytes = rows.reduce(cursorBytes) { $0 + $1.footprintBytes }
        } else if !rows.isEmpty {
            openPage().append(rows[...])
        }
        return false
    }

    /// Returns the page, creating it if necessary. Its total count is known as soon as the run has produced a row.
    private func openPage() -> ResultPage {
        let open =
            page
            ?? ResultPage(
                totalCount: run.totalCount, run.plan.layout, run.plan.hitFormat,
                protocolVersion: setting.protocolVersion)
        page = open
        return open
    }

    override func writeFindings(to bytes: inout ByteBuffer) throws(CommandError) {
        bytes.append(varint: run.matchCount)
        bytes.append(findings.view)
    }

    override func addFindings(from reader: inout ByteReader) throws(CommandError) {
        run.addFindings(from: &reader)
    }

    override func writeReply(to reply: inout ReplyWriter, randomWord: UInt64) throws(CommandError) {
        while try !prepareReply() {}
        guard let options = run.plan.cursor else { return openPage().write(to: &reply) }
        let cursor = QueryCursor(cursorRows, bytes: cursorBytes, of: run, options, index: index.name, user: user)
        // Every request is allowed a minimum of memory, so without this check open cursors could add up without limit.
        let clientBytes = setting.node.memory.clientBytes.load(ordering: .relaxed)
        let memory = RequestMemory(setting.node, countedBytes: clientBytes)
        guard cursorRows.count <= options.rowsPerRead || clientBytes + cursor.bytes <= memory.temporaryBytesMax else {
            throw memory.refusal
        }
        // The cursor id has about 52 bits, so that Lua and JavaScript represent it exactly.
        try cursor.reply(
            to: &reply, id: Int64(randomWord >> 12) + 1, setting.node, nowMilliseconds: setting.nowMilliseconds)
    }
}

extension Node {
    /// This node's default DIALECT and TIMEOUT, as query options that the client's options override. Other nodes get
    /// them with the query.
    var queryDefaults: [[UInt8]] {
        let settings = settings
        let dialect = settings.integer(.searchDefaultDialect)
        let timeout = settings.integer(.searchTimeout)
        let words = (dialect == 1 ? [] : ["DIALECT", "\(dialect)"]) + (timeout == 0 ? [] : ["TIMEOUT", "\(timeout)"])
        return words.map { Array($0.utf8) }
    }
}

extension SearchIndex {
    /// The text of FT.EXPLAIN.
    public func explanation(of arguments: Arguments, on node: Node) throws(CommandError) -> String {
        let words = node.queryDefaults + arguments.dropFirst(3).words
        return try searching { () throws(SearchError) in
            try QueryPlan(search: arguments[2].array, words: words, schema).explanation
        }
    }
}

/// Encodes the rows of one reply, in any number of slices.
private final class ResultPage {
    private let totalCount: Int
    private let layout: RowLayout
    /// Nil for an aggregation.
    private let format: QueryPlan.HitFormat?
    private let protocolVersion: UInt8
    private let elements = BulkList()

    init(totalCount: Int, _ layout: RowLayout, _ format: QueryPlan.HitFormat?, protocolVersion: UInt8) {
        self.totalCount = totalCount
        self.layout = layout
        self.format = format
        self.protocolVersion = protocolVersion
        if hasMaps { return }
        var head = ReplyWriter(capacity: 32)
        head.integer(totalCount)
        elements.append(encoded: head.buffer.view, count: 1)
    }

    private var hasMaps: Bool { protocolVersion == 3 }

    func write(to reply: inout ReplyWriter) {
        guard hasMaps else { return elements.write(to: &reply) }
        reply.map(5)
        reply.simple("attributes")
        reply.array(0)
        reply.simple("total_results")
        reply.integer(totalCount)
        reply.simple("format")
        reply.simple("STRING")
        reply.simple("results")
        elements.write(to: &reply)
        reply.simple("warning")
        reply.array(0)
    }

    func append(_ rows: ArraySlice<Row>) {
        var reply = ReplyWriter()
        reply.protocolVersion = protocolVersion
        let hasContent = format?.hasContent ?? true
        let slotCount = [format?.scoreSlot, format?.payloadSlot].count { $0 != nil }
        let partCount = slotCount + [format != nil, format?.hasSortKey == true, hasContent].count { $0 }
        for row in rows {
            if hasMaps { reply.map(partCount + 1) }
            if format != nil {
                if hasMaps { reply.simple("id") }
                reply.bulk(bytes: row.key)
            }
            if let slot = format?.scoreSlot {
                if hasMaps { reply.simple("score") }
                if case .number(let score) = row.values[slot] { reply.double(score) } else { reply.null() }
            }
            if let slot = format?.payloadSlot {
                if hasMaps { reply.simple("payload") }
                reply.bulk(bytes: row.values[slot]?.text)
            }
            if let format, format.hasSortKey {
                if hasMaps { reply.simple("sortkey") }
                reply.bulk(bytes: format.sortSlot.flatMap { row.values[$0]?.sortKeyText })
            }
            if hasContent {
                if hasMaps { reply.simple("extra_attributes") }
                writeContent(of: row, to: &reply)
            }
            if hasMaps {
                reply.simple("values")
                reply.array(0)
            }
        }
        elements.append(encoded: reply.buffer.view, count: rows.count * (hasMaps ? 1 : partCount))
    }

    private func writeContent(of row: Row, to reply: inout ReplyWriter) {
        let values = layout.named.compactMap { name, slot in row.values[slot].map { (name: name, value: $0) } }
        let fields = row.fields.filter { field in !values.contains { $0.name == field.name } }
        reply.map(values.count + fields.count)
        for (name, value) in values + fields.map({ ($0.name, Value.text($0.value)) }) {
            reply.bulk(bytes: name)
            value.write(to: &reply)
        }
    }
}

extension Value {
    /// The value as WITHSORTKEYS reports it: prefixed with "#" for a number, and with "$" otherwise.
    fileprivate var sortKeyText: [UInt8]? {
        if case .number = self { text.map { "#".utf8 + $0 } } else { text.map { "$".utf8 + $0 } }
    }

    fileprivate func write(to reply: inout ReplyWriter) {
        guard case .list(let values) = self else { return reply.bulk(bytes: text) }
        reply.array(values.count)
        for value in values { value.write(to: &reply) }
    }
}

// MARK: Cursors

/// The unread rows of an FT.AGGREGATE cursor. The aggregation has already finished, so the rows do not change. A thread
/// takes the cursor before using it, so no lock is needed.
public final class QueryCursor: StoredCursor, @unchecked Sendable {
    private var unread: ArraySlice<Row>
    private let totalCount: Int
    private let layout: RowLayout
    public var rowsPerRead: Int
    public let index: [UInt8]
    public let user: [UInt8]

    init(_ rows: [Row], bytes: Int, of run: QueryRun, _ options: QueryPlan.CursorOptions, index: [UInt8], user: [UInt8])
    {
        unread = rows[...]
        totalCount = run.totalCount
        layout = run.plan.layout
        rowsPerRead = options.rowsPerRead
        self.index = index
        self.user = user
        super.init(bytes: bytes, idleMillisecondsMax: Int64(options.idleMillisecondsMax))
    }

    /// Writes the next rows, and stores the cursor if it has more.
    public func reply(to reply: inout ReplyWriter, id: Int64, _ node: Node, nowMilliseconds: Int64) throws(CommandError)
    {
        let next = ResultPage(totalCount: totalCount, layout, nil, protocolVersion: reply.protocolVersion)
        if !unread.isEmpty { next.append(unread.prefix(rowsPerRead)) }
        unread = unread.dropFirst(rowsPerRead)
        let hasMore = !unread.isEmpty
        if hasMore, !node.indexes.store(self, as: id, nowMilliseconds: nowMilliseconds, node.memory) {
            throw .built("ERR this node has \(IndexRegistry.cursorCountMax) open cursors already")
        }
        reply.array(2)
        next.write(to: &reply)
        reply.integer(hasMore ? id : 0)
    }
}
