/// The options `stream-read` and `stream-ordered-wait`: which entries XREAD holds back. `Engine/Streams/StreamOrder` has the rule.
import Base
import CRDT
import Engine
import Options
import Synchronization

public final class StreamReading: Sendable {
    private enum Mode: UInt8, AtomicRepresentable {
        case auto, eager, ordered
    }

    private let mode = Atomic(Mode.auto)
    private let patienceMilliseconds = Atomic<Int64>(0)

    func adopt(_ settings: Settings) {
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

    public func orderedCount(of entries: [StreamEntry], in stream: StreamHandle, _ node: Node) -> Int {
        stream.orderedCount(of: entries, patienceMilliseconds: patienceMilliseconds.load(ordering: .relaxed)) {
            number in
            node.cluster.withLock { report in
                // The report may be older than a member.
                let replicas = report.peers.lazy.filter { $0.replica.node == number }
                return replicas.isEmpty || replicas.contains(where: \.isPresent)
            }
        }
    }
}
