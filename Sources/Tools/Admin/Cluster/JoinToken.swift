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

/// The files that a new node gets from its cluster.
enum ClusterFile: String, CaseIterable {
    case password
    case peerSecret = "peer-secret"
    case authority = "ca.crt"
    case issuer = "issuer.pem"
    case nodeKeys = "peer.key.known"
    case passwordRotation = "password.rotation"
    case peerSecretRotation = "peer-secret.rotation"
    case certificateRotation = "node.crt.rotation"

    var isSecret: Bool { self != .authority && self != .nodeKeys }
}

struct JoinBundle: Equatable {
    var files: [ClusterFile: String]
    /// Options of `a2 serve` by name, in the syntax of flags.
    var settings: [String: String]

    var text: String {
        let bundle: JSONValue = [
            "files": .object(files.map { JSONValue.Member($0.key.rawValue, .text($0.value)) }),
            "settings": .object(settings.map { JSONValue.Member($0.key, .text($0.value)) }),
        ]
        return bundle.text
    }
}

extension JoinBundle {
    init(parsing text: String) throws(ToolFailure) {
        guard let json = try? JSONReader.read(text), let texts = json["files"], let members = json["settings"]?.members
        else { throw .corrupt("the invitation has an unknown format: use the same version of a2 on both machines") }
        files = [:]
        for file in ClusterFile.allCases { files[file] = texts[file.rawValue]?.string }
        settings = [:]
        for member in members { settings[member.name] = member.value.string }
    }
}

extension OptionRow {
    /// Whether a joiner copies the option from the inviting node. Addresses, paths and the tier belong to one machine,
    /// and a second node that followed the same Redis would apply its writes twice.
    var isClusterWide: Bool {
        if [.cluster, .stabilityTimeout, .repairInterval, .peerBufferBytes, .peerAdmission, .clusterEnabled, .httpTLS]
            .contains(
                option)
        {
            return true
        }
        if section == "placement" { return option != .zone && option != .weight }
        // The remedies for a crash act once in each data directory, so a joiner would drop the same key again.
        if [.tierSize, .skipWrite, .dropKey, .skipKeyspace].contains(option) { return false }
        return ["security", "memory", "persistence", "server", "monitoring", "logging"].contains(section)
            && kind != .path && option != .auditFile && !isSecret
            && !isCommandLineOnly
    }
}
