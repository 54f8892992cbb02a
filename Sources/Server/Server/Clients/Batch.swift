/// Runs a pipeline as a batch: up to 32 commands are parsed and looked up, and their keys' table slots are prefetched.
/// They are then executed in order, with the entries of the next few being prefetched. Most of a small command's time
/// is one cache miss; here the misses of a batch overlap, up to the number that a core can have outstanding.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import A2Replication
import Synchronization

struct Batch: ~Copyable {
    struct Prepared {
        var command: Command.Reference?
        var firstArgument: Int
        var argumentCount: Int
        var end: Int
        var hash: UInt64
        /// The partition of the command's key; negative unless this is a plain single-key command.
        var partition: Int
    }

    /// Why parsing stopped.
    private enum Stop {
        case full
        case incomplete
        case failure(ProtocolFailure)
        case largeBulk(length: Int, payloadOffset: Int, available: Int)
    }

    /// How many commands ahead the entries are prefetched. A core can have ten to sixteen cache lines in flight, and
    /// most entries take two.
    private static let entriesAhead = 12

    private let prepared = UnsafeMutablePointer<Prepared>.allocate(capacity: Limits.batchCommandsMax)

    deinit { prepared.deallocate() }

    /// Executes the connection's complete requests, until there are no more, one has to wait, or other clients are due.
    borrowing func execute(_ connection: UnsafeMutablePointer<ClientConnection>, _ loop: EventLoop) {
        if connection.pointee.hasYielded { loop.scheduler.endYield(connection) }
        let pendingBytes = connection.pointee.query.count
        while !connection.pointee.isSuspended, !connection.pointee.closesAfterReply {
            if loop.sockets.mustSendFirst(connection) {
                connection.pointee.isBackpressured = true
                return
            }
            guard connection.pointee.blockBytesMissing == 0 else { return }
            if loop.sockets.hasUsedTurn(executedBytes: pendingBytes &- connection.pointee.query.count) {
                return loop.scheduler.yield(connection)
            }
            let (count, stop) = parse(connection, loop)
            run(count: count, connection: connection, loop: loop)
            if !connection.pointee.blocks.isEmpty, connection.pointee.parser.hasFinishedCommand {
                connection.pointee.blocks.releaseAll()
            }
            connection.pointee.query.consume(
                connection.pointee.parser.finishBatch(&connection.pointee.arguments))
            if connection.pointee.floodsUnauthenticated {
                loop.sockets.warnings.noteUnread(connection)
                connection.pointee.closesAfterReply = true
            }
            // Shrink the query buffer to save memory: thousands of clients may block or subscribe for hours.
            if connection.pointee.isSuspended || connection.session.pointee.isSubscribed {
                connection.pointee.query.shrink(to: 16)
            }
            if connection.pointee.isSuspended || connection.pointee.closesAfterReply { return }
            switch stop {
            case .full: continue
            case .incomplete:
                loop.sockets.checkUnfinished(connection)
                if connection.pointee.query.capacity > loop.sockets.keptBytesMax {
                    connection.pointee.query.shrink(to: min(ClientConnection.queryBytesKept, loop.sockets.keptBytesMax))
                }
                return
            case .failure(let failure):
                failure.append(to: &connection.reply.pointee.buffer)
                connection.pointee.closesAfterReply = true
                return
            case .largeBulk:
                // The finished batch was removed from the query buffer, so `startBlock` parses again to get new
                // offsets.
                guard startBlock(connection, loop) else { return }
            }
        }
    }

    private borrowing func startBlock(_ connection: UnsafeMutablePointer<ClientConnection>, _ loop: EventLoop) -> Bool {
        let outcome = connection.pointee.parser.next(
            connection.pointee.query.view, into: &connection.pointee.arguments, limits: loop.parserLimits)
        guard case .largeBulk(let length, let payloadOffset, let available) = outcome else {
            preconditionFailure("a large argument turned into \(outcome)")
        }
        connection.pointee.startBlock(length: length, payloadOffset: payloadOffset, available: available, on: loop.node)
        return connection.pointee.blockBytesMissing == 0
    }

