/// Reads the stored ACL users, the strong keyspaces, the search indexes and the followed Redis server when they change.
import A2Commands
import A2Keyspace
import A2NodeState

extension Executor {
    /// Loads the stored users, the other definitions and the followed Redis server. Call after recovery, before the
    /// first client.
    public func loadUsers() {
        locking.acquire(StoredUsers.partition)
        readUsers()
        readSource()
        locking.release(StoredUsers.partition)
    }

    /// Call after a change of the system databases that the engine does not announce. Their partition must be locked.
    func rereadSystemDatabases() {
        node.scripts.noteChange(of: .all)
        readUsers()
        readSource()
    }

    /// Publishes to the node which Redis server the cluster follows. `StoredSource.partition` must be locked.
    func readSource() {
        let partition = partitions[StoredSource.partition]
        guard keyspaces.scope == nil, partition.pointee.databaseCount > StoredUsers.database else { return }
        node.adoptSource(StoredSource(partition, context))
    }

    /// Publishes the stored users and other definitions to the node's threads. `StoredUsers.partition` must be locked.
    func readUsers() {
        Transaction.placeholder.forEach { command, arguments in
            let call = Invocation(
                arguments: arguments, command: command, reply: scratch.reply, session: scratch.session,
                context: context,
                partitions: partitions, node: node
            )
            call.readUsers()
            call.readKeyspaces()
            guard keyspaces.scope == nil else { return }
            call.readRecords()
            call.readIndexes()
        }
    }
}
