/// Assigns each partition to a node of the region, for cluster clients while the data is not spread. A wrong choice is
/// harmless, because every node then has all data.
import A2Base

/// The client address that a node advertises to its peers.
public struct Entrance: Equatable, Sendable {
    public var host: String
    /// 0 for none.
    public var port: UInt16
    public var tlsPort: UInt16
    public var sentinelPort: UInt16 = 0
    /// Since when the node has been ready for clients (see `Seniority`); 0 while it is not ready.
    public var readyUnixMilliseconds: UInt64 = 0

    public init(host: String, port: UInt16, tlsPort: UInt16) {
        self.host = host
        self.port = port
        self.tlsPort = tlsPort
    }
}

public enum Homes {
    /// The node of each partition. All members get equal shares, and the share of a dead member is split among the
    /// `living`, so that a failure moves no other partition.
    public static func spread(members: [UInt8], living: Set<UInt8>, partitionCount: Int) -> [UInt8] {
        let members = members.sorted()
        let heirs = living.sorted()
        return (0..<partitionCount).map { partition in
            let (place, within) = (partition * members.count).quotientAndRemainder(dividingBy: partitionCount)
            return living.contains(members[place]) ? members[place] : heirs[within * heirs.count / partitionCount]
        }
    }
}
