/// The open invitations of `a2 cluster add`.
///
/// Invitations exist only in the memory of one node, so each is redeemed at most once, also during a network partition,
/// and none reaches a log, a snapshot or a peer. The node knows only the digest of each secret.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2RESP

struct Invitations: Sendable {
    static let countMax = 255

    private var open: [(invitation: Invitation, end: MonotonicTime)] = []

    /// False if too many are open.
    mutating func add(_ invitation: Invitation, now: MonotonicTime) -> Bool {
        open.removeAll { $0.end <= now || $0.invitation.name == invitation.name }
        guard open.count < Self.countMax else { return false }
        open.append((invitation, now + invitation.lifetimeMilliseconds))
        return true
    }

    mutating func redeem(secretDigest: [UInt8], now: MonotonicTime) -> Invitation? {
        open.removeAll { $0.end <= now }
        let place = open.firstIndex { HMAC.areEqual($0.invitation.secretDigest, secretDigest) }
        return place.map { open.remove(at: $0).invitation }
    }
}

extension ProcessState {
    func invite(
        _ invitation: Invitation, from connection: UnsafeMutablePointer<ClientConnection>, now: MonotonicTime
    ) {
        guard let secrets else { return connection.reply.pointee.error("ERR this node has no peer-key-file") }
        guard secrets.invitations.withLock({ $0.add(invitation, now: now) }) else {
            return connection.reply.pointee.error("ERR too many open invitations")
        }
        logger.notice(
            "a new node was invited", ["name": .text(invitation.name), "by": .text(connection.pointee.address)])
        connection.reply.pointee.ok()
    }

    func redeem(
        secretDigest: [UInt8], key: PublicKey, from connection: UnsafeMutablePointer<ClientConnection>,
        reply: PendingReply
    ) {
        let now = SystemClock.monotonicTime
        let found = secrets?.invitations.withLock { $0.redeem(secretDigest: secretDigest, now: now) }
        guard let found else {
            node.users.audit.addFailedLogin(
                user: "(invitation)", connection.session.pointee, nowMilliseconds: SystemClock.wallMilliseconds)
            return reply.complete(failure: "ERR no such invitation: it was used or replaced, or has expired")
        }
        logger.notice(
            "an invitation was redeemed: this address now has the cluster's secrets",
            ["name": .text(found.name), "address": .text(connection.pointee.address)])
        node.users.audit.addRedemption(
            of: found.name, inviter: found.inviter, connection.session.pointee,
            nowMilliseconds: SystemClock.wallMilliseconds)
        secrets?.joiners.post(SecretControl.Joiner(invitation: found, key: key, reply: reply))
    }
}
