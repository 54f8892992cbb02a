/// Reads this node's own frames from the log, batch by batch, for a peer that is catching up.
///
/// The log is being written meanwhile, and segments may be removed. The segment that is open stays readable, but a
/// later segment that is missing or unreadable ends the catch-up with an error.
import A2Backlog
import A2Base
import A2PeerWire

/// Why a peer cannot be served from the log.
public enum LogReadFailure: Error, Equatable, CustomStringConvertible {
    case storage(StorageError)
    /// The requested part of the log was deleted, or a repair has left a gap in it.
    case gap(expected: UInt64, found: UInt64)
    case ended(at: UInt64, wanted: UInt64)
    case unreadable(position: UInt64, String)
    case replaced
    case recovered

    public var description: String {
        switch self {
        case .storage(let error): error.description
        case .gap(let expected, let found): "the log no longer contains positions \(expected) to \(found)"
        case .ended(let position, let wanted): "the log ends at position \(position), before the requested \(wanted)"
        case .unreadable(let position, let what): "the batch at position \(position) of the log contains \(what)"
        case .replaced: "a state transfer has replaced the earlier writes"
        case .recovered: "some of this node's writes were recovered by state transfer and are not in its log"
        }
    }
}

public final class LogFrameReader {
    private var tail: LogTail
    /// Where the next batch begins.
    public private(set) var position: UInt64

    /// The most log bytes that one read scans, even if it finds no frames.
    public static var logBytesMax: UInt64 { 16 << 20 }
    /// The size limit of a batch, which one last entry may exceed.
    private static var batchBytesMax: Int { 2 << 20 }

    /// A batch must begin at `position`. `entryBytesMax` is the size limit of a backlog entry. Of a larger entry only a
    /// prefix is held in memory, unless the peer needs it.
    public init(
        _ directory: borrowing DataDirectory, from position: UInt64, entryBytesMax: Int
    ) throws(LogReadFailure) {
        do throws(StorageError) {
            tail = try LogTail(
                directory, from: position, contentBytesMax: entryBytesMax + Self.batchBytesMax)
        } catch {
            throw .storage(error)
        }
        self.position = position
    }

    /// Appends the frames written by the replica `origin` until `frames` has `bytesWanted` bytes, `logBytesMax` bytes
    /// have been scanned, or the log position `end` is reached. `end` must be a batch boundary.
    public func read(
        of origin: Replica, upTo end: UInt64, bytesWanted: Int, into frames: inout ByteBuffer
    ) throws(LogReadFailure) {
        let start = position
        while position < end, frames.count < bytesWanted, position - start < Self.logBytesMax {
            let next: LogTail.Next
            do throws(StorageError) { next = try tail.next() } catch { throw .storage(error) }
            guard case .batch(let batch) = next else { throw .ended(at: position, wanted: end) }
            guard batch.position == position else { throw .gap(expected: position, found: batch.position) }
            let countBefore = frames.count
            if try !take(batch, origin, into: &frames) {
                frames.truncate(to: countBefore)
                let whole: LogBatch?
                do throws(StorageError) { whole = try tail.readWhole(batch) } catch { throw .storage(error) }
                guard let whole, try take(whole, origin, into: &frames) else {
                    throw .unreadable(position: batch.position, "an entry that is none")
                }
            }
            position = batch.end
        }
    }

    /// Appends the batch's frames of `origin`. Returns false if the part of the batch that is in memory is not enough.
    private func take(
        _ batch: LogBatch, _ origin: Replica, into frames: inout ByteBuffer
    ) throws(LogReadFailure) -> Bool {
        var entries = batch.entries
        while let entry = entries.next() {
            let found: FramesOfEntry
            do throws(FrameCodec.Failure) {
                found = try FramesOfEntry.read(kind: entry.kind, entry.content, isWhole: entry.isWhole, of: origin)
            } catch {
                if !entry.isWhole { return false }
                throw .unreadable(position: batch.position, "a frame that cannot be read (\(error))")
            }
            switch found {
            case .none: continue
            case .frames(let bytes): frames.append(bytes)
            case .replaced: throw .replaced
            case .recovered: throw .recovered
            }
        }
        return entries.isComplete
    }
}
