/// Keeps a node that has founded a cluster from founding another; see `FoundingMark`.
import A2OS
import A2Options

extension Launch {
    public func refuseSecondFounding() throws(SettingsError) {
        guard let mark = configurationPath.map(FoundingMark.path), Files.permissions(mark) != nil,
            !settings.flag(.ephemeral), settings.list(.peer).allSatisfy({ $0 == settings.text(.advertise) }),
            Files.permissions(settings.text(.dataDir) + "/identity") == nil
        else { return }
        throw SettingsError(
            place: settings.text(.dataDir),
            message: "is empty, but this node has founded a cluster before. Mount or restore the directory; or add "
                + "--peer HOST:PORT of a member to copy its data; or delete \(mark) to found a new, empty cluster")
    }
}
