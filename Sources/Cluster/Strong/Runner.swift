/// Holds this node's copies of strong keyspaces, and runs their commands. One thread owns it.
///
/// The runner takes the protocol's events and the time, and yields the protocol's inputs. It touches no file and no
/// socket.
import A2Base
import A2Consensus
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState

public final class Runner {
    /// A committed entry or a snapshot does not continue the state. The voter has to stop.
    public struct Failure: Error {
        public let keyspace: KeyspaceID
        public let reason: ReplayFailure
    }

    private let executor: RequestExecutor
    /// Ascending by id.
    private var keyspaces: [HostedKeyspace] = []
    private var clock = LogClock()
    private var outputs: [ConsensusInput] = []
    private var nextTickMilliseconds: Int64 = 0
    /// Tests lower it, so that entries fall between the chunks of a small snapshot.
    public var snapshotBucketsMax = Int.max

    public init(node: Node, locking: KeyspaceLocking, statistics: LoopStatistics, random: SeededRandom) {
        executor = RequestExecutor(node: node, locking: locking, statistics: statistics, random: random)
    }

    public var faults: StrongFaults {
        get { executor.faults }
        set { executor.faults = newValue }
    }

    public func state(of id: KeyspaceID) -> KeyspaceState? { hosted(id)?.state }

    private func hosted(_ id: KeyspaceID) -> HostedKeyspace? { keyspaces.first { $0.id == id } }

    /// The monotonic time at which `step` is due even without an event.
    public var nextStepMilliseconds: Int64 { keyspaces.reduce(.max) { min($0, $1.nextStepMilliseconds) } }

    public func takeOutputs() -> [ConsensusInput] {
        for keyspace in keyspaces where !keyspace.outputs.isEmpty { outputs += exchange(&keyspace.outputs, with: []) }
        return exchange(&outputs, with: [])
    }

    /// Requests are only queued, so that all which have arrived form one batch in the next `step`.
    public func handle(_ event: ConsensusEvent, _ now: Moment) throws(Failure) {
        switch event {
        case .runner(let id, let order):
            do { try follow(order, id) } catch { throw Failure(keyspace: id, reason: error) }
        case .received(let bytes, let sender):
            guard let request = bytes.withView({ StrongRequest(decoding: $0) }) else { return }
            hosted(request.keyspace)?.receive(
                QueuedRequest(request: request, sender: sender, arrivalMilliseconds: now.monotonicMilliseconds))
        case .linkClosed(let sender): for keyspace in keyspaces { keyspace.forget(sender) }
        default: break
        }
    }

    private func follow(_ order: RunnerOrder, _ id: KeyspaceID) throws(ReplayFailure) {
        switch order {
        case .close: remove(id)
        case .reset:
            // The catalog forgets the definition of a keyspace whose `close` is already on its way.
            let definition =
                remove(id) ?? executor.node.cluster.keyspaces.contents.catalog[id]?.definition
                ?? KeyspaceDefinition(name: "dropped", database: 0, prefix: [])
            keyspaces.insert(HostedKeyspace(id, definition, executor), at: keyspaces.count { $0.id < id })
        default: try hosted(id)?.follow(order, snapshotBucketsMax: snapshotBucketsMax)
        }
    }

    @discardableResult
    private func remove(_ id: KeyspaceID) -> KeyspaceDefinition? {
        guard let index = keyspaces.firstIndex(where: { $0.id == id }) else { return nil }
        let removed = keyspaces.remove(at: index)
        outputs += removed.outputs
        return removed.state.definition
    }

    public func step(_ now: Moment) {
        if clock.advance(to: now, isDisputed: executor.node[gate: .clock] != nil) {
            for keyspace in keyspaces where keyspace.owner != nil { keyspace.report(.resign) }
        }
        let trusted = Moment(unixMilliseconds: clock.unixMilliseconds, monotonicMilliseconds: now.monotonicMilliseconds)
        executor.node.memory.refresh(&executor.context.pointee.access)
        for keyspace in keyspaces { keyspace.step(trusted, isClockUsable: !clock.isUnusable) }
        guard now.monotonicMilliseconds >= nextTickMilliseconds else { return }
        nextTickMilliseconds = now.monotonicMilliseconds + 100
        executor.executor.publishCounters()
        executor.executor.lookAfterScripts()
        executor.shrinkBuffers()
    }
}