    @inline(__always)
    private borrowing func parse(
        _ connection: UnsafeMutablePointer<ClientConnection>, _ loop: EventLoop
    ) -> (count: Int, stop: Stop) {
        let view = connection.pointee.query.view
        let table = CommandTable.shared
        // An unauthenticated client's commands are parsed one at a time, because the effect of AUTH must apply to the
        // very next command.
        let isAuthenticated = connection.session.pointee.isAuthenticated
        var limits = loop.parserLimits
        limits.isAuthenticated = isAuthenticated
        let countMax = isAuthenticated ? Limits.batchCommandsMax : 1
        var count = 0
        while count < countMax {
            switch connection.pointee.parser.next(view, into: &connection.pointee.arguments, limits: limits) {
            case .command(let range, let end):
                prepare(
                    count, range: range, end: end, view: view, connection: connection, table: table, node: loop.node)
                count += 1
            case .incomplete: return (count, .incomplete)
            case .failure(let failure): return (count, .failure(failure))
            case .largeBulk(let length, let payloadOffset, let available):
                return (count, .largeBulk(length: length, payloadOffset: payloadOffset, available: available))
            }
        }
        return (count, .full)
    }

    @inline(__always)
    private borrowing func prepare(
        _ index: Int, range: Range<Int>, end: Int, view: ByteView,
        connection: UnsafeMutablePointer<ClientConnection>, table: CommandTable, node: Node
    ) {
        let range0 = connection.pointee.arguments[range.lowerBound]
        let name =
            range0.block >= 0
            ? connection.pointee.blocks[Int(range0.block)].view
            : connection.pointee.arguments.bytes(at: range.lowerBound, in: view)
        let command = table.find(name)
        prepared[index] = Prepared(
            command: command, firstArgument: range.lowerBound, argumentCount: range.count, end: end, hash: 0,
            partition: -1)
        guard let command, command.pointee.hasSingleKey || command.pointee.isKeyList && range.count == 2,
            command.pointee.accepts(argumentCount: range.count), !command.pointee.isContainer
        else { return }
        let position = range.lowerBound + command.pointee.firstKey
        if connection.pointee.arguments[position].block >= 0 { return }
        let key = connection.pointee.arguments.bytes(at: position, in: view)
        let partition = Slots.partition(of: key)
        // Hash with partition 0, since `PartitionLocks` gives all partitions the same seed, and the key's own partition
        // is rarely in the CPU cache yet.
        let hash = node.partitions[0].pointee.hash(of: key)
        assert(hash == node.partitions[partition].pointee.hash(of: key), "partitions with different seeds")
        prepared[index].partition = partition
        prepared[index].hash = hash
        node.partitions[partition].prefetchState()
    }

    /// Prefetches the table buckets of the batch's keys. Returns whether any two consecutive commands have the same
    /// key.
    @inline(__always)
    private borrowing func prefetchBuckets(_ count: Int, _ database: Int, _ partitions: PartitionArray) -> Bool {
        var previous: UInt64 = 0
        var isRepeated = false
        for index in 0..<count where prepared[index].partition >= 0 {
            let partition = partitions[prepared[index].partition]
            let hash = prepared[index].hash
            if hash == previous { isRepeated = true } else { partition.prefetchBucket(database: database, hash: hash) }
            previous = hash
        }
        return isRepeated
    }

