/// Runs the task of an `IndexCall` on the partitions of this node, or on one strong keyspace.
import A2Base
import A2Keyspace
import A2NodeState
import A2RESP
import A2Search

/// The work of one command on the parts of an index.
class IndexTask {
    struct Setting {
        let node: Node
        /// The task is one part of a distributed command: it replies to the client's node, which merges all nodes'
        /// replies.
        let isPart: Bool
        let protocolVersion: UInt8
        let nowMilliseconds: Int64
    }

    enum Kind {
        case census, drop, tagValues, spelling
        case query(aggregates: Bool)

        init(_ command: Command.Reference) {
            self =
                switch ByteView(command.pointee.name) {
                case ByteView("FT.INFO"): .census
                case ByteView("FT.TAGVALS"): .tagValues
                case ByteView("FT.SPELLCHECK"): .spelling
                case ByteView("FT.DROPINDEX"): .drop
                case let name: .query(aggregates: name == ByteView("FT.AGGREGATE"))
                }
        }
    }

    enum PassOrder {
        case ascending
        /// The partition to visit next; nil ends the pass.
        case chosen(Int?)
    }

    let index: SearchIndex
    let setting: Setting
    fileprivate var wantedValues: ColdRequest?
    /// The task has waited for the tier once, so the next visit loads its documents even if they were spilled again.
    fileprivate var hasWaited = false

    init(_ index: SearchIndex, _ setting: Setting) {
        self.index = index
        self.setting = setting
    }

    static func make(
        _ command: Command.Reference, _ arguments: Arguments, _ session: borrowing Session, index: SearchIndex?,
        setting: Setting
    ) throws(CommandError) -> IndexTask {
        let kind = Kind(command)
        guard let index else {
            if setting.isPart { throw .indexHasChanged }
            // Libraries test for an index by these texts.
            switch kind {
            case .census: throw .fixed("Unknown index name")
            case .drop, .tagValues, .spelling: throw .fixed("Unknown Index name")
            case .query: throw .noIndex(arguments[1])
            }
        }
        try index.requireAccess(by: session, command, arguments)
        return switch kind {
        case .census: CensusTask(index, setting)
        case .drop: try DropTask(arguments, index, setting)
        case .tagValues: try TagValuesTask(field: arguments[2], index, setting)
        case .spelling: try SpellingTask(command, arguments: arguments, session: session, index, setting)
        case .query(let aggregates):
            try QueryTask(arguments, aggregates: aggregates, user: session.user.name, index, setting)
        }
    }

    /// How many passes the task makes over the parts of the index.
    var passCount: Int { 1 }
    var deadlineMilliseconds: Int64 { .max }
    var removesDefinition: Bool { false }

    /// Processes a slice of an index part that is already up to date. Returns the position at which the pass continues.
    func visit(_ slice: PartSlice, _ visit: PartitionVisit, pass: Int) throws(CommandError) -> Int { slice.end }

    /// The order in which a pass after the first visits the partitions. Called before each partition.
    func order(inPass pass: Int) -> PassOrder { .ascending }

    /// Called when the pass has seen all index parts of this partition.
    func end(partition: Int, pass: Int) {}

    /// Requests those of the documents that are cold, in `wantedValues`. Returns true if the visit must end, and be
    /// repeated once the tier has read them.
    final func awaitsColdValues(of keys: @autoclosure () -> [[UInt8]], _ visit: PartitionVisit) -> Bool {
        guard !hasWaited, visit.storeForReadingAhead != nil else { return false }
        var request = ColdRequest(bytesMax: RequestMemory.bytesMin)
        for key in keys() { key.withView { visit.addDocument($0, of: index, to: &request) } }
        if request.isEmpty { return false }
        wantedValues = request
        return true
    }

    /// One slice of the work that follows the last pass. Returns whether it is done.
    func prepareReply() throws(CommandError) -> Bool { true }

    func writeFindings(to bytes: inout ByteBuffer) throws(CommandError) {}

    /// Reads what `writeFindings` has written on another node.
    func addFindings(from reader: inout ByteReader) throws(CommandError) {}

    /// Writes the reply to the client. If it throws, it must have written nothing.
    func writeReply(to reply: inout ReplyWriter, randomWord: UInt64) throws(CommandError) { reply.ok() }

    /// Adds the findings in another node's bulk reply. They begin with the fingerprint of the index definition, which
    /// determines their format; a different fingerprint is an error.
    final func addFindings(inReply reply: ByteView) throws(CommandError) {
        guard let end = reply.firstIndex(of: 10), end + 3 <= reply.count else { throw .indexHasChanged }
        var reader = ByteReader(reply.slice(end + 1, reply.count - end - 3))
        guard reader.littleEndian(UInt32.self) == index.fingerprint else { throw .indexHasChanged }
        try addFindings(from: &reader)
        guard reader.isValid, reader.isAtEnd else { throw .built(SearchError.unexpectedFindings.text) }
    }
}

extension CommandError {
    public static func noIndex(_ name: ByteView) -> CommandError { .quoting("", name, ": no such index") }
}

