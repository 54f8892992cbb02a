/// A connection's consecutive commands that run elsewhere, cut into pieces that each go to one place, and their replies.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP

public final class RemoteBatch {
    private struct Item {
        var firstPiece: Int
        var merge: ReplyMerge
        /// The end of the local replies that precede it, such as those of MULTI and of queued commands.
        var localEnd = 0
        /// False under CLIENT REPLY OFF and SKIP.
        var isAnswered = true
    }

    public let purpose: Purpose
    /// The session's token state, including the effects of the batch so far.
    public var tokens: TokenSession
    private var tokenUse: TokenUse?
    public private(set) var context: SessionContext
    public private(set) var readMode = ReadMode.consistent
    /// The keyspace in which the client was watching keys when the batch began.
    public private(set) var watchedKeyspace: KeyspaceID?
    public var pieces: [Piece] = []
    /// The scripts that the batch calls, and the Unix time at which the last call of a script was appended.
    public private(set) var scripts: [Script] = []
    public private(set) var scriptMilliseconds: Int64?
    public var scriptCalls: ScriptCalls = []
    /// Keys whose cached values the client has to drop, because no later write would invalidate them.
    public var uncachedKeys: [[UInt8]] = []
    /// The keys that the batch's scripts read must be reported and added to `uncachedKeys`.
    public private(set) var needsReadKeys = false
    /// Kept for a command that may block, whose permissions are checked again while it waits.
    public private(set) var blockingCommand: Transaction?
    public internal(set) var interruption: RemoteClient.Interruption?
    /// The command that undoes the batch's blocking pop, in case its client has disconnected.
    public var restitution: [[UInt8]] = []
    public private(set) var startedAt: MonotonicTime = .zero
    /// The timeout of the batch's command, once that has blocked.
    var timeoutMilliseconds: Int64 = 0
    /// The batch's replies are passed on after each round, which also shows whether the client is still connected.
    public var isSlow = false
    /// Since when the batch has been refused without any of it running; nil if it is not being refused.
    var refusedSince: MonotonicTime?
    /// The batch has one command, which may wait for an event: a blocking command or WAIT.
    public private(set) var mayBlock = false
    /// A blocking command has waited elsewhere, so its timeout is partly over.
    public var hasWaited = false
    /// The name and password of a restricted user whose commands use keys at the source that they do not name.
    public private(set) var sourceLogin: [[UInt8]]?
    /// No further command may join.
    private(set) var isComplete = false
    private var indexCommand: Transaction?
    /// The last command of a completed batch, if the loop still has to merge the homes' search results into its reply.
    public private(set) var remainingWalk: (walk: Walk, command: Transaction)?
    /// The last command, if it lists keys, and the length of its reply at the end of the output.
    public private(set) var listing: (command: Command.Reference, words: [[UInt8]], replyBytes: Int)?
    /// The session's `needsSlowPath` was false when the batch began, so commands may join by `appendPlain`.
    let isOfPlainSession: Bool
    /// The session's database after the batch.
    public var database: Int
    private(set) var hasOverflowed = false
    /// A WATCH has ended with an error, so the next EXEC must fail.
    private(set) var hasFailedWatch = false
    private let statistics: LoopStatistics
    private var items: [Item] = []
    private var localReplies: ArraySlice<UInt8> = []
    private var scan: Scan?
    private var body = ByteBuffer(capacity: 1000)
    private var replies = ByteBuffer(capacity: 1000)
    /// The place in the client's output where the batch began.
    var start: (mark: ReplyWriter.Mark, outputBytes: Int)

    private static let piecesMax = 1024
    private static let bytesMax = 1 << 20
    /// The capacity reserved for pieces and items, so that a short pipeline needs no reallocation.
    static let usualCount = 16

