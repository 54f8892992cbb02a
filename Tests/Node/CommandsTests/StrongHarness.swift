/// Origins and runners of one keyspace, with a scripted stand-in for the protocol: a test decides who owns the
/// keyspace, when entries commit, and which messages arrive.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2RESP
import A2Remote
import A2Strong

final class StrongHarness {
    final class Client {
        let scratch: ScratchClient
        /// The replies so far, with line ends shown as spaces.
        var output = ""
        var isBlocked = false
        var deadline = MonotonicTime.distantFuture

        init(_ id: UInt64) { scratch = ScratchClient(client: id) }
    }

    final class Voter {
        let runner = Runner(StrongHarness.id)
        let executor: RequestExecutor
        /// The number of log entries that this voter has applied.
        var applied = 0
        var clockOffsetMilliseconds: Int64 = 0

        init(_ executor: RequestExecutor) { self.executor = executor }
    }

    static let id = KeyspaceID(rawValue: 0x700)
    let base: NodeHarness
    let remoteSession: RemoteSession
    let destination: KeyspaceDestination
    private(set) var voters: [Voter] = []
    private(set) var log: [[UInt8]] = []
    /// Sent by the origin, and not yet delivered.
    var requests: [AddressedMessage] = []
    /// Released by the commit, and not yet delivered.
    var replies: [AddressedMessage] = []
    /// The messages that runners have sent without waiting for a commit.
    private(set) var unheld: [AddressedMessage] = []
    private(set) var snapshot: (chunks: [[UInt8]], firstIndex: Int, isComplete: Bool) = ([], 0, false)
    private(set) var owner = 0
    /// The voter that answers the reads which need no owner.
    var reader = 0 { didSet { announceRoute() } }
    var monotonicTime = MonotonicTime(milliseconds: 1000)
    private var clients: [Client] = []
    private var epoch = 0
    /// When the last entry has reached the next owner.
    var lastEntry: RawTime?

    init(faults: StrongFaults = [], voters count: Int = 3, hashSeed: UInt64 = 0) throws {
        base = NodeHarness(databaseCount: Limits.storedDatabases)
        let statistics = base.executor.statistics
        destination = KeyspaceDestination(node: base.node, loop: 0, leaseMilliseconds: 1)
        remoteSession = RemoteSession(
            node: base.node, destinations: [destination, HomeDestination(node: base.node)], statistics: statistics,
            random: SeededRandom(seed: 1))
        destination.faults = faults
        var catalog = KeyspaceCatalog()
        let voter = A2Consensus.Voter(id: VoterID(rawValue: 1), node: 1, region: "")
        let first = Configuration(VoterSet(zones: [[voter]], zoneFailures: 0), scope: .automatic, founder: 1)
        var definition = KeyspaceDefinition(name: "s", database: 0, prefix: [])
        definition.hashSeed = hashSeed
        let wish = [1] + definition.encoded
        for (field, value) in [(KeyspaceCatalog.Field.wish, wish), (.open, first.encoded)] {
            field.name(of: Self.id).withView { name in value.withView { catalog.add(field: name, value: $0) } }
        }
        base.node.cluster.keyspaces.adopt(catalog)
        for number in 0..<count {
            let random = SeededRandom(seed: UInt64(number))
            let locking = base.ticks.locks.ofKeyspaceRunner
            voters.append(
                Voter(RequestExecutor(node: base.node, locking: locking, statistics: statistics, random: random)))
            voters[number].executor.faults = faults
            try order(.reset, to: number)
            try order(.allowReads, to: number)
        }
        try makeOwner(0)
    }

    private func now(at voter: Int) -> Moment {
        Moment(
            unixMilliseconds: 1_800_000_000_000 + monotonicTime.milliseconds + voters[voter].clockOffsetMilliseconds,
            monotonicMilliseconds: monotonicTime.milliseconds)
    }

    // MARK: The protocol's part

    func order(_ order: RunnerOrder, to voter: Int) throws {
        if case .beginSnapshot = order { snapshot = ([], voters[voter].applied, false) }
        try voters[voter].runner.handle(.runner(Self.id, order), now(at: voter), with: voters[voter].executor)
        collect(from: voter)
    }

    func catchUp(_ voter: Int) throws {
        let entries = Array(log[voters[voter].applied...])
        voters[voter].applied = log.count
        try order(.apply(entries, through: log.count), to: voter)
    }

    /// Rebuilds a follower from the snapshot and the log.
    func reload(_ voter: Int) throws {
        for each in [.reset] + snapshot.chunks.map(RunnerOrder.load) + [.finishLoading] { try order(each, to: voter) }
        voters[voter].applied = snapshot.firstIndex
        try catchUp(voter)
        try order(.allowReads, to: voter)
    }

    func makeOwner(_ voter: Int) throws {
        try order(.stop, to: owner)
        try order(.allowReads, to: owner)
        try catchUp(voter)
        owner = voter
        epoch += 1
        try order(.serve(Ballot(counter: epoch, voter: VoterID(rawValue: 1)), lastEntry: lastEntry), to: voter)
        announceRoute()
    }

