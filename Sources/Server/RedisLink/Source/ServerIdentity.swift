/// Verifies a Redis server's TLS certificate, and recognizes a server by the lines of its INFO.
import A2Options
import A2RESP
import A2RESPClient
import A2TLS

extension Endpoint {
    /// Sets up TLS from a node's settings, for a connection that the node opens to a Redis server. The node presents
    /// its own certificate.
    public mutating func encrypt(as settings: Settings) {
        var profile = TLSProfile()
        profile.verification = .always
        profile.authorityFile = settings.text(.tlsReplicationCACertFile)
        if profile.authorityFile.isEmpty {
            profile.authorityFile = settings.text(.tlsCACertFile)
            profile.authorityDirectory = settings.text(.tlsCACertDir)
        }
        profile.certificateFile = settings.text(.tlsCertFile)
        profile.keyFile = settings.text(.tlsKeyFile)
        profile.keyPassword = settings.text(.tlsKeyFilePass)
        security = ClientSecurity.Settings(profile, serverName: nil)
        scheme = .encrypted
    }
}

extension Connection {
    /// Whether the server's INFO contains one of these lines. False too if the server refuses INFO.
    public func reportsAny(of lines: [String], timeoutMilliseconds: Int) throws(ClientError) -> Bool {
        let text = try call("INFO", timeoutMilliseconds: timeoutMilliseconds).text ?? ""
        return text.split(whereSeparator: \.isNewline).contains { lines.contains(String($0)) }
    }
}
