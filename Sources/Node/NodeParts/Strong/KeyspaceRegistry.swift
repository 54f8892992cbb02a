/// The state that the threads of a node share about strong keyspaces: the catalog, the map that follows from it, and
/// counters.
import A2Base
import A2Consensus
import A2Options
import Synchronization

public struct KeyspaceRegistry: ~Copyable, Sendable {
    /// This process's state in a conversion, which the catalog does not record. Without one, as after a restart,
    /// commands for the keys of an open keyspace go to its owner, which knows whether they are strong or CRDT keys.
    public enum Stance: Sendable {
        /// This process has voted for the adoption, and still serves the keys as CRDT keys. The adoption cannot end
        /// before this process has frozen them.
        case servesUntilFreeze
        case returned
    }

    public struct Contents: Sendable {
        public fileprivate(set) var stances: [KeyspaceID: Stance] = [:]
        /// The live entries that have a `ConversionOrder`.
        public fileprivate(set) var converted: [KeyspaceCatalog.Entry] = []
        public fileprivate(set) var catalog = KeyspaceCatalog()
        /// From the option `strong`.
        public fileprivate(set) var declared: [KeyspaceDefinition] = []
        public fileprivate(set) var map = KeyspaceMap([])
        public fileprivate(set) var generation: UInt64 = 0
        /// The latest `generation` in which the orders of `converted` changed, as when a conversion begins, or in which
        /// CRDT keys became strong keys or the reverse.
        public fileprivate(set) var conversionGeneration: UInt64 = 0
        /// The number of keyspaces that have been released or dropped. The catalog forgets none of them, so all nodes
        /// come to agree on this number.
        public fileprivate(set) var endedCount = 0

        /// The keyspaces that are being adopted, and whose keys this process still serves as CRDT keys.
        public var adopting: [Keyspace] {
            converted.filter { !routes($0) && stances[$0.id] != .returned }.compactMap { entry in
                entry.definition.map { Keyspace(entry.id, $0, isOpen: true) }
            }
        }

        /// Those of `converted` whose keys are strong here.
        public var strongConverted: [KeyspaceID] { converted.filter(routes).map(\.id) }

        /// Those of the `strong` keyspaces under whose prefixes this node may have CRDT keys that no client must see.
        /// The node's own cleanup is not enough: until another member has finished, its keys may still be on their way.
        public func hiding(members: [UInt8], strong: [KeyspaceID]) -> [KeyspaceDefinition] {
            converted.filter { strong.contains($0.id) && !members.allSatisfy($0.isFinished) }.compactMap(\.definition)
        }

        fileprivate func routes(_ entry: KeyspaceCatalog.Entry) -> Bool {
            entry.isLive && stances[entry.id] == nil && (entry.isOpen || entry.definition?.adoption == nil)
        }
    }

    @usableFromInline let changes = Atomic<UInt64>(0)
    private let current = Guarded(Contents())
    /// For each adoption, the first command that would have got CROSSKEYSPACE.
    public let obstacles = Guarded<[KeyspaceID: String]>([:])
    private let timeout = Atomic<Int64>(0)
    private let electionTimeout = Atomic<Int64>(0)
    private let replyLimit = Atomic<Int>(0)
    /// For each keyspace, the count of all its keys as its latest reply has reported it. That may be newer than the
    /// owner's periodic summary.
    private let heardCounts = Guarded<[KeyspaceID: (index: Int, keys: Int)]>([:])
    /// Set once the node has opened all its keyspaces and caught up with them. It stays set, so that a keyspace created
    /// later does not make the node unready.
    public let hasStarted = Atomic<Bool>(false)
    public let noQuorumErrors = Atomic<Int>(0)
    public let uncertainErrors = Atomic<Int>(0)
    public let retries = Atomic<Int>(0)

    /// Rises with every change of `contents`. It is zero on a node that has never had a keyspace.
    @inlinable @inline(__always)
    public var generation: UInt64 { changes.load(ordering: .acquiring) }

    public var contents: Contents { current.withLock { $0 } }
    public func hasConverted(since earlier: UInt64) -> Bool {
        generation != earlier && current.withLock { $0.conversionGeneration > earlier }
    }
    public var map: KeyspaceMap { current.withLock { $0.map } }
    /// Whether a keyspace exists, is being created, or is declared.
    public var isInUse: Bool {
        generation != 0 && current.withLock { !$0.map.keyspaces.isEmpty || !$0.converted.isEmpty }
    }
    public var timeoutMilliseconds: Int64 { timeout.load(ordering: .relaxed) }
    public var electionMilliseconds: Int64 { electionTimeout.load(ordering: .relaxed) }
    /// The hard limit of client-output-buffer-limit for normal clients; 0 for none.
    public var replyBytesMax: Int { replyLimit.load(ordering: .relaxed) }

    public func adopt(_ settings: Settings) {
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

    /// Sets or clears the stance on a keyspace. Does nothing once the stance is `returned`, which is final.
    public func setStance(_ stance: Stance?, on id: KeyspaceID) {
        update { if $0.stances[id] != .returned { $0.stances[id] = stance } }
    }

    private func update(_ edit: (inout Contents) -> Void) {
        current.withLock { contents in
            var edited = contents
            edit(&edited)
            for id in edited.stances.keys where edited.catalog[id]?.isDropped == true { edited.stances[id] = nil }
            guard
                edited.catalog != contents.catalog || edited.declared != contents.declared
                    || edited.stances != contents.stances
            else { return }
            edited.converted = edited.catalog.entries.filter { $0.order != nil && $0.isLive }
            let routed = edited.catalog.entries.filter(edited.routes)
            let before = Set(contents.catalog.entries.filter { $0.isOpen && contents.routes($0) }.map(\.id))
            let hasReleased = before.subtracting(routed.map(\.id)).contains { edited.catalog[$0]?.isOpen == true }
            let hasConverted = hasReleased || routed.contains { $0.order != nil && !before.contains($0.id) }
            edited.endedCount = edited.catalog.entries.count {
                $0.isDropped || $0.isReturned || edited.stances[$0.id] == .returned
            }
            edited.map = KeyspaceMap(
                routed, declared: edited.declared, epoch: contents.map.epoch + (hasConverted ? 1 : 0))
            edited.generation += 1
            if hasConverted || edited.converted.map(\.order) != contents.converted.map(\.order) {
                edited.conversionGeneration = edited.generation
            }
            contents = edited
            changes.store(edited.generation, ordering: .releasing)
        }
    }

    public func noteKeyCount(_ keys: Int, of id: KeyspaceID, atIndex index: Int) {
        heardCounts.withLock { if index >= ($0[id]?.index ?? 0) { $0[id] = (index, keys) } }
    }

    public func summary(of id: KeyspaceID, _ status: KeyspaceStatus?) -> KeyspaceSummary {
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

    /// The conversion that is under way.
    public let conversion: ConversionOrder?

    public init(keyspace: Keyspace, status: KeyspaceStatus?, summary: KeyspaceSummary, conversion: ConversionOrder?) {
        self.keyspace = keyspace
        self.status = status
        self.summary = summary
        self.conversion = conversion
    }
}
