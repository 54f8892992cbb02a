/// How two nodes find out whether they belong together, for both roles; fed with messages, it answers with messages.
///
///     dialler                            acceptor
///     hello: who I am, versions    →
///                                  ←     challenge: who I am, version
///     consent                      →
///                                  ←     welcome: where to resume
///
/// Where the cluster has a secret, both have proved that they know it before the first of these: see `LinkOpening`. Either
/// side may refuse; the text names both sides, because it ends up in both logs.
import Base

/// The peer, once both ends are content.
public struct EstablishedPeer: Equatable, Sendable {
    public var identity: PeerIdentity
    public var protocolVersion: UInt8
    /// How far the acceptor has applied the dialler's window; nil: it does not know.
    public var resume: UInt64?
    /// No cut in the peer's cluster was later than this; zero for one that had no cluster.
    public var horizon = Stamp.zero
}

public enum HandshakeStep: Equatable {
    /// Send it and go on.
    case send(LinkMessage)
    /// The link is up; the acceptor sends its welcome first.
    case established(EstablishedPeer, send: LinkMessage?)
    /// The link is to be closed, once what is to be sent has gone. `isTheirs`: the other side refused.
    case refused(Refusal, isTheirs: Bool, send: LinkMessage?)
}

public enum HandshakeRole: Sendable {
    case dialler, acceptor
}

public struct Handshake: Sendable {
    public static let lowestProtocol: UInt8 = 9
    public static let highestProtocol: UInt8 = 9

    private enum State: Sendable {
        case start
        case challengeAwaited
        case consentAwaited(Hello, Challenge)
        case welcomeAwaited(PeerIdentity, version: UInt8, horizon: Stamp)
        case over
    }

    public let role: HandshakeRole
    private let own: PeerIdentity
    /// As it was when the handshake began.
    public let horizon: Stamp
    private let isUnsure: Bool
    /// New for each handshake.
    public let nonce: UInt128
    private let protocols: ClosedRange<UInt8>
    private var state = State.start

    public init(
        _ role: HandshakeRole, identity: PeerIdentity, nonce: UInt128, horizon: Stamp = .zero, isUnsure: Bool = false,
        protocols: ClosedRange<UInt8> = Handshake.lowestProtocol...Handshake.highestProtocol
    ) {
        self.role = role
        own = identity
        self.nonce = nonce
        self.horizon = horizon
        self.isUnsure = isUnsure
        self.protocols = protocols
    }

    public var isOver: Bool {
        if case .over = state { true } else { false }
    }

    /// This node has dialled a peer that may have a cluster. The peer has not said yet, or counts this node already, or
    /// has its welcome on the way.
    public var mayLetIn: Bool {
        switch state {
        case .challengeAwaited: true
        case .welcomeAwaited(_, _, let horizon): !horizon.isZero
        default: false
        }
    }

    /// The node that we have dialled, once it has said its name: what it says now is a member's word.
    public var dialled: PeerIdentity? {
        if case .welcomeAwaited(let identity, _, _) = state { identity } else { nil }
    }

    /// The peer has a cluster, and has this node's proof.
    public var isBeingLetIn: Bool {
        if case .welcomeAwaited = state { mayLetIn } else { false }
    }

    /// What the dialler says first; the acceptor says nothing.
    public mutating func start(companions: [UInt128] = []) -> LinkMessage? {
        guard role == .dialler, case .start = state else { return nil }
        let hello = Hello(
            lowestProtocol: protocols.lowerBound, highestProtocol: protocols.upperBound, identity: own, nonce: nonce,
            horizon: horizon, isUnsure: isUnsure, companions: companions)
        state = .challengeAwaited
        return .hello(hello)
    }

    public mutating func receive(_ message: LinkMessage, _ facts: HandshakeFacts) -> HandshakeStep {
        if case .refuse(let refusal) = message {
            state = .over
            return .refused(refusal, isTheirs: true, send: nil)
        }
        do throws(Refusal) {
            switch (role, state, message) {
            case (.acceptor, .start, .hello(let hello)): return .send(try answer(hello, facts))
            case (.dialler, .challengeAwaited, .challenge(let challenge)):
                return .send(try answer(challenge, facts))
            case (.acceptor, .consentAwaited(let hello, let challenge), .consent):
                return try welcome(hello, challenge, facts)
            case (.dialler, .welcomeAwaited(let identity, let version, let horizon), .welcome(let resume)):
                state = .over
                let peer = EstablishedPeer(
                    identity: identity, protocolVersion: version, resume: resume, horizon: horizon)
                return .established(peer, send: nil)
            case (_, _, .greeting):
                throw Refusal(
                    .secretMissing,
                    "the node that is dialled has no peer secret, and the one that dials has one: start both with the "
                        + "same --peer-secret-file")
            default:
                throw Refusal(.unexpectedMessage, "a \(message.kind) message came out of turn in the handshake")
            }
        } catch {
            return refuse(error)
        }
    }

