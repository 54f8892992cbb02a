/// Mutual authentication: before any other message, both nodes prove that they know the cluster's secret.
///
///     dialler                                               acceptor
///     greeting: version, nonce                           →
///                                                        ←  greeting: version, nonce
///     proof: the dialled address, code                   →
///                                                        ←  proof: its own address, code
///     from here on TLS protects the link, or LinkSeal does on a plaintext link
///
/// The dialler proves first, so an attacker who connects learns no name and gets no code to test guesses against. The
/// dialler's code covers the dialled address, which exposes a relay from one node's address to another node. Each code
/// covers the role and both nonces, which prevents replay and reflection. These refusals name no node.
///
/// Over TLS the codes also cover the channel binding (RFC 9266). A man in the middle has a separate session with each
/// node, so a relayed proof fails. The proofs thus authenticate the session, although no certificate is verified.
///
/// A node that has its own key also signs what its code covers. A listed key replaces the secret; see `LinkTrust`.
import A2Base

/// The address of the acceptor's end of a connection.
public struct LinkPlace: Equatable, Sendable {
    /// The dialled name according to the dialler, or the acceptor's advertised name.
    public var name: String
    /// "ip:port" of the connection itself; empty where that is not known.
    public var socket: String

    public init(name: String = "", socket: String = "") {
        self.name = name
        self.socket = socket
    }

    /// Whether both describe the same endpoint. One match suffices: behind NAT only the names are equal, and under a
    /// DNS alias only the sockets.
    func isThat(of other: LinkPlace) -> Bool { name == other.name || !socket.isEmpty && socket == other.socket }
}

public struct LinkProof: Equatable, Sendable {
    public var place: LinkPlace
    public var code: [UInt8]
    public var nodeKey: PublicKey?
    /// Empty without a key.
    public var signature: [UInt8] = []

    public init(place: LinkPlace, code: [UInt8]) {
        self.place = place
        self.code = code
    }
}

public struct LinkOpening: Sendable {
    public enum Step {
        case send(LinkMessage)
        /// Both ends are authenticated. The seal applies to all bytes after `send`; it is nil over TLS.
        case opened(LinkSeal?, send: LinkMessage?)
        /// Close the connection after sending the message. `isTheirs`: the other side refused.
        case refused(Refusal, isTheirs: Bool, send: LinkMessage?)
    }

    private enum State {
        case start, greetingAwaited
        case proofAwaited(theirNonce: UInt128)
        case over
    }

    /// The version of this exchange, independent of the peer protocol's.
    private static let version: UInt8 = 2

    private let role: HandshakeRole
    private var key: [UInt8]
    private let trust: LinkTrust
    /// The credentials that the other end has proved. Valid once the link has opened.
    public private(set) var credentials = LinkCredentials()
    public var demandsEncryption = false
    /// The TLS channel binding, set before the first message is received; empty without TLS.
    public var binding: [UInt8] = []
    private let nonce: UInt128
    private let place: LinkPlace
    private var state = State.start

    /// `nonce` is new for each connection.
    public init(_ role: HandshakeRole, trust: LinkTrust, nonce: UInt128, place: LinkPlace) {
        self.role = role
        self.trust = trust
        key = trust.secretKeys.first ?? []
        self.nonce = nonce
        self.place = place
    }

    /// The dialler's first message; nil for the acceptor.
    public mutating func start() -> LinkMessage? {
        guard role == .dialler, case .start = state else { return nil }
        state = .greetingAwaited
        return .greeting(version: Self.version, nonce: nonce)
    }

    public mutating func receive(_ message: LinkMessage) -> Step {
        if case .refuse(let refusal) = message {
            state = .over
            return .refused(refusal, isTheirs: true, send: nil)
        }
        do throws(Refusal) {
            switch (role, state, message) {
            case (.acceptor, .start, .greeting(let version, let theirNonce)):
                try check(version)
                state = .proofAwaited(theirNonce: theirNonce)
                return .send(.greeting(version: Self.version, nonce: nonce))
            case (.dialler, .greetingAwaited, .greeting(let version, let theirNonce)):
                try check(version)
                state = .proofAwaited(theirNonce: theirNonce)
                let signed = transcript(for: "dialler proves", places: [place], diallers: nonce, acceptors: theirNonce)
                return .send(.proof(prove(signed)))
            case (.acceptor, .proofAwaited(let theirNonce), .proof(let proof)):
                return try answer(proof, theirNonce)
            case (.dialler, .proofAwaited(let theirNonce), .proof(let proof)):
                let places = [place, proof.place]
                try check(
                    proof, transcript(for: "acceptor proves", places: places, diallers: nonce, acceptors: theirNonce))
                state = .over
                return .opened(seal(places, nonce, theirNonce), send: nil)
            case (.acceptor, .start, .hello), (.acceptor, .start, .introduction):
                throw Refusal(
                    .secretMissing,
                    "the connecting node has no peer secret, but the accepting node has one: start both with the "
                        + "same --peer-secret-file")
            default:
                throw Refusal(.unexpectedMessage, "unexpected \(message.kind) message before authentication")
            }
        } catch {
            return refuse(error)
        }
    }

