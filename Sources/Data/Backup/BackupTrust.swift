/// Checks the signers of the backups of one cluster against each other.
///
/// Anyone who has a snapshot has the public key that encrypts the backups, and could forge a backup with it. But each
/// backup lists the node keys that its node knew, and no member has ever known the signing key of a forger.
import A2Base

struct BackupTrust {
    private let backups: [BackupIndex]
    /// The ids of the node keys that each signer knew, by the signer's id.
    private var knownKeys: [String: Set<String>] = [:]
    private var revocations: [(key: String, revoker: String, unixMilliseconds: Int64)] = []

    init(_ backups: [BackupIndex]) {
        self.backups = backups
        for backup in backups {
            if let signer = backup.signerID { knownKeys[signer, default: [signer]].formUnion(backup.knownKeys) }
        }
        for backup in backups.sorted(by: { $0.sequence < $1.sequence }) {
            // A revocation counts only if the revoked node knew the revoker's key. Otherwise a stranger could revoke
            // all members.
            for (key, time) in backup.revokedKeys {
                guard let revoker = backup.signerID, knownKeys[key]?.contains(revoker) == true else { continue }
                if revocations.contains(where: { $0.key == key && $0.revoker == revoker && $0.unixMilliseconds <= time }
                ) {
                    continue
                }
                revocations.append((key, revoker, time))
            }
        }
    }

    /// The backups, each cut off when its signer's key was revoked, because a removed machine may continue to send.
    var backupsUntilRevoked: [BackupIndex] {
        backups.map { backup in
            var backup = backup
            let signer = backup.signerID
            for revocation in revocations where revocation.key == signer { backup.end(at: revocation.unixMilliseconds) }
            return backup
        }
    }

    /// The keys that `signer` knows, directly or through others. A revoked key introduces no other.
    private func circle(of signer: String) -> Set<String> {
        var circle: Set = [signer]
        var unvisited = [signer]
        while let key = unvisited.popLast() {
            guard key == signer || !revocations.contains(where: { $0.key == key }) else { continue }
            unvisited += (knownKeys[key] ?? []).filter { circle.insert($0).inserted }
        }
        return circle
    }

    /// The reason why one of `sources` may be forged; nil if all are trusted.
    func objection(to sources: [BackupIndex]) -> String? {
        let witnesses = knownKeys.keys.sorted().filter { key in !revocations.contains { $0.key == key } }
        let circles = witnesses.map(circle)
        for source in sources {
            guard let signer = source.signerID else {
                // A member without a key is known by its node id.
                let signed = backups.filter { $0.signer != nil }
                if !signed.isEmpty,
                    !signed.flatMap(\.scopes).contains(where: { $0.scope.members.contains(source.node) })
                {
                    return "the backup \(source.id) is not signed, and no signed backup knows its node"
                }
                continue
            }
            if circles.contains(where: { !$0.contains(signer) }) {
                return "the backup \(source.id) is signed with a key that another node has never known"
            }
            let revokers = revocations.filter { $0.key == signer }.map(\.revoker)
            if revocations.contains(where: { $0.revoker == signer && revokers.contains($0.key) }) {
                return "the node of the backup \(source.id) and another one have revoked each other's keys"
            }
        }
        return nil
    }
}

extension BackupIndex {
    fileprivate var signerID: String? { signer.map(Self.id) }
}

extension BackupTimeline {
    /// Why a source of the point may be forged; nil if none is.
    public func objection(to point: RestorePoint) -> String? { trust.objection(to: point.sources) }

    /// The skipped writes of all nodes, from trusted backups only: a forged index must not make a restore leave out
    /// writes.
    public func skippedWrites(keys: [KeyPair]) -> [Culprit] {
        backups.filter { !$0.skippedWrites.isEmpty && $0.isAuthentic(by: keys) && trust.objection(to: [$0]) == nil }
            .flatMap(\.skippedWrites)
    }
}
