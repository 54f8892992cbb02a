/// Fills a new data directory from the dump that Redis would have loaded, before `a2 serve` opens it.
///
/// The node either gets all of that data or does not start.
import A2OS
import A2Options

public enum InitialImport {
    private static func exists(_ path: String) -> Bool { Files.permissions(path) != nil }

    /// Whether a dump of Redis must be imported first. Throws if Redis has left data that this node cannot import by
    /// itself.
    public static func isNeeded(_ settings: Settings) throws(SettingsError) -> Bool {
        let directory = settings.text(.dataDir)
        let isEphemeral = settings.flag(.ephemeral)
        guard isEphemeral || !exists(directory + "/identity"), settings.text(.replicaof).isEmpty else { return false }
        let advice = "import it into a running node with a2 snapshot import-rdb FILE --into URI"
        if !isEphemeral, case let inside = directory + "/dump.rdb", exists(inside) {
            throw SettingsError(
                place: inside,
                message:
                    "a2 needs a data directory of its own: set dir in a redis.conf, and a2 imports this dump into a "
                    + "subdirectory; or move the dump away, and " + advice)
        }
        if let log = settings.redis.appendOnlyPaths.first(where: exists) {
            throw SettingsError(
                place: log,
                message:
                    "a2 cannot read append-only files, and Redis' dump may be older: run SAVE on the Redis server, "
                    + "stop it, and move this away")
        }
        guard let dump = settings.redis.dumpPath, exists(dump) else { return false }
        guard !isEphemeral, settings.list(.peer).isEmpty else {
            throw SettingsError(
                place: dump,
                message: "a node that \(isEphemeral ? "keeps nothing on disk" : "has peers") does not load a dump at "
                    + "its start: move the dump away, and " + advice)
        }
        return true
    }

    /// Returns an exit status. The dump stays as it is. An interrupted import leaves no identity, and is repeated.
    public static func run(_ settings: Settings) throws(UsageError) -> Int32 {
        guard let dump = settings.redis.dumpPath else { preconditionFailure("there is no dump to import") }
        let directory = settings.text(.dataDir)
        let snapshot = "\(dump).\(ProcessFacts.id).a2s"
        let node = ["--node-id", String(max(settings.integer(.nodeID), 1))]
        Terminal.printError("a2: importing \(dump) into the new data directory \(directory)\n")
        defer { _ = RawFile.remove(snapshot) }
        let steps = [
            ["import-rdb", dump, "--output", snapshot, "--cluster-name", settings.text(.cluster)],
            ["restore", snapshot, "--data-dir", directory, "--force"],
        ]
        for step in steps {
            // Another process may have begun to serve from the directory meanwhile.
            if exists(directory + "/identity") { break }
            let status = SnapshotMain.run(try ParsedArguments(.snapshot, step + node))
            guard status == ExitStatus.success else {
                Terminal.printError(
                    "a2: not started: \(dump) was not imported; move it away to start without its data\n")
                return status
            }
        }
        return ExitStatus.success
    }
}
