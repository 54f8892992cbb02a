/// One simulated node: the real protocol and the real files, with delays on the queues between their threads.
import A2Base
import A2Consensus
import A2Storage

public final class VotingMachine {
    public let node: UInt8
    public let region: Int
    public private(set) var disk: SimDisk
    /// Nil while the process is down.
    public private(set) var consensus: ConsensusNode?
    public private(set) var keyspaces: [KeyspaceID] = []
    public var wallClockOffsetMilliseconds: Int64 = 0
    /// Rises with each stop, which cancels everything that the process had scheduled.
    private(set) var life = 0

    private unowned let world: VotingWorld
    private var store: StrongStore?
    private var diskRequests: [DiskRequest] = []
    private var isDiskBusy = false
    private var hungUntilMicroseconds: Int64 = 0
    /// The messages about keyspaces that it has sent.
    public private(set) var votingMessageCount = 0
    private var voterIDs: [KeyspaceID: VoterID] = [:]
    /// The time at which each FIFO queue delivers its last element.
    private var queueEnds = [Int64](repeating: 0, count: 4)
    private var isTurnDue = false
    private var timerMicroseconds = Int64.max
    private var postponed: [() -> Void]?
    private var clockStoppedAt: Int64?
    private var clockLagMicroseconds: Int64 = 0

    public enum Queue: Int { case toVoting, fromVoting, fromDisk, toRunner }

    init(node: UInt8, region: Int, _ world: VotingWorld) {
        self.node = node
        self.region = region
        self.world = world
        disk = Self.emptyDisk(seed: world.random.next())
    }

    private static func emptyDisk(seed: UInt64) -> SimDisk {
        let disk = SimDisk(seed: seed)
        disk.writesShort = seed % 4 == 0
        return disk
    }

    public var isUp: Bool { consensus != nil }
    public var monotonicTime: MonotonicTime {
        MonotonicTime(milliseconds: ((clockStoppedAt ?? world.now) - clockLagMicroseconds) / 1000)
    }

    public func status(_ keyspace: KeyspaceID) -> KeyspaceStatus? {
        consensus?.statuses.first { $0.keyspace == keyspace }
    }

    // MARK: Scheduling

    /// Runs `body` unless the process has stopped by then. A pause postpones it.
    public func after(_ microseconds: Int64, _ body: @escaping () -> Void) {
        let life = life
        world.after(microseconds) { [unowned self] in
            guard self.life == life else { return }
            if postponed == nil { body() } else { postponed?.append(body) }
        }
    }

    public func enqueue(_ queue: Queue, _ body: @escaping () -> Void) {
        queueEnds[queue.rawValue] = max(
            queueEnds[queue.rawValue], world.now + world.delay(world.plan.queueMicroseconds))
        after(queueEnds[queue.rawValue] - world.now, body)
    }

    public func post(_ input: ConsensusInput) {
        if case .open(let keyspace, _, _) = input, !keyspaces.contains(keyspace) { keyspaces.append(keyspace) }
        enqueue(.toVoting) { [unowned self] in drive { $0.take(input) } }
    }

    /// Gives the protocol an input. The inputs of one instant share a turn.
    func drive(_ body: (ConsensusNode) -> Void) {
        guard let consensus else { return }
        consensus.begin(now: monotonicTime)
        body(consensus)
        guard !exchange(&isTurnDue, with: true) else { return }
        after(0) { [unowned self] in finishTurn() }
    }

    private func finishTurn() {
        guard let consensus else { return }
        isTurnDue = false
        consensus.begin(now: monotonicTime)
        let (output, deadline) = consensus.finish()
        for request in output.diskRequests { submit(request) }
        world.judge.observe(self, output)
        for (peer, defect) in output.rejections { world.fail("node \(node) rejects node \(peer): \(defect)") }
        for end in output.abandonedLinks { world.network.reset(self, world.machine(end.node), needsHandshake: true) }
        for (message, peer) in output.messages { world.network.send(message, from: self, to: peer) }
        for case (.voting, _) in output.messages { votingMessageCount += 1 }
        if !output.events.isEmpty {
            enqueue(.fromVoting) { [unowned self] in
                for event in output.events { world.deliver(event, at: self) }
            }
        }
        let due = world.now + max(deadline - monotonicTime, 1) * 1000
        guard due < timerMicroseconds else { return }
        timerMicroseconds = due
        after(due - world.now) { [unowned self] in
            guard timerMicroseconds == due else { return }
            timerMicroseconds = .max
            drive { _ in }
        }
    }

