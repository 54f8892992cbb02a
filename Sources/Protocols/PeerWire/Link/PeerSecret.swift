/// Derives the link authentication key from the cluster's shared secret.
import A2Base

public enum PeerSecret {
    public static let bytesMin = 16
    /// A secret with fewer distinct bytes is repetitive, and weaker than its length suggests.
    public static let differentBytesMin = 8
    /// The rounds of key stretching. They cost a tenth of a second at startup, and as much for each guess by an
    /// attacker.
    private static let rounds: UInt32 = 1 << 17

    /// Empty for no secret. The cluster name is the salt.
    public static func key(_ secret: [UInt8], cluster: String) -> [UInt8] {
        secret.isEmpty
            ? [] : HMAC.stretched(secret, salt: Array("a2 peers of \(cluster)".utf8), rounds: rounds)
    }
}
