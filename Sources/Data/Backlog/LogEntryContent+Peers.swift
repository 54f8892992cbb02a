/// Extracts from a log entry the frames that the backlog would have sent to a peer that has fallen behind.
import A2Base
import A2PeerWire

public enum FramesOfEntry {
    /// The entry is for the log alone.
    case none
    /// Consecutive frames.
    case frames(ByteView)
    /// A state replaced all earlier writes, so no peer can catch up across this entry.
    case replaced
    /// Some of this node's own writes were recovered as a state, so the log cannot supply their frames.
    case recovered

    /// Classifies a log entry for a peer that wants the frames of `origin`. If `isWhole` is false, `content` is only
    /// the entry's beginning, and `.incomplete` is thrown if the rest is needed.
    public static func read(
        kind: Int, _ content: ByteView, isWhole: Bool, of origin: Replica
    ) throws(FrameCodec.Failure) -> FramesOfEntry {
        switch LogEntryKind(rawValue: kind) {
        case .frames:
            guard try FrameCodec.origin(of: content) == origin else { return .none }
            guard isWhole else { throw .incomplete }
            _ = try FrameCodec.place(of: content)
            return .frames(content)
        case .state:
            guard case .state(_, let flags, _) = LogEntryContent(kind: kind, content) else { throw .malformed }
            if flags.contains(.replaces) { return .replaced }
            return flags.contains(.adoptsOwnWrites) ? .recovered : .none
        case .keyStates, .event, nil: return .none
        }
    }
}