/// The handler of every command whose reach is an index.
@Sendable
public func walkIndex(_ call: inout Invocation) throws(CommandError) {
    let task: IndexTask
    if call.partitions.isSingle || call.session.spread.scope != nil {
        let index = SearchIndex.reading(call.arguments[1], known: call.node.indexes.contents)
        let setting = IndexTask.Setting(
            node: call.node, isPart: true, protocolVersion: call.reply.protocolVersion,
            nowMilliseconds: call.nowMilliseconds)
        task = try IndexTask.make(call.command, call.arguments, call.session, index: index, setting: setting)
    } else {
        task = try IndexCall(
            call.command, call.arguments, call.session, protocolVersion: call.reply.protocolVersion, on: call.node,
            nowMilliseconds: call.nowMilliseconds
        ).task
        for reply in call.session.strong.gathered ?? [] { try reply.withView(task.addFindings(inReply:)) }
    }
    let walk = IndexWalk(task, removesDefinition: task.removesDefinition && !call.partitions.isSingle)
    walk.isVisible = call.withoutHiddenKeys(nil).map { keys in { keys.contains($0) } }
    call.effect = .walk(walk.limited(to: call.scopedPartitions))
}

final class IndexWalk: Walk {
    private let task: IndexTask
    private let removesDefinition: Bool
    private let passCount: Int
    private let deadlineMilliseconds: Int64
    /// Tests whether clients may see a key. Nil unless a conversion has left hidden CRDT keys behind.
    var isVisible: ((ByteView) -> Bool)?
    /// The current pass. After the last one, only the reply and any change of the definition remain.
    private var pass = 0
    /// The pass has seen this partition's documents before this position.
    private var position = 0
    /// The index that the latest slice has left unfinished, and its `DerivedIndex.writeCount` then.
    private var unfinished: (index: PartitionIndex, writeCount: Int)?
    private var failure: CommandError?

    init(_ task: IndexTask, removesDefinition: Bool) {
        self.task = task
        self.removesDefinition = removesDefinition
        passCount = task.passCount
        deadlineMilliseconds = task.deadlineMilliseconds
    }

    /// Only prepares the reply, from the findings of other nodes.
    convenience init(concluding task: IndexTask, findings: [ByteView]) {
        self.init(task, removesDefinition: false)
        pass = passCount
        do { for reply in findings { try task.addFindings(inReply: reply) } } catch {
            failure = error
            partition = nil
        }
    }

    override func visit(_ visit: inout PartitionVisit) {
        do {
            guard pass < passCount else { return try conclude(visit) }
            try step(visit)
        } catch {
            failure = error
            partition = nil
            return
        }
        guard position == IndexPart.allPositions.upperBound, let ended = partition else { return }
        position = 0
        task.end(partition: ended, pass: pass)
        turnToPartition(from: ended + 1)
        while partition == nil, pass < passCount {
            pass += 1
            turnToPartition(from: 0)
        }
    }

    private func turnToPartition(from first: Int) {
        if case .chosen(let next) = task.order(inPass: pass) { partition = next } else { move(to: first) }
    }

    private func step(_ visit: PartitionVisit) throws(CommandError) {
        guard visit.hasData else { throw .indexHasChanged }
        guard visit.nowMilliseconds <= deadlineMilliseconds else { throw .fixed("Timeout limit was reached") }
        if task.index.memory.isAbandoned { throw lackOfMemory }
        let index = visit.index(for: task.index)
        // Keys written since the last slice are indexed on top of its budget, or writers could keep the query from
        // ending.
        let keysMin = unfinished.take().map { $0.index === index ? index.writeCount - $0.writeCount : 0 } ?? 0
        visit.markDraftedKeysDirty()
        // Inside a draft, refresh without a step limit, because every slice would find the draft's keys dirty again.
        var stepsLeft = visit.isInDraft ? .max : visit.bucketsMax
        guard index.refresh(visit, keysMin: keysMin, stepsLeft: &stepsLeft, on: task.setting.node) else {
            if index.lacksMemory { throw lackOfMemory }
            unfinished = (index, index.writeCount)
            wantedValues = index.readAhead?.fetch.request
            return
        }
        let slice = PartSlice(index.part(at: position), from: position, where: isVisible)
        position = try task.visit(slice, visit, pass: pass)
        wantedValues = task.wantedValues.take()
        task.hasWaited = wantedValues != nil
    }

    private var lackOfMemory: CommandError {
        let node = task.setting.node
        return .built(
            task.index.shortageText(on: node).map { "OOM node \(node.id) has no memory for this index: \($0)" }
                ?? "OOM node \(node.id) has to free memory before it can bring this index up to date; try again")
    }

    private func conclude(_ visit: PartitionVisit) throws(CommandError) {
        guard try task.prepareReply() else { return }
        if removesDefinition, partition != StoredIndexes.partition {
            partition = StoredIndexes.partition
            return
        }
        if removesDefinition { visit.storedIndexes(task.setting.node).remove { $0 == task.index.name } }
        partition = nil
    }

    override func finish(_ call: inout Invocation) {
        do throws(CommandError) {
            if let failure { throw failure }
            guard task.setting.isPart else {
                return try task.writeReply(to: &call.reply, randomWord: call.randomWord())
            }
            var findings = ByteBuffer()
            findings.append(littleEndian: task.index.fingerprint)
            try task.writeFindings(to: &findings)
            call.reply.bulk(findings.view)
        } catch {
            error.text.withView { call.reply.error($0) }
        }
    }
}

extension PartitionVisit {
    /// The partition must be `StoredIndexes.partition`.
    public func storedIndexes(_ node: Node) -> StoredIndexes {
        StoredIndexes(node.indexes, hash: key(IndexRegistry.key, database: StoredUsers.database))
    }
}
