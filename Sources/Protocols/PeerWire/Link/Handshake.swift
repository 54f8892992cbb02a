/// The handshake in which two nodes check that they belong to the same cluster. A state machine for both roles.
///
///     dialler                            acceptor
///     hello: identity, versions    →
///                                  ←     challenge: identity, version
///     consent                      →
///                                  ←     welcome: resume position
///
/// If the cluster has a secret, both sides have authenticated beforehand; see `LinkOpening`. Either side may refuse;
/// the text names both, because it appears in both logs. Nodes that do not share a cluster id exchange an
/// `Introduction` instead.
import A2Base

/// The peer, after a successful handshake.
public struct EstablishedPeer: Equatable, Sendable {
    public var identity: PeerIdentity
    public var protocolVersion: UInt8
    /// How far the acceptor has applied the dialler's backlog; nil if unknown.
    public var resume: UInt64?
    /// An upper bound on the cuts in the peer's cluster; zero if it never had a peer.
    public var horizon = Stamp.zero
    /// The acceptor's holding, if its cluster is spread.
    public var holding: Holding?
}

public enum HandshakeStep: Equatable {
    /// Send the message and continue the handshake.
    case send(LinkMessage)
    /// The link is up. On the acceptor, `send` is the welcome, which has to be sent before anything else.
    case established(EstablishedPeer, send: LinkMessage?)
    /// Close the link after sending the message. `isTheirs`: the other side refused.
    case refused(Refusal, isTheirs: Bool, send: LinkMessage?)
    /// The dialler belongs to another cluster, or this node has none, so they must exchange introductions.
    case unrelated
    case introduced(Introduction)
}

public enum HandshakeRole: Sendable {
    case dialler, acceptor
}

public struct Handshake: Sendable {
    /// The range of protocol versions that this binary supports. A running node speaks those from its cluster's level
    /// up to its binary's.
    public static let lowestProtocol = FormatLevel.base.peerProtocol
    public static let highestProtocol = FormatLevel.released.peerProtocol

    private enum State: Sendable {
        case start
        case challengeAwaited
        case consentAwaited(Hello, Challenge)
        case welcomeAwaited(PeerIdentity, version: UInt8, horizon: Stamp)
        case over
    }

    public let role: HandshakeRole
    private let own: PeerIdentity
    private let profile: HandshakeProfile
    /// New for each handshake.
    public let nonce: UInt128
    private let protocols: ClosedRange<UInt8>
    private var state = State.start

    public init(
        _ role: HandshakeRole, identity: PeerIdentity, nonce: UInt128,
        profile: HandshakeProfile = HandshakeProfile(),
        protocols: ClosedRange<UInt8> = Handshake.lowestProtocol...Handshake.highestProtocol
    ) {
        self.role = role
        own = identity
        self.nonce = nonce
        self.profile = profile
        self.protocols = protocols
    }

    public var isOver: Bool {
        if case .over = state { true } else { false }
    }

    public var awaitsHello: Bool {
        if case .start = state { role == .acceptor } else { false }
    }

    /// On the dialler, the acceptor's identity while its welcome is awaited; otherwise nil. A refusal in this state
    /// comes from a member of the cluster.
    public var dialled: PeerIdentity? {
        if case .welcomeAwaited(let identity, _, _) = state { identity } else { nil }
    }

    /// On the acceptor, the dialler's identity after the challenge, while its consent is awaited; otherwise nil.
    public var challenged: PeerIdentity? {
        if case .consentAwaited(let hello, _) = state { hello.identity } else { nil }
    }

