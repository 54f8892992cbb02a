/// The strong keyspaces in the databases of a move. The follower writes only CRDT keys, so none exists while the cluster
/// forwards, and the switch lets them adopt their keys.
import A2Base
import A2Commands
import A2NodeState
import A2Strong

final class MoveKeyspaces {
    private final class Replies: Sendable {
        let texts = Guarded<[String]>([])
    }

    private let host: MigrationHost
    private let databases: DatabaseMap
    private let record: MoveRecord
    private var replies = Replies()

    init(_ host: MigrationHost, databases: DatabaseMap, record: MoveRecord) {
        self.host = host
        self.databases = databases
        self.record = record
    }

    private func isMoved(_ definition: KeyspaceDefinition) -> Bool { databases.source(of: definition.database) != nil }

    private var entries: [KeyspaceCatalog.Entry] {
        host.node.cluster.keyspaces.contents.catalog.entries.filter { $0.isLive && $0.definition.map(isMoved) == true }
    }

    /// Drops the keyspaces, and notes them for the switch. Returns whether the follower may start. `mayDrop`: all
    /// members forward, so no client uses them.
    func makeRoom(mayDrop: Bool) throws -> Bool {
        let live = entries
        guard live.isEmpty || mayDrop else { return false }
        let declared = host.node.cluster.keyspaces.contents.declared.filter(isMoved)
        try record.edit { move, visit in
            guard let state = move else { return }
            let found = live.compactMap(\.definition).filter { !state.wantedKeyspaces.contains(where: $0.isRepeated) }
            move?.formerKeyspaces = (state.formerKeyspaces + found + declared).outermost
            // A keyspace may have taken keys of the copy, which only a full transfer brings back.
            if !live.isEmpty { visit.storedSource.store(position: "") }
            for entry in live { visit.setCatalogField(KeyspaceCatalog.Field.dropped.name(of: entry.id), to: []) }
        }
        return true
    }

    /// During a move, the `Converter` of this node keeps them copying until the phase is `closed`.
    func adopt(_ definitions: [KeyspaceDefinition]) {
        replies = Replies()
        for var definition in definitions {
            definition.adoption = ConversionOrder(isForced: true)
            host.keyspaces.submit(.create(definition)) { [replies, name = definition.name] reply in
                if reply.hasPrefix("-") {
                    replies.texts.withLock { $0.append("keyspace \(name): \(reply.dropFirst())") }
                }
            }
        }
    }

    /// Throws if an adoption has failed.
    func check() throws {
        if let failure = replies.texts.withLock({ $0.first }) { throw FollowFailure.stop(failure) }
    }

    /// Nil once all these have their keys.
    func obstacle(to wanted: [KeyspaceDefinition]) throws -> String? {
        try check()
        let open = entries.filter(\.holdsKeys).compactMap(\.definition)
        let late = wanted.first { definition in !open.contains { $0.covers(definition) } }
        return late.map { "keyspace \($0.name) has not adopted its keys in time" }
    }
}
