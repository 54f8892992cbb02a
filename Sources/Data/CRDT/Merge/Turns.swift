/// Decides which node may deliver an element of a queue when clients of several nodes are blocked on it.
///
/// Each node computes this from the element's stamp and the time, without messages. The first turn (time slice) belongs
/// to the writer; the nodes then take turns round-robin.
import A2Base

public struct Turns: Sendable {
    /// The nodes that serve the queue, in ascending order, including this one.
    public var nodes: [UInt8]
    public var own: UInt8
    public var turnMilliseconds: Int64
    /// Each change of turn starts with a pause of this length, in which the pops of the previous turn's node can
    /// arrive.
    public var pauseMilliseconds: Int64
    /// When `nodes` last changed. Such a change is also followed by a pause.
    public var changedMilliseconds: Int64

    /// The node of each replica id that came from `SpareReplicas`. Any other replica id implies its node.
    public var pooledReplicas: [Replica: UInt8] = [:]

    /// The most elements that one pop examines.
    public static let reach = 512

    public init(
        nodes: [UInt8], own: UInt8, turnMilliseconds: Int64, pauseMilliseconds: Int64, changedMilliseconds: Int64
    ) {
        self.nodes = nodes
        self.own = own
        self.turnMilliseconds = turnMilliseconds
        self.pauseMilliseconds = min(pauseMilliseconds, turnMilliseconds * 3 / 4)
        self.changedMilliseconds = changedMilliseconds
    }

    /// Whether this node may deliver the element now. `lot` is any number derived from the element that is the same on
    /// all nodes.
    public func isOurs(lot: UInt64, writer: UInt8, since milliseconds: Int64, at nowMilliseconds: Int64) -> Bool {
        if 0..<pauseMilliseconds ~= nowMilliseconds - changedMilliseconds { return false }
        let (turn, elapsed) = max(nowMilliseconds - milliseconds, 0)
            .quotientAndRemainder(dividingBy: turnMilliseconds)
        if turn > 0, elapsed < pauseMilliseconds { return false }
        if turn == 0, nodes.contains(writer) { return writer == own }
        // Start at a pseudo-random node, so that a burst of elements is spread over all nodes in every turn.
        let first = Int((lot &* 0x9E37_79B9_7F4A_7C15) >> 33)
        return nodes[(first + Int(turn)) % nodes.count] == own
    }

    public func isOurs(lot: UInt64, written stamp: Stamp, at nowMilliseconds: Int64) -> Bool {
        let writer = pooledReplicas[stamp.replica] ?? stamp.replica.impliedNode
        return isOurs(lot: lot, writer: writer, since: stamp.unixMilliseconds, at: nowMilliseconds)
    }
}
