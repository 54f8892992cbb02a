/// A certificate authority with its key.
///
/// No machine keeps the key of a cluster's root CA. Each node has an intermediate CA of its own instead, which signs
/// its server certificate and the intermediate CAs of the nodes that it invites. So any member can add a node.
import A2Base
import A2OS

public struct Issuer {
    private let key: PrivateKey
    public let certificate: Certificate
    /// What a server sends after its own certificate: from this issuer up to, but without, the root.
    private var chain: [Certificate]

    public static let fileName = "issuer.pem"
    /// The key is on the same machine as what it signs, so a shorter life would add outages but no security.
    private static let days = 3650
    /// Java clients accept a chain of at most ten certificates. A server adds its own to the chain, and a rotation adds
    /// two during its overlap.
    private static let chainCountMax = 4

    /// A new root, or a new intermediate CA below `parent`.
    public init(below parent: Issuer?) throws(TLSFailure) {
        let name = "a2 \(parent == nil ? "authority" : "issuer") \(Entropy.bytes(8).hexadecimal)"
        let key = try PrivateKey()
        let certificate = try Certificate(
            .issuer(name: name), for: key, days: Self.days, signedBy: parent.map { ($0.certificate, $0.key) })
        self.key = key
        self.certificate = certificate
        chain = parent.map { [certificate] + $0.chain } ?? []
    }

    public init(pem: String) throws(TLSFailure) {
        key = try PrivateKey(pem: pem)
        certificate = try Certificate(pem: pem)
        chain = try Certificate.all(inPEM: pem)
    }

    public var pem: String { String(decoding: key.pem + chain.flatMap(\.pem), as: UTF8.self) }

    /// The time until the first certificate of the chain expires, including those that `bridge` has added. Negative
    /// afterwards.
    public var secondsLeft: Int { chain.map(\.secondsLeft).min() ?? certificate.secondsLeft }

    /// The issuer of an invited node. Once the chain is long, that is a copy of this one. A copy grants no more than a
    /// new issuer would, because each may sign any name until the next rotation.
    public func issuerForJoiner() throws(TLSFailure) -> Issuer {
        if chain.count >= Self.chainCountMax { return self }
        return try Issuer(below: self)
    }

    /// The contents of tls-key-file and tls-cert-file, with a new key.
    public func serverFiles(hosts: [String]) throws(TLSFailure) -> (key: String, certificates: String) {
        let serverKey = try PrivateKey()
        let server = try Certificate(
            .server(names: hosts), for: serverKey, days: Self.days, signedBy: (certificate, key))
        return (String(decoding: serverKey.pem, as: UTF8.self), ([server] + chain).map(\.text).joined())
    }

    /// Continues the chain from `root` to the root of `former`, so that clients may trust either. Only the former CA
    /// signs the new one, so the bridge gives a former key no power over clients that trust only `root`.
    public mutating func bridge(from root: Certificate, to former: Issuer) throws(TLSFailure) {
        chain.append(try Certificate(crossSigning: root, days: Self.days, by: (former.certificate, former.key)))
        chain += former.chain
    }

    public mutating func removeBridge(from root: Certificate) {
        chain = Array(chain.prefix { $0.commonName != root.commonName })
    }
}

extension Certificate {
    public var text: String { String(decoding: pem, as: UTF8.self) }
}