    init(for purpose: Purpose, context: SessionContext, caller: RemoteSession.Caller, statistics: LoopStatistics) {
        self.purpose = purpose
        self.context = context
        self.statistics = statistics
        database = context.database
        tokens = caller.session.pointee.tokens
        readMode = caller.session.pointee.readMode
        if case .keyspace(let id) = caller.session.pointee.watch { watchedKeyspace = id }
        isOfPlainSession = !caller.session.pointee.needsSlowPath
        start = (caller.reply.pointee.mark, caller.reply.pointee.outputBytes)
        pieces.reserveCapacity(Self.usualCount)
        items.reserveCapacity(Self.usualCount)
    }

    init(undoing batch: RemoteBatch) {
        purpose = .restitution
        tokens = TokenSession()
        context = SessionContext()
        context.database = batch.context.database
        statistics = batch.statistics
        database = batch.database
        start = batch.start
        isOfPlainSession = false
        appendCopies(of: batch.restitution, for: [batch.pieces[0].target], mayWrite: true)
    }

    /// The client has lost the rights with which the batch was admitted, or was killed.
    var isRevoked = false

    /// The batch that still has to run once the client has disconnected.
    var remainderWithoutClient: RemoteBatch? {
        if !restitution.isEmpty { return RemoteBatch(undoing: self) }
        if case .gathering = purpose { return nil }
        return !isRevoked && pieces.contains { $0.state == .pending && $0.mayWrite } ? self : nil
    }

    public var firstPending: Int? { pieces.firstIndex { $0.state == .pending } }
    public var pendingPieces: [Int] { pieces.indices.filter { pieces[$0].state == .pending } }
    public var replyBytes: Int { replies.count }
    var hasLargeReplies: Bool { replies.count > ForwardedReply.bytesMax }

    // MARK: Building

    /// Appends a command. For EXEC it ends the session's transaction and its watch.
    func append(
        for destination: Destination, command: Command.Reference, arguments: Arguments,
        session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>,
        code: inout CodeLookup, executor: inout Executor
    ) {
        var item = Item(firstPiece: pieces.count, merge: .single)
        let flags: ItemFlags = session.pointee.tracking?.remembersReads == true ? .isTracked : []
        let mayWrite = command.pointee.flags.mayWrite
        func appendWhole(_ target: Target) {
            context.strongConverted = executor.node.cluster.keyspaces.contents.strongConverted
            pieces.append(
                Piece(bytes: encode(flags) { $0.append(command: arguments) }, target: target, mayWrite: mayWrite))
            isComplete = true
        }
        switch destination {
        case .keyspace, .source, .slot, .shared:
            appendKeyed(
                Target(destination), command: command, arguments: arguments, flags: flags, session: session,
                code: &code,
                executor: &executor)
        case .parts(let split):
            let order = appendParts(split, of: command, arguments, flags, session: session, node: executor.node)
            item.merge = ReplyMerge(split.merge, order: order)
        case .everyHome(.findings):
            item.merge = appendIndexCall(command, arguments, session: session, executor: executor)
        case .everyHome(let merge):
            appendWhole(.partitions(.all))
            item.merge = appendGathered(session.pointee.strong.gathered, to: merge)
        case .scan(let partition):
            appendWhole(.scan(partition: partition))
            guard case .scan = command.pointee.spread, let count = ScanCursor.progress(ofScan: arguments)?.count
            else { break }
            item.merge = .scan
            scan = Scan(words: arguments.words, missingCount: count)
        case .writtenHomes:
            appendWhole(.writtenHomes(writtenHere: exchange(&session.pointee.spread.written, with: PartitionSet())))
            item.merge = .lowest
            mayBlock = true
        case .token:
            let awaited =
                arguments.count > 1 ? (try? VisibilityWait(arguments, on: executor.node))?.token ?? SessionToken() : nil
            let partitions = awaited?.partitions ?? session.pointee.tokens.written
            appendWhole(partitions.isEmpty ? .link(.loopback, partitions) : .partitions(partitions))
            tokenUse = awaited.map { .awaits($0) } ?? .collects(cluster: executor.node.tokenCluster)
            item.merge = .allSucceed
        case .thisNode, .keyspaces, .refused: preconditionFailure("a command is forwarded to no place")
        }
        // CLIENT CACHING applies to one command or transaction.
        session.pointee.tracking?.hasException = false
        item.isAnswered = session.pointee.replyMode == .on
        if isComplete, item.isAnswered, command.pointee.listsKeys { listing = (command, arguments.words, 0) }
        note(item, reply)
    }

