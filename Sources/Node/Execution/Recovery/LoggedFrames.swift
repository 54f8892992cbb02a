/// Reading the frames of one entry of the log, for a replay.

import A2Backlog
import A2Base
import A2PeerWire

public struct LoggedFrames {
    private var rest = ByteView.empty

    /// Iterates over the frames of a log entry. States and events have none.
    @inline(__always)
    public init(_ record: LogEntryContent) {
        if case .frames(let frames) = record { rest = frames }
    }

    /// The next frame of a wanted partition; nil at the end. Frames of other partitions are skipped without being
    /// verified.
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
        return nil
    }
}

extension LogEntryContent {
    @inline(__always)
    public init(checking kind: Int, _ content: ByteView) throws(ReplayFailure) {
        guard LogEntryKind(rawValue: kind) != nil else { throw .unknownKind(kind) }
        guard let record = LogEntryContent(kind: kind, content) else { throw .malformed("an entry of kind \(kind)") }
        self = record
    }
}
