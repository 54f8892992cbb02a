/// The operator's changes to strong keyspaces, and the reading of their catalog.
import A2Base
import A2Consensus
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP
import Synchronization

public enum KeyspaceRequest: Sendable {
    case create(KeyspaceDefinition)
    case change(KeyspaceID, KeyspaceChange)
    /// A trial only says what a recovery would lose.
    case recover(KeyspaceID, isTrial: Bool = false)
    case release(KeyspaceID, pauseMilliseconds: Int)
    case drop(name: String)
}

extension Invocation {
    /// Publishes the stored catalog to the node's threads. The caller holds `StoredUsers.partition`.
    public func readKeyspaces() {
        guard partitions[StoredUsers.partition].pointee.databaseCount > StoredUsers.database else { return }
        var catalog = node.cluster.keyspaces.contents.catalog
        let fields = key(named: KeyspaceCatalog.key).inDatabase(StoredUsers.database).peekCollection()
        catalog.reread { take in fields?.forEach { field in field.withBytes { take(field.name, $0) } } }
        node.cluster.keyspaces.adopt(catalog)
    }
}

extension Transaction {
    /// The command that sets fields of the catalog. Like that of `removeCatalogFields`, it has to run in
    /// `StoredUsers.database`.
    public static func setCatalogFields(_ fields: [(name: [UInt8], value: [UInt8])]) -> Transaction {
        Transaction(words: [Array("HSET".utf8), KeyspaceCatalog.key.array] + fields.flatMap { [$0.name, $0.value] })
    }

    public static func removeCatalogFields(_ names: [[UInt8]]) -> Transaction {
        Transaction(words: [Array("HDEL".utf8), KeyspaceCatalog.key.array] + names)
    }

    /// The command that runs a transaction which has arrived from another node.
    public static var exec: Transaction { Transaction(words: [Array("EXEC".utf8)]) }
}

/// Looks for a CRDT key that a new keyspace would hide.
public final class PrefixSearch: Walk {
    private let definition: KeyspaceDefinition
    private var position: UInt64 = 0
    public private(set) var hasFoundKey = false

    public init(_ definition: KeyspaceDefinition) { self.definition = definition }

    public override func visit(_ visit: inout PartitionVisit) {
        for _ in 0..<visit.bucketsMax {
            let next = visit.visitKeys(definition.database, from: position) {
                if definition.contains($0.name) { hasFoundKey = true }
            }
            if hasFoundKey {
                partition = nil
                return
            }
            position = next ?? 0
            if next == nil { return advance() }
        }
    }
}

extension KeyspaceDefinition {
    /// The definition in the syntax of the option `strong`.
    public var declaration: String { "\(database):\(prefix.text)" }
}
