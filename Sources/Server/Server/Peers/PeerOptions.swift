/// The settings for links between nodes, validated before anything is opened.
///
/// A linked peer can read and write everything. So links to or from other machines need a secret, and with one they are
/// encrypted unless peer-plaintext is set. No peer is accepted at all if the settings mention none, or if only clients
/// need a password.
import A2OS
import A2Options
import A2PeerWire

public struct PeerOptions: Sendable {
    /// Whether this node links with others.
    public enum Access: Equatable, Sendable {
        case open
        /// No option mentions peers.
        case unasked
        /// Clients need a password but peers have no secret, so any local process could pose as a peer.
        case unguarded

        /// The text that the log shows in place of the peer port's addresses when the node does not listen for peers.
        var text: String {
            switch self {
            case .open, .unasked: "none"
            case .unguarded: "none: clients need a password, so peers need --peer-secret-file"
            }
        }
    }

    public internal(set) var access = Access.open
    /// Dialled at startup; the rest of the cluster is learned from them.
    public internal(set) var seeds: [PeerAddress] = []
    /// The address at which peers dial this node. If nil, it is derived from the listeners.
    public internal(set) var advertise: PeerAddress?
    /// The secret that the nodes of the cluster share; empty if there is none.
    public internal(set) var secret: [UInt8] = []
    /// Accepted but never offered, for rotating the cluster's secret.
    public internal(set) var otherSecrets: [[UInt8]] = []
    /// With peer-key-file, `SecretKeeper` provides this in place of the secrets.
    var trust: LinkTrust?
    /// The node dials with TLS, and accepts nothing else.
    public internal(set) var encrypts = false
    /// Links with other machines are allowed, in both directions.
    public internal(set) var allowsOutside = false
    /// The addresses to listen on, in the form of the bind option; empty if this node has no peers.
    public internal(set) var addresses = ["127.0.0.1", "-::1"]
    public internal(set) var port: UInt16 = 0
    public internal(set) var bufferBytes = 64 << 20
    /// The most simultaneous unauthenticated connections.
    var unauthenticatedMax = 512
    /// 0: never.
    public internal(set) var stabilityTimeoutSeconds = 0
    public internal(set) var repairIntervalSeconds = 30
    public internal(set) var warnings: [String] = []

    public init() {}

    init(_ settings: Settings) throws(SettingsError) {
        port = UInt16(settings.integer(.peerPort))
        bufferBytes = settings.memoryShares.bytes(for: .link)
        stabilityTimeoutSeconds = settings.integer(.stabilityTimeout)
        repairIntervalSeconds = settings.integer(.repairInterval)
        for text in settings.list(.peer) { seeds.append(try Self.address(text, .peer, settings)) }
        let advertised = settings.text(.advertise)
        if !advertised.isEmpty { advertise = try Self.address(advertised, .advertise, settings) }
        // Members assign node ids by name, so the name must pass through a message unchanged.
        let name = settings.text(.name).utf8
        if name.count > MessageEnvelope.nameBytesMax || name.contains(where: { $0 < 0x20 || $0 == 0x7F }) {
            throw SettingsError(
                place: settings.source(of: .name).description,
                message: "name: at most \(MessageEnvelope.nameBytesMax) bytes, and no control characters")
        }
        let secretPath = settings.text(.peerSecretFile)
        if !secretPath.isEmpty { try readSecret(secretPath) }
        if settings.text(.peerKeyFile).isEmpty ? settings.demandsInvitation : secret.isEmpty {
            throw SettingsError(
                place: Option.peerKeyFile.name,
                message: "peer-admission invitation needs peer-key-file, and that needs peer-secret-file")
        }
        allowsOutside = !secret.isEmpty
        encrypts = !secret.isEmpty && !settings.flag(.peerPlaintext)
        if !allowsOutside { try refuseOutside(settings) }
        access = try Self.access(settings, seeds)
        addresses = access == .open ? listening(bind: settings.list(.bind)) : []
    }

    /// Any peer option opens the port: --peer-secret-file, --peer, --peer-port or --advertise.
    private static func access(_ settings: Settings, _ seeds: [PeerAddress]) throws(SettingsError) -> Access {
        if !settings.text(.peerSecretFile).isEmpty { return .open }
        let guards: [Option] = [.requirepass, .passwordFile, .aclfile, .tlsCACertFile, .tlsCACertDir]
        if guards.contains(where: { !settings.text($0).isEmpty }) || !settings.redis.users.isEmpty {
            if seeds.isEmpty { return .unguarded }
            throw unguarded(settings.source(of: .peer).description, "this node is to link with \(seeds[0])")
        }
        let asking: [Option] = [.peer, .peerPort, .advertise]
        return asking.contains { settings.source(of: $0) != .standard } ? .open : .unasked
    }

    private static func unguarded(_ place: String, _ situation: String) -> SettingsError {
        SettingsError(
            place: place,
            message: "clients need a password and \(situation), which any process of this machine could pretend to be: "
                + "add --peer-secret-file FILE (a secret that all nodes share)")
    }

