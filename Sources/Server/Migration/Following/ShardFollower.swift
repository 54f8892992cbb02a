/// Follows one primary as its replica: a full transfer if the primary cannot resume at the stored position, and then
/// its stream of commands. A primary that refuses PSYNC is left to `ScanFollower`.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RDB
import A2RESPClient

final class ShardFollower {
    private let run: FollowRun
    private let shards: [SourceShard]
    private let shard: SourceShard
    private let writer: ShardWriter
    private var batch = CommandBatch()
    private var observer = WorkloadObserver()
    /// The commands that `observe` has collected from the stream's current transaction; nil if there are none.
    private var observed: [[[UInt8]]]?
    private var owesAcknowledgement = false

    /// A batch with fewer commands than this is followed by a short pause if no input is waiting, because every batch
    /// locks all partitions.
    private static let fullCommandsMin = 64
    private static let observedCommandsMax = 64

    init(run: FollowRun, shards: [SourceShard], index: Int, positions: SourcePositions) {
        self.run = run
        self.shards = shards
        shard = shards[index]
        writer = ShardWriter(run: run, shard: shards[index], index: index, positions: positions)
    }

    /// Follows the shard over one connection, or by scanning if it refuses PSYNC. It ends only by throwing.
    func follow() throws(FollowFailure) {
        defer { writer.keepAlive = {} }
        let endpoint = try primary()
        let refusal = try followStream(PrimaryLink(try run.connect(to: endpoint), run))
        writer.keepAlive = {}
        run.host.notice("\(endpoint) refuses PSYNC, so its keys are copied as they change: \(refusal)")
        try NotificationProof(run, SourceShard(endpoint: endpoint, slots: shard.slots)).require()
        try ScanFollower(run, endpoint, writer).follow()
    }

    /// Follows the replication stream. Returns only if the primary refuses PSYNC, with its reason.
    private func followStream(_ link: PrimaryLink) throws(FollowFailure) -> String {
        writer.keepAlive = link.keepAlive
        let answer = try link.synchronize(from: writer.position.stream)
        writer.publish {
            $0.address = "\(link.endpoint)"
            $0.linkError = ""
            $0.isScanning = false
        }
        switch answer {
        case .fullTransfer(let start):
            run.host.notice("full transfer from \(link.endpoint)")
            writer.publish { $0.phase = .receiving }
            try load(link, at: start)
        case .resumption(let position):
            try writer.transact { $0.stream = position }
            writer.publish {
                $0.phase = .following
                $0.offset = position.offset
                $0.resumptions += 1
            }
        case .refusal(let reason): return reason
        }
        link.appliedOffset = writer.position.stream?.offset ?? 0
        run.host.notice("following the stream of \(link.endpoint) from offset \(link.appliedOffset)")
        link.acknowledge()
        while true { try applyNextBatch(link) }
    }

    /// Looks up the shard's current primary, because the shard may have failed over since the last connection.
    private func primary() throws(FollowFailure) -> Endpoint {
        let current = try run.shards(or: shards.count > 1 ? shards.map(\.endpoint) : [])
        guard let same = current.first(where: { $0.slots == shard.slots }) else {
            throw .stop("slots have moved between the source's shards. Repeat REPLICAOF for a new full transfer")
        }
        return same.endpoint
    }

    // MARK: The dump

    /// Receives a dump, and replaces the shard's keys with it. The dump is checked as it arrives and stored only
    /// afterwards, so a dump that is damaged or has an unsupported key changes nothing.
    private func load(_ link: PrimaryLink, at start: StreamPosition) throws(FollowFailure) {
        let dump = try FollowFailure.linking { try SpoolFile(in: run.host.spoolDirectory) }
        let (checked, keyCount) = try receive(dump, link)
        if run.isOfMigration {
            run.searchNames.note(checked.moduleWords, areAll: checked.moduleWords.count < RDBReader.moduleWordsMax)
        } else if checked.moduleRecords > 0 {
            run.host.warn("the settings of \(link.endpoint)'s modules are not copied")
        }
        if checked.expiringMemberCount > 0 {
            throw .stop("\(link.endpoint) has members with EXPIREMEMBER, which a2 lacks. \(FollowFailure.remedy)")
        }
        link.keepAlive()
        try writer.beginTransfer(keyCount: keyCount)
        try store(dump, link)
        // Take the stream's database from the dump, because a primary that is itself a replica passes its stream on
        // without a new SELECT.
        var position = start
        let database = checked.facts.first { $0.name == "repl-stream-db" }.flatMap { UInt16($0.value) }
        position.database = Int(database ?? 0)
        try writer.endTransfer(libraries: checked.libraries, at: position)
    }

