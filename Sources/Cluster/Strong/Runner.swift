/// Holds this node's copy of one strong keyspace, and runs its commands. One thread uses it at a time, and lends it the
/// `RequestExecutor` of that thread.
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
    public let id: KeyspaceID
    /// Nil while this node holds no copy.
    private var hosted: HostedKeyspace?
    private var outputs: [ConsensusInput] = []
    /// The most buckets that one snapshot chunk covers. Tests lower it, so that entries fall between the chunks of a
    /// small snapshot.
    public var snapshotBucketsMax = Int.max

    public init(_ id: KeyspaceID) { self.id = id }

    public var state: KeyspaceState? { hosted?.state }

    /// The monotonic time at which `step` is due even without an event.
    public var nextStep: MonotonicTime { hosted?.nextStep ?? .distantFuture }

    public func takeOutputs() -> [ConsensusInput] {
        if let hosted { outputs += exchange(&hosted.outputs, with: []) }
        return exchange(&outputs, with: [])
    }

    /// Handles an event of the protocol. Requests are only queued, so that all which have arrived form one batch in the
    /// next `step`. Throws if a committed entry or a snapshot does not continue the state; the voter then has to stop.
    public func handle(_ event: ConsensusEvent, _ now: Moment, with executor: RequestExecutor) throws(ReplayFailure) {
        hosted?.runner = executor
        switch event {
        case .runner(_, .close): replaceCopy(by: nil)
        case .runner(_, .reset):
            // Fall back to a placeholder: the catalog may have forgotten the definition of a keyspace whose `close` is
            // already on its way.
            let definition =
                state?.definition ?? executor.node.cluster.keyspaces.contents.catalog[id]?.definition
                ?? KeyspaceDefinition(name: "dropped", database: 0, prefix: [])
            replaceCopy(by: HostedKeyspace(id, definition, executor))
        case .runner(_, let order):
            guard let hosted else { return }
            try Activity.inKeyspace(hosted.state.definition.name) { () throws(ReplayFailure) in
                try hosted.follow(order, now, snapshotBucketsMax: snapshotBucketsMax)
            }
        case .received(let bytes, let sender):
            guard let request = bytes.withView({ StrongRequest(decoding: $0) }) else { return }
            hosted?.receive(
                QueuedRequest(request: request, sender: sender, arrivedAt: now.monotonic))
        case .linkClosed(let sender): hosted?.forget(sender)
        default: break
        }
    }

    private func replaceCopy(by new: HostedKeyspace?) {
        outputs = takeOutputs()
        hosted = new
    }

    public func step(_ now: Moment, with executor: RequestExecutor) {
        hosted?.runner = executor
        executor.node.memory.refresh(&executor.context.pointee.access)
        if let hosted { Activity.inKeyspace(hosted.state.definition.name) { hosted.step(now) } }
        executor.leave()
    }
}