    /// Handles input that is not a valid message.
    public mutating func receive(_ failure: MessageFailure) -> Step {
        refuse(
            Refusal(
                .malformedMessage,
                "invalid peer handshake (\(failure)): check that the address is the peer port of an a2 node")
        )
    }

    private mutating func refuse(_ refusal: Refusal) -> Step {
        state = .over
        return .refused(refusal, isTheirs: false, send: .refuse(refusal))
    }

    private mutating func answer(_ proof: LinkProof, _ theirNonce: UInt128) throws(Refusal) -> Step {
        try check(
            proof, transcript(for: "dialler proves", places: [proof.place], diallers: theirNonce, acceptors: nonce))
        guard proof.place.isThat(of: place) else {
            throw Refusal(
                .elsewhere,
                "\(proof.place.name) was dialled, but \(place.name) answered: set that node's --advertise to the "
                    + "address that its peers use, or check for a proxy between them")
        }
        let places = [proof.place, place]
        state = .over
        let own = prove(transcript(for: "acceptor proves", places: places, diallers: theirNonce, acceptors: nonce))
        return .opened(seal(places, theirNonce, nonce), send: .proof(own))
    }

    private func check(_ version: UInt8) throws(Refusal) {
        if demandsEncryption, binding.isEmpty {
            throw Refusal(
                .protocolVersion, "the connecting node does not encrypt its links: start it without --peer-plaintext")
        }
        guard version != Self.version else { return }
        throw Refusal(
            .protocolVersion, "the two nodes use different versions of peer authentication: upgrade the older one")
    }

    private func prove(_ transcript: [UInt8]) -> LinkProof {
        var proof = LinkProof(place: place, code: Self.code(of: transcript, key: key))
        guard let own = trust.ownKey else { return proof }
        proof.nodeKey = own.publicKey
        proof.signature = own.sign(transcript + own.publicKey.bytes)
        return proof
    }

    private mutating func check(_ proof: LinkProof, _ transcript: [UInt8]) throws(Refusal) {
        credentials.secretKey = trust.secretKeys.first { HMAC.areEqual(proof.code, Self.code(of: transcript, key: $0)) }
        key = credentials.secretKey ?? key
        if let theirs = proof.nodeKey, theirs.verifies(proof.signature, of: transcript + theirs.bytes) {
            credentials.nodeKey = theirs
        }
        switch (trust.verdict(on: credentials), role) {
        // An acceptor lets a revoked key pass here, so that the handshake can tell the removed node of its removal, and
        // that node stops accepting writes.
        case (.admitted, _), (.revoked, .acceptor): return
        case (.revoked, .dialler): throw Refusal(.secretWrong, "the key of the accepting node was revoked")
        case (.unknown, _): break
        }
        // The refusal is the same whether or not the secret was right, so that it does not confirm a guess.
        guard !trust.demandsInvitation else {
            throw Refusal(
                .secretWrong,
                "the \(role == .acceptor ? "connecting" : "accepting") node has no key that the other knows: a new "
                    + "machine needs the command that 'a2 cluster add' or 'replace' prints; see a2 help security")
        }
        throw Refusal(
            .secretWrong,
            "the two nodes have different peer secrets, or belong to different clusters: start both with the same "
                + "--peer-secret-file and the same --cluster"
                + (binding.isEmpty ? "" : ", and check that no proxy terminates their TLS"))
    }

    private func seal(_ places: [LinkPlace], _ diallers: UInt128, _ acceptors: UInt128) -> LinkSeal? {
        // A TLS link needs no seal. Both ends decide this alike, because their proofs match only if their bindings are
        // equal.
        guard binding.isEmpty else { return nil }
        // Prefer the shared secret of the two nodes' key pairs: the peer secret may be known to a removed node, or
        // differ after a rotation.
        let key = credentials.nodeKey.flatMap { trust.ownKey?.sharedSecret(with: $0) } ?? key
        func sealKey(_ purpose: String) -> [UInt8] {
            Self.code(of: transcript(for: purpose, places: places, diallers: diallers, acceptors: acceptors), key: key)
        }
        let ofDialler = sealKey("dialler speaks")
        let ofAcceptor = sealKey("acceptor speaks")
        return role == .dialler
            ? LinkSeal(sending: ofDialler, receiving: ofAcceptor) : LinkSeal(sending: ofAcceptor, receiving: ofDialler)
    }

    /// `places` are the addresses exchanged so far, the dialler's first.
    private func transcript(
        for purpose: String, places: [LinkPlace], diallers: UInt128, acceptors: UInt128
    ) -> [UInt8] {
        var transcript = ByteBuffer()
        // Every field has a fixed or prefixed length, so that the transcript is unambiguous.
        for text in ["a2 link", purpose] + places.flatMap({ [$0.name, $0.socket] }) {
            transcript.append(varint: text.utf8.count)
            transcript.append(text)
        }
        transcript.append(Self.version)
        transcript.append(littleEndian: diallers)
        transcript.append(littleEndian: acceptors)
        transcript.append(binding)
        return transcript.array
    }

    private static func code(of transcript: [UInt8], key: [UInt8]) -> [UInt8] {
        transcript.withView { HMAC.code(key: key, message: $0) }
    }
}
