/// Checks the certificates, the client ports, the tier's options and the users' file before anything is opened.
import A2Commands
import A2NodeState
import A2OS
import A2Options
import A2TLS

extension Launch {
    public func checkEntrances() throws(SettingsError) {
        if settings.integer(.tlsPort) != 0 {
            // Only a rotation renews a certificate that a2 cluster has made, and the node has to run to follow one.
            let isRotated = CertificateFiles(settings).hasIssuer
            do { _ = try TLSContext(serving: settings, acceptsExpired: isRotated) } catch {
                throw SettingsError(place: Option.tlsPort.name, message: error.description)
            }
        }
        if settings.integer(.tlsPort) != 0, settings.integer(.tlsPort) == settings.integer(.port) {
            throw SettingsError(
                place: Option.tlsPort.name,
                message: "is also the plaintext port: add --port 0 to serve TLS only, or choose another port")
        }
        var taken = [settings.integer(.port), settings.integer(.tlsPort)]
        for (option, encryption, example) in [(Option.http, Option.httpTLS, 9121), (.grpc, .grpcTLS, 50051)] {
            let port = settings.address(option).map { Int($0.port) }
            if !settings.text(option).isEmpty, port.map(taken.contains) ?? true {
                throw SettingsError(
                    place: option.name,
                    message: "expected HOST:PORT with a port that no other option uses, such as 127.0.0.1:\(example)")
            }
            if settings.flag(encryption), settings.integer(.tlsPort) == 0 {
                throw SettingsError(place: encryption.name, message: "requires tls-port and a certificate")
            }
            if let port { taken.append(port) }
        }
        if settings.integer(.sentinelPort) != 0, taken.contains(settings.integer(.sentinelPort)) {
            throw SettingsError(place: Option.sentinelPort.name, message: "needs a port that no other option uses")
        }
        if settings.flag(.sentinelTLS), settings.integer(.tlsPort) == 0 {
            throw SettingsError(place: Option.sentinelTLS.name, message: "requires tls-port and a certificate")
        }
        try settings.requireChoiceOfEncryption()
        try settings.checkTier()
        let trial = UserRegistry(.shared)
        trial.adopt(settings)
        try loadUsers(into: trial)
    }

    func loadUsers(into users: UserRegistry) throws(SettingsError) {
        let path = settings.text(.aclfile)
        guard users.areLocal else { return }
        do {
            let lines = path.isEmpty ? Array(settings.redis.users.joined(separator: "\n").utf8) : try Files.read(path)
            try users.load(lines, named: path.isEmpty ? "directive" : path)
        } catch {
            throw SettingsError(place: path.isEmpty ? "user" : Option.aclfile.name, message: "\(error)")
        }
    }
}