    /// Prefetches the elements that consecutive commands on one key name, because in a large collection each has cache
    /// misses of its own.
    @inline(never)
    private borrowing func prefetchElements(
        _ count: Int, _ connection: UnsafeMutablePointer<ClientConnection>, _ loop: EventLoop
    ) {
        var hashes = InlineArray<32, UInt64>(repeating: 0)
        var end = 0
        while end < count {
            let first = end
            let partition = prepared[end].partition
            while end < count, end - first < hashes.count, prepared[end].hash == prepared[first].hash { end += 1 }
            guard end - first > 1, partition >= 0, loop.shared.locks.tryAcquire(partition) else { continue }
            defer { loop.shared.locks.release(partition) }
            guard
                let prefetcher = ElementPrefetcher(
                    loop.node.partitions[partition], database: connection.session.pointee.database,
                    keyHash: prepared[first].hash)
            else { continue }
            var found = 0
            for index in first..<end where prepared[index].argumentCount > 2 {
                let position = prefetcher.elementPosition(argumentCount: prepared[index].argumentCount)
                hashes[found] = prefetcher.prefetchBucket(of: arguments(of: prepared[index], connection)[position])
                found += 1
            }
            for index in 0..<found { prefetcher.prefetchCell(hashes[index]) }
        }
    }

    @inline(__always)
    private borrowing func arguments(of item: Prepared, _ connection: UnsafeMutablePointer<ClientConnection>)
        -> Arguments
    {
        Arguments(
            ranges: connection.pointee.arguments.pointer(at: item.firstArgument), count: item.argumentCount,
            buffer: connection.pointee.query.view.start, side: connection.pointee.arguments.sideStart,
            blocks: UnsafePointer(connection.pointee.blocks.start))
    }

    @inline(__always)
    private borrowing func prefetchEntry(_ index: Int, _ database: Int, _ loop: EventLoop) {
        let partition = prepared[index].partition
        guard partition >= 0, index == 0 || prepared[index].hash != prepared[index - 1].hash else { return }
        let locks = loop.shared.locks
        // Finding the entry reads the table, which another thread may be replacing, so skip the prefetch if the
        // partition is locked.
        guard locks.tryAcquire(partition) else { return }
        loop.node.partitions[partition].prefetchEntry(database: database, hash: prepared[index].hash)
        locks.release(partition)
    }

    /// The fast path for MULTI, EXEC and the commands between them. Returns false if it does not apply.
    @inline(__always)
    private borrowing func runInTransaction(
        _ item: Prepared, arguments: Arguments, connection: UnsafeMutablePointer<ClientConnection>, loop: EventLoop
    ) -> Bool {
        guard let command = item.command, item.partition >= 0 || command.pointee.flags.contains(.notQueued),
            let effect = loop.executor.followPlainTransaction(
                command, arguments, partition: item.partition, reply: connection.reply, session: connection.session)
        else { return false }
        connection.pointee.noteCommand(command)
        if case .none = effect { return true }
        loop.carryOut(effect, command: command, arguments: arguments, connection: connection)
        return true
    }

    /// Runs a command on the slow path, and records its cost in the `CommandLog`. Returns the result of `runSlowPath`.
    @inline(never)
    private borrowing func runMeasured(
        _ found: Command.Reference?, arguments: Arguments, connection: UnsafeMutablePointer<ClientConnection>,
        loop: EventLoop
    ) -> Bool {
        let bytes = connection.pointee.unsentBytes
        let start = SystemClock.monotonicNanoseconds
        guard loop.runSlowPath(found, arguments: arguments, connection: connection) else { return false }
        guard let found, connection.session.pointee.isAuthenticated else { return true }
        loop.node.statistics.commandLog.note(
            CommandTable.shared.resolve(found, arguments), arguments, connection.session.pointee,
            replyBytes: connection.pointee.unsentBytes - bytes, nanoseconds: SystemClock.monotonicNanoseconds - start,
            nowMilliseconds: loop.executor.context.pointee.nowMilliseconds)
        return true
    }

