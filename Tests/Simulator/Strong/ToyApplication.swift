/// Clients, origins and a catalog for `ToyRunner`, and the checks of what the clients see.
///
/// Every reply must show a committed state. Unless it is a local read, that state includes all entries that were
/// committed anywhere when the request began.
import A2Base
import A2Consensus

public final class ToyApplication: VotingApplication {
    private final class Process {
        var runners: [KeyspaceID: ToyRunner] = [:]
        var routes: [KeyspaceID: VoterRoute] = [:]
        var calls: [Call] = []
    }

    private struct Call {
        let request: ToyRequest
        let entryCountMin: UInt64
        let completion: () -> Void
    }

    public let world: VotingWorld
    public private(set) var keyspaces: [KeyspaceID]
    /// The outcomes of changes, by ticket: the failure, or an empty text.
    public private(set) var changes: [UInt64: String] = [:]
    public private(set) var replyCount = 0
    private var applicants: [KeyspaceID: [Applicant]] = [:]
    private var catalog: [KeyspaceID: Configuration] = [:]
    private var processes: [UInt8: Process] = [:]
    /// The committed states, by their entry count.
    private var states: [KeyspaceID: [ToyState]] = [:]
    private var callCount: UInt64 = 0
    /// The nodes that have had a write answered after the faults.
    private var finished: Set<UInt8> = []
    private let hasClients: Bool

    /// Keyspace n is founded by `founders[n - 1]`. Without `hasClients`, the caller makes the requests.
    public init(_ plan: VotingPlan, seed: UInt64, founders: [UInt8] = [1], hasClients: Bool = true) {
        world = VotingWorld(plan, seed: seed)
        keyspaces = founders.indices.map { KeyspaceID(rawValue: UInt64($0 + 1)) }
        self.founders = founders
        self.hasClients = hasClients
        world.application = self
    }

    private let founders: [UInt8]

    public var isReady: Bool { keyspaces.allSatisfy { owner(of: $0) != nil } }

    public func owner(of keyspace: KeyspaceID) -> UInt8? {
        world.machines.first { processes[$0.node]?.runners[keyspace]?.ballot != nil }?.node
    }

    public func entryCount(_ keyspace: KeyspaceID) -> UInt64 { states[keyspace]?.last?.entryCount ?? 0 }

    public var unfinished: String? {
        if let machine = world.machines.first(where: { !finished.contains($0.node) }) {
            return "no write through node \(machine.node) was answered"
        }
        for keyspace in keyspaces {
            guard let owner = owner(of: keyspace), let status = world.machine(owner).status(keyspace) else {
                return "no owner"
            }
            if status.configuration.next != nil { return "a change of voters does not end" }
            for voter in status.configuration.voters {
                let runner = processes[voter.node]?.runners[keyspace]
                guard world.machine(voter.node).consensus?.inspect(keyspace)?.voter == voter.id,
                    runner?.allowsReads == true, runner?.state.summary == states[keyspace]?.last?.summary
                else { return "voter \(voter.node) does not catch up" }
            }
        }
        return nil
    }

    public func noteCommitted(_ payload: [UInt8], ballot: Ballot, in keyspace: KeyspaceID) {
        var state = states[keyspace]?.last ?? ToyState()
        if !state.apply(payload) { world.fail("a committed entry was made on another state") }
        states[keyspace, default: [ToyState()]].append(state)
    }

    // MARK: Nodes

    public func start(_ machine: VotingMachine) {
        processes[machine.node] = Process()
        for keyspace in keyspaces {
            machine.post(catalog[keyspace].map { .open(keyspace, first: $0, label: [1]) } ?? .prepare(keyspace))
        }
        guard hasClients else { return }
        for _ in 0..<(world.machines.count > 3 ? 1 : 2) { think(machine) }
    }

    public func stop(_ machine: VotingMachine) { processes[machine.node] = nil }

    public func take(_ event: ConsensusEvent, at machine: VotingMachine) {
        guard let process = processes[machine.node] else { return }
        switch event {
        case .prepared(let keyspace, let applicant): note(applicant, for: keyspace)
        case .recovered(let keyspace, let outcome):
            guard case .done(let configuration, _) = outcome else { return world.fail("nothing to recover") }
            for other in world.machines where other.isUp { keyspaces.forEach { other.post(.drop($0)) } }
            keyspaces = [keyspace]
            open(keyspace, configuration)
        case .changed(let ticket, let failure): changes[ticket] = failure ?? ""
        case .runner(let keyspace, let order):
            let runner = process.runners[keyspace] ?? ToyRunner(keyspace, machine, world)
            process.runners[keyspace] = runner
            runner.obey(order)
            if runner.allowsReads, runner.ballot == nil { check(runner.state.summary, of: keyspace, "a follower has") }
        case .route(let keyspace, let route):
            process.routes[keyspace] = route
            for call in process.calls where call.request.keyspace == keyspace { send(call.request, from: machine) }
        case .received(let bytes, let end): receive(ToyRequest(bytes), from: end.node, process)
        case .linkClosed, .notice, .warning: break
        }
    }

