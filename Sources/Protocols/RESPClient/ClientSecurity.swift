/// The settings of --tls and related flags. They apply to every connection of the process, including discovered nodes,
/// so a password meant for TLS is never sent in plaintext. The exception is a command line with both redis:// and
/// rediss:// URIs and no --tls: there the scheme of each URI decides.
import A2Base
import A2Options
import A2TLS

public enum ClientSecurity {
    public struct Settings: Sendable, Equatable {
        var profile = TLSProfile()
        var serverName: String?
        /// The SHA-256 of the only certificate that the server may present. It replaces the verification by a CA.
        var pinnedFingerprint: String?

        /// `path` returns the value of the flag with that name, such as "cacert"; nil if it was not given.
        init(isInsecure: Bool, serverName: String?, path: (String) -> String?) {
            profile.verification = isInsecure ? .none : .always
            profile.authorityFile = path("cacert") ?? ""
            profile.authorityDirectory = path("cacertdir") ?? ""
            profile.certificateFile = path("cert") ?? ""
            profile.keyFile = path("cert-key") ?? ""
            self.serverName = serverName
        }

        public init(_ profile: TLSProfile, serverName: String?) {
            self.profile = profile
            self.serverName = serverName
        }

        public init(authorityFile: String) {
            self.init(isInsecure: false, serverName: nil) { $0 == "cacert" ? authorityFile : nil }
        }

        /// Settings that accept only the certificate with this fingerprint. Use them only with a `Connection`, which
        /// checks the fingerprint before it sends anything.
        public init(pinnedFingerprint: String) { self.pinnedFingerprint = pinnedFingerprint }
    }

    private struct State {
        var encryptsAll = false
        var allowsPlainScheme = false
        var isInsecure = false
        var serverName: String?
        var context: TLSContext?
        var givenFlags: [String] = []
    }

    private static let state = Guarded(State())

    /// The TLS flags other than --tls, for a command line that a tool suggests.
    public static var givenFlags: [String] { state.withLock { $0.givenFlags } }

    /// Takes the TLS flags from the command line. Call once, before the first connection.
    public static func adopt(_ arguments: ParsedArguments) throws(UsageError) {
        guard arguments.invoked.allFlags.contains(where: { $0.name == "tls" }),
            SharedFlags.encryption().contains(where: { arguments.has($0.name) })
        else { return }
        // Reject an empty value, as from an unset shell variable. It would select a default that verifies less, or
        // verifies something else.
        if let empty = ["sni", "cacert", "cacertdir", "cert", "cert-key"].first(where: { arguments.value($0) == "" }) {
            throw UsageError("--\(empty) is empty: give it a value, or leave it out")
        }
        let given = Settings(
            isInsecure: arguments.has("insecure"), serverName: arguments.value("sni"), path: arguments.value)
        let flags = SharedFlags.encryption().dropFirst().filter { arguments.has($0.name) }.flatMap { flag in
            ["--" + flag.name] + (flag.value == nil ? [] : [arguments.value(flag.name) ?? ""])
        }
        do {
            let adopted = State(
                encryptsAll: true, allowsPlainScheme: !arguments.has("tls") && namesEncryptedNode(arguments),
                isInsecure: arguments.has("insecure"), serverName: given.serverName,
                context: try TLSContext(given.profile), givenFlags: flags)
            state.withLock { $0 = adopted }
        } catch { throw UsageError(error.description) }
    }

    private static func namesEncryptedNode(_ arguments: ParsedArguments) -> Bool {
        // In the console only the first operand can name a node. The later ones are the arguments of a command.
        let operands = arguments.operands.prefix(arguments.invoked.stopsAtOperand ? 1 : .max)
        return (["uri", "node", "into"].flatMap(arguments.values) + operands).contains {
            (try? Endpoint(uri: $0))?.scheme == .encrypted
        }
    }

    /// Wraps a connected socket; nil if it should stay plaintext.
    public static func stream(over socket: Int32, to endpoint: Endpoint) throws(ClientError) -> TLSStream? {
        let known = state.withLock { $0 }
        guard endpoint.socketPath == nil, known.encryptsAll || endpoint.scheme == .encrypted else { return nil }
        if endpoint.scheme == .plain, known.allowsPlainScheme { return nil }
        do {
            if var own = endpoint.security {
                // --insecure overrides a saved connection's settings, so that the operator can still replace expired
                // certificates.
                if known.isInsecure { own.profile.verification = .none }
                return try TLSStream(socket, TLSContext(own.profile), .dialler(name: own.serverName ?? endpoint.host))
            }
            var profile = TLSProfile()
            profile.verification = .always
            let context = if let made = known.context { made } else { try TLSContext(profile) }
            state.withLock { $0.context = context }
            return try TLSStream(socket, context, .dialler(name: known.serverName ?? endpoint.host))
        } catch { throw .connect("cannot connect to \(endpoint): \(error)") }
    }
}
