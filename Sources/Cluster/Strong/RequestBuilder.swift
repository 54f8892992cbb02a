/// Collects a connection's consecutive commands for one keyspace into a request, and plans the client's replies.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP

/// How the replies of a request reach its client.
public struct ReplyPlan {
    public struct Item {
        /// The end of the local replies that precede it, such as those of MULTI and of queued commands.
        var localEnd: Int
        /// Where it ends in the request's body.
        var bodyEnd: Int
        let mayWrite: Bool
        /// False under CLIENT REPLY OFF and SKIP.
        let isAnswered: Bool

        public init(localEnd: Int, bodyEnd: Int, mayWrite: Bool, isAnswered: Bool) {
            self.localEnd = localEnd
            self.bodyEnd = bodyEnd
            self.mayWrite = mayWrite
            self.isAnswered = isAnswered
        }
    }

    public var items: [Item] = []
    public var localReplies: [UInt8] = []
    var endsWithWatch = false
    /// Kept for a command that may block, whose permissions are checked again while it waits.
    public var blockingCommand: Transaction?
    /// Keys that a tracking client reads, and for which it may get no invalidation from the owner.
    var uncachedKeys: [[UInt8]] = []

    public init() {}

    /// Keeps the first items, and returns the plan for the others.
    public mutating func split(after count: Int) -> ReplyPlan {
        let last = items[count - 1]
        var rest = self
        rest.items = items[count...].map { item in
            var item = item
            item.localEnd -= last.localEnd
            item.bodyEnd -= last.bodyEnd
            return item
        }
        rest.localReplies.removeFirst(last.localEnd)
        items.removeSubrange(count...)
        localReplies.removeSubrange(last.localEnd...)
        endsWithWatch = false
        uncachedKeys = []
        return rest
    }

    /// Merges the replies of the items, which `next` yields in order, with the local ones.
    public func output(expectedBytes: Int = 0, _ next: (Item) -> ByteView) -> [UInt8] {
        var output = [UInt8]()
        var localStart = 0
        output.reserveCapacity(expectedBytes + localReplies.count)
        for item in items {
            if localStart < item.localEnd { output += localReplies[localStart..<item.localEnd] }
            localStart = item.localEnd
            let reply = next(item)
            if item.isAnswered { output += reply.raw }
        }
        output += localReplies[localStart...]
        return output
    }
}

final class RequestBuilder {
    private(set) var request: StrongRequest?
    private(set) var scripts: [Script] = []
    private(set) var plan = ReplyPlan()
    /// Whether some command needs the owner, or the user's permissions, although it only reads.
    private(set) var needsOwner = false
    private(set) var needsUser = false
    /// The Unix time at which a script joined the request; nil if it has none.
    private(set) var scriptMilliseconds: Int64?
    private var body = ByteBuffer(capacity: 4096)
    /// The place in the client's output where the request began.
    private var start: (mark: ReplyWriter.Mark, outputBytes: Int)?
    private var code = CodeLookup()

    private static let itemsMax = 1024
    private static let bytesMax = 1 << 20

    func begin(_ request: StrongRequest, at reply: UnsafeMutablePointer<ReplyWriter>) {
        precondition(self.request == nil, "two requests are open")
        self.request = request
        scripts = []
        plan = ReplyPlan()
        needsOwner = false
        needsUser = false
        scriptMilliseconds = nil
        start = (reply.pointee.mark, reply.pointee.outputBytes)
    }

    /// Whether no further command may join.
    var isComplete: Bool {
        plan.endsWithWatch || plan.blockingCommand != nil || plan.items.count >= Self.itemsMax
            || body.count >= Self.bytesMax
    }

    /// Appends a command. For EXEC it ends the session's transaction and its watch.
    func append(
        _ command: Command.Reference, arguments: Arguments, session: UnsafeMutablePointer<Session>,
        reply: UnsafeMutablePointer<ReplyWriter>, isAnswered: Bool, executor: inout Executor<some PartitionLocking>
    ) {
        let watchFlag: ItemFlags = session.pointee.strong.watch == nil ? [] : .usesWatch
        var mayWrite = command.pointee.flags.mayWrite
        if command.pointee.flags.contains(.runsTransaction), let transaction = session.pointee.endTransaction() {
            body.append(watchFlag.union(.isTransaction).rawValue)
            body.append(varint: transaction.queue.count)
            transaction.forEach { appendCommand($0, arguments: $1, session: session, executor: &executor) }
            // The owner checks the permissions again, which may have changed since the commands were queued.
            mayWrite = transaction.hasWrites
            needsUser = true
            if session.pointee.strong.watch.take() != nil {
                needsOwner = true
                session.pointee.watchedBytes = 0
            }
        } else {
            plan.endsWithWatch = command.pointee.reach == .watch
            // The owner holds the keys, but only this node can evict the client.
            if plan.endsWithWatch {
                session.pointee.watchedBytes += arguments.totalBytes + (arguments.count - 1) * Session.registrationBytes
            }
            if CommandReach.mayBlock(command, arguments) {
                plan.blockingCommand = Transaction(keeping: command, arguments)
            }
            if plan.endsWithWatch || plan.blockingCommand != nil { needsOwner = true }
            body.append(plan.endsWithWatch ? watchFlag.rawValue : 0)
            appendCommand(command, arguments: arguments, session: session, executor: &executor)
        }
        if mayWrite { request?.mayWrite = true }
        // CLIENT CACHING applies to one command or transaction.
        session.pointee.tracking?.hasException = false
        let localEnd = reply.pointee.outputBytes - (start?.outputBytes ?? 0)
        plan.items.append(
            ReplyPlan.Item(localEnd: localEnd, bodyEnd: body.count, mayWrite: mayWrite, isAnswered: isAnswered))
    }

