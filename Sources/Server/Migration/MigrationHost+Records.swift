/// Lets other threads of the node write `ClusterRecords` through the direct client that this module uses for its own
/// writes.
import A2Commands
import A2Execution
import A2NodeState
import A2OS

extension MigrationHost {
    /// Writes these fields of `ClusterRecords`. Does nothing while the node cannot write.
    public func store(_ records: ClusterRecords) {
        guard mayWrite(SystemClock.wallMilliseconds) else { return }
        let client = client(replaysPrimary: false)
        client.visit(StoredUsers.partition) { visit in
            guard node.systemGate == nil else { return }
            client.openDraft()
            records.write(to: visit.key(ClusterRecords.key, database: StoredUsers.database))
        }
        client.loadSystemDatabases()
        announceWrites()
    }
}