    /// Adds the replies gathered from the strong keyspaces to the command, and returns how to merge all its replies.
    /// A flush that has emptied the strong keyspaces but fails at every home therefore gets UNCERTAIN.
    private func appendGathered(_ replies: [[UInt8]]?, to merge: SpreadRule.Merge) -> ReplyMerge {
        if merge == .sum, let replies {
            context.countsStrongKeys = true
            return .keyCount(strong: replies.reduce(0) { $0 + ($1.withView(ReplyMerge.integer(in:)) ?? 0) })
        }
        for reply in replies ?? [] { appendAnswered(reply) }
        return ReplyMerge(merge, order: [])
    }

    private func appendIndexCall(
        _ command: Command.Reference, _ arguments: Arguments, session: UnsafeMutablePointer<Session>,
        executor: borrowing Executor
    ) -> ReplyMerge {
        isComplete = true
        context.strongConverted = executor.node.cluster.keyspaces.contents.strongConverted
        do {
            let call = try IndexCall(
                command, arguments, session.pointee, protocolVersion: context.protocolVersion, on: executor.node,
                nowMilliseconds: executor.context.pointee.nowMilliseconds)
            let bytes = encode([]) { $0.append(words: call.forwardedWords) }
            pieces.append(Piece(bytes: bytes, target: .partitions(.all), mayWrite: command.pointee.flags.mayWrite))
            for reply in session.pointee.strong.gathered ?? [] { appendAnswered(reply) }
            indexCommand = Transaction(keeping: command, arguments)
            return .findings(call)
        } catch {
            error.text.withView { statistics.countError($0, of: .init(command, session)) }
            appendAnswered(ReplyMerge.line(of: error))
            return .single
        }
    }

    private func noteSourceCommand(
        _ command: Command.Reference, arguments: Arguments, session: UnsafeMutablePointer<Session>
    ) {
        if session.pointee.access != nil, command.needsLoginAtSource {
            sourceLogin = [session.pointee.user.name, session.pointee.sourcePassword]
        }
        guard session.pointee.tracking != nil, !command.pointee.flags.contains(.write) else { return }
        // The client must not cache these keys: only the local copy could report a later write, and it may lag far.
        command.pointee.forEachKey(arguments) { index, _ in uncachedKeys.append(arguments[index].array) }
    }

    /// `append` for a command with one key that cannot block, in a plain session.
    @inline(__always)
    func appendPlain(
        _ command: Command.Reference, _ arguments: Arguments, _ reply: UnsafeMutablePointer<ReplyWriter>
    ) {
        let slot = Slots.slot(of: arguments[command.pointee.firstKey])
        let mayWrite = command.pointee.flags.mayWrite
        pieces.append(
            Piece(bytes: encode([]) { $0.append(command: arguments) }, target: .slot(slot), mayWrite: mayWrite))
        note(Item(firstPiece: pieces.count - 1, merge: .single), reply)
    }

    /// Makes the batch send one command to each of the targets. The client gets none of the replies.
    func appendCopies(of words: [[UInt8]], for targets: [Target], mayWrite: Bool) {
        let bytes = encode([]) { $0.append(words: words) }
        pieces = targets.map { Piece(bytes: bytes, target: $0, mayWrite: mayWrite) }
        isComplete = true
    }

    /// Appends the commands of A2.RELAY. They inspect one node's copy, and do not count as accesses of its keys.
    func appendRelayed(_ commands: [[[UInt8]]], to node: UInt8) {
        context.consistency = .local
        context.isNoTouch = true
        pieces = commands.map { words in Piece(bytes: encode([]) { $0.append(words: words) }, target: .node(node)) }
        items = [Item(firstPiece: 0, merge: .array)]
        isComplete = true
    }

