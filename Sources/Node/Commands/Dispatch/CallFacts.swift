/// The data that a call needs, as derived from its arguments before its handler runs.
import A2Base
import A2Keyspace
import A2NodeState
import A2RESP

extension CommandReach {
    public static func mayBlock(_ command: Command.Reference, _ arguments: Arguments) -> Bool {
        guard command.pointee.flags.contains(.blocking) else { return false }
        return !command.pointee.flags.contains(.blocksByOption) || arguments.streamOption("block") != nil
    }

    /// Whether a blocked client can become ready without a write, as pending entries grow idle.
    public static func waitsForTime(_ command: Command.Reference, _ arguments: Arguments) -> Bool {
        command.pointee.flags.contains(.blocksByOption) && arguments.streamOption("claim") != nil
    }
}

extension Arguments {
    /// The argument index of the last occurrence of the option `word` in XREAD or XREADGROUP; nil if absent. The names
    /// after GROUP are skipped, because a group or a consumer may be named like an option.
    public func streamOption(_ word: StaticString) -> Int? {
        let end = streamKeys.lowerBound - 1
        var found: Int?
        var index = 1
        while index < end {
            if isWord(index, word) { found = index }
            index += isWord(index, "group") ? 3 : 1
        }
        return found
    }

    /// The destination database of MOVE or COPY. Nil if there is none, or if it is invalid, which the handler rejects.
    public func otherDatabase(for reach: CommandReach) -> Int? {
        namedDatabase(for: reach).flatMap { $0 < Limits.databasesMax ? $0 : nil }
    }

    /// The destination database of MOVE or COPY without a2's upper limit, because a Redis server may have more
    /// databases.
    public func namedDatabase(for reach: CommandReach) -> Int? {
        func number(at index: Int) -> Int? { self[index].canonicalInteger.flatMap { $0 >= 0 ? Int($0) : nil } }
        if reach == .move { return number(at: 2) }
        guard reach == .copy, let option = (3..<Swift.max(count - 1, 3)).last(where: { isWord($0, "db") }) else {
            return nil
        }
        return number(at: option + 1)
    }

    /// Visits what precedes the `*` in each pattern of SORT.
    public func forEachSortPrefix(_ body: (ByteView) -> Void) {
        for index in 2..<Swift.max(count - 1, 2) where isWord(index, "by") || isWord(index, "get") {
            if let star = self[index + 1].firstIndex(of: UInt8(ascii: "*")) { body(self[index + 1].slice(0, star)) }
        }
    }
}

extension ByteView {
    public var databaseNumber: Int? {
        canonicalInteger.flatMap { 0..<Int64(Limits.databasesMax) ~= $0 ? Int($0) : nil }
    }

    /// The bytes with which every match of this glob pattern begins.
    public var literalPrefix: ByteView { slice(0, raw.firstIndex { "*?[\\".utf8.contains($0) } ?? count) }

    /// Whether this key has the hash tag {a2}, so that every node of a spread cluster holds it.
    public var isSharedKey: Bool { Slots.tag(of: self) == ByteView("a2") }
}

extension Invocation {
    public func overlapsStrongKeyspace(_ prefix: ByteView) -> Bool {
        !node.cluster.keyspaces.map.keyspaces(overlapping: prefix, database: session.database).isEmpty
    }

    /// The partitions whose keys KEYS, SCAN and DBSIZE report; nil for all.
    public var listedPartitions: PartitionSet? {
        if partitions.isSingle { return nil }
        if let scope = session.spread.scope { return scope }
        guard node.cluster.routing.listsOwnSlots, !session.spread.seesWholeKeyspace else { return nil }
        return SlotMap(node, for: session).partitions(of: node.id)
    }

    /// The partitions that RANDOMKEY and the flushes visit; nil for all.
    public var scopedPartitions: PartitionSet? { partitions.isSingle ? nil : session.spread.scope }
}
