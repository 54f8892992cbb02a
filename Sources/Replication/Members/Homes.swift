/// Which node of a region cluster clients go to for a partition. Every node has all data, so a wrong guess costs nothing.
import Base

/// Where clients reach a node, as it tells its peers.
public struct Entrance: Equatable, Sendable {
    public var host: String
    /// 0 for none.
    public var port: UInt16
    public var tlsPort: UInt16

    public init(host: String, port: UInt16, tlsPort: UInt16) {
        (self.host, self.port, self.tlsPort) = (host, port, tlsPort)
    }
}

public enum Homes {
    /// By partition. The members share alike, and the living share what a dead one had: no other partition moves.
    public static func spread(members: [UInt8], living: Set<UInt8>, partitionCount: Int) -> [UInt8] {
        let (members, heirs) = (members.sorted(), living.sorted())
        return (0..<partitionCount).map { partition in
            let (place, within) = (partition * members.count).quotientAndRemainder(dividingBy: partitionCount)
            return living.contains(members[place]) ? members[place] : heirs[within * heirs.count / partitionCount]
        }
    }
}