    @inline(__always)
    private func note(_ item: consuming Item, _ reply: UnsafeMutablePointer<ReplyWriter>) {
        item.localEnd = reply.pointee.outputBytes - start.outputBytes
        items.append(item)
        if pieces.count >= Self.piecesMax || body.count >= Self.bytesMax { isComplete = true }
    }

    private func encode(_ flags: ItemFlags, _ write: (inout ByteBuffer) -> Void) -> Range<Int> {
        let first = body.count
        body.append(flags.rawValue)
        write(&body)
        return first..<body.count
    }

    private func appendKeyed(
        _ target: Target, command: Command.Reference, arguments: Arguments, flags: ItemFlags,
        session: UnsafeMutablePointer<Session>, code: inout CodeLookup, executor: inout Executor
    ) {
        var piece = Piece(bytes: body.count..<body.count, target: target, mayWrite: command.pointee.flags.mayWrite)
        let isWatching = session.pointee.watch != nil
        let place = target.watchPlace(epoch: executor.keyspaces.epoch)
        let hasLostWatch = session.pointee.watch?.holds(at: place) == false
        let watchFlag: ItemFlags = isWatching ? .usesWatch : []
        func appendTracked(_ command: Command.Reference, _ arguments: Arguments) {
            if case .keyspace = target {
                trackStrongReads(command, arguments: arguments, session: session, node: executor.node)
            } else if case .source = target {
                noteSourceCommand(command, arguments: arguments, session: session)
            }
            appendCommand(command, arguments: arguments, code: &code, executor: &executor)
        }
        if command.pointee.flags.contains(.runsTransaction), let transaction = session.pointee.endTransaction() {
            body.append(flags.union(watchFlag).union(.isTransaction).rawValue)
            body.append(varint: transaction.queue.count)
            transaction.forEach { command, arguments in
                if command.pointee.reach == .select { isComplete = true }
                appendTracked(command, arguments)
            }
            piece.mayWrite = transaction.hasWrites
            // End the batch here: a later WATCH in it could be mistaken for the one that this transaction depends on.
            if isWatching {
                piece.watchRole = .guardedTransaction
                isComplete = true
            }
            executor.unwatch(session)
        } else if command.pointee.reach == .watch {
            piece.bytes = encode(watchFlag) { $0.append(command: arguments) }
            piece.watchRole = isWatching ? .furtherWatch : .firstWatch
            session.pointee.noteWatch(at: place)
            // End the batch here, because the next request needs the token with which the owner answers this WATCH.
            if case .keyspace = target { isComplete = true }
            // Count the watched keys as this client's memory, because only this node can evict the client.
            session.pointee.watchedBytes += arguments.totalBytes + (arguments.count - 1) * Session.registrationBytes
        } else {
            if CommandReach.mayBlock(command, arguments) {
                blockingCommand = Transaction(keeping: command, arguments)
            }
            if blockingCommand != nil || command.pointee.spread.waitsForPeers {
                mayBlock = true
                isComplete = true
            }
            body.append(flags.rawValue)
            appendTracked(command, arguments)
        }
        piece.bytes = piece.bytes.lowerBound..<body.count
        pieces.append(piece)
        if hasLostWatch, piece.watchRole != .none { answerWithoutWatch(pieces.count - 1) }
    }

    private func appendCommand(
        _ command: Command.Reference, arguments: Arguments, code: inout CodeLookup,
        executor: inout Executor
    ) {
        guard command.pointee.flags.contains(.runsScript), let call = try? ScriptCall(command, arguments) else {
            return body.append(command: arguments)
        }
        scriptMilliseconds = executor.context.pointee.nowMilliseconds
        context.reportsCalls = executor.monitoredCalls != nil
        switch code.need(of: call, arguments, &executor) {
        case .nothing: break
        case .libraries(let versions): context.codeVersions = versions
        case .script(let script):
            if scripts.contains(where: { $0 === script }) { break }
            scripts.append(script)
            context.scriptHashes.append(script.hash.withDigits { $0.array })
        case .unknownScript: return body.append(words: CodeLookup.withUnknownHash(arguments))
        }
        body.append(command: arguments)
    }

