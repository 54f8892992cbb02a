/// The settings of --tls and related flags. They apply to every connection of the process, including discovered nodes,
/// so a password meant for TLS is never sent in plaintext. The exception is a command line with both redis:// and
/// rediss:// URIs and no --tls: there the scheme of each URI decides.
import Base
import Options
import TLS

public enum ClientSecurity {
    private struct State {
        var encryptsAll = false
        var allowsPlainScheme = false
        var serverName: String?
        var context: TLSContext?
    }

    private static let state = Guarded(State())

    /// Once, before the first connection.
    public static func adopt(_ arguments: Arguments) throws(UsageError) {
        guard arguments.invoked.allFlags.contains(where: { $0.name == "tls" }),
            SharedFlags.encryption().contains(where: { arguments.has($0.name) })
        else { return }
        // An unset shell variable must not select a default that verifies less, or something else.
        if let empty = ["sni", "cacert", "cacertdir", "cert", "cert-key"].first(where: { arguments.value($0) == "" }) {
            throw UsageError("--\(empty) is empty: give it a value, or leave it out")
        }
        var profile = TLSProfile()
        profile.verification = arguments.has("insecure") ? .none : .always
        profile.authorityFile = arguments.value("cacert") ?? ""
        profile.authorityDirectory = arguments.value("cacertdir") ?? ""
        profile.certificateFile = arguments.value("cert") ?? ""
        profile.keyFile = arguments.value("cert-key") ?? ""
        do {
            let adopted = State(
                encryptsAll: true, allowsPlainScheme: !arguments.has("tls") && namesEncryptedNode(arguments),
                serverName: arguments.value("sni"), context: try TLSContext(profile))
            state.withLock { $0 = adopted }
        } catch { throw UsageError(error.description) }
    }

    private static func namesEncryptedNode(_ arguments: Arguments) -> Bool {
        // The console's later operands are the arguments of a command.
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
            var profile = TLSProfile()
            profile.verification = .always
            let context = if let made = known.context { made } else { try TLSContext(profile) }
            state.withLock { $0.context = context }
            return try TLSStream(socket, context, .dialler(name: known.serverName ?? endpoint.host))
        } catch { throw .connect("cannot connect to \(endpoint): \(error)") }
    }
}
