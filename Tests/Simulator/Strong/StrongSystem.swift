/// The whole system of strong keyspaces in a `VotingWorld`: catalog, origins, runners, protocol and files.
///
/// The nodes create the keyspace themselves, and then their clients use it under the plan's faults.
#if DEBUG
    import A2Base
    import A2Commands
    import A2Consensus
    import A2Strong
    import A2NodeState

    public final class StrongSystem: VotingApplication {
        public enum Activity: CaseIterable, Sendable { case commands, lock, queue, counter, publish, unmodelled }

        public let world: VotingWorld
        public var faults: StrongFaults = []
        public var activities: [Activity]
        /// All nodes create overlapping keyspaces at once, and the faults begin before any is open.
        public var racesCreations: Bool
        let timeoutMilliseconds: Int
        let checker: StrongChecker
        var catalogVersion = 0
        var durableFields: [UInt8: CatalogFields] = [:]
        /// The nodes that have had a write answered after the faults.
        var finished: Set<UInt8> = []
        private var processes: [UInt8: StrongProcess] = [:]
        private var disks: [UInt8: SimDisk] = [:]
        private var ticketCount: UInt64 = 0
        private var creators: [UInt64: (node: UInt8, life: Int)] = [:]

        public init(_ plan: VotingPlan, seed: UInt64) {
            world = VotingWorld(plan, seed: seed)
            checker = StrongChecker(world)
            var random = SeededRandom(seed: seed ^ 0x7379_7374)
            activities = [.commands] + Activity.allCases.filter { _ in random.below(2) == 0 }
            racesCreations = random.below(4) == 0 && !plan.faults.contains { $0 == .lostFolder || $0 == .damagedFolder }
            timeoutMilliseconds = random.below(2) == 0 ? 150 : 5000
            world.application = self
        }

        public var replyCount: Int { checker.replyCount }
        var keyspace: KeyspaceID? { checker.keyspace }
        var unixMilliseconds: Int64 { 1_800_000_000_000 + world.now / 1000 }

        public var isReady: Bool {
            racesCreations || keyspace.map { id in world.machines.allSatisfy { $0.status(id)?.owner != nil } } == true
        }

        public var unfinished: String? {
            if let machine = world.machines.first(where: { !finished.contains($0.node) }) {
                return "no write through node \(machine.node) was answered"
            }
            guard let keyspace, let status = world.machines[0].status(keyspace) else { return "no keyspace" }
            for voter in status.configuration.voters {
                guard let process = processes[voter.node], process.runner.state(of: keyspace)?.index == checker.index
                else {
                    return "voter \(voter.node) does not catch up"
                }
                process.checkState(of: keyspace)
            }
            return nil
        }

        public func noteCommitted(_ payload: [UInt8], ballot: Ballot, in keyspace: KeyspaceID) {
            if keyspace == self.keyspace { checker.noteCommitted(payload, ballot: ballot) }
        }

        // MARK: Nodes

        public func start(_ machine: VotingMachine) {
            let process = StrongProcess(machine, self)
            processes[machine.node] = process
            if let former = disks.updateValue(machine.disk, forKey: machine.node) {
                process.merge(durableFields[machine.node] ?? [:])
                process.awaitedPeers = Set(world.machines.map(\.node)).subtracting([machine.node])
                // An empty node serves no client before it has a member's data.
                if former !== machine.disk {
                    for node in durableFields.keys.sorted() { process.merge(durableFields[node] ?? [:]) }
                }
            }
            let clientCount = world.machines.count > 3 ? 1 : 2
            process.clients = (0..<clientCount).map { StrongClient(process, loop: $0, self) }
            for (loop, client) in process.clients.enumerated() {
                checker.forgetSession(node: machine.node, loop: loop)
                client.think()
            }
            if racesCreations || machine.node == 1 { create(at: process) }
            process.tick()
        }

        public func stop(_ machine: VotingMachine) { processes[machine.node] = nil }

        public func take(_ event: ConsensusEvent, at machine: VotingMachine) { processes[machine.node]?.take(event) }

        // MARK: The catalog

        private func create(at process: StrongProcess) {
            process.machine.after(Int64(world.random.below(60_000))) { [unowned self, unowned process] in
                guard keyspace == nil else { return }
                let isWhole = racesCreations && world.random.below(2) == 0
                var definition = KeyspaceDefinition(
                    name: isWhole ? "all" : "braces", database: 0, prefix: isWhole ? [] : [123])
                definition.scope = world.plan.scope
                definition.namedNodes = world.plan.namedNodes
                ticketCount += 1
                creators[ticketCount] = (process.machine.node, process.machine.life)
                process.keeper.submit(
                    .create(definition), ticket: ticketCount, now: process.machine.monotonicMilliseconds)
                process.stepCatalog()
            }
        }

        func noteAnswer(_ reply: String, ticket: UInt64) {
            guard let creator = creators.removeValue(forKey: ticket), let process = processes[creator.node] else {
                return
            }
            world.trace("node \(creator.node) creates: \(reply)")
            if reply.hasPrefix("+"), keyspace == nil { world.fail("CREATE says OK, but no keyspace is open") }
            if keyspace == nil, process.machine.life == creator.life { create(at: process) }
        }

        /// All wishes overlap, so only one may ever open, and nothing may drop it.
        func noteCatalog(of process: StrongProcess) {
            for entry in process.core.node.cluster.keyspaces.contents.catalog.entries {
                if entry.isOpen, keyspace == nil { checker.keyspace = entry.id }
                if entry.isOpen, keyspace != entry.id { world.fail("two overlapping keyspaces are open") }
                if entry.isDropped, keyspace == entry.id { world.fail("an open keyspace has been dropped") }
            }
        }

        func broadcast(from sender: StrongProcess) {
            let fields = sender.fields
            let node = sender.machine.node
            for machine in world.machines where machine.node != node && !world.isBlocked(from: node, to: machine.node) {
                guard let receiver = processes[machine.node],
                    receiver.awaitedPeers.contains(node)
                        || fields.contains(where: { $0.value.version > receiver.fields[$0.key]?.version ?? 0 })
                else { continue }
                machine.after(1000 + world.delay(2000)) { [unowned receiver] in
                    receiver.merge(fields)
                    receiver.awaitedPeers.remove(node)
                    receiver.stepCatalog()
                }
            }
        }
    }

    /// The rules of the origin, the runner and the catalog that a mutation test leaves out.
    public enum StrongMutation: String, CaseIterable, Sendable {
        case rows, older, nowrite, timeout, watch, backwards, sweep, readclock, publishedBeforeCommit, voteBeforeSync

        public var fault: StrongFaults {
            switch self {
            case .rows: .omitsRows
            case .older: .runsOlderRequests
            case .nowrite: .omitsRowWithoutWrite
            case .timeout: .timesOutAtOrigin
            case .watch: .passesUnknownWatch
            case .backwards: .timeRunsBackwards
            case .sweep: .sweepsByOwnClock
            case .readclock: .readsAtWallClock
            case .publishedBeforeCommit: .publishesEarly
            case .voteBeforeSync: .votesBeforeSync
            }
        }

        /// The kind of run that shows the harm soonest. It has all rules.
        public func system(seed: UInt64) -> StrongSystem {
            var plan = VotingPlan(.threeRegions, seed: seed)
            plan.regions = [0, 1, 2]
            plan.namedNodes = nil
            plan.faults = [.networkPartition, .steal, .linkReset]
            plan.lossPercent = 0
            plan.thinkMicroseconds = 10_000
            plan.readPercent = 50
            plan.malicePercent = [:]
            if self == .backwards || self == .sweep { plan.faults = [.wallClockJump, .wallClockJump, .steal] }
            if self == .voteBeforeSync {
                plan.faults = [.crash, .networkPartition]
                plan.faultMilliseconds = 60
                plan.diskMicroseconds = 15_000
            }
            let system = StrongSystem(plan, seed: seed)
            system.racesCreations = self == .voteBeforeSync
            system.activities =
                switch self {
                case .rows, .older, .watch, .voteBeforeSync: [.counter]
                case .nowrite, .backwards, .sweep, .readclock: [.lock]
                case .timeout: [.queue]
                case .publishedBeforeCommit: [.publish]
                }
            return system
        }
    }
#endif