    /// Voters have the node ids from 1 on.
    func announceRoute(hasOwner: Bool = true) {
        var route = VoterRoute()
        route.owner = hasOwner ? UInt8(owner + 1) : nil
        route.epoch = epoch
        route.nearest = UInt8(reader + 1)
        destination.handle(.route(Self.id, route), now: monotonicTime)
        collectFromOrigin()
    }

    func step(_ voter: Int) {
        voters[voter].runner.step(now(at: voter), with: voters[voter].executor)
        collect(from: voter)
    }

    private func collect(from voter: Int) {
        for output in voters[voter].runner.takeOutputs() {
            switch output {
            case .runner(_, .propose(let proposal)):
                if !proposal.payload.isEmpty {
                    log.append(proposal.payload)
                    lastEntry = now(at: voter).raw
                }
                voters[voter].applied = log.count
                replies += proposal.replies + proposal.notices
            case .runner(_, .snapshotChunk(let chunk, let isLast)):
                snapshot.chunks.append(chunk)
                snapshot.isComplete = isLast
            case .send(let message):
                unheld.append(message)
                replies.append(message)
            default: break
            }
        }
    }

    func deliverRequests() throws {
        let messages = exchange(&requests, with: [])
        for message in messages where ReceivingThread(message.bytes) == .runner(Self.id) {
            let voter = Int(message.node) - 1
            try voters[voter].runner.handle(
                .received(message.bytes, from: LinkEnd(node: 1)), now(at: voter), with: voters[voter].executor)
        }
        for voter in Set(messages.map { Int($0.node) - 1 }).filter(voters.indices.contains).sorted() { step(voter) }
    }

    func deliverReplies() {
        for message in exchange(&replies, with: []) {
            destination.handle(
                .received(message.bytes, from: LinkEnd(node: UInt8(owner + 1))), now: monotonicTime)
        }
        collectFromOrigin()
    }

    func settle() throws {
        while !requests.isEmpty || !replies.isEmpty {
            try deliverRequests()
            deliverReplies()
        }
    }

    /// Lets time pass at the origin.
    func pass(milliseconds: Int64) {
        monotonicTime += milliseconds
        for client in clients where client.isBlocked && client.deadline <= monotonicTime {
            remoteSession.unblock(client.scratch.session.pointee.id, .timeout, now: monotonicTime)
        }
        destination.tick(now: monotonicTime)
        collectFromOrigin()
    }

    // MARK: Clients

    func connect() -> Client {
        clients.append(Client(UInt64(clients.count + 1)))
        return clients[clients.count - 1]
    }

    func disconnect(_ client: Client) {
        remoteSession.forget(client.scratch.session.pointee.id, now: monotonicTime)
        collectFromOrigin()
    }

    /// Sends a pipeline that fits into one request.
    func start(_ client: Client, _ commands: [[[UInt8]]]) {
        let session = client.scratch.session
        let reply = client.scratch.reply
        for words in commands {
            Transaction(words: words).forEach { found, arguments in
                let command = CommandTable.shared.resolve(found, arguments)
                let route = base.executor.route(
                    command, arguments, session, from: .client(protocolVersion: 2, LoopConditions()))
                switch route {
                case .forward(let destination):
                    remoteSession.append(
                        command, arguments, for: destination, from: (session, reply), executor: &base.executor)
                case .gather(let keyspaces):
                    remoteSession.gather(command, arguments, in: keyspaces, from: (session, reply))
                default: _ = base.executor.follow(route, command, arguments, reply: reply, session: session)
                }
            }
        }
        if remoteSession.isBatchOpen { remoteSession.send(from: (session, reply), now: monotonicTime) }
        client.output += Self.shown(reply.pointee.takeAll())
        collectFromOrigin()
    }

    /// Commands are separated by semicolons.
    func start(_ client: Client, _ line: String) {
        start(client, line.split(separator: ";").map { $0.split(separator: " ").map { Array($0.utf8) } })
    }

    func run(_ client: Client, _ line: String) throws -> String {
        start(client, line)
        return try finish(client)
    }

    func finish(_ client: Client) throws -> String {
        try settle()
        return String(exchange(&client.output, with: "").dropLast())
    }

    private func collectFromOrigin() {
        for (address, event) in remoteSession.takeEvents(now: monotonicTime) {
            let client = clients[Int(address.client) - 1]
            switch event {
            case .blocked(let until):
                client.isBlocked = true
                client.deadline = until
            case .progressed(let output):
                client.output += Self.shown(output)
                _ = remoteSession.resume(address.client, now: monotonicTime)
            case .completed(let batch, let output):
                batch.update(&client.scratch.session.pointee)
                let gathered = client.scratch.session.pointee.strong.gathered.take() ?? []
                client.output += Self.shown((output ?? []) + gathered.joined())
                client.isBlocked = false
            case .invalidated: break
            }
        }
        requests += destination.takeMessages()
    }

    private static func shown(_ bytes: [UInt8]) -> String {
        String(decoding: bytes.filter { $0 != 10 }.map { $0 == 13 ? 32 : $0 }, as: UTF8.self)
    }
}
