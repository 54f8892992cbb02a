/// Reads the keys in which a cluster stores its users, records and scripts, after a command or a peer has changed them.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP

extension Invocation {
    public var usersKey: KeyHandle { key(named: StoredUsers.key).inDatabase(StoredUsers.database) }

    /// Loads the stored users into the node's user registry. The caller holds `StoredUsers.partition`.
    public func readUsers() {
        guard !node.users.areLocal,
            node.partitions[StoredUsers.partition].pointee.databaseCount > StoredUsers.database
        else { return }
        var facts: [[UInt8]: Set<UserFact>] = [:]
        usersKey.peekCollection()?.forEach { member in
            guard let (name, fact) = UserFact.parse(member: member.name.array) else { return }
            facts[name, default: []].insert(fact)
        }
        for conflict in node.users.adopt(facts) { node.process.log(3, conflict) }
    }

    public var recordsKey: KeyHandle { key(named: ClusterRecords.key).inDatabase(StoredUsers.database) }

    /// Publishes the stored records to the node's threads. The caller holds `StoredUsers.partition`.
    public func readRecords() {
        guard partitions[StoredUsers.partition].pointee.databaseCount > StoredUsers.database else { return }
        if node.cluster.records.adopt(ClusterRecords(reading: recordsKey)) { node.process.onRecordsChange() }
    }

    /// The system key that stores the scripts or the libraries. The caller holds `StoredCode.partition`.
    public func key(_ code: StoredCode) -> KeyHandle { systemKey(named: code.key, database: StoredCode.database) }

    /// The text stored by SCRIPT LOAD on any node.
    public func loadedScript(_ hash: ScriptHash) -> ByteView? {
        guard let scripts = key(.scripts).peekCollection() else { return nil }
        return hash.withDigits { scripts.key.bytes(of: scripts.element($0).peek()) }
    }

    /// Updates the node's `LibraryCatalog` from the stored libraries, and returns its generation. The caller holds
    /// `StoredCode.partition`.
    @discardableResult
    public func readLibraries() -> UInt64 {
        let generation = node.scripts.generation
        if node.scripts.libraries.generation != generation { updateCatalog(examined: [], generation: generation) }
        return generation
    }

    /// Records that the stored scripts or libraries have changed. Updates the `LibraryCatalog` at once, for later
    /// commands of the same transaction and for INFO.
    public func noteChangeOfCode(libraries: LibraryCatalog.Selection, examined: [Library] = []) {
        node.scripts.noteChange(of: libraries)
        updateCatalog(examined: examined, generation: node.scripts.generation)
    }

    private func updateCatalog(examined: [Library], generation: UInt64) {
        node.scripts.libraries.update(
            from: key(.libraries).peekCollection(), examined: examined,
            loadedScripts: key(.scripts).peekCollection()?.count ?? 0, generation: generation)
    }
}
