/// The message that two members exchange instead of a handshake to open a direct link, which another thread then uses.
///
/// The dialler sends it, and the acceptor answers with its own. The acceptor then stays silent until the dialler has
/// sent more, so that no later byte arrives while the connection changes hands.
///
///     protocol(1) cluster(16) sender(1) incarnation(16) receiver(1) purpose(2) helper(1) destination(1) [run(8)]
import A2Base

public enum LinkPurpose: Hashable, Comparable, Sendable {
    /// Joins the voting threads of two nodes.
    case votes
    /// Carries the requests of this event loop of the dialler, and their replies.
    case commands(loop: Int)

    public init(number: UInt16) { self = number == 0 ? .votes : .commands(loop: Int(number) - 1) }

    public var number: UInt16 { if case .commands(let loop) = self { UInt16(loop + 1) } else { 0 } }
}

public struct DirectGreeting: Equatable, Sendable {
    public var protocolVersion = Handshake.highestProtocol
    public var clusterID: ClusterID
    public var sender: UInt8
    public var incarnation: UInt128
    public var receiver: UInt8
    public var purpose = LinkPurpose.votes
    /// The member through which the connection is tunnelled.
    public var helper: UInt8?
    /// In place of a link with the receiver, the sender wants a tunnel to this member; see `Tunnels`.
    public var destination: UInt8?
    /// The id of the sender's run, if the two have exchanged `RunStatement`s.
    public var run: UInt64?

    public init(clusterID: ClusterID, sender: UInt8, incarnation: UInt128, receiver: UInt8) {
        self.clusterID = clusterID
        self.sender = sender
        self.incarnation = incarnation
        self.receiver = receiver
    }

    init?(_ reader: inout ByteReader) {
        protocolVersion = reader.byte()
        guard let clusterID = ClusterID(rawValue: reader.littleEndian(UInt128.self)) else { return nil }
        self.clusterID = clusterID
        sender = reader.byte()
        incarnation = reader.littleEndian(UInt128.self)
        receiver = reader.byte()
        purpose = LinkPurpose(number: reader.littleEndian(UInt16.self))
        helper = reader.nodeID()
        destination = reader.nodeID()
        if !reader.isAtEnd { run = reader.littleEndian(UInt64.self) }
    }

    func encode(to out: inout ByteBuffer) {
        out.append(protocolVersion)
        out.append(littleEndian: clusterID.rawValue)
        out.append(sender)
        out.append(littleEndian: incarnation)
        out.append(receiver)
        out.append(littleEndian: purpose.number)
        out.append(helper ?? 0)
        out.append(destination ?? 0)
        if let run { out.append(littleEndian: run) }
    }
}
