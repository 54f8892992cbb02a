/// The cold keys that a walk of a partition has put off, so that it reads them in the order of the tier's file.
///
/// A `Spiller` writes runs of one partition's values, so in the file's order one read fetches many keys. The walk
/// visits a deferred key as it is by then, which is no different from reaching it later. A key is known by its hash.
import A2Base

public struct DeferredColdKeys: Sendable {
    struct Key {
        let hash: UInt64
        fileprivate let id: ColdID
        let database: UInt8
    }

    /// The deferred keys. Once sorted, they are in reverse order, so that the next one to take is the last.
    private var keys: [Key] = []
    private var isSorted = false
    private let countMax: Int

    /// `countMax` is the number of keys at which the walk must take them. Sorting the default number takes a
    /// millisecond.
    public init(countMax: Int = 16384) { self.countMax = workLimit(countMax, small: 8) }

    public var isEmpty: Bool { keys.isEmpty }
    /// Whether the walk must take all deferred keys before it adds more.
    public var isDue: Bool { isSorted || keys.count >= countMax }

    mutating func add(_ stub: Entry, database: Int, in partition: UnsafeMutablePointer<Partition>) {
        assert(!isSorted, "a key is deferred while others are taken")
        keys.append(Key(hash: partition.pointee.hash(of: stub.key), id: Stub(stub).id, database: UInt8(database)))
    }

    /// Returns false, and adds nothing, unless the key is cold.
    public mutating func add(_ name: ByteView, database: Int, in partition: UnsafeMutablePointer<Partition>) -> Bool {
        guard partition.pointee.coldBytes > 0,
            let stub = partition.pointee.values(database, name, partition.pointee.hash(of: name)).first(where: \.isCold)
        else { return false }
        add(stub.entry, database: database, in: partition)
        return true
    }

    /// The keys that `take` gives next, in that order.
    mutating func upcoming(in partition: UnsafeMutablePointer<Partition>) -> ReversedCollection<[Key]> {
        if !exchange(&isSorted, with: true), let store = partition.pointee.pages.coldStore {
            let offsets = store.operations.offsets(keys.map(\.id))
            keys = keys.indices.sortedInline { offsets[$0] > offsets[$1] }.map { keys[$0] }
        }
        return keys.reversed()
    }

    /// Removes and returns the next key. Call only after `upcoming`, which sorts the keys.
    mutating func take() -> Key {
        let key = keys.removeLast()
        if keys.isEmpty {
            keys = []
            isSorted = false
        }
        return key
    }

    /// The names of the next keys, without those that have been removed.
    public mutating func takeNames(countMax: Int, in partition: UnsafeMutablePointer<Partition>) -> [[UInt8]] {
        if isEmpty { return [] }
        return (0..<min(upcoming(in: partition).count, countMax)).compactMap { _ in
            var name: [UInt8]?
            take().forEachValue(in: partition) { name = $0.key.array }
            return name
        }
    }
}

extension DeferredColdKeys.Key {
    /// Visits the entries under the key's hash. There may be several, because after a conflict the key has values of
    /// several types.
    func forEachValue(in partition: UnsafeMutablePointer<Partition>, _ body: (Entry) -> Void) {
        _ = partition.pointee.tables[Int(database)].find(hash) { entry in
            if partition.pointee.hash(of: entry.key) == hash { body(entry) }
            return false
        }
    }
}
