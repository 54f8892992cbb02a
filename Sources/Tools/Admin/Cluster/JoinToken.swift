/// The token of `a2 cluster join`, and the bundle that it fetches.
import A2Base
import A2OS
import A2Options
import A2ToolSupport

/// The secret proves the joiner to the inviting node, and the fingerprint proves that node to the joiner.
struct JoinToken: Equatable, CustomStringConvertible {
    let secret: String
    let fingerprint: String

    init(fingerprint: String) {
        secret = Entropy.bytes(16).hexadecimal
        self.fingerprint = fingerprint
    }

    init(parsing text: String) throws(ToolFailure) {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
        guard parts.map(\.utf8.count) == [32, 64], parts.joined().allSatisfy("0123456789abcdef".contains) else {
            throw .usage("the token is incomplete: copy the whole command that 'a2 cluster add' has printed")
        }
        secret = parts[0]
        fingerprint = parts[1]
    }

    var description: String { secret + "." + fingerprint }

    var secretDigest: String { secret.withBytes { SHA256.digest($0).hexadecimal } }
}

/// The secrets that all nodes of a cluster share, as the contents of their files.
struct ClusterSecrets: Equatable {
    var password: String
    var peerSecret: String
    var authorityCertificate: String
    var authorityKey: String
}

struct JoinBundle: Equatable {
    var secrets: ClusterSecrets
    /// Options of `a2 serve` by name, in the syntax of flags.
    var settings: [String: String]

    var text: String {
        let bundle: JSONValue = [
            "password": .text(secrets.password), "peer-secret": .text(secrets.peerSecret),
            "ca.crt": .text(secrets.authorityCertificate), "ca.key": .text(secrets.authorityKey),
            "settings": .object(settings.map { JSONValue.Member($0.key, .text($0.value)) }),
        ]
        return bundle.text
    }
}

extension JoinBundle {
    init(parsing text: String) throws(ToolFailure) {
        guard let json = try? JSONReader.read(text), let password = json["password"]?.string,
            let peerSecret = json["peer-secret"]?.string, let certificate = json["ca.crt"]?.string,
            let key = json["ca.key"]?.string, let members = json["settings"]?.members
        else { throw .corrupt("the invitation has an unknown format: use the same version of a2 on both machines") }
        secrets = ClusterSecrets(
            password: password, peerSecret: peerSecret, authorityCertificate: certificate, authorityKey: key)
        settings = [:]
        for member in members { settings[member.name] = member.value.string }
    }
}

extension OptionRow {
    /// Whether a joiner copies the option from the inviting node. Addresses and paths belong to one machine, and a
    /// second node that followed the same Redis would apply its writes twice.
    var isClusterWide: Bool {
        if [.cluster, .stabilityTimeout, .repairInterval, .peerBufferBytes, .clusterEnabled].contains(option) {
            return true
        }
        if section == "placement" { return option != .zone && option != .weight }
        return ["security", "memory", "persistence", "server", "monitoring", "logging"].contains(section)
            && kind != .path && !isSecret
            && !isCommandLineOnly
    }
}
