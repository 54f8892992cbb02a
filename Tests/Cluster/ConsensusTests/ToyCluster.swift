/// A simulated cluster with the timing of real nodes, which a test steers step by step.
import A2Consensus
import A2Simulator
import Testing

final class ToyCluster {
    let application: ToyApplication
    var world: VotingWorld { application.world }
    var keyspace: KeyspaceID { application.keyspaces[0] }
    private var ticket: UInt64 = 0
    /// The longest time that a write of `keepWriting` has taken.
    var slowestMilliseconds = 0

    /// The same round trip between all regions, and half a millisecond within one.
    static func plan(_ regions: [Int], roundTripMilliseconds: Int = 40) -> VotingPlan {
        var plan = VotingPlan(regions: regions)
        plan.roundTripMicroseconds = (0..<4).map { from in
            (0..<4).map { $0 == from ? 500 : roundTripMilliseconds * 1000 }
        }
        plan.diskMicroseconds = 0
        plan.queueMicroseconds = 0
        plan.segmentBytes = 16 << 10
        return plan
    }

    init(_ plan: VotingPlan, seed: UInt64 = 1, founders: [UInt8] = [1]) throws {
        application = ToyApplication(plan, seed: seed, founders: founders, hasClients: false)
        for machine in world.machines { machine.start() }
        try wait { application.isReady }
        world.run(milliseconds: 600)
    }

    var owner: UInt8? { application.owner(of: keyspace) }

    func status(at node: UInt8) throws -> KeyspaceStatus { try #require(world.machine(node).status(keyspace)) }

    /// The voters, once no change is in progress.
    var voters: [Voter] {
        guard let configuration = owner.flatMap({ world.machine($0).status(keyspace) })?.configuration else {
            return []
        }
        return configuration.next == nil ? configuration.voters : []
    }

    func wait(seconds: Int = 20, sourceLocation: SourceLocation = #_sourceLocation, until isDone: () -> Bool) throws {
        let isDone = world.run(milliseconds: seconds * 1000, until: isDone)
        try #require(isDone && world.failures == [], "\(world.failures)", sourceLocation: sourceLocation)
    }

    /// Returns the latency in milliseconds.
    @discardableResult
    func write(at node: UInt8, to other: KeyspaceID? = nil) throws -> Double {
        let start = world.now
        var end: Int64?
        application.write(to: other ?? keyspace, at: world.machine(node)) { [world] in end = world.now }
        try wait { end != nil }
        return Double((end ?? start) - start) / 1000
    }

    /// Starts writing at a node, with this pause after each write, until the node stops.
    func keepWriting(at node: UInt8, everyMilliseconds: Int64 = 50) {
        let machine = world.machine(node)
        let start = world.now
        application.write(to: keyspace, at: machine) { [unowned self] in
            slowestMilliseconds = max(slowestMilliseconds, Int(world.now - start) / 1000)
            machine.after(everyMilliseconds * 1000) { [unowned self] in
                keepWriting(at: node, everyMilliseconds: everyMilliseconds)
            }
        }
    }

    /// Requests a change of the keyspace at a node, and waits for the outcome. Returns the error, or an empty text on
    /// success.
    func change(_ change: KeyspaceChange, at node: UInt8, of other: KeyspaceID? = nil) throws -> String {
        ticket += 1
        world.machine(node).post(.change(other ?? keyspace, change, ticket: ticket))
        try wait(seconds: 31) { application.changes[ticket] != nil }
        return application.changes[ticket] ?? ""
    }
}