    /// The dialler's first message; nil for the acceptor.
    public mutating func start() -> LinkMessage? {
        guard role == .dialler, case .start = state else { return nil }
        let hello = Hello(
            lowestProtocol: protocols.lowerBound, highestProtocol: protocols.upperBound, identity: own, nonce: nonce,
            profile: profile)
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
            case (.acceptor, .start, .hello(let hello)): return try answer(hello, facts)
            case (_, .start, .introduction(let theirs)), (_, .challengeAwaited, .introduction(let theirs)):
                try check(theirs.protocols, of: theirs.identity, comparesOnly: facts.isAlone)
                state = .over
                return .introduced(theirs)
            case (.dialler, .challengeAwaited, .challenge(let challenge)):
                return .send(try answer(challenge, facts))
            case (.acceptor, .consentAwaited(let hello, let challenge), .consent):
                return try welcome(hello, challenge, facts)
            case (.dialler, .welcomeAwaited(let identity, let version, let horizon), .welcome(let resume, let holding)):
                state = .over
                let peer = EstablishedPeer(
                    identity: identity, protocolVersion: version, resume: resume, horizon: horizon, holding: holding)
                return .established(peer, send: nil)
            case (_, _, .greeting):
                throw Refusal(
                    .secretMissing,
                    "the accepting node has no peer secret, but the connecting node has one: start both with the "
                        + "same --peer-secret-file")
            default:
                throw Refusal(.unexpectedMessage, "unexpected \(message.kind) message in the handshake")
            }
        } catch {
            return refuse(error)
        }
    }

    /// Handles input that is not a valid message.
    public mutating func receive(_ failure: MessageFailure) -> HandshakeStep {
        refuse(
            Refusal(
                .malformedMessage,
                "invalid peer handshake (\(failure)): check that the address is the peer port of an a2 node")
        )
    }

    private mutating func refuse(_ refusal: Refusal) -> HandshakeStep {
        state = .over
        return .refused(refusal, isTheirs: false, send: .refuse(refusal))
    }

    // MARK: Acceptor

    /// With `comparesOnly`, the nodes exchange nothing but introductions, which are the same at every level.
    private func check(_ spoken: ClosedRange<UInt8>, of theirs: PeerIdentity, comparesOnly: Bool) throws(Refusal) {
        let lowest = comparesOnly ? min(Self.lowestProtocol, protocols.lowerBound) : protocols.lowerBound
        guard spoken.overlaps(lowest...protocols.upperBound) else {
            let remedy =
                spoken.upperBound == FormatLevel.first.peerProtocol
                ? "release 0.9 is not supported: upgrade to 0.11 first; see a2 help upgrade"
                : "upgrade the older one"
            throw Refusal(
                .protocolVersion,
                "\(theirs.label) speaks peer protocol \(Self.text(spoken.lowerBound, spoken.upperBound)), "
                    + "\(own.label) speaks \(Self.text(protocols.lowerBound, protocols.upperBound)): \(remedy)"
            )
        }
        try HandshakeFacts.checkCluster(theirs, own)
    }

    private mutating func answer(_ hello: Hello, _ facts: HandshakeFacts) throws(Refusal) -> HandshakeStep {
        let isRelated = facts.linksWithPeers && hello.profile.clusterID == profile.clusterID
        try check(
            hello.lowestProtocol...hello.highestProtocol, of: hello.identity, comparesOnly: facts.isAlone && !isRelated)
        try HandshakeFacts.checkOneself(hello.identity, own)
        guard isRelated else { return .unrelated }
        let version = min(hello.highestProtocol, protocols.upperBound)
        let challenge = Challenge(protocolVersion: version, identity: own, profile: profile)
        state = .consentAwaited(hello, challenge)
        return .send(.challenge(challenge))
    }

    private mutating func welcome(
        _ hello: Hello, _ challenge: Challenge, _ facts: HandshakeFacts
    ) throws(Refusal) -> HandshakeStep {
        let theirs = hello.identity
        try HandshakeFacts.checkDuplicate(theirs, own)
        try facts.check(theirs, hello.profile)
        if !profile.isJoining { try facts.checkHistory(theirs, hello.profile, own) }
        state = .over
        let resume = facts.resumePoint(of: theirs)
        let peer = EstablishedPeer(
            identity: theirs, protocolVersion: challenge.protocolVersion, resume: resume,
            horizon: hello.profile.horizon, holding: facts.holding)
        return .established(peer, send: .welcome(resume: resume, holding: facts.holding))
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
        guard challenge.profile.clusterID == profile.clusterID else {
            throw Refusal(.unexpectedMessage, "\(theirs.label) has answered for another cluster")
        }
        // If two nodes claim one id, the acceptor decides which is refused, after the dialler has consented.
        try facts.check(theirs, challenge.profile)
        state = .welcomeAwaited(theirs, version: challenge.protocolVersion, horizon: challenge.profile.horizon)
        return .consent
    }

    private static func text(_ lowest: UInt8, _ highest: UInt8) -> String {
        func range(_ from: UInt8, _ to: UInt8) -> String { from == to ? "\(from)" : "\(from) to \(to)" }
        guard let from = FormatLevel(peerProtocol: lowest), let to = FormatLevel(peerProtocol: highest) else {
            return range(lowest, highest)
        }
        return range(lowest, highest) + " (format level \(range(from.rawValue, to.rawValue)))"
    }
}

extension PeerIdentity {
    /// The node's name and address, for messages.
    public var label: String {
        (name.isEmpty ? "node \(node)" : "node \(node) (\(name))") + " at \(address)"
    }
}
