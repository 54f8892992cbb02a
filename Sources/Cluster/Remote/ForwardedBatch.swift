/// A connection's consecutive forwarded commands, cut into pieces that each go to one home, and their replies.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP
import A2Strong

final class ForwardedBatch {
    enum Target {
        case slot(Int)
        /// See `SlotRoute.shared`.
        case shared(slot: Int)
        /// The homes of all these. The piece is divided before it is sent.
        case partitions(PartitionSet)
        /// The home of this partition, which also covers the following ones that it is the home of.
        case scan(partition: Int)
        /// For WAIT.
        case link(LinkEnd, PartitionSet)
    }

    enum WatchRole {
        case none, firstWatch, furtherWatch, guardedTransaction
    }

    enum State: Equatable {
        case pending, sent
        /// The place of its reply in `replies`.
        case answered(Range<Int>)
    }

    struct Piece {
        /// The piece's item in `body`.
        var bytes: Range<Int>
        var target: Target
        var mayWrite = false
        var watchRole = WatchRole.none
        var state = State.pending

        /// Nil if it has several, or needs none.
        var partition: Int? {
            switch target {
            case .slot(let slot), .shared(let slot): slot / Slots.perPartition
            case .scan(let partition): partition
            case .partitions, .link: nil
            }
        }
    }

    private struct Item {
        var firstPiece: Int
        var merge: ReplyMerge
    }

    /// A SCAN continues at the next home while it has found fewer keys than it asks for.
    private struct Scan {
        var words: [[UInt8]]
        var missingCount: Int64
    }

    /// All that the requests have in common.
    private(set) var template = ForwardedRequest()
    var pieces: [Piece] = []
    private(set) var scripts: [Script] = []
    private(set) var plan = ReplyPlan()
    /// The batch has one command, which may wait for an event: a blocking command or WAIT.
    private(set) var mayBlock = false
    /// No further command may join.
    private(set) var isComplete = false
    /// The session needed no slow path when the batch began.
    let isOfPlainSession: Bool
    /// The session's database after the batch.
    var database: Int
    var hasOverflowed = false
    /// A WATCH has ended with an error, so the next EXEC must fail.
    var hasFailedWatch = false
    private var items: [Item] = []
    private var scan: Scan?
    private var body = ByteBuffer(capacity: 1000)
    private var replies = ByteBuffer(capacity: 1000)
    /// The place in the client's output where the batch began.
    private let start: (mark: ReplyWriter.Mark, outputBytes: Int)

    private static let piecesMax = 1024
    private static let bytesMax = 1 << 20
    /// Spares a short pipeline the growth of its arrays.
    static let usualCount = 16

    init(
        _ session: borrowing Session, user: [UInt8], _ consistency: Consistency,
        _ reply: UnsafeMutablePointer<ReplyWriter>
    ) {
        database = session.database
        isOfPlainSession = !session.needsSlowPath
        pieces.reserveCapacity(Self.usualCount)
        items.reserveCapacity(Self.usualCount)
        plan.items.reserveCapacity(Self.usualCount)
        start = (reply.pointee.mark, reply.pointee.outputBytes)
        template.consistency = consistency
        template.database = session.database
        template.protocolVersion = reply.pointee.protocolVersion
        template.isNoTouch = session.isNoTouch
        template.skipsOwnWrites = session.tracking?.skipsOwnWrites == true
        template.address = session.address
        template.user = user
    }

    /// For a client that has disconnected: pushes back the element that was popped for it.
    init(restitution words: [[UInt8]], after batch: ForwardedBatch) {
        database = batch.database
        start = batch.start
        isOfPlainSession = false
        template.database = batch.template.database
        body.append(ItemFlags().rawValue)
        body.append(words: words)
        pieces = [Piece(bytes: 0..<body.count, target: batch.pieces[0].target, mayWrite: true)]
    }

