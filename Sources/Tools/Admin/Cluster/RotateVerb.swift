/// `a2 cluster rotate`: makes a new secret, and stores it encrypted for the key of each member.
import A2Base
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RESP
import A2RESPClient
import A2TLS
import A2ToolSupport

enum RotateVerb {
    static func run(_ tool: Tool) throws -> Int32 {
        guard let secret = Rotation.Secret(rawValue: tool.arguments.operands[0]) else {
            throw tool.arguments.usage("rotate takes password, peer-secret or certificates")
        }
        let overlap = try tool.arguments.duration("overlap") ?? .seconds(86_400)
        let session = try ClusterSession(tool)
        var records = try session.records()
        // A node lists its key a moment after it has become ready.
        for _ in 0..<20 where session.members.contains(where: { records.nodeKeys.validKeys(of: $0.name).isEmpty }) {
            MachineFacts.pause(milliseconds: 100)
            records = try session.records()
        }
        let now = SystemClock.wallMilliseconds
        if overlap > .zero, let end = records.rotation(of: secret)?.overlapEndUnixMilliseconds, end > now {
            throw refusal(
                "the overlap of the last rotation lasts until \(TimeText.utc(end)): wait, or end it with --overlap 0")
        }
        let keys = try recipients(records.nodeKeys, members: session.members.map(\.name), tool)
        try check(secret, session, tool)
        // Without an overlap, its end is 0, which has passed on every node's clock.
        var rotation = Rotation(overlapEndUnixMilliseconds: overlap > .zero ? now + Int64(overlap.milliseconds) : 0)
        if overlap > .zero, let record = records.fields[secret.field] { rotation.setPredecessor(record) }
        let text = try fill(&rotation, with: secret, for: keys)
        if let path = tool.value("output") {
            try Files.create(path, Array(text.utf8), permissions: secret == .certificates ? 0o644 : 0o600)
        }
        let change = try ClusterRecordChange(ClusterRecords(fields: [secret.field: rotation.text]), session, tool)
        let end = max(rotation.overlapEndUnixMilliseconds, now)
        let status = change.report(
            "Rotated", tool, details: ["secret": .text(secret.rawValue), "overlap-end-ms": .integer(end)])
        if tool.isJSON || !change.hasSucceeded { return status }
        let name = secret == .certificates ? "ca.crt" : secret.rawValue
        let until =
            "works until \(TimeText.utc(end))" + (secret == .certificates ? ", unless it expires earlier." : ".")
        tool.print("The former \(name) " + (overlap > .zero ? until : "no longer works."))
        if secret != .peerSecret {
            let place = tool.value("output") ?? "the file \(name) in the configuration directory of any node"
            tool.print("Applications need the new \(name). Copy it from \(place).")
        }
        return status
    }

    private static func refusal(_ reason: String) -> ToolFailure { .refused(reason + ". Nothing was changed") }

    /// The keys for which the new secret is encrypted: all valid ones, even of non-members, because an invited machine
    /// may not have started yet.
    private static func recipients(_ keys: NodeKeyList, members: [String], _ tool: Tool) throws -> [PublicKey] {
        for name in members where keys.validKeys(of: name).isEmpty {
            throw refusal("\(name) has no key of its own: start it with --peer-key-file")
        }
        // A machine that was removed can list another key for as long as it has the password.
        for name in members where keys.validKeys(of: name).count > 1 {
            tool.warn(
                "\(name) has several valid keys, and each gets the new secret. :events --audit shows who has added one: "
                    + "revoke it with A2.RECORDS SET revoked:KEY \(name), and rotate again")
        }
        let others = Set(keys.entries.values).subtracting(members).sorted()
        for name in others where !keys.validKeys(of: name).isEmpty {
            tool.warn(
                "\(name) is not a member, but its key is valid and gets the new secret: a2 cluster remove revokes it")
        }
        return (members + others).flatMap(keys.validKeys)
    }

    private static func check(_ secret: Rotation.Secret, _ session: ClusterSession, _ tool: Tool) throws {
        if tool.has("force"), secret != .certificates { throw UsageError("--force is for certificates") }
        for member in session.members {
            guard let obstacle = try session.status(of: member)?.reply["rotation-obstacles"]?[secret.rawValue]?.text,
                obstacle != Rotation.foreignCertificate || !tool.has("force")
            else { continue }
            throw refusal("\(member.name): \(obstacle)")
        }
        // Away from the node's machine, demand --output: only the nodes' files have the new secret otherwise, and the
        // operator may have no access to them.
        guard secret != .peerSecret, !tool.has("output"),
            try LocalNode.directory(
                setting: session.connection.setting("data-dir") ?? "",
                processID: session.connection.info("server")["process_id"] ?? "") == nil
        else { return }
        throw UsageError("this is not the machine of that node, so you need a copy of the result: add --output FILE")
    }

    /// Generates the secret, encrypts it for each key, and returns the part that clients need. The private key of a new
    /// root CA is discarded when this call returns.
    private static func fill(_ rotation: inout Rotation, with secret: Rotation.Secret, for keys: [PublicKey]) throws
        -> String
    {
        guard secret == .certificates else {
            let new = Entropy.bytes(32).hexadecimal
            for key in keys { rotation.add(new, for: key, entropy: Entropy.bytes(32)) }
            return new + "\n"
        }
        let root = try Issuer(below: nil)
        for key in keys {
            let files: JSONValue = ["root": .text(root.certificate.text), "issuer": .text(try Issuer(below: root).pem)]
            rotation.add(files.text, for: key, entropy: Entropy.bytes(32))
        }
        return root.certificate.text
    }
}