    private func receive(_ dump: SpoolFile, _ link: PrimaryLink) throws(FollowFailure) -> (RDBReader, keyCount: Int) {
        var end = try link.awaitDump()
        var keyCount = 0
        let reader = try read(from: link, verifies: true) { [writer] (bytes, count) throws(FollowFailure) in
            let got = try link.readDump(&end, into: bytes, count: count)
            try FollowFailure.linking { try dump.append(ByteView(start: UnsafePointer(bytes), count: got)) }
            writer.publish { $0.dumpBytes = dump.count }
            return got
        } body: { (item, reader) throws(FollowFailure) in
            guard let database = run.order.databases.target(of: reader.database) else { return }
            try writer.check(item, reader, database: database)
            keyCount += 1
        }
        return (reader, keyCount)
    }

    private func store(_ dump: SpoolFile, _ link: PrimaryLink) throws(FollowFailure) {
        let threadCount = run.host.node.identity.loopCount / shards.count
        let loader = DumpLoader(writer, dumpBytes: dump.count, threadCount: threadCount)
        defer { loader.close() }
        var offset = 0
        var keyCount = 0
        _ = try read(from: link, verifies: false) { (bytes, count) throws(FollowFailure) in
            link.keepAlive()
            let got = try FollowFailure.linking { try dump.read(at: offset, into: bytes, count: count) }
            offset += got
            return got
        } body: { (item, reader) throws(FollowFailure) in
            guard let database = run.order.databases.target(of: reader.database) else { return }
            try loader.add(SourceKey(item, reader, database: database))
            keyCount += 1
            if keyCount % 1024 == 0 {
                writer.publish {
                    $0.loadedKeys = keyCount
                    $0.loadedBytes = reader.input.offset
                }
            }
        }
        try loader.finish()
        writer.publish {
            $0.loadedKeys = keyCount
            $0.loadedBytes = dump.count
        }
    }

    private func read(
        from link: PrimaryLink, verifies: Bool,
        input source: @escaping (UnsafeMutablePointer<UInt8>, Int) throws(FollowFailure) -> Int,
        body: (RDBItem, RDBReader) throws(FollowFailure) -> Void
    ) throws(FollowFailure) -> RDBReader {
        let input = RDBInput(name: "the dump of \(link.endpoint)", keepsChecksum: verifies) {
            (bytes, count) throws(RDBFailure) in
            do throws(FollowFailure) { return try source(bytes, count) } catch {
                guard case .link(let reason) = error else { throw RDBFailure(.unreadable, "cancelled") }
                throw RDBFailure(.unreadable, reason)
            }
        }
        let reader = try FollowFailure.reading { () throws(RDBFailure) in try RDBReader(input) }
        reader.keyBytesMax = run.host.node.sourceInputBytesMax
        while let item = try FollowFailure.reading(reader.next) {
            guard run.isActive else { throw .cancelled }
            try body(item, reader)
        }
        return reader
    }

    // MARK: The stream

    private func applyNextBatch(_ link: PrimaryLink) throws(FollowFailure) {
        guard batch.parse(link.input.view) else {
            throw .link("the stream of \(link.endpoint) is damaged after offset \(link.appliedOffset)")
        }
        if batch.entries.isEmpty {
            guard
                link.input.count < min(CommandBatch.transactionBytesMax, RequestMemory(run.host.node).temporaryBytesMax)
            else {
                throw .stop(
                    "a transaction after offset \(link.appliedOffset) does not fit into memory. \(FollowFailure.remedy)"
                )
            }
            link.input.shrink(to: 1 << 20)
            return try link.awaitInput()
        }
        try writer.requireMemory()
        var wholeCount = 0
        do { try apply(batch.entries.count, link, &wholeCount) } catch {
            // The commands before the failed one were rolled back with it, so apply them again up to the last boundary.
            if case .stop = error, wholeCount > 0 { try apply(wholeCount, link, &wholeCount) }
            throw error
        }
        if exchange(&owesAcknowledgement, with: false) { link.acknowledge() }
        if batch.entries.count < Self.fullCommandsMin, link.input.isEmpty { MigrationHost.sleep(milliseconds: 1) }
        link.keepAlive()
    }