    // MARK: The disk

    private func submit(_ request: DiskRequest) {
        var request = request
        if world.plan.reusesVoterIDs, case .open(let new, let label, let right) = request.operation {
            let id = voterIDs[request.keyspace] ?? new
            voterIDs[request.keyspace] = id
            request = DiskRequest(request.keyspace, .open(newVoter: id, label: label, right: right))
        }
        diskRequests.append(request)
        wakeDisk(after: 0)
    }

    public func hangDisk(microseconds: Int64) { hungUntilMicroseconds = world.now + microseconds }

    /// Starts a scrub of the node's files, which also syncs the marks of its logs.
    public func scrub() {
        store?.beginScrub()
        try? store?.maintain(nil)
        wakeDisk(after: 0)
    }

    private func wakeDisk(after microseconds: Int64) {
        guard !exchange(&isDiskBusy, with: true) else { return }
        after(max(microseconds, hungUntilMicroseconds - world.now) + world.delay(world.plan.diskMicroseconds)) {
            [unowned self] in
            isDiskBusy = false
            do {
                let replies = try store?.perform(exchange(&diskRequests, with: []), unixMilliseconds: 0) ?? []
                enqueue(.fromDisk) { [unowned self] in drive { for reply in replies { $0.take(reply) } } }
                if store?.isWaiting == true { wakeDisk(after: 20_000) }
            } catch {
                // A write that fails for lack of space ends the process. No other failure has been injected.
                if disk.capacityBytes == .max { world.fail("node \(node): \(error)") }
                stop(.kill)
                world.after(50_000) { [unowned self] in start() }
            }
        }
    }

    // MARK: Starting and stopping

    public enum Ending { case orderly, kill, powerLoss }

    public func start() {
        guard !isUp else { return }
        let plan = world.plan
        let started = ConsensusNode(
            node: node, region: "r\(region)", isDurable: true, settings: plan.settings,
            random: SeededRandom(seed: world.random.next()))
        #if DEBUG
            started.leaveOut(plan.consensusFaults)
        #endif
        consensus = started
        store = StrongStore(in: "/", on: disk, segmentBytes: plan.segmentBytes, faults: plan.storageFaults)
        world.trace("node \(node) starts")
        drive { $0.take(.members(world.members)) }
        world.network.connect(self)
        world.application?.start(self)
    }

    /// A crash interrupts the pending disk requests at a random operation.
    public func stop(_ ending: Ending) {
        guard isUp else { return }
        world.trace("node \(node) stops: \(ending)")
        if ending != .orderly { disk.operationsLeft = world.random.below(world.random.below(2) == 0 ? 4 : 30) }
        if (try? store?.perform(diskRequests, unixMilliseconds: 0)) != nil, ending == .orderly { try? store?.close() }
        disk.operationsLeft = 0
        store = nil
        consensus = nil
        diskRequests = []
        postponed = nil
        keyspaces = []
        isDiskBusy = false
        isTurnDue = false
        timerMicroseconds = .max
        life += 1
        if ending == .powerLoss { disk.crash() } else { disk.kill() }
        world.network.disconnect(self)
        world.application?.stop(self)
    }

    public func loseDisk() {
        stop(.kill)
        disk = Self.emptyDisk(seed: world.random.next())
    }

    public func pause(microseconds: Int64) {
        guard isUp, postponed == nil else { return }
        postponed = []
        let life = life
        world.after(microseconds) { [unowned self] in
            guard self.life == life else { return }
            for body in postponed.take() ?? [] where self.life == life { body() }
        }
    }

    func stopClock(microseconds: Int64) {
        guard clockStoppedAt == nil else { return }
        clockStoppedAt = world.now
        world.after(microseconds) { [unowned self] in
            clockLagMicroseconds += microseconds
            clockStoppedAt = nil
        }
    }
}