    /// Passes the partitions of the remaining commands to the `QuorumClient`, so that one catch-up serves the whole
    /// batch.
    @inline(never)
    private borrowing func announce(
        _ rest: Range<Int>, _ connection: UnsafeMutablePointer<ClientConnection>, _ loop: EventLoop
    ) {
        guard let quorum = connection.pointee.quorum, quorum.isAboutToAsk else { return }
        for index in rest {
            guard let found = prepared[index].command else { continue }
            let arguments = arguments(of: prepared[index], connection)
            let command = CommandTable.shared.resolve(found, arguments)
            let scope =
                command.pointee.accepts(argumentCount: arguments.count)
                ? QuorumScope(
                    command, arguments, connection.session.pointee, isSpread: loop.node.cluster.holdings.isSpread) : nil
            quorum.expectCommand(in: scope?.partitions ?? PartitionSet())
        }
    }

    /// Adds the keys of the remaining commands to the request to the tier, so that the batch waits for it only once.
    @inline(never)
    private borrowing func addColdKeys(
        of rest: Range<Int>, _ connection: UnsafeMutablePointer<ClientConnection>, _ loop: EventLoop
    ) {
        for index in rest {
            guard let found = prepared[index].command else { continue }
            let arguments = arguments(of: prepared[index], connection)
            loop.addColdKeys(of: CommandTable.shared.resolve(found, arguments), arguments, connection)
        }
    }

    @inline(__always)
    private borrowing func run(count: Int, connection: UnsafeMutablePointer<ClientConnection>, loop: EventLoop) {
        let session = connection.session
        let reply = connection.reply
        let unmeasuredBytesMax = loop.node.statistics.commandLog.unmeasuredBytesMax.load(ordering: .relaxed)
        // A client with a `ReservedPlace` is treated like one with a large request: that forces the slow path, which
        // limits the commands that such a client may run.
        let isMeasured =
            connection.pointee.query.count + connection.pointee.blocks.bytes > unmeasuredBytesMax
            || connection.pointee.reservedPlace != nil
        let isWatched =
            isMeasured || loop.isWatched || loop.spread.isActive || connection.pointee.refusal != nil
            || !connection.pointee.blocks.isEmpty
        let database = session.pointee.database
        if count > 1 {
            if prefetchBuckets(count, database, loop.node.partitions) { prefetchElements(count, connection, loop) }
            for index in 0..<min(count, Self.entriesAhead) { prefetchEntry(index, database, loop) }
        }
        loop.executor.startTiming()
        for index in 0..<count {
            let ahead = index + Self.entriesAhead
            if ahead < count { prefetchEntry(ahead, database, loop) }
            let item = prepared[index]
            let arguments = arguments(of: item, connection)
            if let command = item.command, item.partition >= 0, !isWatched,
                loop.executor.admitsPlainly(command, arguments, session)
            {
                connection.pointee.noteCommand(command)
                let effect = loop.executor.runSingleKey(
                    command, arguments, partition: item.partition, hash: item.hash, reply: reply, session: session)
                if case .none = effect { continue }
                loop.carryOut(effect, command: command, arguments: arguments, connection: connection)
            } else if isWatched
                || !runInTransaction(item, arguments: arguments, connection: connection, loop: loop)
            {
                let hasRun =
                    isMeasured
                    ? runMeasured(item.command, arguments: arguments, connection: connection, loop: loop)
                    : loop.spread.isActive
                        ? loop.runAtHome(item, arguments: arguments, connection: connection)
                        : loop.runSlowPath(item.command, arguments: arguments, connection: connection)
                guard hasRun else {
                    if connection.pointee.quorum != nil { announce(index + 1..<count, connection, loop) }
                    if connection.pointee.coldReads.wanted != nil {
                        addColdKeys(of: index + 1..<count, connection, loop)
                    }
                    // The command has not run, and keeps its arguments until it does.
                    connection.pointee.parser.putBack(
                        item.firstArgument..<item.firstArgument + item.argumentCount,
                        from: index == 0 ? 0 : prepared[index - 1].end, to: item.end,
                        &connection.pointee.arguments)
                    return
                }
            }
            if connection.pointee.isSuspended || connection.pointee.closesAfterReply {
                connection.pointee.parser.rewind(to: item.end, connection.pointee.arguments)
                return
            }
        }
    }
}