    /// Tracks the strong keys that a command reads, for client-side caching. The reader is registered before its read,
    /// so the next write finds it. An earlier write may end the registration, and its invalidation then follows the
    /// reply. That order does not hold for a blocked client, and a stale read can be older than a delivered
    /// invalidation, so their keys go to `uncachedKeys`. So do the keys that a script reads, which only the owner
    /// knows.
    private func trackStrongReads(
        _ command: Command.Reference, arguments: Arguments, session: UnsafeMutablePointer<Session>, node: Node,
        where isStrong: (_ index: Int) -> Bool = { _ in true }
    ) {
        guard let tracking = session.pointee.tracking else { return }
        let isUnordered = readMode != .consistent || blockingCommand != nil
        guard tracking.remembersReads || tracking.mode == .broadcast && isUnordered else { return }
        if command.pointee.flags.contains(.runsScript) {
            needsReadKeys = true
        } else if command.pointee.flags.contains(.readOnly) {
            command.pointee.forEachKey(arguments) { index, _ in
                guard isStrong(index) else { return }
                if isUnordered { return uncachedKeys.append(arguments[index].array) }
                node.listeners.tracking.remember(strongKey: arguments[index], readBy: session.pointee.tracker, node)
            }
        }
    }

    /// Splits a command into one piece for each strong keyspace and each partition, rather than for each home, because
    /// the homes may change before all pieces have run. Returns the piece of each key.
    private func appendParts(
        _ split: KeySplit, of command: Command.Reference, _ arguments: Arguments, _ flags: ItemFlags,
        session: UnsafeMutablePointer<Session>, node: Node
    ) -> [Int] {
        let keysEnd = arguments.count - command.pointee.sharedArgumentCount
        let parts = KeyParts(split, arguments, keysEnd: keysEnd, database: database)
        for (target, keys) in parts.groups {
            let bytes = encode(flags) { body in
                body.append(varint: 1 + keys.count * split.step + arguments.count - keysEnd)
                body.appendCounted(arguments[0])
                for key in keys {
                    for index in key..<key + split.step { body.appendCounted(arguments[index]) }
                }
                for index in keysEnd..<arguments.count { body.appendCounted(arguments[index]) }
            }
            pieces.append(Piece(bytes: bytes, target: target, mayWrite: command.pointee.flags.mayWrite))
        }
        guard let keyspaces = split.keyspaces else { return parts.order }
        isComplete = true
        trackStrongReads(command, arguments: arguments, session: session, node: node) {
            keyspaces.keyspace(of: arguments[$0], database: database) != nil
        }
        return parts.order
    }

    /// Takes the local replies out of the client's output, where they would overtake the batch's.
    func close(_ reply: UnsafeMutablePointer<ReplyWriter>, now: MonotonicTime) {
        startedAt = now
        if !reply.pointee.hasOverflowed { localReplies = reply.pointee.take(from: start.mark)[...] }
        // The client is being disconnected, and its output is gone.
        if reply.pointee.hasOverflowed { hasOverflowed = true }
        if body.count > BodyReader.bytesMax {
            failPending(with: .fixed("ERR the request is too large to be sent to another node"))
        }
    }

    // MARK: Sending

    /// The items of these pieces, for a `BodyReader`.
    public func requestBody(of indexes: [Int]) -> [UInt8] {
        let byteCount = indexes.reduce(0) { $0 + pieces[$1].bytes.count }
        return Array(unsafeUninitializedCapacity: byteCount) { bytes, count in
            guard let first = bytes.baseAddress else { return }
            for index in indexes {
                let range = pieces[index].bytes
                (first + count).update(from: body.view.start + range.lowerBound, count: range.count)
                count += range.count
            }
        }
    }