    var bodyBytes: Int { body.count }
    var replyBytes: Int { replies.count }
    var hasLargeReplies: Bool { replies.count > ForwardedReply.bytesMax }

    // MARK: Building

    /// Appends a command. For EXEC it ends the session's transaction and its watch.
    func append(
        _ slotRoute: SlotRoute, command: Command.Reference, arguments: Arguments,
        session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>,
        code: inout CodeLookup, executor: inout Executor<some PartitionLocking>
    ) {
        var item = Item(firstPiece: pieces.count, merge: .single)
        let flags: ItemFlags = session.pointee.tracking?.remembersReads == true ? .isTracked : []
        let mayWrite = command.pointee.flags.mayWrite
        func appendWhole(_ target: Target) {
            pieces.append(
                Piece(bytes: encode(flags) { $0.append(command: arguments) }, target: target, mayWrite: mayWrite))
            isComplete = true
        }
        switch slotRoute {
        case .slot(let slot):
            appendKeyed(
                .slot(slot), command: command, arguments: arguments, flags: flags, session: session, code: &code,
                executor: &executor)
        case .shared(let slot):
            appendKeyed(
                .shared(slot: slot), command: command, arguments: arguments, flags: flags, session: session,
                code: &code, executor: &executor)
        case .split(let merge, let step):
            item.merge = ReplyMerge(merge, order: appendSplit(arguments, step: step, flags, mayWrite: mayWrite))
        case .everyHome(let merge):
            appendWhole(.partitions(.all))
            item.merge = ReplyMerge(merge, order: [])
            // With the replies of the keyspaces, a flush that fails at every home still counts as begun.
            if merge != .sum {
                for reply in session.pointee.strong.gathered ?? [] { appendAnswered(reply) }
            }
        case .scan(let partition):
            appendWhole(.scan(partition: partition))
            guard SlotRoute.isPlainScan(command), let count = SlotRoute.progress(ofScan: arguments)?.count
            else { break }
            item.merge = .scan
            scan = Scan(words: arguments.words, missingCount: count)
        case .writtenHomes:
            appendWhole(.partitions(PartitionSet()))
            item.merge = .lowest
            mayBlock = true
        case .nodeAsked, .refused: preconditionFailure("a command for this node was forwarded")
        }
        // CLIENT CACHING applies to one command or transaction.
        session.pointee.tracking?.hasException = false
        note(item, mayWrite: mayWrite, isAnswered: session.pointee.replyMode == .on, reply)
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
        note(Item(firstPiece: pieces.count - 1, merge: .single), mayWrite: mayWrite, isAnswered: true, reply)
    }

    @inline(__always)
    private func note(_ item: Item, mayWrite: Bool, isAnswered: Bool, _ reply: UnsafeMutablePointer<ReplyWriter>) {
        items.append(item)
        plan.items.append(
            ReplyPlan.Item(
                localEnd: reply.pointee.outputBytes - start.outputBytes, bodyEnd: body.count, mayWrite: mayWrite,
                isAnswered: isAnswered))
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
        session: UnsafeMutablePointer<Session>, code: inout CodeLookup, executor: inout Executor<some PartitionLocking>
    ) {
        var piece = Piece(bytes: body.count..<body.count, target: target, mayWrite: command.pointee.flags.mayWrite)
        let isWatching = session.pointee.spread.watch != nil || session.pointee.isWatching
        let watchFlag: ItemFlags = isWatching ? .usesWatch : []
        if command.pointee.flags.contains(.runsTransaction), let transaction = session.pointee.endTransaction() {
            body.append(flags.union(watchFlag).union(.isTransaction).rawValue)
            body.append(varint: transaction.queue.count)
            transaction.forEach { command, arguments in
                if command.pointee.reach == .select { isComplete = true }
                appendCommand(command, arguments: arguments, code: &code, executor: &executor)
            }
            piece.mayWrite = transaction.hasWrites
            // A later WATCH in this batch could be taken for the one that this transaction depends on.
            if isWatching {
                piece.watchRole = .guardedTransaction
                isComplete = true
            }
            executor.unwatch(session)
        } else if command.pointee.reach == .watch {
            piece.bytes = encode(watchFlag) { $0.append(command: arguments) }
            piece.watchRole = isWatching ? .furtherWatch : .firstWatch
            if case .slot(let slot) = target { session.pointee.spread.watch = (slot, false) }
            if case .shared(let slot) = target { session.pointee.spread.watch = (slot, true) }
        } else {
            body.append(flags.rawValue)
            appendCommand(command, arguments: arguments, code: &code, executor: &executor)
            if CommandReach.mayBlock(command, arguments) {
                plan.blockingCommand = Transaction(keeping: command, arguments)
                mayBlock = true
                isComplete = true
            }
        }
        piece.bytes = piece.bytes.lowerBound..<body.count
        pieces.append(piece)
    }

