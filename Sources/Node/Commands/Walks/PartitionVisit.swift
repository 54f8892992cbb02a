/// A partition that a walk has locked for one slice, and the operations that walks use.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState

public struct PartitionVisit {
    public let partition: UnsafeMutablePointer<Partition>
    private let context: UnsafeMutablePointer<ExecutionContext>
    public let bucketsMax: Int

    public init(
        partition: UnsafeMutablePointer<Partition>, context: UnsafeMutablePointer<ExecutionContext>, bucketsMax: Int
    ) {
        self.partition = partition
        self.context = context
        self.bucketsMax = bucketsMax
    }

    public var versions: VersionVector { partition.pointee.versions }
    /// False on a node of a spread cluster that has no usable copy of the partition.
    public var hasData: Bool { partition.pointee.phase.hasData }
    public var accessClock: AccessClock { context.pointee.access }

    var nowMilliseconds: Int64 { context.pointee.nowMilliseconds }
    /// Inside a transaction or a script.
    var isInDraft: Bool { context.pointee.drafts }

    var indexes: PartitionIndexes {
        _read { yield partition.pointee.indexes }
        nonmutating _modify {
            // Two steps, because the compiler miscomputes the address under ThreadSanitizer otherwise.
            let place = partition
            yield &place.pointee.indexes
        }
    }

    /// The tier from which to fetch cold values ahead. Nil if no value is cold, and in a draft, which cannot release
    /// the lock to wait for them.
    var storeForReadingAhead: ColdStore? {
        partition.pointee.coldBytes > 0 && !isInDraft ? partition.pointee.coldStore : nil
    }

    /// Adds a cold key to `deferred`, if the caller can wait for the tier. Returns whether the key was deferred.
    func defers(_ name: ByteView, database: Int, to deferred: inout DeferredColdKeys) -> Bool {
        !isInDraft && deferred.add(name, database: database, in: partition)
    }

    func markDraftedKeysDirty() { partition.pointee.markDraftedKeysDirty(&context.pointee) }

    public func unstableStamps(ofAllReplicas: Bool) -> [Stamp] {
        partition.pointee.causal.unstableStamps.filter { ofAllReplicas || $0.replica == partition.pointee.replica }
    }

    public func randomNumber(below bound: Int) -> Int { context.pointee.random.below(bound) }
    public func keyCount(database: Int) -> Int { partition.pointee.count(database: database) }
    func hash(of name: ByteView) -> UInt64 { partition.pointee.hash(of: name) }
    public func position(of key: WalkedKey) -> UInt64 { partition.pointee.hash(of: key.name) }
    func add(to survey: inout KeyCensus) { survey.add(partition.pointee) }

    /// The partition must be `StoredSource.partition`.
    public var storedSource: StoredSource { StoredSource(partition, context) }

    public func key(_ name: ByteView, database: Int) -> KeyHandle {
        KeyHandle(
            partition: partition, context: context, database: database, hash: partition.pointee.hash(of: name),
            name: name)
    }

    /// Visits the keys of a random bucket.
    public func sampleKeys(_ database: Int, _ body: (WalkedKey) -> Void) {
        let place = context.pointee.random.next()
        partition.pointee.sampleKeys(
            database: database, at: place, nowMilliseconds: context.pointee.nowMilliseconds, body)
    }

    public func flush(_ databases: some Sequence<Int>) {
        for database in databases { partition.pointee.flush(database: database, &context.pointee) }
        context.pointee.announcements.append(.flushed(partition: partition.pointee.index))
    }

    /// Lets a client's flush overrule writes that have not arrived.
    public func declareFlush(_ databases: Range<Int>) {
        guard partition.pointee.phase.takesClients, databases.upperBound <= Limits.databasesMax else { return }
        partition.pointee.declare(.databases(databases.reduce(0) { $0 | 1 << $1 }), &context.pointee)
    }

    /// Visits the live keys from a position to the end of its bucket. Returns the position of the next bucket; nil
    /// after the last.
    @inline(__always)
    public func visitKeys(_ database: Int, from position: UInt64, _ body: (WalkedKey) -> Void) -> UInt64? {
        partition.pointee.visitKeys(
            database: database, from: position, nowMilliseconds: context.pointee.nowMilliseconds, body)
    }
}
