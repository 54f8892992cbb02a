/// Helpers shared by the collection commands: key access, argument parsing and iteration.
import A2Base
import A2CRDT
import A2JSON
import A2Keyspace
import A2NodeState
import A2RESP

/// The conflict note of the STORE commands.
public let storeConflict: StaticString =
    "the result is computed from this node's data and stored as a new write; the elements of concurrent results merge"

extension Invocation {
    /// Looks up a collection for reading and counts a hit or a miss; nil if the key is missing.
    @inline(always)
    public func collection(_ index: Int, _ type: ValueType) throws(CommandError) -> CollectionHandle? {
        try collection(of: key(index), type)
    }

    @inline(always)
    public func collection(of key: KeyHandle, _ type: ValueType) throws(CommandError) -> CollectionHandle? {
        switch key.readCollection(type) {
        case .missing: return nil
        case .wrongType: throw .wrongType
        case .found(let collection): return collection
        }
    }

    /// The collection that a command changes; nil where there is none.
    @inline(always)
    public func collectionToChange(_ index: Int, _ type: ValueType) throws(CommandError) -> CollectionHandle? {
        switch key(index).changeCollection(type) {
        case .missing: return nil
        case .wrongType: throw .wrongType
        case .found(let collection): return collection
        }
    }

    /// Looks up or creates a collection to add elements to. A new one becomes visible with its first element.
    @inline(always)
    public func collectionToFill(_ index: Int, _ type: ValueType) throws(CommandError) -> CollectionHandle {
        try collectionToFill(of: key(index), type)
    }

    /// Throws if a key name above 1 KB, multiplied by the number of elements written, exceeds 1 GB. Peers, snapshots
    /// and digests hash the name once per element, so one small request could otherwise cause them unbounded work.
    @inline(always)
    public func requireShortName(at index: Int, writes: @autoclosure () -> Int) throws(CommandError) {
        let nameBytes = arguments[index].count
        if nameBytes > 1024, writes() > max((1 << 30) / nameBytes, 1) {
            throw .fixed("ERR the key name is too long for so many elements in one command")
        }
    }

    @inline(always)
    public func collectionToFill(of key: KeyHandle, _ type: ValueType) throws(CommandError) -> CollectionHandle {
        guard let collection = key.makeCollection(type) else { throw .wrongType }
        return collection
    }
}

extension Arguments {
    /// Parses the count of SPOP and similar commands.
    public func positiveInteger(_ index: Int) throws(CommandError) -> Int {
        guard let number = self[index].canonicalInteger, number >= 0 else {
            throw .fixed("ERR value is out of range, must be positive")
        }
        return Int(number)
    }

    /// Parses the count of SRANDMEMBER and HRANDFIELD; a negative count allows repeats.
    public func signedCount(_ index: Int) throws(CommandError) -> Int {
        let number = try integer(index)
        guard number > .min else {
            throw .fixed(
                "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
        }
        // A larger count would block the event loop and exhaust memory.
        guard number >= -repeatsMax else { throw .fixed("ERR value is out of range") }
        return Int(number)
    }
}

private let repeatsMax: Int64 = 10_000_000

extension CollectionHandle {
    /// Visits up to `wanted` distinct random elements, which are valid until the next write.
    public func randomElements(_ wanted: Int, _ body: (CollectionElement) -> Void) {
        let count = count
        if wanted >= count { return forEach(body) }
        // If many are wanted, select them in one pass. If few are, draw at random, since duplicates are rare.
        if wanted * 3 > count {
            var left = count
            var needed = wanted
            forEach { element in
                if randomNumber(below: max(left, 1)) < needed {
                    needed -= 1
                    body(element)
                }
                left -= 1
            }
            return
        }
        var drawn = Set<UInt>(minimumCapacity: wanted)
        while drawn.count < wanted {
            guard let element = randomElement() else { return }
            if drawn.insert(element.id).inserted { body(element) }
        }
    }
}

extension Range<Int> {
    /// The index range of LRANGE and ZRANGE: both ends are inclusive, and negative indexes count from the end.
    public init(from start: Int64, through stop: Int64, of count: Int) {
        let count = Int64(count)
        let first = Swift.max(start < 0 ? start + count : start, 0)
        let last = Swift.min(stop < 0 ? stop + count : stop, count - 1)
        self = first <= last ? Int(first)..<Int(last) + 1 : 0..<0
    }
}

/// The edits of a JSON document that belong to no visible value, which a partition's background work removes.
public func strayEdits(ofDocument document: CollectionHandle) -> [Int] { document.strayEdits }