    /// Applies the first `count` commands of the batch in one transaction. `wholeCount` becomes the number of commands
    /// that succeeded up to the last boundary, which is the end of a single command or of a MULTI block.
    private func apply(_ count: Int, _ link: PrimaryLink, _ wholeCount: inout Int) throws(FollowFailure) {
        let bytes = batch.entries[count - 1].end
        try writer.transact { (position) throws(FollowFailure) in
            var failure: String? = nil
            var done: Int = 0
            var database = position.stream?.database ?? 0
            batch.forEach(in: link.input.view, count: count) { entry, arguments in
                database = entry.replay?.database ?? database
                if let error = apply(arguments, &database, entry) {
                    let words = (0..<min(arguments.count, 2)).map { arguments[$0].quoted }.joined(separator: " ")
                    failure =
                        "the command \(words) before offset \(link.appliedOffset + Int64(entry.end)) failed: \(error)"
                    return false
                }
                done += 1
                if entry.isBoundary { wholeCount = done }
                return true
            }
            if let failure { throw .stop("\(failure). \(FollowFailure.remedy)") }
            position.stream?.offset += Int64(bytes)
            position.stream?.database = database
        }
        link.input.consume(bytes)
        link.appliedOffset += Int64(bytes)
        let now = SystemClock.wallMilliseconds
        writer.publish {
            $0.offset = link.appliedOffset
            $0.lastInputMilliseconds = now
        }
    }

    /// Applies one command of the stream. Returns the reason why it cannot be applied, or nil if it was applied or
    /// skipped.
    private func apply(_ arguments: Arguments, _ database: inout Int, _ entry: CommandBatch.Entry) -> String? {
        let target = run.order.databases.target(of: database)
        // Search commands are not applied, only their names noted. Redis 8 sends them under internal names that begin
        // with `_FT.`. A dropped index's documents arrive as deletions.
        if arguments[0].slice(0, min(arguments[0].count, 3)).equalsIgnoringCase("ft.")
            || arguments[0].slice(0, min(arguments[0].count, 4)).equalsIgnoringCase("_ft.")
        {
            if run.isOfMigration { run.searchNames.note(arguments.count > 1 ? [arguments[1].array] : []) }
            return nil
        }
        guard let found = CommandTable.shared.find(arguments[0]) else {
            return target == nil || Self.changesNoValue(arguments) ? nil : "a2 does not have this command"
        }
        let command = CommandTable.shared.resolve(found, arguments)
        let flags = command.pointee.flags
        if run.isOfMigration, let target { observe(command, arguments, database: target, isLast: entry.isBoundary) }
        if !command.pointee.hasKeys, let outcome = applyKeyless(arguments, &database) { return outcome.error }
        // PFCOUNT is sent when it has refreshed the cached estimate, which a2 does not store.
        if flags.contains(.readOnly) { return nil }
        // The source is trusted with the data, but not with this node's users, settings or processes.
        guard flags.mayWrite, flags.isDisjoint(with: [.admin, .managesUsers, .runsScript, .noMulti]) else {
            return Self.changesNoValue(arguments) ? nil : "a primary does not send this command"
        }
        guard command.pointee.accepts(argumentCount: arguments.count) else { return "wrong number of arguments" }
        if !run.order.databases.isWhole, let outcome = applyInPart(command, arguments, database: database) {
            return outcome.error
        }
        if command.pointee.hasKeys, (target ?? 0) >= run.host.node.configuration.selectableCount {
            return "a2 does not have database \(database)"
        }
        if writer.isPartOfCluster {
            var moved: Int? = arguments.isWord(0, "restore-asking") ? 1 : nil
            command.pointee.forEachKey(arguments) { index, _ in if !writer.owns(arguments[index]) { moved = index } }
            if let moved { return ShardWriter.slotHasMoved(arguments[moved]) }
        }
        writer.client.database = min(target ?? 0, Limits.databasesMax - 1)
        if let replay = entry.replay { expireKeys(of: command, arguments, at: replay.unixMilliseconds) }
        guard let error = writer.client.call(command, arguments) else { return nil }
        // An operator loads and deletes a library on each shard, so these errors are expected when shards share the
        // libraries.
        let isRepeated = error.hasSuffix("already exists") || error.hasSuffix("Library not found")
        return writer.sharesLibraries && flags.contains(.managesFunctions) && isRepeated ? nil : error
    }