    private func appendCommand(
        _ command: Command.Reference, arguments: Arguments, session: UnsafeMutablePointer<Session>,
        executor: inout Executor<some PartitionLocking>
    ) {
        let flags = command.pointee.flags
        if !command.pointee.hasKeys || flags.contains(.runsScript) { needsUser = true }
        if session.pointee.tracking != nil {
            trackReads(command, arguments: arguments, session: session, node: executor.node)
        }
        if flags.contains(.runsScript) {
            scriptMilliseconds = executor.context.pointee.nowMilliseconds
            request?.reportsCalls = executor.monitoredCalls != nil
        }
        guard flags.contains(.runsScript), let call = try? ScriptCall(command, arguments) else {
            return body.append(command: arguments)
        }
        switch code.need(of: call, arguments, &executor) {
        case .nothing: break
        case .libraries(let versions): request?.codeVersions = versions
        case .script(let script):
            if scripts.contains(where: { $0 === script }) { break }
            scripts.append(script)
            request?.scriptHashes.append(script.hash.withDigits { $0.array })
        case .unknownScript: return body.append(words: CodeLookup.withUnknownHash(arguments))
        }
        body.append(command: arguments)
    }

    /// A reader is registered before its read, so the next write finds it. An earlier write may end the registration,
    /// and its invalidation then follows the reply. That is not so for a blocked client, and a stale read can be older
    /// than an invalidation that has been delivered. Only the owner knows the keys that a script reads.
    private func trackReads(
        _ command: Command.Reference, arguments: Arguments, session: UnsafeMutablePointer<Session>, node: Node
    ) {
        guard let tracking = session.pointee.tracking else { return }
        if tracking.skipsOwnWrites { request?.quietClient = session.pointee.id }
        let isUnordered = session.pointee.strong.readMode != .consistent || plan.blockingCommand != nil
        guard tracking.remembersReads || tracking.mode == .broadcast && isUnordered else { return }
        if command.pointee.flags.contains(.runsScript) {
            request?.reportsReads = true
        } else if command.pointee.flags.contains(.readOnly) {
            command.pointee.forEachKey(arguments) { index, _ in
                if isUnordered { return plan.uncachedKeys.append(arguments[index].array) }
                node.listeners.tracking.remember(strongKey: arguments[index], readBy: session.pointee.tracker, node)
            }
        }
    }

    /// Takes the local replies out of the client's output, where they would overtake the request's.
    func finish(_ reply: UnsafeMutablePointer<ReplyWriter>) -> StrongRequest? {
        guard var request = request.take(), let mark = start.take()?.mark else { return nil }
        request.body = body.array
        body.removeAll()
        body.shrink(to: 1 << 16)
        if !reply.pointee.hasOverflowed { plan.localReplies = reply.pointee.take(from: mark) }
        // The client is being disconnected, and its output is gone.
        if reply.pointee.hasOverflowed {
            plan.items = []
            plan.localReplies = []
        }
        return request
    }
}

/// Finds the code that a call of a script needs at the owner.
public struct CodeLookup {
    public enum Need {
        case nothing
        case script(Script)
        case unknownScript
        case libraries(VersionVector)
    }

    /// Both are valid for one `ScriptStore.generation`.
    private var loaded: [ScriptHash: Script] = [:]
    private var versions: VersionVector?
    private var generation: UInt64 = 0

    public init() {}

    private static let loadedMax = 1000

    /// The other node may have the script from a third node's EVAL. A hash that no text has makes it reply NOSCRIPT.
    public static func withUnknownHash(_ arguments: Arguments) -> [[UInt8]] {
        var words = arguments.words
        words[1] = Array(repeating: UInt8(ascii: "0"), count: 40)
        return words
    }

    public mutating func need(
        of call: ScriptCall, _ arguments: Arguments, _ executor: inout Executor<some PartitionLocking>
    ) -> Need {
        let node = executor.node
        if generation != node.scripts.generation || loaded.count > Self.loadedMax {
            loaded = [:]
            versions = nil
            generation = node.scripts.generation
        }
        let isReserved = executor.reserved.contains(StoredCode.partition)
        switch call.source {
        case .text(let hash):
            if node.scripts.find(hash) == nil { executor.rememberIfValid(arguments[1], hash) }
            return .nothing
        case .hash(let hash):
            if let script = loaded[hash] ?? node.scripts.find(hash) { return .script(script) }
            if isReserved { return .nothing }
            executor.locking.acquire(StoredCode.partition)
            executor.withStoredCode { loaded[hash] = $0.loadedScript(hash).flatMap { try? Script($0, hash) } }
            executor.locking.release(StoredCode.partition)
            return loaded[hash].map(Need.script) ?? .unknownScript
        case .function:
            if versions == nil, !isReserved { versions = executor.versions(StoredCode.partition) }
            return versions.map(Need.libraries) ?? .nothing
        }
    }
}
