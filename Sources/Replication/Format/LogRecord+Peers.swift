/// What of the log a peer is sent that has fallen behind the backlog: what the backlog would have had for it.
import Base

public enum FramesOfEntry {
    /// The entry is for the log alone.
    case none
    /// One behind the other.
    case frames(ByteView)
    /// A state has replaced all that was written before: no peer can go on from there.
    case replaced
    /// Some of what this node had written came back as a state: as frames no peer has it from here.
    case recovered

    /// `content` may be the front of an entry of which the rest is of no use here.
    public static func read(
        kind: Int, _ content: ByteView, isWhole: Bool, of origin: Replica
    ) throws(FrameCodec.Failure) -> FramesOfEntry {
        switch LogRecordKind(rawValue: kind) {
        case .frames:
            guard try FrameCodec.origin(of: content) == origin else { return .none }
            guard isWhole else { throw .incomplete }
            _ = try FrameCodec.place(of: content)
            return .frames(content)
        case .state:
            guard case .state(_, let flags, _) = LogRecord(kind: kind, content) else { throw .malformed }
            if flags.contains(.replaces) { return .replaced }
            return flags.contains(.adoptsOwnPast) ? .recovered : .none
        case .keyStates, .event, nil: return .none
        }
    }
}
