/// The options for streams, above all which entries XREAD holds back. `Keyspace/Streams/StreamOrder` has the rule.
import A2Base
import A2CRDT
import A2Keyspace
import A2Options
import Synchronization

public final class StreamSettings: Sendable {
    private enum Mode: UInt8, AtomicRepresentable {
        case auto, eager, ordered
    }

    private let mode = Atomic(Mode.auto)
    private let patienceMilliseconds = Atomic<Int64>(0)
    private let nodeEntries = Atomic<Int>(1)
    private let idempotence = Guarded(IdempotenceLimits(durationSeconds: 1, recordsMax: 1))

    /// The default limits for streams that XCFGSET has not configured.
    public var idempotenceLimits: IdempotenceLimits { idempotence.withLock { $0 } }

    /// `stream-node-max-entries`: the granularity of approximate trimming.
    public var nodeEntriesMax: Int { nodeEntries.load(ordering: .relaxed) }

    func adopt(_ settings: Settings) {
        idempotence.withLock {
            $0 = IdempotenceLimits(
                durationSeconds: settings.integer(.streamIDMPDuration), recordsMax: settings.integer(.streamIDMPMaxSize)
            )
        }
        nodeEntries.store(max(settings.integer(.streamNodeMaxEntries), 1), ordering: .relaxed)
        let text = settings.text(.streamRead)
        mode.store(text == "eager" ? .eager : text == "ordered" ? .ordered : .auto, ordering: .relaxed)
        patienceMilliseconds.store(Int64(settings.integer(.streamOrderedWait)), ordering: .relaxed)
    }

    public func isOrdered(_ stream: StreamHandle) -> Bool {
        switch mode.load(ordering: .relaxed) {
        case .auto: stream.hasSeveralWriters
        case .eager: false
        case .ordered: true
        }
    }

    public func orderedCount(of entries: [StreamEntry], in stream: StreamHandle, _ cluster: borrowing ClusterStatus)
        -> Int
    {
        stream.orderedCount(of: entries, patienceMilliseconds: patienceMilliseconds.load(ordering: .relaxed)) {
            cluster.mayStillWrite($0)
        }
    }
}
