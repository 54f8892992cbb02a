/// The memory of one search index on this node, and whether it fits.
///
/// An index that reaches the limit of the process is abandoned: all its parts are freed, so that the node keeps room for
/// writes, and its queries fail. It is built again once the memory that it needs is free.
import A2Base
import A2Options
import Synchronization

public final class IndexMemory: Sendable {
    /// The figures of one partition, or their sum.
    public struct Progress: Equatable, Sendable {
        public var bytes = 0
        /// The number of keys that the initial build has to read, and the number that it has read.
        public var keyCount = 0
        public var seenKeyCount = 0

        public init() {}
    }

    private struct State {
        var sum = Progress()
        /// Set while the index is abandoned. `otherBytes` is the data without the index at that time.
        var shortage: (neededBytes: Int, otherBytes: Int)?
    }

    private let state = Guarded(State())
    private let hasShortage = Atomic(false)

    public var isAbandoned: Bool { hasShortage.load(ordering: .relaxed) }
    var isBuilding: Bool { !isAbandoned && state.withLock { $0.sum.seenKeyCount < $0.sum.keyCount } }

    /// The estimated memory that the whole index needs; nil unless the index is abandoned.
    public var neededBytes: Int? { isAbandoned ? state.withLock { $0.shortage?.neededBytes } : nil }

    public func replace(_ former: Progress, with current: Progress) {
        state.withLock {
            $0.sum.bytes += current.bytes - former.bytes
            $0.sum.keyCount += current.keyCount - former.keyCount
            $0.sum.seenKeyCount += current.seenKeyCount - former.seenKeyCount
        }
    }

    /// Marks the index as abandoned, and estimates the memory that it needs. Returns false if it was abandoned already.
    fileprivate func abandon(dataBytes: Int) -> Bool {
        state.withLock { state in
            guard state.shortage == nil else { return false }
            let sum = state.sum
            let wholeBytes = sum.bytes / max(sum.seenKeyCount, 1) * sum.keyCount
            state.shortage = (max(wholeBytes, sum.bytes + sum.bytes / 8), max(dataBytes - sum.bytes, 1))
            hasShortage.store(true, ordering: .relaxed)
            return true
        }
    }

    /// Ends the abandonment if the index would fit now, and returns whether it did. The memory that the index needs is
    /// assumed to shrink in proportion to the data.
    fileprivate func resume(ifItFits memory: borrowing MemoryBudget) -> Bool {
        let dataBytes = memory.dataBytes
        let freeBytes = memory.indexRetryBytes
        return state.withLock { state in
            guard let (neededBytes, otherBytes) = state.shortage, state.sum.bytes == 0,
                Double(neededBytes) * min(Double(dataBytes) / Double(otherBytes), 1) < Double(freeBytes)
            else { return false }
            state.shortage = nil
            hasShortage.store(false, ordering: .relaxed)
            return true
        }
    }
}

extension StoredIndex {
    /// A text that says how much memory the index needs, and which `memory-limit` would suffice; nil unless the index
    /// is abandoned.
    public func shortageText(on node: Node) -> String? {
        memory.neededBytes.map { bytes in
            let limitBytes = MemoryShares.limitBytes(forData: node.memory.dataBytes + bytes)
            return "the index needs about \(String(humanBytes: bytes)), and a memory-limit of \(limitBytes >> 20 + 2)mb"
        }
    }
}

extension Node {
    public func abandon(_ index: StoredIndex) {
        guard index.memory.abandon(dataBytes: memory.dataBytes) else { return }
        probe("an index does not fit into memory")
        indexes.noteChange()
        process.log(
            3,
            "a search index does not fit into memory, so its queries fail on this node. Run a2 status to see which one "
                + "and how much it needs, then raise memory-limit or drop the index")
    }

    /// Resumes at most one abandoned index. Two indexes that each fit alone would otherwise make each other fail
    /// repeatedly.
    func resumeAbandonedIndex() {
        guard indexes.generation > 0, case let all = indexes.contents.indexes,
            all.contains(where: { $0.memory.isAbandoned }), !all.contains(where: { $0.memory.isBuilding }),
            indexes.isRetryDue(monotonicTime: process.monotonicTime()),
            all.contains(where: { $0.memory.resume(ifItFits: memory) })
        else { return }
        indexes.noteChange()
    }
}