    private func appendCommand(
        _ command: Command.Reference, arguments: Arguments, code: inout CodeLookup,
        executor: inout Executor<some PartitionLocking>
    ) {
        guard command.pointee.flags.contains(.runsScript), let call = try? ScriptCall(command, arguments) else {
            return body.append(command: arguments)
        }
        switch code.need(of: call, arguments, &executor) {
        case .nothing: break
        case .libraries(let versions): template.codeVersions = versions
        case .script(let script):
            if scripts.contains(where: { $0 === script }) { break }
            scripts.append(script)
            template.scriptHashes.append(script.hash.withDigits { $0.array })
        case .unknownScript: return body.append(words: CodeLookup.withUnknownHash(arguments))
        }
        body.append(command: arguments)
    }

    /// One piece for each partition, because the homes may change before all have run. Returns the piece of each key.
    private func appendSplit(_ arguments: Arguments, step: Int, _ flags: ItemFlags, mayWrite: Bool) -> [Int] {
        var groups: [(target: Target, keys: [Int])] = []
        // The last place is for the keys that the node asked answers for.
        var places = [Int?](repeating: nil, count: Slots.partitionCount + 1)
        let order = stride(from: 1, to: arguments.count, by: step).map { index in
            let slot = Slots.slot(of: arguments[index])
            let isShared = SlotRoute.isShared(arguments[index])
            let place = isShared ? Slots.partitionCount : slot / Slots.perPartition
            let group = places[place] ?? groups.count
            if group == groups.count { groups.append((isShared ? .shared(slot: slot) : .slot(slot), [])) }
            places[place] = group
            groups[group].keys.append(index)
            return group
        }
        for (target, keys) in groups {
            let bytes = encode(flags) { body in
                body.append(varint: 1 + keys.count * step)
                body.appendCounted(arguments[0])
                for key in keys {
                    for index in key..<key + step { body.appendCounted(arguments[index]) }
                }
            }
            pieces.append(Piece(bytes: bytes, target: target, mayWrite: mayWrite))
        }
        return order
    }

    /// Takes the local replies out of the client's output, where they would overtake the batch's.
    func close(_ reply: UnsafeMutablePointer<ReplyWriter>) {
        if !reply.pointee.hasOverflowed { plan.localReplies = reply.pointee.take(from: start.mark) }
        // The client is being disconnected, and its output is gone.
        if reply.pointee.hasOverflowed {
            plan.items = []
            plan.localReplies = []
        }
    }

    // MARK: Sending

    func request(for indexes: [Int], scope: PartitionSet?) -> ForwardedRequest {
        var request = template
        request.scope = scope
        request.needsScope = scope != nil && !mayBlock
        request.slots.reserveCapacity(indexes.count)
        let byteCount = indexes.reduce(0) { $0 + pieces[$1].bytes.count }
        request.body = Array(unsafeUninitializedCapacity: byteCount) { bytes, count in
            guard let first = bytes.baseAddress else { return }
            for index in indexes {
                let range = pieces[index].bytes
                (first + count).update(from: body.view.start + range.lowerBound, count: range.count)
                count += range.count
            }
        }
        for index in indexes {
            switch pieces[index].target {
            case .slot(let slot), .shared(let slot): request.slots.append(UInt16(slot))
            case .partitions, .scan, .link: request.slots.append(0)
            }
        }
        return request
    }

