/// A thread that reads pinned records. With io_uring it reads many at once, which takes a fraction of the CPU time.
import A2Base
import A2Keyspace
import A2OS
import A2Uring

final class TierReader {
    private let tier: Tier
    private let batch = TransferBatch(capacity: TierReader.ringCapacity)
    /// Serves the usual batch, in which no record spans more than two pages.
    private let buffer = PageBuffer(bytes: TierReader.bufferBytes)

    private static var ringCapacity: Int { 64 }
    private static var bufferBytes: Int { ringCapacity * 2 * TierSpace.pageBytes }
    static var batchCountMax: Int { TransferBatch(capacity: 1) == nil ? 1 : ringCapacity }

    init(_ tier: Tier) { self.tier = tier }

    func run(_ wakeUp: WakeUp) {
        while true {
            while let ids = tier.change({ $0.pinned.takeBatch(orRest: wakeUp, $0.space.table) }) { fetch(ids) }
            wakeUp.waitAndClear()
        }
    }

    /// Reads the records and completes the requests that wait for them. No partition is locked, so a record may move or
    /// be released while it is read.
    private func fetch(_ ids: [ColdID]) {
        var reads: [TierRecordRead] = []
        finish { state, groups in
            for id in ids {
                switch state.locate(id) {
                case .memory(let payload): groups += state.pinned.finish(id, payload: payload)
                case .released: groups += state.pinned.finish(id, payload: nil)
                case .disk(let read): reads.append(read)
                }
            }
        }
        if reads.isEmpty { return }
        tier.keepSpareReader()
        let (payloads, microseconds) = tier.timed { () throws(TierFailure) in try readPayloads(reads) }
        finish { state, groups in
            for (read, payload) in zip(reads, payloads) {
                state.finish(read, microseconds: microseconds)
                if state.space.table[read.id] == read.place {
                    groups += state.pinned.finish(read.id, payload: payload)
                } else {
                    state.pinned.requeue(read.id)
                }
            }
        }
    }

    /// Runs `body` under the tier's lock. After unlocking, calls `leave` on each group that `body` has collected.
    private func finish(_ body: (inout Tier.State, inout [ReadGroup]) -> Void) {
        var groups: [ReadGroup] = []
        tier.change { body(&$0, &groups) }
        for group in groups { group.leave() }
    }

    private func readPayloads(_ reads: [TierRecordRead]) throws(TierFailure) -> [[UInt64]] {
        let runs = TierRecordRun.joining(reads)
        let bytes = runs.reduce(0) { $0 + $1.pages.count }
        if bytes <= Self.bufferBytes { return try tier.file.readPayloads(runs, in: batch, through: buffer) }
        return try tier.file.readPayloads(runs, in: batch, through: PageBuffer(bytes: bytes))
    }
}
