/// Runs the task of an `IndexCall` on the partitions of this node, or on one strong keyspace.
import A2Base
import A2Keyspace
import A2NodeState
import A2RESP

/// The work of one command on the parts of an index.
class IndexTask {
    struct Setting {
        let node: Node
        /// The reply goes to the client's node, which adds those of other nodes.
        let isPart: Bool
        let nowMilliseconds: Int64
    }

    let index: SearchIndex
    let setting: Setting
    /// Nil unless a conversion has left CRDT keys that no client may see.
    var isVisible: ((ByteView) -> Bool)?

    init(_ index: SearchIndex, _ setting: Setting) {
        self.index = index
        self.setting = setting
    }

    static func make(
        _ command: Command.Reference, _ arguments: Arguments, _ session: borrowing Session, index: SearchIndex?,
        setting: Setting
    ) throws(CommandError) -> IndexTask {
        let isInfo = ByteView(command.pointee.name) == ByteView("FT.INFO")
        let drops = command.pointee.flags.mayWrite
        guard let index else {
            if setting.isPart { throw .indexHasChanged }
            // Libraries test for an index by these texts.
            throw isInfo ? .fixed("Unknown index name") : drops ? .fixed("Unknown Index name") : .noIndex(arguments[1])
        }
        let use: KeyUse = drops && IndexCall.needsDocuments(command, arguments) ? .both : .read
        guard index.isAllowed(use, to: session, command, arguments) else { throw .indexDenied }
        if isInfo { return CensusTask(index, setting) }
        if drops { return try DropTask(arguments, index, setting) }
        let aggregates = ByteView(command.pointee.name) == ByteView("FT.AGGREGATE")
        return try QueryTask(arguments, aggregates: aggregates, user: session.user.name, index, setting)
    }

    /// How often the task has to see each part.
    var passCount: Int { 1 }
    var deadlineMilliseconds: Int64 { .max }
    var removesDefinition: Bool { false }

    /// The part is up to date. Returns false to be called again for it.
    func visit(_ part: PartitionIndex, _ visit: PartitionVisit, pass: Int) throws(CommandError) -> Bool { true }

    func writeFindings(to bytes: inout ByteBuffer) throws(CommandError) {}

    /// Reads what `writeFindings` has written on another node.
    func addFindings(from reader: inout ByteReader) throws(CommandError) {}

    /// Writes nothing if it fails.
    func writeReply(to reply: inout ReplyWriter, randomWord: UInt64) throws(CommandError) { reply.ok() }

    /// Findings begin with it, because their form follows from the definition.
    fileprivate var fingerprint: UInt32 { index.bytes.withView { crc32c($0) } }

    final func addFindings(inReply reply: ByteView) throws(CommandError) {
        guard let end = reply.firstIndex(of: 10), end + 3 <= reply.count else { throw .indexHasChanged }
        var reader = ByteReader(reply.slice(end + 1, reply.count - end - 3))
        guard reader.littleEndian(UInt32.self) == fingerprint else { throw .indexHasChanged }
        try addFindings(from: &reader)
        guard reader.isValid, reader.isAtEnd else {
            throw .fixed("ERR The node that holds this data sent an unexpected reply")
        }
    }
}

extension CommandError {
    static func noIndex(_ name: ByteView) -> CommandError { .quoting("", name, ": no such index") }
}

/// The handler of every command whose reach is an index.
@Sendable
func walkIndex(_ call: inout Invocation) throws(CommandError) {
    let task: IndexTask
    if call.partitions.isSingle || call.session.spread.scope != nil {
        let index = SearchIndex.reading(call.arguments[1], known: call.node.cluster.indexes.contents)
        let setting = IndexTask.Setting(node: call.node, isPart: true, nowMilliseconds: call.nowMilliseconds)
        task = try IndexTask.make(call.command, call.arguments, call.session, index: index, setting: setting)
    } else {
        task = try IndexCall(
            call.command, call.arguments, call.session, protocolVersion: call.reply.protocolVersion, on: call.node,
            nowMilliseconds: call.nowMilliseconds
        ).task
        for reply in call.session.strong.gathered ?? [] { try reply.withView(task.addFindings(inReply:)) }
    }
    task.isVisible = call.withoutHiddenKeys(nil).map { keys in { keys.contains($0) } }
    let walk = IndexWalk(task, removesDefinition: task.removesDefinition && !call.partitions.isSingle)
    call.effect = .walk(walk.limited(to: call.scopedPartitions))
}

private final class IndexWalk: Walk {
    private let task: IndexTask
    private let removesDefinition: Bool
    private let memory: RequestMemory
    /// After the last pass only the definition is left.
    private var pass = 0
    /// The part that the latest slice has left unfinished, and its `DerivedIndex.writeCount` then.
    private var unfinished: (index: PartitionIndex, writeCount: Int)?
    private var failure: CommandError?

    init(_ task: IndexTask, removesDefinition: Bool) {
        self.task = task
        self.removesDefinition = removesDefinition
        memory = RequestMemory(task.setting.node)
    }

    override func visit(_ visit: inout PartitionVisit) {
        guard pass < task.passCount else {
            if removesDefinition, partition != StoredIndexes.partition { return partition = StoredIndexes.partition }
            if removesDefinition { visit.storedIndexes(task.setting.node).remove { $0 == task.index.name } }
            return partition = nil
        }
        do {
            guard try step(visit) else { return }
        } catch {
            failure = error
            return partition = nil
        }
        advance()
        guard partition == nil else { return }
        pass += 1
        if pass < task.passCount { move(to: 0) } else if removesDefinition { partition = StoredIndexes.partition }
    }

    /// Returns whether the pass is done with this partition.
    private func step(_ visit: PartitionVisit) throws(CommandError) -> Bool {
        guard visit.hasData else { throw .indexHasChanged }
        guard visit.nowMilliseconds <= task.deadlineMilliseconds else { throw .fixed("Timeout limit was reached") }
        let index = visit.index(for: task.index)
        // The keys that other clients have written since are extra work, or these could keep the query from ending.
        let keysMin = unfinished.map { $0.index === index ? index.writeCount - $0.writeCount : 0 } ?? 0
        visit.markDraftedKeysDirty()
        // Every slice inside a draft would find the draft's keys dirty again.
        var stepsLeft = visit.isInDraft ? .max : visit.bucketsMax
        let isCurrent = index.refresh(visit, keysMin: keysMin, stepsLeft: &stepsLeft, memory: memory)
        index.isAwaited = !isCurrent
        unfinished = isCurrent ? nil : (index, index.writeCount)
        return isCurrent ? try task.visit(index, visit, pass: pass) : false
    }

    override func finish(_ call: inout Invocation) {
        do throws(CommandError) {
            if let failure { throw failure }
            guard task.setting.isPart else {
                return try task.writeReply(to: &call.reply, randomWord: call.randomWord())
            }
            var findings = ByteBuffer()
            findings.append(littleEndian: task.fingerprint)
            try task.writeFindings(to: &findings)
            call.reply.bulk(findings.view)
        } catch {
            error.text.withView { call.reply.error($0) }
        }
    }
}

extension PartitionVisit {
    /// The partition must be `StoredIndexes.partition`.
    func storedIndexes(_ node: Node) -> StoredIndexes {
        StoredIndexes(node.cluster.indexes, hash: key(IndexDirectory.key, database: StoredUsers.database))
    }
}
