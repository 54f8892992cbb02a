/// The number of keyspaces in which each node votes, and that it owns.

public struct KeyspaceLoad: Sendable {
    private var counts = [(votes: Int, owned: Int)](repeating: (0, 0), count: 256)

    public init() {}

    subscript(node: UInt8) -> (votes: Int, owned: Int) {
        get { counts[Int(node)] }
        set { counts[Int(node)] = newValue }
    }

    public mutating func add(_ configuration: Configuration, owner: UInt8?) {
        for voter in (configuration.next ?? configuration.current).zones.joined() { self[voter.node].votes += 1 }
        self[owner ?? configuration.homeNode].owned += 1
    }
}