    /// What came was no message at all.
    public mutating func receive(_ failure: MessageFailure) -> HandshakeStep {
        refuse(
            Refusal(.malformedMessage, "what came is not a2's peer protocol (\(failure)): is this the peer port of a2?")
        )
    }

    private mutating func refuse(_ refusal: Refusal) -> HandshakeStep {
        state = .over
        return .refused(refusal, isTheirs: false, send: .refuse(refusal))
    }

    // MARK: Acceptor

    private mutating func answer(_ hello: Hello, _ facts: HandshakeFacts) throws(Refusal) -> LinkMessage {
        let theirs = hello.identity
        guard hello.lowestProtocol <= protocols.upperBound, hello.highestProtocol >= protocols.lowerBound else {
            throw Refusal(
                .protocolVersion,
                "\(theirs.label) speaks peer protocol \(Self.text(hello.lowestProtocol, hello.highestProtocol)), "
                    + "\(own.label) speaks \(Self.text(protocols.lowerBound, protocols.upperBound)): upgrade the older one"
            )
        }
        try HandshakeFacts.checkCluster(theirs, own)
        try HandshakeFacts.checkOneself(theirs, own)
        let version = min(hello.highestProtocol, protocols.upperBound)
        let challenge = Challenge(
            protocolVersion: version, identity: own, horizon: horizon, isUnsure: isUnsure,
            knowsDialler: facts.sharesCluster(with: theirs, companions: hello.companions), companions: facts.companions)
        state = .consentAwaited(hello, challenge)
        return .challenge(challenge)
    }

    private mutating func welcome(
        _ hello: Hello, _ challenge: Challenge, _ facts: HandshakeFacts
    ) throws(Refusal) -> HandshakeStep {
        let theirs = hello.identity
        try HandshakeFacts.checkDuplicate(theirs, own)
        try facts.check(theirs)
        try facts.checkPast(theirs, isUnsure: hello.isUnsure)
        try facts.checkCompanions(hello.companions, of: theirs)
        // The dialler took this node for a newcomer.
        if facts.isCountedElsewhere, !hello.horizon.isZero, !facts.knows(theirs),
            !hello.companions.contains(where: { Incarnation.isOfOneDirectory($0, own.incarnation) })
        {
            throw facts.twoClusters(theirs, own)
        }
        state = .over
        let resume = facts.resumePoint(of: theirs)
        let peer = EstablishedPeer(
            identity: theirs, protocolVersion: challenge.protocolVersion, resume: resume, horizon: hello.horizon)
        return .established(peer, send: .welcome(resume: resume))
    }

    // MARK: Dialler

    private mutating func answer(
        _ challenge: Challenge, _ facts: HandshakeFacts
    ) throws(Refusal) -> LinkMessage {
        let theirs = challenge.identity
        guard protocols.contains(challenge.protocolVersion) else {
            throw Refusal(
                .protocolVersion,
                "\(theirs.label) wants to speak peer protocol \(challenge.protocolVersion), \(own.label) speaks "
                    + "\(Self.text(protocols.lowerBound, protocols.upperBound)): upgrade the older one")
        }
        try HandshakeFacts.checkCluster(theirs, own)
        try HandshakeFacts.checkOneself(theirs, own)
        // Which of two that claim one name must go the acceptor says, once we have said that this is the one we mean.
        try facts.check(theirs)
        if !challenge.horizon.isZero, !challenge.knowsDialler,
            !facts.sharesCluster(with: theirs, companions: challenge.companions)
        {
            if !horizon.isZero || facts.isCountedElsewhere { throw facts.twoClusters(theirs, own) }
            if !facts.horizon.isZero { throw .notYet(own) }
        }
        // One at a time: of two who let us in, each would take the other's cluster for its own.
        let mustWait = challenge.horizon.isZero ? facts.mayBeLetIn : facts.isBeingLetIn
        if mustWait, !facts.knows(theirs) { throw .notYet(own) }
        try facts.checkPast(theirs, isUnsure: challenge.isUnsure)
        try facts.checkCompanions(challenge.companions, of: theirs)
        state = .welcomeAwaited(theirs, version: challenge.protocolVersion, horizon: challenge.horizon)
        return .consent
    }

    private static func text(_ lowest: UInt8, _ highest: UInt8) -> String {
        lowest == highest ? "\(lowest)" : "\(lowest) to \(highest)"
    }
}

extension PeerIdentity {
    /// How people know the node, and where it is.
    public var label: String {
        (name.isEmpty ? "node \(replica)" : "node \(replica) (\(name))") + " at \(address)"
    }
}
