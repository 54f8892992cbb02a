/// Simulates the strong keyspaces of a cluster from one seed: protocol, files and links, under an application.
import A2Base
import A2Consensus

/// The runners, origins and clients of all nodes.
public protocol VotingApplication: AnyObject {
    /// Called when a machine's process has started. `stop` is called when it has stopped.
    func start(_ machine: VotingMachine)
    func stop(_ machine: VotingMachine)
    func take(_ event: ConsensusEvent, at machine: VotingMachine)
    /// Called with the payload of the next committed entry of `keyspace`, in the order of the log on which all voters
    /// must agree.
    func noteCommitted(_ payload: [UInt8], ballot: Ballot, in keyspace: KeyspaceID)
    /// Faults begin once this is true.
    var isReady: Bool { get }
    /// Describes the work that has yet to finish after the faults; nil when the run is over.
    var unfinished: String? { get }
}

public final class VotingWorld {
    private struct Event {
        let time: Int64
        let order: Int
        let body: () -> Void

        func precedes(_ other: Event) -> Bool { time == other.time ? order < other.order : time < other.time }
    }

    public let plan: VotingPlan
    public var random: SeededRandom
    /// The simulated time in microseconds.
    public private(set) var now: Int64 = 0
    public private(set) var machines: [VotingMachine] = []
    public private(set) var members: [ClusterMember] = []
    public private(set) var failures: [String] = []
    /// Describes the work that did not finish after the faults; nil if all did. A stall is not a failure of safety.
    public private(set) var stall: String?
    public private(set) var hasFaults = false
    public private(set) var hasHadFaults = false
    public weak var application: (any VotingApplication)?
    /// 1 prints faults and log lines, 2 also every message.
    public var traceLevel = 0
    public private(set) lazy var judge = VotingJudge(self)
    lazy var network = VotingNetwork(self)
    lazy var faults = VotingFaults(self)
    private var heap: [Event] = []
    private var eventCount = 0

    public init(_ plan: VotingPlan, seed: UInt64) {
        self.plan = plan
        random = SeededRandom(seed: seed)
        for region in plan.regions { _ = addMachine(region: region) }
    }

    public func machine(_ node: UInt8) -> VotingMachine { machines[Int(node) - 1] }

    /// Adds a machine in `region` and makes it a member, but does not start it.
    public func addMachine(region: Int) -> VotingMachine {
        let machine = VotingMachine(node: UInt8(machines.count + 1), region: region, self)
        machines.append(machine)
        setMembers(members + [ClusterMember(node: machine.node, region: "r\(region)")])
        return machine
    }

    public func setMembers(_ all: [ClusterMember]) {
        members = all
        for machine in machines where machine.isUp {
            machine.post(
                .members(
                    all.map {
                        ClusterMember(
                            node: $0.node, region: $0.region, isLeaving: $0.isLeaving && $0.node == machine.node)
                    }))
        }
    }

    /// Loses all messages between these nodes and the others, until the next call.
    public func isolate(_ nodes: [UInt8]) {
        let others = machines.map(\.node).filter { !nodes.contains($0) }
        network.blocked = Set(
            nodes.flatMap { node in others.flatMap { [VotingNetwork.key(node, $0), VotingNetwork.key($0, node)] } })
    }

    /// Loses all messages between these two nodes, until the next `isolate`.
    public func cut(_ one: UInt8, _ other: UInt8) {
        network.blocked.formUnion([VotingNetwork.key(one, other), VotingNetwork.key(other, one)])
    }

    func isBlocked(from: UInt8, to: UInt8) -> Bool { network.blocked.contains(VotingNetwork.key(from, to)) }

    public func fail(_ text: String) { failures.append("at \(now / 1000) ms: \(text)") }

    public func trace(_ text: @autoclosure () -> String, level: Int = 1) {
        if traceLevel >= level { print("\(now / 1000).\(now % 1000 / 100) \(text())") }
    }

    func deliver(_ event: ConsensusEvent, at machine: VotingMachine) {
        switch event {
        case .notice(let text), .warning(let text): trace("node \(machine.node): \(text)")
        default:
            trace("node \(machine.node): \(event)", level: 2)
            application?.take(event, at: machine)
        }
    }

    /// A random delay of up to `microseconds`, or a stall.
    public func delay(_ microseconds: Int) -> Int64 {
        let stalls = hasFaults && plan.stallPerMille > 0 && random.below(1000) < plan.stallPerMille
        return Int64(random.below((stalls ? 200_000 : microseconds) + 1))
    }

    // MARK: Running

    /// Starts all nodes, injects the plan's faults, and then gives the application a minute to finish.
    public func run() {
        guard let application else { return fail("the application has been released") }
        for machine in machines { machine.start() }
        guard run(milliseconds: 60_000, until: { application.isReady }) else {
            stall = "no keyspace was opened"
            return
        }
        hasFaults = true
        faults.scheduleNext()
        run(milliseconds: plan.faultsEndMilliseconds)
        hasFaults = false
        hasHadFaults = true
        Invariants.observe(fail) { faults.end() }
        // After the loss of a folder, too few voters may remain.
        let mayStall =
            faults.damageCount > 1
            || faults.damageCount > 0 && (plan.faults.contains(.changeOfVoters) || (plan.namedNodes?.count ?? 3) < 3)
        if !run(milliseconds: mayStall ? 1000 : 60_000, until: { application.unfinished == nil }), !mayStall,
            failures.isEmpty
        {
            stall = application.unfinished
        }
    }

    /// Returns whether the condition came true. It is checked every 5 ms.
    @discardableResult
    public func run(milliseconds: Int, until isDone: () -> Bool = { false }) -> Bool {
        Invariants.observe(fail) { runEvents(milliseconds: milliseconds, until: isDone) }
    }

    private func runEvents(milliseconds: Int, until isDone: () -> Bool) -> Bool {
        let end = now + Int64(milliseconds) * 1000
        while failures.isEmpty {
            if isDone() { return true }
            if now >= end { break }
            let next = min(now + 5000, end)
            while let first = heap.first, first.time <= next, failures.isEmpty {
                removeFirst()
                now = first.time
                first.body()
            }
            now = next
        }
        return false
    }

    public func after(_ microseconds: Int64, _ body: @escaping () -> Void) {
        eventCount += 1
        heap.append(Event(time: now + microseconds, order: eventCount, body: body))
        var child = heap.count - 1
        while child > 0, heap[child].precedes(heap[(child - 1) / 2]) {
            heap.swapAt(child, (child - 1) / 2)
            child = (child - 1) / 2
        }
    }

    private func removeFirst() {
        heap.swapAt(0, heap.count - 1)
        heap.removeLast()
        var parent = 0
        while case var child = 2 * parent + 1, child < heap.count {
            if child + 1 < heap.count, heap[child + 1].precedes(heap[child]) { child += 1 }
            guard heap[child].precedes(heap[parent]) else { return }
            heap.swapAt(parent, child)
            parent = child
        }
    }
}