    /// Replaces the blocked command by the form in which the next home gets it.
    public func replaceCommand(with bytes: [UInt8]) {
        let first = body.count
        body.append(bytes)
        pieces[0].bytes = first..<body.count
    }

    /// Marks pieces that have not run for routing again, because their keys are elsewhere now. A watch on those keys is
    /// lost, because it has missed the writes since then.
    public func routeAgain(_ indexes: [Int]) {
        if case .gathering = purpose { return pieces.removeAll() }
        for index in indexes {
            pieces[index].target = .routedAgain
            if pieces[index].watchRole != .none { answerWithoutWatch(index) }
        }
    }

    /// Answers a WATCH or EXEC whose client has lost its watch.
    public func answerWithoutWatch(_ index: Int) {
        hasFailedWatch = true
        answer(index, with: pieces[index].watchRole == .guardedTransaction ? nullArray : Array("+OK\r\n".utf8))
    }

    // MARK: Replies

    /// Assigns the length-prefixed replies in `counted` to the first of these pieces, and returns how many there were.
    /// The other pieces are pending again.
    public func answer(_ indexes: [Int], withCounted counted: [UInt8], on node: Node) -> Int {
        let bytes = replies.count + counted.count
        if bytes > RequestMemory.bytesMin, bytes > RequestMemory(node).temporaryBytesMax { hasOverflowed = true }
        var count = 0
        counted.withView { counted in
            var reader = ByteReader(counted)
            while count < indexes.count, !reader.isAtEnd {
                let reply = reader.lengthPrefixed()
                if !reader.isValid { hasOverflowed = true }
                answer(indexes[count], with: hasOverflowed ? .empty : reply)
                count += 1
            }
        }
        for index in indexes[count...] { pieces[index].state = .pending }
        return count
    }

    /// Records that these pieces have run, but that their replies need too much memory and are dropped.
    public func noteOverflow(of indexes: [Int]) {
        hasOverflowed = true
        for index in indexes { answer(index, with: .empty) }
    }

    public func answer(_ index: Int, with reply: ByteView) {
        pieces[index].state = .answered(replies.count..<replies.count + reply.count)
        replies.append(reply)
        if scan != nil { continueScan(after: reply) }
        if case .gathering = purpose, reply.raw.first == UInt8(ascii: "-") { pieces.removeSubrange((index + 1)...) }
    }

    public func answer(_ index: Int, with reply: [UInt8]) { reply.withView { answer(index, with: $0) } }

    public func fail(_ index: Int, with error: CommandError) {
        if pieces[index].watchRole != .none { hasFailedWatch = true }
        if !items.isEmpty { pieces[index].count(error, in: statistics, body: body.view, client: context.address) }
        answer(index, with: ReplyMerge.line(of: error))
    }

    func failPending(with error: CommandError) { while let index = firstPending { fail(index, with: error) } }

    /// Makes the error the reply of the batch's only command, whatever its pieces have answered.
    func failWhole(with error: CommandError) {
        precondition(items.count == 1, "one error answers several commands")
        items[0].merge = .single
        pieces.removeSubrange(1...)
        fail(0, with: error)
    }

    /// Answers or redirects an interrupted wait. A served blocking command keeps its reply, a timed-out WAIT its count.
    func answerIfInterrupted() {
        switch interruption {
        case .error(let error) where firstPending != nil || blockingCommand == nil:
            blockingCommand?.forEach { command, _ in statistics.countFailure(command.pointee.index) }
            failWhole(with: error)
        case .diversion:
            interruption = nil
            hasWaited = true
            if let index = firstPending { pieces[index].target = .source }
        case .timeout:
            while let index = firstPending {
                answer(index, with: blockingCommand == nil ? Array(":0\r\n".utf8) : nullArray)
            }
        default: break
        }
    }

