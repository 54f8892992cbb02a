/// The contents of write-ahead log entries. Storage treats an entry as bytes with a numeric kind.
///
///     frames      one frame, or the consecutive frames of a MULTI, which are replayed all or none. A MULTI too large
///                 for one entry becomes several entries in one batch, which is read whole or not at all
///     state       partition(2) flags(1), then a state as `StateExport` writes it: joined, or replacing the partition
///     keyStates   partition(2), then states of single keys from anti-entropy: the later of two states wins
///     event       kind(1), then a node-wide event
///
/// Per partition, the log's order is the order of application.
import A2Base
import A2CRDT
import A2PeerWire

public enum LogEntryKind: Int, Sendable {
    case frames = 1
    case state = 3
    case keyStates = 4
    case event = 5

    /// The log kind for a backlog entry; nil for markers, which are not logged.
    public init?(_ kind: Backlog.Kind) {
        switch kind {
        case .groupBegins, .groupEnds: return nil
        case .own, .ownLarge, .foreign: self = .frames
        case .state: self = .state
        case .keyStates: self = .keyStates
        case .event: self = .event
        }
    }
}

public struct LogStateFlags: OptionSet, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The state replaces the partition's contents.
    public static let replaces = LogStateFlags(rawValue: 1)
    /// The state came while this node was recovering, so the writes of its own replica in it were adopted too.
    public static let adoptsOwnWrites = LogStateFlags(rawValue: 2)
}

/// A node-wide event.
public enum LogEvent: Equatable, Sendable {
    /// The node continues under another replica id.
    case goesOn(as: Replica)
    /// The partition leaves standalone mode: writes that only this node has are no longer stable.
    case startsCounting(partition: Int)
    /// The stable cut, the settle cut, and the fences up to which each replica's frames have been applied.
    case cuts(cut: Stamp, settleCut: Stamp, fences: VersionVector)
    /// The partitions that the node holds from this entry on. One that becomes absent is dropped. Each that has its
    /// base has every write up to `cut`.
    case holds(Holding, cut: Stamp)

    public func encode(to out: inout ByteBuffer) {
        switch self {
        case .goesOn(let replica):
            out.append(1 as UInt8)
            out.append(littleEndian: replica.rawValue)
        case .startsCounting(let partition):
            out.append(2 as UInt8)
            out.append(partition: partition)
        case .cuts(let cut, let settleCut, let fences):
            out.append(3 as UInt8)
            out.append(littleEndian: cut.rawValue)
            out.append(littleEndian: settleCut.rawValue)
            out.append(varint: fences.stamps.count)
            for fence in fences.stamps { out.append(littleEndian: fence.rawValue) }
        case .holds(let holding, let cut):
            out.append(4 as UInt8)
            holding.encode(to: &out)
            out.append(littleEndian: cut.rawValue)
        }
    }

    /// Nil for malformed input.
    public static func decode(_ bytes: ByteView) -> LogEvent? {
        var reader = ByteReader(bytes)
        let event: LogEvent
        switch reader.byte() {
        case 1:
            let number = reader.littleEndian(UInt16.self)
            guard reader.isValid, number < Replica.countMax, number & 0xFF > 0 else { return nil }
            event = .goesOn(as: Replica(rawValue: number))
        case 2: event = .startsCounting(partition: reader.partitionNumber())
        case 3:
            let cut = reader.stamp()
            let settleCut = reader.stamp()
            let count = reader.count()
            guard reader.isValid, count <= reader.remaining / 8 else { return nil }
            let fences = (0..<count).map { _ in reader.stamp() }
            event = .cuts(cut: cut, settleCut: settleCut, fences: VersionVector(fences))
        case 4:
            guard let holding = Holding(&reader) else { return nil }
            event = .holds(holding, cut: reader.stamp())
        default: return nil
        }
        return reader.isValid && reader.isAtEnd ? event : nil
    }
}

/// A decoded log entry.
public enum LogEntryContent {
    case frames(ByteView)
    case state(partition: Int, LogStateFlags, ByteView)
    case keyStates(partition: Int, ByteView)
    case event(LogEvent)

    /// Nil for malformed input. Frames are not validated.
    public init?(kind: Int, _ content: ByteView) {
        switch LogEntryKind(rawValue: kind) {
        case .frames: self = .frames(content)
        case .state:
            var reader = ByteReader(content)
            let partition = reader.partitionNumber()
            let flags = LogStateFlags(rawValue: reader.byte())
            guard reader.isValid else { return nil }
            self = .state(partition: partition, flags, reader.view(reader.remaining))
        case .keyStates:
            var reader = ByteReader(content)
            let partition = reader.partitionNumber()
            guard reader.isValid else { return nil }
            self = .keyStates(partition: partition, reader.view(reader.remaining))
        case .event:
            guard let event = LogEvent.decode(content) else { return nil }
            self = .event(event)
        case nil: return nil
        }
    }
}