    private func note(_ applicant: Applicant, for keyspace: KeyspaceID) {
        applicants[keyspace, default: []].append(applicant)
        guard let all = applicants[keyspace], all.count == world.machines.count else { return }
        do {
            let plan = world.plan
            let founder = founders[Int(keyspace.rawValue) - 1]
            open(
                keyspace, try .first(applicants: all, scope: plan.scope, namedNodes: plan.namedNodes, founder: founder))
        } catch { world.fail(error.message) }
    }

    private func open(_ keyspace: KeyspaceID, _ configuration: Configuration) {
        catalog[keyspace] = configuration
        for machine in world.machines where machine.isUp {
            machine.post(.open(keyspace, first: configuration, label: [1]))
        }
    }

    // MARK: Requests

    private func think(_ machine: VotingMachine) {
        let lull = world.plan.hasLulls && world.now / 500_000 % 2 == 1 ? 500_000 - world.now % 500_000 : 0
        machine.after(lull + Int64(world.random.below(2 * world.plan.thinkMicroseconds))) { [unowned self] in
            let keyspace = keyspaces[world.random.below(keyspaces.count)]
            let isLast = world.hasHadFaults
            let reads = !isLast && world.random.below(100) < world.plan.readPercent
            let kind: ToyRequest.Kind = !reads ? .write : world.random.below(5) == 0 ? .localRead : .read
            let number = call(kind, keyspace, at: machine) { [unowned self] in
                if isLast { finished.insert(machine.node) } else { think(machine) }
            }
            // The client gives up on a call after 100 ms. A local read may have met a runner that is loading, and
            // giving up on other calls keeps new requests coming to a deposed owner.
            machine.after(100_000) { [unowned self] in
                guard !isLast,
                    let index = processes[machine.node]?.calls.firstIndex(where: { $0.request.number == number })
                else { return }
                processes[machine.node]?.calls.remove(at: index)
                think(machine)
            }
        }
    }

    public func write(to keyspace: KeyspaceID, at machine: VotingMachine, completion: @escaping () -> Void) {
        _ = call(.write, keyspace, at: machine, completion: completion)
    }

    public func readLocally(_ keyspace: KeyspaceID, at machine: VotingMachine, completion: @escaping () -> Void) {
        _ = call(.localRead, keyspace, at: machine, completion: completion)
    }

    private func call(
        _ kind: ToyRequest.Kind, _ keyspace: KeyspaceID, at machine: VotingMachine, completion: @escaping () -> Void
    ) -> UInt64 {
        callCount += 1
        let request = ToyRequest(kind, keyspace, number: callCount)
        let least = kind == .localRead ? 0 : entryCount(keyspace) + (kind == .write ? 1 : 0)
        processes[machine.node]?.calls.append(Call(request: request, entryCountMin: least, completion: completion))
        send(request, from: machine)
        return callCount
    }

    private func send(_ request: ToyRequest, from machine: VotingMachine) {
        guard let process = processes[machine.node], let route = process.routes[request.keyspace],
            let node = request.kind == .localRead ? route.local : route.owner
        else { return }
        if node == machine.node { return receive(request, from: node, process) }
        machine.post(.send(AddressedMessage(node: node, bytes: request.bytes)))
    }

    private func receive(_ message: ToyRequest, from node: UInt8, _ process: Process) {
        guard message.kind == .reply || message.kind == .notice else {
            return process.runners[message.keyspace]?.run(message, from: node) ?? ()
        }
        check(message.summary, of: message.keyspace, "a \(message.kind) shows")
        guard message.kind == .reply,
            let index = process.calls.firstIndex(where: { $0.request.number == message.number })
        else { return }
        let call = process.calls.remove(at: index)
        if message.summary[0] < call.entryCountMin { world.fail("a stale reply from node \(node)") }
        replyCount += 1
        call.completion()
    }

    private func check(_ summary: [UInt64], of keyspace: KeyspaceID, _ subject: @autoclosure () -> String) {
        let committed = states[keyspace, default: [ToyState()]].dropFirst(Int(summary[0])).first
        if committed?.summary != summary { world.fail("\(subject()) a state that is not committed") }
    }
}