    /// Adds the commands of the stream to the `WorkloadSummary`, one transaction at a time; `isLast` ends a
    /// transaction. The stream shows which keys a forwarded script has taken from or written together, even keys whose
    /// names the script computes.
    private func observe(_ command: Command.Reference, _ arguments: Arguments, database: Int, isLast: Bool) {
        let isClaim = WorkloadSummary.Kind(command.pointee.claims(in: arguments)) != nil
        // Leave out deletions of whole keys (`freesDisk`), because the source wraps the removal of expired keys into
        // the transaction of the command that has found them.
        let isRelevant = !isLast && command.pointee.hasKeys && !command.pointee.flags.contains(.freesDisk)
        if isClaim || isRelevant, (observed?.count ?? 0) < Self.observedCommandsMax {
            observed = (observed ?? []) + [arguments.words]
        }
        guard isLast, let commands = observed.take() else { return }
        for use in observer.uses(of: commands, isTransaction: commands.count > 1, database: database)
        where use.kind.isAboutKeys {
            run.host.node.cluster.source.workload.withLock { $0.add(use) }
        }
    }

    /// Deletes the command's keys that had expired by this time. An active replica of KeyDB sends no DEL when a key
    /// expires.
    private func expireKeys(of command: Command.Reference, _ arguments: Arguments, at unixMilliseconds: Int64) {
        command.pointee.forEachKey(arguments) { index, _ in
            let name = arguments[index]
            let key = writer.client.held(Slots.partition(of: name)).key(name, database: writer.client.database)
            guard let deadline = key.deadlineMilliseconds, deadline < unixMilliseconds else { return }
            _ = writer.client.call([Array("DEL".utf8), name.array])
        }
    }

    /// Whether the command can be skipped, because it changes no value: PFDEBUG changes only an encoding, and before
    /// Redis 7.0 SCRIPT is sent for the cache of scripts.
    private static func changesNoValue(_ arguments: Arguments) -> Bool {
        arguments.isWord(0, "pfdebug") || arguments.isWord(0, "script")
    }

    private struct Outcome { var error: String? }

    /// Filters a command when only some databases are migrated. Returns nil if the command's handler should run it, and
    /// otherwise the outcome of skipping or refusing it.
    private func applyInPart(_ command: Command.Reference, _ arguments: Arguments, database: Int) -> Outcome? {
        func isMigrated(_ database: Int) -> Bool { run.order.databases.target(of: database) != nil }
        if command.pointee.flags.contains(.managesFunctions) {
            // Skip FUNCTION FLUSH, because the cluster's other libraries must stay.
            if arguments.isWord(1, "flush") { return Outcome() }
            let flushes = arguments.isWord(1, "restore") && arguments.isWord(arguments.count - 1, "flush")
            return flushes ? Outcome(error: "it would remove this cluster's other libraries") : nil
        }
        if arguments.isWord(0, "swapdb"), let first = arguments[1].canonicalInteger,
            let second = arguments[2].canonicalInteger, !isMigrated(Int(first)), !isMigrated(Int(second))
        {
            return Outcome()
        }
        if let other = arguments.namedDatabase(for: command.pointee.reach),
            isMigrated(database) || isMigrated(other)
        {
            return Outcome(error: "it names a database, and only some databases are moved")
        }
        return command.pointee.hasKeys && !isMigrated(database) && !command.pointee.flags.contains(.pubsub)
            ? Outcome() : nil
    }

    /// Applies a command of the stream such as SELECT or FLUSHALL. Returns nil if the command's handler should run it
    /// instead.
    private func applyKeyless(_ arguments: Arguments, _ database: inout Int) -> Outcome? {
        let databases = writer.databases
        if arguments.isWord(0, "select") {
            guard arguments.count == 2, let number = arguments[1].canonicalInteger.flatMap({ UInt16(exactly: $0) })
            else { return Outcome(error: "invalid database") }
            database = Int(number)
        } else if arguments.isWord(0, "replconf") {
            owesAcknowledgement = true
        } else if arguments.isWord(0, "publish"), arguments.count > 1,
            run.isOfMigration || arguments.isWord(1, "__sentinel__:hello")
        {
            // Skip the message. In a move, each `MigrationMember` gets the source's messages through its own
            // subscription. And the channel on which the source's Sentinels find each other must not reach this
            // cluster's subscribers.
            return Outcome()
        } else if arguments.isWord(0, "flushall") {
            writer.flush(databases)
        } else if arguments.isWord(0, "flushdb") {
            writer.flush(databases.filter { $0 == run.order.databases.target(of: database) })
        } else if !arguments.isWord(0, "ping"), !arguments.isWord(0, "multi"), !arguments.isWord(0, "exec") {
            return nil
        }
        return Outcome()
    }
}

extension FollowFailure {
    static func reading<Value>(_ body: () throws(RDBFailure) -> Value) throws(FollowFailure) -> Value {
        do { return try body() } catch {
            throw error.kind == .unsupported ? .stop("\(error). \(remedy)") : .link(error.description)
        }
    }
}