    /// The data directory lists peers, so the node keeps linking with them even without peer options.
    mutating func keepLinkingWithPeers(_ settings: Settings) throws(SettingsError) {
        switch access {
        case .open: return
        case .unasked:
            access = .open
            addresses = listening(bind: settings.list(.bind))
        case .unguarded:
            throw Self.unguarded(settings.text(.dataDir), "this node has peers")
        }
    }

    private static func address(
        _ text: String, _ option: Option, _ settings: Settings
    ) throws(SettingsError) -> PeerAddress {
        do throws(PeerAddressFailure) {
            return try PeerAddress(text)
        } catch {
            throw SettingsError(
                place: settings.source(of: option).description, message: "\(option.name): \(error.description)")
        }
    }

    mutating func readSecret(_ path: String) throws(SettingsError) {
        let contents: [UInt8]
        do throws(SystemError) { contents = try Files.read(path) } catch {
            throw SettingsError(place: path, message: "the peer secret cannot be read: \(error.reason)")
        }
        let lines = contents.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
            .map { Array($0.last == UInt8(ascii: "\r") ? $0.dropLast() : $0) }
        secret = lines.first ?? []
        // Skip comment lines.
        otherSecrets = lines.dropFirst().filter {
            (try? Self.checkStrength($0, path)) != nil && $0.first != UInt8(ascii: "#")
        }
        if secret.isEmpty {
            throw SettingsError(place: path, message: "its first line must be the secret that all nodes share")
        }
        try Self.checkStrength(secret, path)
        if let permissions = Files.permissions(path), permissions & 0o004 != 0 {
            warnings.append("\(path), the peer secret, can be read by every user on this machine: chmod 600 it")
        }
    }

    static func checkStrength(_ secret: [UInt8], _ path: String) throws(SettingsError) {
        let remedy = "make one with: openssl rand -hex 32"
        guard secret.count >= PeerSecret.bytesMin else {
            throw SettingsError(
                place: path,
                message:
                    "the peer secret has \(secret.count) bytes, at least \(PeerSecret.bytesMin) are needed; \(remedy)")
        }
        guard Set(secret).count >= PeerSecret.differentBytesMin else {
            throw SettingsError(place: path, message: "the peer secret repeats a few characters; \(remedy)")
        }
    }

    /// Rejects peers on other machines if there is no secret, and names the missing option.
    private func refuseOutside(_ settings: Settings) throws(SettingsError) {
        let advertised = advertise.map { (Option.advertise, $0) }
        let outside = (seeds.map { (Option.peer, $0) } + [advertised].compactMap { $0 }).first {
            !Self.isLoopback($0.1.host)
        }
        guard let (option, address) = outside else { return }
        throw SettingsError(
            place: settings.source(of: option).description,
            message:
                "\(option.name) \(address) is another machine: add --peer-secret-file FILE (a secret that all nodes share)"
        )
    }

    /// The addresses for the peer port: those of `bind`, but only its loopback ones if there is no secret. If `bind`
    /// has only loopback addresses and the options name another machine, the port listens on all addresses.
    private func listening(bind: [String]) -> [String] {
        let inside = bind.filter { Self.isLoopback($0.hasPrefix("-") ? String($0.dropFirst()) : $0) }
        if !allowsOutside { return inside.isEmpty ? ["127.0.0.1", "-::1"] : inside }
        if inside.count < bind.count { return bind }
        let isLinkedOutside = (seeds + [advertise].compactMap { $0 }).contains { !Self.isLoopback($0.host) }
        return isLinkedOutside ? ["*", "-::*"] : bind
    }

    /// Whether the host is localhost or a numeric loopback address. No name is resolved, because what any other name
    /// resolves to may change.
    static func isLoopback(_ host: String) -> Bool {
        host == "localhost" || host == "::1" || host.hasPrefix("::ffff:127.")
            || host.hasPrefix("127.") && host.utf8.allSatisfy { $0 &- 48 < 10 || $0 == UInt8(ascii: ".") }
    }

    /// The address at which others dial this node; nil if it has none. `listeners` are the addresses of the peer port,
    /// such as "127.0.0.1:16379".
    func advertised(listeners: [String]) -> PeerAddress? {
        if let advertise { return advertise }
        let addresses = listeners.compactMap { try? PeerAddress($0) }
        guard let first = addresses.first else { return nil }
        guard let wildcard = addresses.first(where: { $0.host == "0.0.0.0" || $0.host == "::" }) else {
            return addresses.first { !Self.isLoopback($0.host) } ?? first
        }
        return try? PeerAddress(host: SocketAddress.outside ?? "127.0.0.1", port: wildcard.port)
    }
}

extension Launch {
    /// Rejects settings that would expose the node to unauthenticated peers.
    public func peerOptions() throws(SettingsError) -> PeerOptions { try PeerOptions(settings) }
}
