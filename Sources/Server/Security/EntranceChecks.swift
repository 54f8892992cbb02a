/// Certificates, the HTTP address and the users' file, checked before anything is opened.
import Commands
import NodeState
import OS
import Options
import TLS

extension Launch {
    public func checkEntrances() throws(SettingsError) {
        if settings.integer(.tlsPort) != 0 {
            do { _ = try TLSContext(serving: settings) } catch {
                throw SettingsError(place: Option.tlsPort.name, message: error.description)
            }
        }
        if settings.integer(.tlsPort) != 0, settings.integer(.tlsPort) == settings.integer(.port) {
            throw SettingsError(
                place: Option.tlsPort.name,
                message: "is also the plaintext port: add --port 0 to serve TLS only, or choose another port")
        }
        let others = [settings.integer(.port), settings.integer(.tlsPort)]
        if !settings.text(.http).isEmpty, settings.httpAddress.map({ others.contains(Int($0.port)) }) ?? true {
            throw SettingsError(
                place: Option.http.name,
                message: "expected HOST:PORT with a port that no other option uses, such as 127.0.0.1:9121")
        }
        if settings.flag(.httpTLS), settings.integer(.tlsPort) == 0 {
            throw SettingsError(place: Option.httpTLS.name, message: "requires tls-port and a certificate")
        }
        let trial = UserDirectory(.shared)
        trial.adopt(settings)
        try loadUsers(into: trial)
    }

    func loadUsers(into users: UserDirectory) throws(SettingsError) {
        let path = settings.text(.aclfile)
        if path.isEmpty { return }
        do { try users.load(Files.read(path), named: path) } catch {
            throw SettingsError(place: Option.aclfile.name, message: "\(error)")
        }
    }
}
