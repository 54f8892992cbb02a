/// Serves peers that the backlog has overrun from the batches on a node's disk, as a server does from its log.
import A2Backlog
import A2Base
import A2Commands
import A2NodeState
import A2Replication

extension Cluster {
    /// A position in the log is a batch's number times this size, which is large enough for each batch to get its own
    /// `LogPlace`.
    private static let bytesPerBatch = LogPlaces.spacingBytesDefault

    /// Tells the node where its log ends, and makes it forget the places of the batches that were dropped.
    func notePlace(_ index: Int, _ node: ClusterNode) {
        guard let disk = slots[index].disk, let log = node.core.node.backlog.log else { return }
        log.note(
            LogPlace(backlog: node.core.drainedPosition, log: UInt64(disk.batchesWritten) * Self.bytesPerBatch))
        log.forgetPlaces(before: UInt64(disk.batchesDropped) * Self.bytesPerBatch)
    }

    func readLog(_ index: Int, _ read: LogRead) -> LogReadOutcome {
        guard let disk = slots[index].disk else { return .failed("no disk") }
        var batch = Int(read.from / Self.bytesPerBatch)
        let end = Int(read.upTo / Self.bytesPerBatch)
        // The read fails if compaction has dropped the batch, and sometimes at random, as with a disk error.
        guard batch >= disk.batchesDropped, end <= disk.batchesWritten, !chance(5) else { return .failed("gone") }
        counts.logReads += 1
        var frames: [UInt8] = []
        let wanted = 1 + random.below(8000)
        while batch < end, frames.count < wanted {
            for entry in disk.batches[batch - disk.batchesDropped].entries {
                let found = entry.content.withView { bytes -> [UInt8]? in
                    switch try? FramesOfEntry.read(kind: entry.kind, bytes, isWhole: true, of: read.origin) {
                    case .frames(let view): return view.array
                    case .some(.none): return []
                    default: return nil
                    }
                }
                guard let found else { return .failed("nobody goes on from there") }
                frames += found
            }
            batch += 1
        }
        return .read(LogChunk(frames: frames, next: UInt64(batch) * Self.bytesPerBatch))
    }
}
