/// The commands with which `a2 cluster add` hands a cluster's secrets to one new machine. The server keeps the
/// invitations.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

let invitationCommands: [Command] = [
    Command(
        name: "A2.INVITE", arity: 5, impact: .administers, flags: [.admin, .noScript, .noMulti, .stateful],
        secrets: .all(from: 1), arguments: "name secret-sha256 seconds payload",
        summary:
            "Keeps a payload in this node's memory until A2.REDEEM fetches it or it expires. Replaces an earlier invitation of the same name. Used by a2 cluster add. Requires permission for ACL SETUSER.",
        since: "0.9.0", group: "a2", conflict: "affects only this node", handler: invite),
    Command(
        name: "A2.REDEEM", arity: 3, impact: .writes, flags: [.noAuth, .noScript, .noMulti, .stateful],
        secrets: .all(from: 1), arguments: "secret public-key",
        summary:
            "Returns the payload of the invitation with this secret, deletes the invitation, and admits the node with this key. Needs TLS and no password. Used by a2 cluster join.",
        since: "0.9.0", group: "a2", conflict: "works only on the node that has the invitation", handler: redeem),
]

@Sendable
private func invite(_ call: inout Invocation) throws(CommandError) {
    // Require the right to edit users, because the invited machine becomes a member, which gets all keys and can edit
    // all users.
    try call.requirePermission(for: "ACL", "SETUSER", "default")
    let arguments = call.arguments
    guard arguments[1].count <= 255, arguments[4].count <= 64 << 10 else {
        throw .fixed("ERR the name or the payload is too long")
    }
    guard arguments[1].array.isOneWord else { throw .fixed("ERR the name must be one word") }
    let digest = arguments[2].array
    guard digest.count == 64, digest.allSatisfy("0123456789abcdef".utf8.contains) else {
        throw .fixed("ERR the digest must be 64 lower-case hexadecimal digits")
    }
    let seconds = try arguments.integer(3)
    guard 1...86_400 ~= seconds else { throw .fixed("ERR an invitation lasts between 1 and 86400 seconds") }
    let invitation = Invitation(
        name: arguments[1].string, inviter: call.session.user.name.text, secretDigest: digest,
        lifetimeMilliseconds: seconds * 1000,
        payload: arguments[4].array)
    call.effect = .host(.invite(invitation))
}

@Sendable
private func redeem(_ call: inout Invocation) throws(CommandError) {
    guard call.session.isEncrypted else { throw .fixed("ERR an invitation can be redeemed only over TLS") }
    guard call.arguments[2].count == 128, let key = PublicKey(text: call.arguments[2].string) else {
        throw .fixed("ERR the key must be 128 hexadecimal digits")
    }
    call.effect = .host(.redeem(secretDigest: Array(SHA256.digest(call.arguments[1]).hexadecimal.utf8), nodeKey: key))
}
