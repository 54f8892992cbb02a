/// The thread of a node with peer-key-file: it keeps the list of node keys, runs `SecretRotator`, and gives the peer
/// thread the resulting `LinkTrust`.
///
/// The list is in the `ClusterRecords`, and also in a file beside the key. So a node without data knows whom to trust.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RESP
import A2Storage

final class SecretControl: Sendable {
    struct Joiner: Sendable {
        let invitation: Invitation
        let key: PublicKey
        let reply: PendingReply
    }

    let invitations = Guarded(Invitations())
    let joiners: Mailbox<Joiner>

    init() throws(SystemError) { joiners = Mailbox(try WakeUp()) }
}

struct SecretKeeper: Sendable {
    private(set) var trust = LinkTrust()
    private let node: Node
    private let control: SecretControl
    private let rotator: SecretRotator
    private let keyPath: String
    private var key: KeyPair
    /// The secrets from which `trust.secretKeys` were derived, which is slow.
    private var secrets: [[UInt8]] = []
    private var nextObstacleCheck: MonotonicTime = .zero

    private var listPath: String { keyPath + ".known" }
    private var records: ClusterRecordRegistry { node.cluster.records }

    /// Call after recovery, and before the first client or peer.
    init(_ control: SecretControl, rotator: SecretRotator) throws {
        self.control = control
        self.rotator = rotator
        node = rotator.node
        keyPath = node.settings.text(.peerKeyFile)
        var isMissing = false
        do { _ = try Files.read(keyPath) } catch { isMissing = error.errno == StorageError.noEntry }
        key = try Self.readKey(keyPath, creates: isMissing)
        try readSecrets()
        followRecords(admitting: [])
    }

    private static func readKey(_ path: String, creates: Bool) throws -> KeyPair {
        do {
            if creates { try Files.replaceDurably(path, with: Entropy.bytes(32).hexadecimal + "\n") }
            if let key = KeyPair(text: try Files.firstLine(of: path)) { return key }
        } catch { throw SettingsError(place: path, message: "the node's key cannot be used: \(error.reason)") }
        throw SettingsError(place: path, message: "its first line must be 64 hexadecimal digits")
    }

    /// The thread's loop, which never returns. It calls `store` with the node keys that the cluster's records lack;
    /// `store` does nothing while the node rejects writes.
    mutating func run(peers: PeerControl, store: (ClusterRecords) -> Void) {
        while true {
            let joiners = control.joiners.takeAll()
            let former = trust
            followRecords(admitting: joiners)
            if trust != former { peers.mailbox.post(.request(.trust(trust))) }
            let stored = records.current.fields
            let missing = trust.nodeKeys.entries.filter { stored[$0.key] == nil }
            if !missing.isEmpty, isMember, !isUnused { store(ClusterRecords(fields: missing)) }
            for joiner in joiners { joiner.reply.complete { $0.bulk(bytes: joiner.invitation.payload) } }
            control.joiners.wakeUp.wait(
                timeoutMilliseconds: trust.nodeKeys.isValid(key.publicKey) && missing.isEmpty ? 1000 : 100)
        }
    }

    /// Whether this node has joined a cluster and may write records. The report has no cluster id until the peer thread
    /// has decided, and a write before that would found a cluster.
    private var isMember: Bool {
        node.cluster.withLock { $0.isMember && $0.clusterID != nil } && !node.isLoading && node.systemGate == nil
    }

    /// Whether this node is alone and has never had data. Such a node joins a cluster that dials it, and storing its
    /// key in the records would prevent that.
    private var isUnused: Bool {
        node.memberNodes.count == 1 && !trust.demandsInvitation && node.statistics.counts.frames == 0
            && node.persistence.withLock { $0.keysLoaded == 0 && $0.framesReplayed == 0 }
    }

    private mutating func followRecords(admitting joiners: [SecretControl.Joiner]) {
        let current = records.current
        attempt("node keys", value: nil) { try $0.updateKeys(current, admitting: joiners) }
        for secret in Rotation.Secret.allCases {
            attempt(secret.field, value: current.fields[secret.field]) { keeper in
                if try keeper.rotator.follow(secret, in: current, key: keeper.key) {
                    // Discard the open invitations, because they contain the former secrets.
                    keeper.control.invitations.withLock { $0 = Invitations() }
                    keeper.nextObstacleCheck = .zero
                }
            }
        }
        attempt(Option.peerSecretFile.name, value: nil) { try $0.readSecrets() }
        trust.ownKey = key
        trust.demandsInvitation = node.settings.demandsInvitation
        guard SystemClock.monotonicTime >= nextObstacleCheck else { return }
        nextObstacleCheck = SystemClock.monotonicTime + 30_000
        for secret in Rotation.Secret.allCases {
            let obstacle = rotator.obstacle(to: secret)
            records.rotationObstacles.withLock { $0[secret] = obstacle }
        }
    }

    private mutating func attempt(_ field: String, value: String?, _ body: (inout SecretKeeper) throws -> Void) {
        var failure: String?
        do { try body(&self) } catch { failure = "\(error)" }
        guard records.noteOutcome(ofField: field, value: value, failure: failure), let failure else { return }
        rotator.logger.error(
            "a change of the cluster's secrets was not applied here; fix the cause, and the node tries again",
            ["change": .text(field), "reason": .text(failure)])
    }

    private mutating func updateKeys(_ current: ClusterRecords, admitting joiners: [SecretControl.Joiner]) throws {
        let saved = NodeKeyList(text: (try? Files.read(listPath).text) ?? "")
        trust.nodeKeys.formUnion(saved)
        trust.nodeKeys.formUnion(current.nodeKeys)
        for joiner in joiners { trust.nodeKeys.add(joiner.key, name: joiner.invitation.name) }
        if !trust.nodeKeys.isValid(key.publicKey), isMember {
            // A removed node was admitted again through the peer secret. Its old key stays revoked, so it needs a new
            // one.
            if trust.nodeKeys.isRevoked(key.publicKey), !node.settings.demandsInvitation,
                trust.nodeKeys.validKeys(of: node.name).isEmpty
            {
                key = try Self.readKey(keyPath, creates: true)
            }
            if !trust.nodeKeys.isRevoked(key.publicKey) { trust.nodeKeys.add(key.publicKey, name: node.name) }
        }
        if trust.nodeKeys != saved { try Files.replaceDurably(listPath, with: trust.nodeKeys.text, isSecret: false) }
    }

    /// Updates the accepted peer secrets. Their file is read each time, so that another program may replace it too.
    private mutating func readSecrets() throws {
        let settings = node.settings
        let path = settings.text(.peerSecretFile)
        var file = PeerOptions()
        try file.readSecret(path)
        var accepted = [file.secret] + file.otherSecrets
        if let former = RotationState(beside: path).acceptedFormerSecret { accepted.append(Array(former.utf8)) }
        guard exchange(&secrets, with: accepted) != accepted else { return }
        trust.secretKeys = accepted.map { PeerSecret.key($0, cluster: settings.text(.cluster)) }
    }
}
