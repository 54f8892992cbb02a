/// Installs the rotated secrets of the `ClusterRecords` in this node's files, and later withdraws the former ones.
import A2Base
import A2NodeState
import A2OS
import A2Options

struct SecretRotator {
    let node: Node
    let certificates: CertificateWatch
    let logger: Logger
    /// requirepass was given directly, so a restart would not read password-file.
    let ignoresPasswordFile: Bool

    private func option(of secret: Rotation.Secret) -> Option {
        switch secret {
        case .password: .passwordFile
        case .peerSecret: .peerSecretFile
        case .certificates: .tlsCertFile
        }
    }

    /// Why this node cannot rotate the secret, or nil. This lets the tool refuse a rotation before any node has
    /// changed.
    func obstacle(to secret: Rotation.Secret) -> String? {
        let path = node.settings.text(option(of: secret))
        if path.isEmpty || secret == .password && ignoresPasswordFile {
            return "it does not use \(option(of: secret).name)"
        }
        // Name the test file after this run, because several nodes may share the directory.
        let probe = "\(path).\(node.identity.runID)"
        defer { _ = RawFile.remove(probe) }
        do { try Files.create(probe, [], permissions: 0o600) } catch {
            return "it cannot replace \(path): \(error.reason)"
        }
        return secret == .certificates && !CertificateFiles(node.settings).hasIssuer ? Rotation.foreignCertificate : nil
    }

    /// Installs the latest rotation of `secret` in `records`, which `key` decrypts, and ends an overlap that is due.
    /// Returns whether a file has changed.
    func follow(_ secret: Rotation.Secret, in records: ClusterRecords, key: KeyPair) throws -> Bool {
        let path = node.settings.text(option(of: secret))
        guard !path.isEmpty else {
            if records.fields[secret.field] == nil { return false }
            throw ValueError("this node has no \(option(of: secret).name)")
        }
        var state = RotationState(beside: path)
        defer { if secret == .password { node.users.accept(formerPassword: state.acceptedFormerSecret) } }
        var hasChanged = false
        let digest = records.fields[secret.field].map(ClusterRecords.digest) ?? state.digest
        if digest != state.digest,
            let rotation = records.rotation(of: secret), let new = rotation.secret(for: key)
        {
            // After an absence, this node may have a secret that was withdrawn. Install the predecessor first, so that
            // the overlap does not keep the withdrawn secret valid.
            if let former = rotation.predecessor(for: key), former.digest != state.digest || state.mustEndOverlap {
                state.overlapEndUnixMilliseconds = 0
                try replace(secret, at: path, with: former.secret, &state)
                state.digest = former.digest
                try endOverlap(of: secret, &state)
            }
            state.overlapEndUnixMilliseconds = rotation.overlapEndUnixMilliseconds
            try replace(secret, at: path, with: new, &state)
            // The overlap ends when the former chain expires. No client can use the bridge then, and it would keep the
            // node's own chain expired.
            if secret == .certificates {
                state.overlapEndUnixMilliseconds = min(
                    rotation.overlapEndUnixMilliseconds, try CertificateFiles(node.settings).chainEndUnixMilliseconds())
            }
            state.digest = digest
            try state.save()
            hasChanged = true
            logger.notice("secret rotated", ["secret": .text(secret.rawValue), "file": .text(path)])
        }
        if state.mustEndOverlap {
            try endOverlap(of: secret, &state)
            hasChanged = true
            logger.notice("the former secret is no longer valid", ["secret": .text(secret.rawValue)])
        }
        if hasChanged, secret == .certificates { certificates.look(node.settings) }
        // An invitation passes on the state of earlier rotations. Any other node was set up with their result by hand.
        if digest != state.digest, node.settings.demandsInvitation {
            throw ValueError("the rotation was made before this node's key was known: rotate again")
        }
        return hasChanged
    }

    private func endOverlap(of secret: Rotation.Secret, _ state: inout RotationState) throws {
        if secret == .certificates { try CertificateFiles(node.settings).endOverlap() }
        state.overlapEndUnixMilliseconds = nil
        state.formerSecret = nil
        try state.save()
    }

    private func replace(_ secret: Rotation.Secret, at path: String, with new: String, _ state: inout RotationState)
        throws
    {
        if secret == .certificates { return try CertificateFiles(node.settings).rotate(to: new) }
        guard new.count >= 32, [UInt8](hexadecimal: new) != nil else { throw ValueError("the new secret is malformed") }
        try PeerOptions.checkStrength(Array(new.utf8), path)
        let current = secret == .password ? node.settings.text(.requirepass) : try Files.firstLine(of: path)
        if current != new, !current.isEmpty { state.formerSecret = current }
        try state.save()
        if secret == .password {
            // Accept both passwords before the file changes, so that no login fails: the tools on this machine read the
            // file.
            node.users.accept(formerPassword: state.formerSecret)
            var settings = node.settings
            settings.set(.requirepass, .text(new), from: .standard)
            _ = try node.reload([.requirepass], from: settings)
        }
        try Files.replaceDurably(path, with: new + "\n")
    }
}
