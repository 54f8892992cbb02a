/// Runs a large COPY, RENAME or STORE in slices.
///
/// The script thread prepares the result, locking a partition for one slice at a time. A STORE first copies its sources
/// into a private partition and runs its handler there. The sources are watched throughout: client writes to them wait,
/// but a peer's write or an expiry invalidates the result. The command then runs normally, and uses the result if it is
/// still valid.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState

extension Executor {
    /// Runs a large COPY, RENAME or STORE in slices. `announce` is called once `ScriptStore.copiedKeys` names the
    /// sources. `run` runs the command normally, with the prepared result if there is one.
    public mutating func runInParts(
        _ command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>,
        announce: () -> Void, run: (inout Self) -> Void
    ) {
        let call = Invocation(
            arguments: arguments, command: command, reply: scratch.reply, session: session, context: context,
            partitions: partitions, node: node)
        let plan = StorePlan(call)
        guard let destination = plan.destination else { return run(&self) }
        let grant = MemoryGrant(on: node)
        let named = partitions(of: command, arguments)
        named.forEach { locking.acquire($0) }
        let neededBytes = plan.neededBytes(for: call, inParts: true)
        named.forEach {
            partitions[$0].pointee.closeEmptyDraft()
            locking.release($0)
        }
        // Without memory for slices, run the command in one piece. That needs less, and reports the error if it fails
        // too.
        guard (try? grant.grow(to: neededBytes)) != nil else { return run(&self) }
        defer { grant.end() }
        var names: Set<[UInt8]> = []
        let sources = plan.sources.filter { names.insert(arguments[$0].array).inserted }.map { call.key($0) }
        node.scripts.copiedKeys.withLock { $0 = names }
        announce()
        for key in sources { lend(key) { PreparedStore.watch(key) } }
        let prepared =
            plan.isCopy ? sources.first.flatMap { copy($0, to: destination) } : compute(call, sources, destination)
        prepared?.sources = sources
        if prepared == nil { grant.end() }
        context.pointee.preparedStore = prepared
        run(&self)
        context.pointee.preparedStore = nil
        lend(destination) { prepared?.discard() }
        for key in sources { lend(key) { PreparedStore.unwatch(key) } }
        node.scripts.copiedKeys.withLock { $0 = [] }
    }

    /// Runs `body` with the key's partition locked. A key of a `PrivatePartition` needs no lock.
    private func lend<Result>(_ key: KeyHandle, _ body: () -> Result) -> Result {
        let index = Slots.partition(of: key.name)
        return key.isIn(partitions[index]) ? slice(of: index, body) : body()
    }

    /// Copies a collection in slices into a prepared result. Nil if the source has changed, or is not a collection that
    /// can be copied cell by cell, such as a quota or a document.
    private func copy(_ source: KeyHandle, to destination: KeyHandle) -> PreparedStore? {
        guard let (type, count) = lend(source, { source.peekCollection().map { ($0.type, $0.count) } }),
            type != .quota, !type.hasRootCell
        else { return nil }
        let prepared = PreparedStore(type, for: destination, cellsExpected: count)
        var position: UInt64? = 0
        while let start = position {
            let isRead = lend(source) {
                // Give up if concurrent writes gave the key several types: a watch does not detect the expiry of the
                // visible one.
                guard case .found(let cells) = source.peekCollection(type), !cells.isContested,
                    !PreparedStore.hasChanged(source)
                else { return false }
                position = prepared.read(cells, from: start, cellsMax: Self.sliceCellsMax)
                return true
            }
            lend(destination) { if isRead { prepared.stagePart(context) } else { prepared.discard() } }
            guard isRead else { return nil }
            prepared.keepPart()
        }
        return prepared
    }

    /// Runs the handler on private copies of the sources, and prepares its result. Nil if a source cannot be copied, or
    /// if the handler fails, as it will again when run for the client.
    private func compute(_ call: borrowing Invocation, _ sources: [KeyHandle], _ destination: KeyHandle)
        -> PreparedStore?
    {
        let bench = PrivatePartition(node, context)
        defer { withExtendedLifetime(bench) {} }
        for source in sources where lend(source, { source.touch() }) {
            guard let prepared = copy(source, to: bench.key(source)) else { return nil }
            bench.take(prepared, as: source)
        }
        guard bench.run(call) else { return nil }
        // The type of an empty result does not matter.
        return copy(bench.key(destination), to: destination) ?? PreparedStore(.set, for: destination, cellsExpected: 0)
    }
}

/// A scratch partition that holds all keys of a command. It is private to the thread, and its frames are discarded.
private final class PrivatePartition {
    private let partition = UnsafeMutablePointer<Partition>.allocate(capacity: 1)
    private let context = UnsafeMutablePointer<ExecutionContext>.allocate(capacity: 1)

    init(_ node: Node, _ outer: UnsafeMutablePointer<ExecutionContext>) {
        let hashSeed = HashSeed.secret(from: outer.pointee.random.next() ^ node.partitions[0].pointee.hash(of: .empty))
        partition.initialize(to: Partition(index: 0, replica: node.replica, hashSeed: hashSeed))
        context.initialize(to: ExecutionContext(random: outer.pointee.random))
        context.pointee.nowMilliseconds = outer.pointee.nowMilliseconds
        // The grant of `runInParts` covers the handler.
        context.pointee.grantedBytes = .max / 2
    }

    deinit {
        partition.deinitialize(count: 1)
        partition.deallocate()
        context.deinitialize(count: 1)
        context.deallocate()
    }

    func key(_ key: KeyHandle) -> KeyHandle {
        KeyHandle(
            partition: partition, context: context, database: key.database, hash: partition.pointee.hash(of: key.name),
            name: key.name)
    }

    func take(_ prepared: PreparedStore, as name: KeyHandle) {
        context.pointee.preparedStore = prepared
        guard key(name).takePrepared() != nil else { preconditionFailure("a private partition refuses a copy") }
        commit()
        context.pointee.preparedStore = nil
        prepared.discard()
    }

    /// Returns whether the handler has succeeded.
    func run(_ outer: borrowing Invocation) -> Bool {
        let scratchClient = ScratchClient()
        var call = Invocation(
            arguments: outer.arguments, command: outer.command, reply: scratchClient.reply,
            session: outer.sessionPointer,
            context: context, partitions: PartitionArray(first: partition, strideBytes: 0), node: outer.node)
        context.pointee.drafts = true
        defer { withExtendedLifetime(scratchClient) { commit() } }
        return (try? outer.command.handler(&call)) != nil
    }

    private func commit() {
        if !partition.pointee.draftStamp.isZero {
            partition.pointee.finishRecords(&context.pointee)
            partition.pointee.closeDraft()
        }
        context.pointee.endDraft()
        context.pointee.records = ByteBuffer()
    }
}
