/// The state of one partition, loaded as a node would load it, so that a tool reads what clients would see.
import A2Base
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2NodeState
import A2RedisLink
import A2ToolSupport

/// A partition as it is at one time.
class PartitionReader {
    let visit: PartitionVisit
    private let context: UnsafeMutablePointer<ExecutionContext>

    init(_ partition: UnsafeMutablePointer<Partition>, at unixMilliseconds: Int64) {
        context = .allocate(capacity: 1)
        context.initialize(to: ExecutionContext(random: SeededRandom(seed: 1)))
        context.pointee.nowMilliseconds = unixMilliseconds
        visit = PartitionVisit(partition: partition, context: context, bucketsMax: .max)
    }

    deinit { context.deinitialize(count: 1).deallocate() }

    /// Calls `body` with each visible key of `selection`. Without a selection, that includes the keys of the system
    /// records. Ledgers are not passed as keys; each quota carries its remaining amount instead.
    final func forEachKey(
        of selection: KeySelection? = nil, lostShares: LostShares = LostShares(),
        _ body: (VisibleKey) throws(ToolFailure) -> Void
    )
        throws(ToolFailure)
    {
        let feed = KeyFeed(
            ChangeFeed { key in key.name.withView { selection?.matches($0) ?? true } }, partitions: [0],
            databases: selection?.databases.sorted()
                ?? (0..<Limits.storedDatabases).filter { $0 != QuotaLedger.database })
        var failure: ToolFailure?
        while !feed.isWalked {
            feed.walk({ $1(visit) }) { fed in
                guard let key = VisibleKey(fed.handle, lostShares) else { return }
                do throws(ToolFailure) { try body(key) } catch { failure = error }
            }
            if let failure { throw failure }
        }
    }

    /// Nil if no reader sees a value under that name.
    final func shownType(at place: CellPlace) -> ValueType? { visit.key(place.key, database: place.database).type }

    fileprivate func join(_ state: ByteView) -> StateJoinOutcome {
        visit.partition.pointee.joinState(state, &context.pointee)
    }
}

final class LoadedState: PartitionReader {
    init(_ state: ByteView, partition index: Int, at unixMilliseconds: Int64) throws(ToolFailure) {
        let partition = UnsafeMutablePointer<Partition>.allocate(capacity: 1)
        // The seed follows from the state, so that one file always gives its keys in the same order.
        let hashSeed = HashSeed.secret(from: UInt64(crc32c(state)))
        partition.initialize(to: Partition(index: index, replica: Replica(node: 1), hashSeed: hashSeed))
        super.init(partition, at: unixMilliseconds)
        if state.isEmpty { return }
        // Leaves standalone mode, in which the partition would treat concurrent writes as causally stable.
        visit.partition.pointee.startCounting()
        do throws(StateFailure) {
            let joinable = try Self.withVersionsOfSlices(state)
            guard case .joined = joinable?.withView(join) ?? join(state) else { throw .malformed }
        } catch { throw .state(error, partition: index) }
    }

    deinit { visit.partition.deinitialize(count: 1).deallocate() }

    /// If the state's head has an empty version vector, returns the state with its slices' versions in the head; else
    /// nil. A join would skip such a state, although a slice of strong keys may follow the head.
    private static func withVersionsOfSlices(_ state: ByteView) throws(StateFailure) -> [UInt8]? {
        var reader = try StateReader(state)
        var head = reader.head
        guard head.context.versions.stamps.isEmpty else { return nil }
        var bytes = ByteBuffer(capacity: state.count + 64)
        head.encode(to: &bytes)
        let slices = state.dropFirst(min(bytes.count, state.count))
        while let item = try reader.next() {
            if case .slice(let context) = item { head.context.versions.formUnion(context.versions) }
        }
        bytes.removeAll()
        head.encode(to: &bytes)
        bytes.append(slices)
        return bytes.array
    }

