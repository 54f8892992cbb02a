/// The version vector of one partition: for each replica the highest stamp applied.
///
/// A sorted array, because a cluster has a handful of replicas and digests and messages need the same order on every
/// node.
public struct VersionVector: Equatable, Sendable {
    public private(set) var stamps: [Stamp] = []

    public init() {}

    public init(_ stamps: [Stamp]) {
        for stamp in stamps where !stamp.isZero {
            if let last = self.stamps.last, stamp.replica <= last.replica {
                advance(to: stamp)
            } else {
                self.stamps.append(stamp)
            }
        }
    }

    /// Longer vectors are searched by bisection.
    private static var scannedMax: Int { 16 }

    /// The highest stamp of `replica` applied here, zero if none.
    public subscript(replica: Replica) -> Stamp {
        if stamps.count > Self.scannedMax { return search(replica) }
        for stamp in stamps where stamp.replica == replica { return stamp }
        return .zero
    }

    @inline(never)
    private func search(_ replica: Replica) -> Stamp {
        stamps.index(of: replica, by: { $0.replica }).map { stamps[$0] } ?? .zero
    }

    /// Whether the write named `dot` has been applied here.
    @inlinable
    public func covers(_ dot: Stamp) -> Bool { dot <= self[dot.replica] }

    public func covers(_ other: VersionVector) -> Bool {
        other.stamps.allSatisfy { covers($0) }
    }

    /// Raises the entry of the stamp's own replica; never lowers one.
    public mutating func advance(to stamp: Stamp) {
        if stamp.isZero { return }
        defer { assert(covers(stamp) && stamps.isAscending(by: \.replica), "a version vector out of order") }
        let replica = stamp.replica
        for index in stamps.indices {
            let present = stamps[index].replica
            if present == replica {
                if stamp > stamps[index] { stamps[index] = stamp }
                return
            }
            if replica < present {
                stamps.insert(stamp, at: index)
                return
            }
        }
        stamps.append(stamp)
    }

    public mutating func formUnion(_ other: VersionVector) {
        var index = 0
        for stamp in other.stamps {
            while index < stamps.count, stamps[index].replica < stamp.replica { index += 1 }
            if index == stamps.count || stamps[index].replica != stamp.replica {
                stamps.insert(stamp, at: index)
            } else if stamp > stamps[index] {
                stamps[index] = stamp
            }
        }
    }
}

extension VersionVector: CustomStringConvertible {
    public var description: String { "[" + stamps.map(\.description).joined(separator: " ") + "]" }
}

extension Array {
    /// Bisects an array that is ascending by `key`.
    @inlinable
    public func index<Key: Comparable>(of wanted: Key, by key: (Element) -> Key) -> Int? {
        var low = 0
        var high = count
        while low < high {
            let middle = (low + high) / 2
            if key(self[middle]) < wanted { low = middle + 1 } else { high = middle }
        }
        return low < count && key(self[low]) == wanted ? low : nil
    }

    /// For assertions. Equal neighbours are allowed.
    public func isAscending(by key: (Element) -> some Comparable) -> Bool {
        indices.dropFirst().allSatisfy { key(self[$0 - 1]) <= key(self[$0]) }
    }
}