    public var nullArray: [UInt8] { Array((context.protocolVersion == 3 ? "_\r\n" : "*-1\r\n").utf8) }

    /// Appends a piece that already has its reply, to be merged with the other replies to the same command.
    func appendAnswered(_ reply: [UInt8]) {
        pieces.append(Piece(bytes: 0..<0, target: .partitions(PartitionSet())))
        answer(pieces.count - 1, with: reply)
    }

    private func continueScan(after reply: ByteView) {
        guard var scan = scan.take(), let page = ReplyMerge.Page(reply), page.keyCount < scan.missingCount,
            let partition = ScanCursor.partition(beginningAt: page.cursor)
        else { return }
        scan.words[1] = page.cursor.array
        scan.missingCount -= Int64(page.keyCount)
        pieces.append(Piece(bytes: encode([]) { $0.append(words: scan.words) }, target: .scan(partition: partition)))
        self.scan = scan
    }

    func reply(to piece: Piece) -> ByteView {
        guard case .answered(let range) = piece.state else { preconditionFailure("a piece has no reply") }
        return replies.view.slice(range.lowerBound, range.count)
    }

    /// Applies a completed batch to its client's session.
    public func update(_ session: inout Session) {
        session.database = database
        session.tokens = tokens
        if case .gathering = purpose, !pieces.isEmpty { session.strong.gathered = pieces.map { reply(to: $0).array } }
    }

    /// The bytes for the client, once every piece has its reply; nil if they need too much memory.
    func takeOutput(_ random: inout SeededRandom) -> [UInt8]? {
        if hasOverflowed { return nil }
        if let tokenUse { conclude(tokenUse) }
        if let last = items.last, last.isAnswered, last.localEnd == localReplies.endIndex, let indexCommand,
            case .findings(let call) = last.merge,
            let walk = call.walk(merging: pieces[last.firstPiece...].map(reply(to:)))
        {
            remainingWalk = (walk, indexCommand)
            items[items.count - 1].isAnswered = false
        }
        var output = takeOutput(itemCount: items.count, &random)
        output += localReplies
        return output
    }

    /// Removes and returns the replies to the commands before the piece `pending`; nil if there are none.
    func takeOutput(before pending: Int, _ random: inout SeededRandom) -> [UInt8]? {
        guard !hasOverflowed, let count = items.lastIndex(where: { $0.firstPiece <= pending }), count > 0 else {
            return nil
        }
        let output = takeOutput(itemCount: count, &random)
        // The time that the client takes to read these replies must not count as time for which the batch was refused.
        refusedSince = nil
        var kept = ByteBuffer()
        for index in pieces.indices where pieces[index].state != .pending {
            let start = kept.count
            if index >= items[0].firstPiece { kept.append(reply(to: pieces[index])) }
            pieces[index].state = .answered(start..<kept.count)
        }
        replies = kept
        return output
    }

    private func takeOutput(itemCount: Int, _ random: inout SeededRandom) -> [UInt8] {
        var output = [UInt8]()
        output.reserveCapacity(replies.count + localReplies.count)
        for index in 0..<itemCount {
            let item = items[index]
            if localReplies.startIndex < item.localEnd {
                output += localReplies[..<item.localEnd]
                localReplies = localReplies[item.localEnd...]
            }
            guard item.isAnswered else { continue }
            let start = output.count
            defer { if index == items.count - 1 { listing?.replyBytes = output.count - start } }
            if case .single = item.merge {
                output += reply(to: pieces[item.firstPiece]).raw
                continue
            }
            let own = pieces[item.firstPiece..<(index + 1 < items.count ? items[index + 1].firstPiece : pieces.count)]
            var merged = ByteBuffer(capacity: 16)
            item.merge.write(own.map(reply(to:)), mayWrite: own.contains(where: \.mayWrite), &random, to: &merged)
            output.append(contentsOf: merged.array)
        }
        items.removeFirst(itemCount)
        return output
    }
}
