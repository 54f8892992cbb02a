/// One process of the whole system in a `VotingWorld`: a real node with its runner, its catalog and its origins.
///
/// Only the replication of the catalog's hash is a model: nodes send each other their fields, and the later write wins.
#if DEBUG
    import A2Backlog
    import A2Base
    import A2CRDT
    import A2Commands
    import A2Consensus
    import A2Keyspace
    import A2NodeState
    import A2RESP
    import A2Membership

    @testable import A2Replication
    @testable import A2Execution
    @testable import A2Strong

    /// The catalog's fields. A nil value is a removal.
    typealias CatalogFields = [[UInt8]: (version: Int, value: [UInt8]?)]

    final class StrongProcess {
        let machine: VotingMachine
        let core: SimNode
        let runner: Runner
        let keeper: CatalogKeeper
        var clients: [StrongClient] = []
        private(set) var fields: CatalogFields = [:]
        /// The peers that have to send their fields before this node may write, as after any crash.
        var awaitedPeers: Set<UInt8> = []
        private unowned let system: StrongSystem
        private var world: VotingWorld { system.world }
        private var readable: Set<KeyspaceID> = []
        private var isRunnerDue = false
        private var isSyncing = false
        private var runnerTimer = Int64.max

        init(_ machine: VotingMachine, _ system: StrongSystem) {
            self.machine = machine
            self.system = system
            let replica = Replica(node: machine.node, generation: 0)
            let seed = system.world.random.next()
            core = SimNode(replica: replica, counted: [replica], seed: seed, backlogBytes: 1 << 16, keepsLog: true)
            try? core.node.change([("strong-timeout", "\(system.timeoutMilliseconds)")])
            let peers = system.world.machines.filter { $0 !== machine }.map { other in
                var peer = ClusterReport.Peer(replica: Replica(node: other.node, generation: 0))
                peer.membership = "member"
                peer.outgoing = "up"
                peer.incoming = "up"
                return peer
            }
            core.node.cluster.withLock { $0.peers = peers }
            runner = Runner(
                node: core.node, locking: KeyspaceLocking(PlainLending()),
                statistics: LoopStatistics(rowCount: CommandTable.shared.rowCount), random: SeededRandom(seed: seed))
            keeper = CatalogKeeper(node: core.node, random: SeededRandom(seed: seed))
            runner.snapshotBucketsMax = 1
            runner.faults = system.faults
            keeper.faults = system.faults
            core.setClock(now.unixMilliseconds)
        }

        var now: Moment {
            Moment(
                unixMilliseconds: system.unixMilliseconds + machine.wallClockOffsetMilliseconds,
                monotonicMilliseconds: machine.monotonicMilliseconds)
        }

        func take(_ event: ConsensusEvent) {
            switch event {
            case .runner, .linkClosed: toRunner(event)
            case .route: for client in clients { client.take(event) }
            case .received(let bytes, _):
                if ReceivingThread(bytes) == .runner { return toRunner(event) }
                system.checker.noteDelivery(bytes, at: machine.node)
                if case .loop(let loop) = ReceivingThread(bytes), loop < clients.count { clients[loop].take(event) }
            default:
                keeper.handle(event, now: now.monotonicMilliseconds)
                stepCatalog()
            }
        }

        func send(_ message: AddressedMessage) {
            guard message.node == machine.node else { return machine.post(.send(message)) }
            toRunner(.received(message.bytes, from: LinkEnd(node: message.node)))
        }

        // MARK: The runner

        private func toRunner(_ event: ConsensusEvent) {
            machine.enqueue(.toRunner) { [unowned self] in
                do { try runner.handle(event, now) } catch { return world.fail("node \(machine.node): \(error)") }
                if case .runner(let keyspace, let order) = event {
                    switch order {
                    case .allowReads: readable.insert(keyspace)
                    case .reset, .close, .serve, .stop: readable.remove(keyspace)
                    default: break
                    }
                }
                guard !exchange(&isRunnerDue, with: true) else { return }
                machine.after(Int64(world.random.below(2000))) { [unowned self] in
                    isRunnerDue = false
                    stepRunner()
                }
            }
        }

        private func stepRunner() {
            runner.step(now)
            let outputs = runner.takeOutputs()
            // Looking frees expired keys, which would hide the mistakes that depend on their presence.
            let looks = world.random.below(4) == 0
            for case .runner(let keyspace, .propose(let proposal)) in outputs {
                system.checker.noteProposal(proposal, in: keyspace, contents: looks ? contents(of: keyspace) : nil)
            }
            for keyspace in readable.sorted() where looks { checkState(of: keyspace) }
            for output in outputs { machine.post(output) }
            let due = max(runner.nextStepMilliseconds, now.monotonicMilliseconds + 1)
            guard due < runnerTimer else { return }
            runnerTimer = due
            machine.after((due - now.monotonicMilliseconds) * 1000) { [unowned self] in
                guard runnerTimer == due else { return }
                runnerTimer = .max
                stepRunner()
            }
        }

        func checkState(of keyspace: KeyspaceID) {
            guard readable.contains(keyspace), let contents = contents(of: keyspace) else { return }
            system.checker.check(contents, of: keyspace, on: "node \(machine.node)")
        }

        private func contents(of keyspace: KeyspaceID) -> StrongContents? {
            guard let state = runner.state(of: keyspace) else { return nil }
            let context = core.executor.context
            core.setClock(state.timeMilliseconds)
            defer { context.pointee.announcements.removeAll() }
            var contents = StrongContents(index: state.index)
            for key in StrongChecker.keys {
                key.withView { name in
                    let handle = KeyHandle(
                        partition: state.partition, context: context, database: 0,
                        hash: state.partition.pointee.hash(of: name), name: name)
                    guard let value = handle.visible else { return }
                    contents.keys[key] = KeyView(value: value, deadline: handle.visibleDeadline)
                    if case .string = value { contents.versions[key] = handle.describe()?.stamp.tick }
                }
            }
            return contents
        }

        // MARK: The catalog

        func tick() {
            stepCatalog()
            system.broadcast(from: self)
            if world.random.below(10) == 0 { sync() }
            machine.after(50_000) { [unowned self] in tick() }
        }

        func stepCatalog() {
            guard keeper.isDue(now: now.monotonicMilliseconds) else { return }
            core.setClock(now.unixMilliseconds)
            let generation = core.node.cluster.keyspaces.generation
            keeper.step(
                &core.executor, adoptedGeneration: .max, mayWrite: awaitedPeers.isEmpty, now: now.monotonicMilliseconds)
            _ = core.takeEntries()
            if core.node.cluster.keyspaces.generation != generation { noteOwnEdits() }
            if exchange(&keeper.wantsSync, with: false) { sync() }
            for input in exchange(&keeper.inputs, with: []) { machine.post(input) }
            for answer in exchange(&keeper.answers, with: []) { system.noteAnswer(answer.reply, ticket: answer.ticket) }
        }

        private func run(_ transaction: Transaction) -> ReplyValue? {
            let client = ScratchClient()
            client.session.pointee.database = StoredUsers.database
            core.setClock(now.unixMilliseconds)
            transaction.forEach { _ = core.executor.runKeyed($0, $1, reply: client.reply, session: client.session) }
            _ = core.takeEntries()
            return ReplyValue.all(in: client.reply.pointee.buffer.array).first
        }

        private func noteOwnEdits() {
            guard case .array(let flat) = run(Transaction(words: [Array("HGETALL".utf8), KeyspaceCatalog.key.array]))
            else {
                return world.fail("the catalog cannot be read")
            }
            var present: [[UInt8]: [UInt8]] = [:]
            for index in stride(from: 0, to: flat.count, by: 2) {
                if case .bulk(let name) = flat[index], case .bulk(let value) = flat[index + 1] { present[name] = value }
            }
            system.catalogVersion += 1
            for name in Set(present.keys).union(fields.keys) where fields[name]?.value != present[name] {
                fields[name] = (system.catalogVersion, present[name])
            }
            system.noteCatalog(of: self)
            system.broadcast(from: self)
        }

        func merge(_ others: CatalogFields) {
            let newer = others.filter { $0.value.version > fields[$0.key]?.version ?? 0 }
            for (name, field) in newer.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
                fields[name] = field
                _ = run(field.value.map { .setCatalogFields([(name, $0)]) } ?? .removeCatalogFields([name]))
            }
        }

        private func sync() {
            guard !exchange(&isSyncing, with: true) else { return }
            let synced = fields
            let position = core.drainedPosition
            machine.after(world.delay(10 * world.plan.diskMicroseconds)) { [unowned self] in
                isSyncing = false
                system.durableFields[machine.node] = synced
                core.node.backlog.log?.noteDurable(upTo: position)
            }
        }
    }

    extension ReplyValue {
        static func all(in bytes: [UInt8]) -> [ReplyValue] {
            var buffer = ByteBuffer()
            var parser = ReplyParser()
            var replies: [ReplyValue] = []
            buffer.append(bytes)
            while case .reply(let value) = parser.next(&buffer) { replies.append(value) }
            return replies
        }
    }
#endif
