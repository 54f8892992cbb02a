/// Certificates and users' files, checked before anything is opened.
import Commands
import OS
import Options
import TLS

extension Launch {
    public func checkCertificatesAndUsers() throws(SettingsError) {
        if settings.integer(.tlsPort) != 0 {
            do { _ = try TLSContext(serving: settings) } catch {
                throw SettingsError(place: Option.tlsPort.name, message: error.description)
            }
        }
        let trial = UserDirectory()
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