    /// Loads the state, and adds to `losses` what an export of the visible values leaves out.
    convenience init(_ state: ByteView, partition: Int, at now: Int64, _ losses: inout Losses) throws(ToolFailure) {
        try self.init(state, partition: partition, at: now)
        if state.isEmpty { return }
        var unseen: [DatabaseKey: Bool] = [:]
        let pending = try CollectionHorizons.forEachEntry(in: state, partition: partition) { entry in
            guard let place = entry.place else { return }
            var hasEnded = false
            if case .general(_, let cell) = entry {
                if place.part == .element { losses.unsettled += 1 }
                losses.concurrentValues += max(cell.cell.bases.count - 1, 0)
                hasEnded =
                    place.part == .deadline ? cell.lifetime.horizon(at: now) != 0 : cell.visible(at: now) == nil
                if place.part == .element, cell.visible(at: .min) == nil { return }
            } else if case .plain(let plain) = entry {
                hasEnded = (plain.deadline ?? .max) <= now
            }
            guard shownType(at: place) != place.type, hasEnded || place.makesValueExist else { return }
            let key = DatabaseKey(place).collection ?? DatabaseKey(place)
            unseen[key] = unseen[key] == true || hasEnded
        }.context
        losses.expired += unseen.values.count { $0 }
        losses.concurrentValues += unseen.values.count { !$0 }
        losses.pendingRemoves += pending.deferred.keyCount + pending.pendingClears.count
    }
}

extension [UInt8] {
    /// Loads these bytes, which must be the state of a partition.
    func loaded(partition: Int, at unixMilliseconds: Int64) throws(ToolFailure) -> LoadedState {
        try withView { (state) throws(ToolFailure) in try LoadedState(state, partition: partition, at: unixMilliseconds)
        }
    }

    /// Loads these bytes, which must be the state of `SystemDefinition.partition`, and lets `body` read them.
    func readingRecords<Result>(_ body: (PartitionVisit) -> Result) throws(ToolFailure) -> Result {
        try withExtendedLifetime(loaded(partition: SystemDefinition.partition, at: 0)) { body($0.visit) }
    }
}

extension VisibleKey {
    /// Nil for a key that does not exist.
    fileprivate init?(_ handle: KeyHandle, _ lostShares: LostShares) {
        var value: VisibleValue?
        var fieldDeadlines: [[UInt8]: Int64] = [:]
        if let collection = handle.peekCollection() {
            if collection.hasFieldDeadlines {
                collection.forEach { fieldDeadlines[$0.name.array] = $0.deadlineMilliseconds }
            }
            value = collection.type == .quota ? handle.quotaImage(without: lostShares) : handle.exportedValue
        } else {
            value = handle.bytes(of: handle.peek()).map { .string($0.array) }
        }
        guard let value else { return nil }
        self.init(
            database: handle.database, name: handle.name, value: value, deadline: handle.deadlineMilliseconds,
            fieldDeadlines: fieldDeadlines)
        if case .found(let cells) = handle.peekCollection(.stream) { hasGaps = StreamHandle(cells).gapEntryCount > 0 }
    }

    /// Whether it is in a system database.
    var isOfSystem: Bool { database >= Limits.databasesMax }

    func records(carriedBy export: SystemDefinition.Export) -> [SystemDefinition] {
        SystemDefinition.stored(in: WaitedKey(database: database, name: name.array)).filter {
            $0.row.exports.contains(export)
        }
    }
}

extension KeyHandle {
    fileprivate func quotaImage(without lost: LostShares) -> VisibleValue? {
        quotaRule.map { .collection(.quota, QuotaImage($0, left: lost.left(of: $0, self, at: nowMilliseconds)).parts) }
    }
}

/// Information lost in converting a snapshot to a simpler format.
struct Losses {
    var expired = 0
    var unsettled = 0
    var concurrentValues = 0
    var pendingRemoves = 0
    var fieldDeadlines = 0
    var streamsWithGaps = 0

    var lines: [String] {
        var lines: [String] = []
        func add(_ count: Int, _ text: String) { if count > 0 { lines.append("\(count) \(text)") } }
        add(expired, "keys left out: they have expired")
        add(unsettled, "keys lost their replication metadata, which only matters for merging concurrent writes")
        add(concurrentValues, "hidden concurrent values were dropped")
        add(fieldDeadlines, "hashes have fields that no longer expire: --rdb-version 12 keeps their TTLs")
        add(streamsWithGaps, "streams will deliver some entries again, because several nodes have served their groups")
        add(pendingRemoves, "deletions of writes that had not arrived yet were dropped")
        return lines
    }
}
