/// Which node may hand an element of a queue out, where clients of several nodes wait for it.
///
/// Every node works that out by itself from the element's stamp and the time, so no message is needed. The first turn is the
/// writer's; then the nodes follow each other in a circle, each for one turn.
import Base

public struct Turns: Sendable {
    /// The nodes that hand the queue out, ascending; this one is among them.
    public var nodes: [UInt8]
    public var own: UInt8
    public var turnMilliseconds: Int64
    /// A turn that changes hands opens with a pause, in which the last holder's pops arrive.
    public var pauseMilliseconds: Int64
    /// When `nodes` last changed, which hands elements over too.
    public var changedMilliseconds: Int64

    /// Elements that one pop looks at.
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

    /// `lot` is any number that all nodes have of the element.
    public func isOurs(lot: UInt64, writer: UInt8, since milliseconds: Int64, at nowMilliseconds: Int64) -> Bool {
        if 0..<pauseMilliseconds ~= nowMilliseconds - changedMilliseconds { return false }
        let (turn, elapsed) = max(nowMilliseconds - milliseconds, 0)
            .quotientAndRemainder(dividingBy: turnMilliseconds)
        if turn > 0, elapsed < pauseMilliseconds { return false }
        if turn == 0, nodes.contains(writer) { return writer == own }
        // By lot, so that a backlog written in one moment is spread over all nodes in every turn.
        let first = Int((lot &* 0x9E37_79B9_7F4A_7C15) >> 33)
        return nodes[(first + Int(turn)) % nodes.count] == own
    }

    public func isOurs(lot: UInt64, written stamp: Stamp, at nowMilliseconds: Int64) -> Bool {
        isOurs(lot: lot, writer: stamp.replica.node, since: stamp.unixMilliseconds, at: nowMilliseconds)
    }
}
