/// How commands get hold of a hash or a set, and what they have in common.
import Base
import CRDT
import Engine
import NodeState
import RESP

/// Of commands that store what they have found.
let storeConflict: StaticString =
    "the result is computed from this node's data and stored as a new write; the elements of concurrent results merge"

extension Invocation {
    /// The collection that a reading command names, counted as a hit or a miss; nil where there is none.
    func collection(_ index: Int, _ type: ValueType) throws(CommandError) -> CollectionHandle? {
        try collection(of: key(index), type)
    }

    func collection(of key: KeyHandle, _ type: ValueType) throws(CommandError) -> CollectionHandle? {
        switch key.readCollection(type) {
        case .missing: return nil
        case .wrongType: throw .wrongType
        case .found(let collection): return collection
        }
    }

    /// The collection that a command changes; nil where there is none.
    func collectionToChange(_ index: Int, _ type: ValueType) throws(CommandError) -> CollectionHandle? {
        switch key(index).changeCollection(type) {
        case .missing: return nil
        case .wrongType: throw .wrongType
        case .found(let collection): return collection
        }
    }

    /// The collection that a command puts elements into. One that is not there yet becomes visible with its first element.
    func collectionToFill(_ index: Int, _ type: ValueType) throws(CommandError) -> CollectionHandle {
        try collectionToFill(of: key(index), type)
    }

    /// Peers, snapshots and digests hash the key's name once for each element. This bounds the time that one small request
    /// can cost them.
    @inline(__always)
    func requireShortName(at index: Int, writes: @autoclosure () -> Int) throws(CommandError) {
        let nameBytes = arguments[index].count
        if nameBytes > 1024, writes() > max((1 << 30) / nameBytes, 1) {
            throw .fixed("ERR the key name is too long for so many elements in one command")
        }
    }

    func collectionToFill(of key: KeyHandle, _ type: ValueType) throws(CommandError) -> CollectionHandle {
        guard let collection = key.makeCollection(type) else { throw .wrongType }
        return collection
    }
}

extension Arguments {
    /// The count of SPOP and its like.
    func positiveInteger(_ index: Int) throws(CommandError) -> Int {
        guard let number = self[index].canonicalInteger, number >= 0 else {
            throw .fixed("ERR value is out of range, must be positive")
        }
        return Int(number)
    }

    /// The count of SRANDMEMBER and HRANDFIELD: negative where an element may come several times.
    func signedCount(_ index: Int) throws(CommandError) -> Int {
        let number = try integer(index)
        guard number > .min else {
            throw .fixed(
                "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
        }
        // The loop would be busy with it for ever, and the memory full.
        guard number >= -repeatsMax else { throw .fixed("ERR value is out of range") }
        return Int(number)
    }
}

private let repeatsMax: Int64 = 10_000_000

extension CollectionHandle {
    /// `count` different elements by chance, all of them where there are no more; valid until the next write.
    func randomElements(_ wanted: Int, _ body: (CollectionElement) -> Void) {
        let count = count
        if wanted >= count { return forEach(body) }
        // Where most are wanted, those that stay away are fewer; where few are, a second draw of one is rare.
        if wanted * 3 > count {
            var (left, needed) = (count, wanted)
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
    /// The places that LRANGE and ZRANGE mean: both ends belong to them, and either may count from the last.
    init(from start: Int64, through stop: Int64, of count: Int) {
        let count = Int64(count)
        let first = Swift.max(start < 0 ? start + count : start, 0)
        let last = Swift.min(stop < 0 ? stop + count : stop, count - 1)
        self = first <= last ? Int(first)..<Int(last) + 1 : 0..<0
    }
}