    /// The next home gets the blocked command in this form.
    func replaceCommand(with bytes: [UInt8]) {
        let first = body.count
        body.append(bytes)
        pieces[0].bytes = first..<body.count
    }

    // MARK: Replies

    func answer(_ index: Int, with reply: ByteView) {
        pieces[index].state = .answered(replies.count..<replies.count + reply.count)
        replies.append(reply)
        if scan != nil { continueScan(after: reply) }
    }

    func answer(_ index: Int, with reply: [UInt8]) { reply.withView { answer(index, with: $0) } }

    func answer(_ index: Int, with error: CommandError) { answer(index, with: ReplyMerge.line(of: error)) }

    var nullArray: [UInt8] { Array((template.protocolVersion == 3 ? "_\r\n" : "*-1\r\n").utf8) }

    /// Adds a reply to the last command.
    func appendAnswered(_ reply: [UInt8]) {
        pieces.append(Piece(bytes: 0..<0, target: .partitions(PartitionSet())))
        answer(pieces.count - 1, with: reply)
    }

    private func continueScan(after reply: ByteView) {
        guard var scan = scan.take(), let page = ReplyMerge.Page(reply), page.keyCount < scan.missingCount,
            let partition = SlotRoute.partition(beginningAt: page.cursor)
        else { return }
        scan.words[1] = page.cursor.array
        scan.missingCount -= Int64(page.keyCount)
        pieces.append(Piece(bytes: encode([]) { $0.append(words: scan.words) }, target: .scan(partition: partition)))
        self.scan = scan
    }

    private func reply(to piece: Piece) -> ByteView {
        guard case .answered(let range) = piece.state else { preconditionFailure("a piece has no reply") }
        return replies.view.slice(range.lowerBound, range.count)
    }

    /// The bytes for the client, once every piece has its reply; nil if they need too much memory.
    func output(_ random: inout SeededRandom) -> [UInt8]? { hasOverflowed ? nil : output(of: plan, &random) }

    /// Removes the replies to the commands before the first unfinished one. Nil if there are no such commands.
    func takeLeadingOutput(_ random: inout SeededRandom) -> [UInt8]? {
        guard !hasOverflowed, let unfinished = pieces.firstIndex(where: { $0.state == .pending }),
            let count = items.lastIndex(where: { $0.firstPiece <= unfinished }), 1..<max(plan.items.count, 1) ~= count
        else { return nil }
        let rest = plan.split(after: count)
        let output = output(of: exchange(&plan, with: rest), &random)
        items.removeFirst(count)
        var kept = ByteBuffer()
        for index in pieces.indices where pieces[index].state != .pending {
            let start = kept.count
            if index >= items[0].firstPiece { kept.append(reply(to: pieces[index])) }
            pieces[index].state = .answered(start..<kept.count)
        }
        replies = kept
        return output
    }

    private func output(of plan: ReplyPlan, _ random: inout SeededRandom) -> [UInt8] {
        var merged = ByteBuffer(capacity: 16)
        var next = 0
        return plan.output(expectedBytes: replies.count) { _ in
            let item = items[next]
            next += 1
            if case .single = item.merge { return reply(to: pieces[item.firstPiece]) }
            let own = pieces[item.firstPiece..<(next < items.count ? items[next].firstPiece : pieces.count)]
            merged.removeAll()
            item.merge.write(own.map(reply(to:)), mayWrite: own.contains(where: \.mayWrite), &random, to: &merged)
            return merged.view
        }
    }
}
