/// Lets a thread of the node write `ClusterRecords`, in the way in which this module writes its own.
import A2Commands
import A2Execution
import A2NodeState
import A2OS

extension MigrationHost {
    /// Does nothing while the node cannot write.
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
