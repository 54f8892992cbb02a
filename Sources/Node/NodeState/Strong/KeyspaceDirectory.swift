/// The state that the threads of a node share about strong keyspaces: the catalog, the map that follows from it, and
/// counters.
import A2Base
import A2Consensus
import A2Options
import Synchronization

public struct KeyspaceDirectory: ~Copyable, Sendable {
    public struct Contents: Sendable {
        public fileprivate(set) var catalog = KeyspaceCatalog()
        /// From the option `strong`.
        public fileprivate(set) var declared: [KeyspaceDefinition] = []
        public fileprivate(set) var map = KeyspaceMap([])
        public fileprivate(set) var generation: UInt64 = 0
    }

    @usableFromInline let changes = Atomic<UInt64>(0)
    private let current = Guarded(Contents())
    private let timeout = Atomic<Int64>(0)
    private let electionTimeout = Atomic<Int64>(0)
    private let replyLimit = Atomic<Int>(0)
    /// The number of keys in the latest reply from each keyspace, which is newer than the owner's periodic summary.
    private let heardCounts = Guarded<[KeyspaceID: (index: Int, keys: Int)]>([:])
    public let noQuorumErrors = Atomic<Int>(0)
    public let uncertainErrors = Atomic<Int>(0)
    public let retries = Atomic<Int>(0)

    /// Rises with every change. It is zero on a node that has never had a keyspace.
    @inlinable @inline(__always)
    public var generation: UInt64 { changes.load(ordering: .acquiring) }

    public var contents: Contents { current.withLock { $0 } }
    public var map: KeyspaceMap { current.withLock { $0.map } }
    /// Whether a keyspace exists, is being created, or is declared.
    public var isInUse: Bool { generation != 0 && !map.keyspaces.isEmpty }
    public var timeoutMilliseconds: Int64 { timeout.load(ordering: .relaxed) }
    public var electionMilliseconds: Int64 { electionTimeout.load(ordering: .relaxed) }
    /// The hard limit of client-output-buffer-limit for normal clients; 0 for none.
    public var replyBytesMax: Int { replyLimit.load(ordering: .relaxed) }

    func adopt(_ settings: Settings) {
        replyLimit.store(settings.outputLimits.normal.hardBytes, ordering: .relaxed)
        timeout.store(Int64(settings.integer(.strongTimeout)), ordering: .relaxed)
        electionTimeout.store(Int64(settings.integer(.strongElectionTimeout)), ordering: .relaxed)
        let scope: CommitScope = settings.text(.strongCommit) == "local" ? .local : .automatic
        let declared = settings.list(.strong).compactMap {
            try? KeyspaceDefinition(StrongDeclaration($0), scope: scope)
        }
        update { $0.declared = declared }
    }

    public func adopt(_ catalog: KeyspaceCatalog) { update { $0.catalog = catalog } }

    private func update(_ edit: (inout Contents) -> Void) {
        current.withLock { contents in
            var edited = contents
            edit(&edited)
            if edited.catalog == contents.catalog, edited.declared == contents.declared { return }
            edited.map = KeyspaceMap(edited.catalog, declared: edited.declared)
            edited.generation += 1
            contents = edited
            changes.store(edited.generation, ordering: .releasing)
        }
    }

    public func noteKeyCount(_ keys: Int, of id: KeyspaceID, atIndex index: Int) {
        heardCounts.withLock { if index >= $0[id]?.index ?? 0 { $0[id] = (index, keys) } }
    }

    fileprivate func summary(of id: KeyspaceID, _ status: KeyspaceStatus?) -> KeyspaceSummary {
        var summary = (status?.summary ?? []).withView(KeyspaceSummary.init(decoding:))
        if let heard = heardCounts.withLock({ $0[id] }), heard.index > summary.index { summary.keys = heard.keys }
        return summary
    }
}

/// One keyspace as this node sees it.
public struct KeyspaceReport: Sendable {
    public let keyspace: Keyspace
    /// Nil until it is open here.
    public let status: KeyspaceStatus?
    public let summary: KeyspaceSummary

    /// Sorted by name.
    public static func all(on node: Node) -> [KeyspaceReport] {
        if node.cluster.keyspaces.generation == 0 { return [] }
        let statuses = node.process.keyspaceStatuses()
        return node.cluster.keyspaces.map.keyspaces.sorted { $0.definition.name < $1.definition.name }.map { keyspace in
            let place = statuses.countLeading { $0.keyspace < keyspace.id }
            let status = statuses[place...].first.flatMap { $0.keyspace == keyspace.id ? $0 : nil }
            return KeyspaceReport(
                keyspace: keyspace, status: status, summary: node.cluster.keyspaces.summary(of: keyspace.id, status))
        }
    }
}
