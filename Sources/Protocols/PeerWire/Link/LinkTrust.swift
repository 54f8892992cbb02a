/// How a node proves itself to its peers, and which proofs it accepts.
import A2Base

/// The public keys of a cluster's nodes. Entries are only added, so two lists merge by union, and a revocation is final.
public struct NodeKeyList: Equatable, Sendable {
    /// Maps "key:KEY" and "revoked:KEY", where KEY is a public key, to the name of its node.
    public private(set) var entries: [String: String]

    /// Keeps only the entries that begin with "key:" or "revoked:".
    public init(entries: [String: String] = [:]) {
        self.entries = entries.filter { $0.key.hasPrefix("key:") || $0.key.hasPrefix("revoked:") }
    }

    public init(text: String) {
        let lines = text.split(separator: "\n").map { $0.split(separator: " ", maxSplits: 1).map(String.init) }
        self.init(entries: Dictionary(lines.filter { $0.count == 2 }.map { ($0[0], $0[1]) }) { $1 })
    }

    public var text: String { entries.map { "\($0.key) \($0.value)\n" }.sorted().joined() }

    /// Valid or revoked.
    public var allKeys: [PublicKey] {
        Set(entries.keys.map { String($0.drop { $0 != ":" }.dropFirst()) }).sorted().compactMap(PublicKey.init(text:))
    }

    public func isRevoked(_ key: PublicKey) -> Bool { entries["revoked:" + key.text] != nil }

    public func isValid(_ key: PublicKey) -> Bool { entries["key:" + key.text] != nil && !isRevoked(key) }

    public func validKeys(of name: String) -> [PublicKey] {
        entries.filter { $0.value == name }.keys.sorted()
            .compactMap { PublicKey(text: String($0.dropFirst("key:".count))) }.filter(isValid)
    }

    /// Adds a node's key, and revokes the other keys of that name, which belong to a machine that was replaced.
    public mutating func add(_ key: PublicKey, name: String) {
        for other in validKeys(of: name) where other != key { entries["revoked:" + other.text] = name }
        entries["key:" + key.text] = name
    }

    public mutating func revoke(name: String) {
        for key in validKeys(of: name) { entries["revoked:" + key.text] = name }
    }

    public mutating func formUnion(_ other: NodeKeyList) { entries.merge(other.entries) { $1 } }
}

/// The credentials that the other end of a link has proved.
public struct LinkCredentials: Equatable, Sendable {
    /// The entry of `LinkTrust.secretKeys` that the other end has proved to know; nil if none.
    public var secretKey: [UInt8]?
    public var nodeKey: PublicKey?

    public init() {}
}

public struct LinkTrust: Equatable, Sendable {
    public enum Verdict: Sendable {
        case admitted, revoked, unknown
    }

    /// Derived by `PeerSecret`. The first is offered, and all are accepted. Empty if the cluster has no secret.
    public var secretKeys: [[UInt8]]
    public var ownKey: KeyPair?
    public var nodeKeys = NodeKeyList()
    /// If true, knowing the peer secret is not enough: a peer also needs a valid node key.
    public var demandsInvitation = false

    public init(secretKeys: [[UInt8]] = []) { self.secretKeys = secretKeys.filter { !$0.isEmpty } }

    public func verdict(on credentials: LinkCredentials) -> Verdict {
        if !demandsInvitation, credentials.secretKey.map(secretKeys.contains) == true { return .admitted }
        guard let key = credentials.nodeKey else { return .unknown }
        if nodeKeys.isValid(key) || key == ownKey?.publicKey { return .admitted }
        return nodeKeys.isRevoked(key) ? .revoked : .unknown
    }
}
