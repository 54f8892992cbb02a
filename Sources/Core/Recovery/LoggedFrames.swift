/// Reading the frames of one entry of the log, for a replay.

import Base
import Replication

public struct LoggedFrames {
    private var rest = ByteView.empty
    private var large: (header: FrameHeader, records: ByteView)?

    /// States and events have no frames.
    @inline(__always)
    public init(_ record: LogRecord) {
        switch record {
        case .frames(let frames): rest = frames
        case .largeFrame(let header, let records): large = (header, records)
        case .state, .keyStates, .event: break
        }
    }

    /// Frames of other partitions are not even checked.
    @inline(__always)
    public mutating func next(
        where isWanted: (_ partition: Int) -> Bool = { _ in true }
    ) throws(ReplayFailure) -> (header: FrameHeader, records: ByteView)? {
        do throws(FrameCodec.Failure) {
            while !rest.isEmpty {
                let (partition, byteCount) = try FrameCodec.place(of: rest)
                defer { rest = rest.dropFirst(byteCount) }
                guard isWanted(partition) else { continue }
                let frame = try FrameCodec.decode(rest)
                return (frame.header, frame.records)
            }
        } catch {
            guard case .version(let found) = error else { throw .malformed("a frame") }
            throw .version("a frame", found: Int(found), spoken: Int(FrameCodec.version))
        }
        guard let frame = large.take(), isWanted(frame.header.partition) else { return nil }
        return frame
    }
}

extension LogRecord {
    @inline(__always)
    public init(checking kind: Int, _ content: ByteView) throws(ReplayFailure) {
        guard LogRecordKind(rawValue: kind) != nil else { throw .unknownKind(kind) }
        guard let record = LogRecord(kind: kind, content) else { throw .malformed("an entry of kind \(kind)") }
        self = record
    }
}
