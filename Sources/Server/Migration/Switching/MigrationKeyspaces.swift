/// The strong keyspaces in the databases of a move. The follower writes only CRDT keys, so no such keyspace exists
/// while the cluster forwards. The switch creates them, and they adopt their keys.
import A2Base
import A2Commands
import A2Consensus
import A2NodeState
import A2OS
import A2Strong

final class MigrationKeyspaces {
    private final class Replies: Sendable {
        let texts = Guarded<[String]>([])
    }

    private let host: MigrationHost
    private let databases: DatabaseMap
    private let record: StoredMigration
    private var replies = Replies()

    private static let restorationMillisecondsMax: Int64 = 120_000
    private static let retryMilliseconds = 500

    init(_ host: MigrationHost, databases: DatabaseMap, record: StoredMigration) {
        self.host = host
        self.databases = databases
        self.record = record
    }

    private func isMigrated(_ definition: KeyspaceDefinition) -> Bool {
        databases.source(of: definition.database) != nil
    }

    private var entries: [KeyspaceCatalog.Entry] {
        host.node.cluster.keyspaces.contents.catalog.entries.filter {
            $0.isLive && $0.definition.map(isMigrated) == true
        }
    }

    /// Releases or drops the keyspaces in the moved databases, and notes them so that the switch creates them again.
    /// Call once all members forward, so that no client uses them. Returns the reason why the follower cannot start
    /// yet, or nil.
    ///
    /// An existing keyspace releases its keys, because after the way back the cluster has to keep a complete copy until
    /// the source has sent its own. A keyspace of a failed switch has nothing that the source lacks, and is dropped.
    func makeRoom() throws -> String? {
        let live = entries
        let declared = host.node.cluster.keyspaces.contents.declared.filter(isMigrated)
        var released: [KeyspaceCatalog.Entry] = []
        try record.edit { migration, visit in
            guard let state = migration else { return }
            let found = live.filter {
                $0.definition.map { state.wantedKeyspaces.contains(where: $0.isRepeated) } == false
            }
            migration?.formerKeyspaces = (state.formerKeyspaces + found.compactMap(\.definition) + declared).outermost
            // A keyspace may have adopted keys of the copy. Clear the stream position, because only a full transfer
            // brings them back.
            if !live.isEmpty { visit.storedSource.store(position: "") }
            released = found.filter(\.holdsKeys)
            for entry in live where !released.contains(entry) {
                visit.setCatalogField(KeyspaceCatalog.Field.dropped.name(of: entry.id), to: [])
            }
        }
        return try release(released)
    }

    var isInTheWay: Bool { !entries.isEmpty }

    /// Releases the keyspaces, and returns the reason to wait, if any. It waits for the outcomes, so that a
    /// cancellation finds each keyspace either intact or gone.
    private func release(_ keyspaces: [KeyspaceCatalog.Entry]) throws -> String? {
        let answers = Replies()
        for entry in keyspaces {
            let name = entry.definition?.name ?? ""
            host.keyspaces.submit(.release(entry.id, pauseMilliseconds: ConversionOrder.pauseMillisecondsMax)) {
                reply in
                let failure =
                    "keyspace \(name) has not released its keys (\(reply.dropFirst())): "
                    + "wait, or give them up with A2.KEYSPACE DROP"
                answers.texts.withLock { $0.append(reply.hasPrefix("-") ? failure : "") }
            }
        }
        while answers.texts.withLock({ $0.count }) < keyspaces.count {
            _ = try record.state
            record.publish(obstacle: "the strong keyspaces are releasing their keys")
            MigrationHost.sleep(milliseconds: 10)
        }
        guard let failure = answers.texts.withLock({ $0.first { !$0.isEmpty } }) else { return nil }
        record.publish(obstacle: failure)
        MigrationHost.sleep(milliseconds: Self.retryMilliseconds)
        return failure
    }

    /// Requests these keyspaces, each adopting the CRDT keys under its prefix. During a move, the `Converter` of this
    /// node keeps them copying until the phase is `closed`.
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

    /// The reason to keep waiting; nil once all `wanted` keyspaces have their keys.
    func obstacle(to wanted: [KeyspaceDefinition]) throws -> String? {
        try check()
        return missing(of: wanted).first.map { "keyspace \($0.name) has not adopted its keys in time" }
    }

    private func missing(of wanted: [KeyspaceDefinition]) -> [KeyspaceDefinition] {
        let open = entries.filter { $0.holdsKeys && !$0.isConverting }.compactMap(\.definition)
        return wanted.filter { definition in !open.contains { $0.covers(definition) } }
    }

    /// Recreates the former keyspaces after a cancelled migration. It retries, because on spread data the first
    /// attempts fail while this node gives partitions back.
    func restore(_ former: [KeyspaceDefinition]) {
        if former.isEmpty { return }
        let end = SystemClock.monotonicTime + Self.restorationMillisecondsMax
        adopt(former)
        repeat {
            MigrationHost.sleep(milliseconds: Self.retryMilliseconds)
            if missing(of: former).isEmpty { return }
            if (try? check()) == nil { adopt(missing(of: former)) }
        } while SystemClock.monotonicTime < end && host.node.cluster.source.report.order == nil
        for definition in missing(of: former) {
            host.warn(
                "keyspace \(definition.name) has not returned after the cancelled move, so the keys of "
                    + "\(definition.declaration) are not strong: check A2.KEYSPACE LIST, and use A2.KEYSPACE ADOPT")
        }
    }
}

/// The conditions that a migration sets for a keyspace's conversion on this node.
public enum ConversionTerms: Equatable {
    case none, refused
    /// The conversion reports when it has copied its keys, and does not freeze them while `mayFreeze` is false.
    case partOfSwitch(mayFreeze: Bool)
}

extension MigrationHost {
    public func migrationTerms(for definition: KeyspaceDefinition, isAdoption: Bool) -> ConversionTerms {
        guard let order = node.cluster.source.report.order,
            let phase = node.cluster.source.phase(of: definition.database)
        else { return .none }
        // Only the coordinator's node holds back the freeze. That suffices to delay it until the source's last write
        // has arrived, because the freeze needs every member.
        guard order.node == node.id else { return .partOfSwitch(mayFreeze: true) }
        if phase == .forwarding { return isAdoption ? .refused : .none }
        return phase == .returning ? .refused : .partOfSwitch(mayFreeze: phase == .closed)
    }

    public func noteCopied(_ id: KeyspaceID) {
        guard let order = node.cluster.source.report.order else { return }
        node.cluster.source.update(order) { $0.progress.copiedKeyspaces.insert(id) }
    }
}
