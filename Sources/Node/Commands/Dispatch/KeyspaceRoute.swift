/// Decides whether a command, transaction or script call belongs to the CRDT keys or to a strong keyspace.
import A2Base
import A2CRDT
import A2Consensus
import A2Keyspace
import A2NodeState
import A2RESP

extension CommandReach {
    public static func mayBlock(_ command: Command.Reference, _ arguments: Arguments) -> Bool {
        guard command.pointee.flags.contains(.blocking) else { return false }
        return !command.pointee.flags.contains(.blocksByOption) || hasStreamOption("block", arguments)
    }

    /// Whether a blocked client can become ready without a write, as pending entries grow idle.
    public static func waitsForTime(_ command: Command.Reference, _ arguments: Arguments) -> Bool {
        command.pointee.flags.contains(.blocksByOption) && hasStreamOption("claim", arguments)
    }

    private static func hasStreamOption(_ word: StaticString, _ arguments: Arguments) -> Bool {
        (0..<arguments.streamKeys.lowerBound).contains { arguments.isWord($0, word) }
    }
}

public enum KeyspaceTarget {
    case local
    case keyspace(Keyspace)
    /// The command runs in each of these keyspaces, and then on the CRDT keys.
    case spanning([Keyspace])
    case refused(CommandError)
}

/// Collects the places that one or more commands touch.
public struct KeyspaceRoute {
    private let map: KeyspaceMap
    /// Without these, a command for an index spans no keyspace, and its handler refuses to run if it should.
    private var indexes: IndexDirectory?
    private var database: Int
    private var keyspace: Keyspace?
    private var spanned: [Keyspace] = []
    private var refusal: CommandError?
    private var needsThisNode = false
    public private(set) var touchesCRDTKeys = false

    public init(_ map: KeyspaceMap, database: Int) {
        self.map = map
        self.database = database
    }

    /// For a client's command, which has a valid arity.
    public static func of(
        _ command: Command.Reference, _ arguments: Arguments, _ session: borrowing Session, in map: KeyspaceMap,
        indexes: IndexDirectory? = nil
    ) -> KeyspaceTarget {
        if let replies = session.strong.gathered {
            let failure = replies.first { $0.first == UInt8(ascii: "-") }
            return failure.map { .refused(.bytes(Array($0.dropFirst().dropLast(2)))) } ?? .local
        }
        var keyspaceRoute = KeyspaceRoute(map, database: session.database)
        keyspaceRoute.indexes = indexes
        guard command.pointee.flags.contains(.runsTransaction) else {
            keyspaceRoute.add(command, arguments)
            guard command.pointee.reach == .watch else { return keyspaceRoute.result }
            keyspaceRoute.addWatches(of: session)
            // The handler rejects a WATCH inside MULTI.
            return session.transaction == nil ? keyspaceRoute.result : .local
        }
        guard let transaction = session.transaction, !transaction.isBroken else { return .local }
        keyspaceRoute.addWatches(of: session)
        transaction.forEach { keyspaceRoute.add($0, $1) }
        if keyspaceRoute.needsThisNode, keyspaceRoute.keyspace != nil {
            return .refused(
                .fixed("CROSSKEYSPACE A transaction on strong keys cannot select another database or manage the node"))
        }
        return keyspaceRoute.atomicResult
    }

    public var result: KeyspaceTarget {
        if let refusal { return .refused(refusal) }
        guard let keyspace else { return spanned.isEmpty ? .local : .spanning(spanned) }
        guard keyspace.isOpen else { return .refused(.keyspaceNotOpen) }
        return touchesCRDTKeys ? .refused(.crossKeyspace) : .keyspace(keyspace)
    }

    /// For a transaction or a script, which cannot run in several places.
    public var atomicResult: KeyspaceTarget { spanned.isEmpty ? result : .refused(.crossKeyspace) }

    /// A watch from before a conversion fails the transaction wherever that runs.
    private mutating func addWatches(of session: borrowing Session) {
        let watchesCRDTKeys = session.isWatching || session.spread.watch != nil
        if watchesCRDTKeys, session.strong.watchEpoch == map.epoch { touchesCRDTKeys = true }
        if let id = session.strong.watch, let watched = map[id] { note(watched) }
    }

    public mutating func add(_ command: Command.Reference, _ arguments: Arguments) {
        let reach = command.pointee.reach
        switch reach {
        case .anyNode, .multi: break
        case .thisNode: needsThisNode = true
        case .select:
            guard let selected = Self.database(arguments[1]), selected != database else { return }
            database = selected
            needsThisNode = true
        case .keys, .watch, .crdtKeys, .script, .move, .copy, .sort: addKeys(command, arguments, reach)
        case .migrate:
            // The owner reads and deletes the keys, and this node talks to the target.
            addKeys(command, arguments, reach)
            if let whole = keyspace, whole.isOpen, !touchesCRDTKeys {
                spanned = [whole]
                keyspace = nil
            }
        case .range: note(scannedKeyspace(arguments))
        case .database: note(map.keyspace(of: .empty, database: database))
        case .keysMatching: addAll(under: arguments[1].literalPrefix)
        case .flushDatabase, .randomKey: addAll(under: .empty)
        case .flushAll, .kill: span(map.keyspaces)
        case .scan: addScan(arguments)
        case .index:
            let index = indexes?.contents.index(namedOrAliased: arguments[1].array)
            span(IndexCall.needsDocuments(command, arguments) ? index?.keyspaces(in: map) ?? [] : [])
        case .digest where arguments.count == 1: span(map.keyspaces)
        case .digest where arguments.count == 3 && arguments.isWord(1, "keyspace"): spanNamed(arguments[2])
        case .drop where arguments.count == 3: spanNamed(arguments[2])
        case .export where arguments.count == 3 && arguments.isWord(1, "keyspace"):
            note(map.keyspace(named: arguments[2].string))
        case .debug where arguments.count == 3 && arguments.isWord(1, "object"):
            note(map.keyspace(of: arguments[2], database: database))
        case .digest, .export, .drop, .debug: needsThisNode = true
        }
    }

    private mutating func addKeys(_ command: Command.Reference, _ arguments: Arguments, _ reach: CommandReach) {
        let target = Self.otherDatabase(arguments, reach) ?? database
        var hasStrongKey = false
        command.pointee.forEachKey(arguments) { index, _ in
            let found = map.keyspace(of: arguments[index], database: reach == .copy && index == 2 ? target : database)
            hasStrongKey = hasStrongKey || found != nil
            note(found)
        }
        switch reach {
        case .move: note(map.keyspace(of: arguments[1], database: target))
        case .script: if let whole = map.keyspace(of: .empty, database: database) { note(whole) }
        case .crdtKeys where hasStrongKey:
            refusal = .built("ERR '\(command.pointee.fullName)' does not work on the keys of a strong keyspace")
        case .sort:
            for index in 2..<max(arguments.count - 1, 2)
            where arguments.isWord(index, "by") || arguments.isWord(index, "get") {
                let pattern = arguments[index + 1]
                if let star = pattern.firstIndex(of: UInt8(ascii: "*")) { addAll(under: pattern.slice(0, star)) }
            }
            if !spanned.isEmpty { refusal = .crossKeyspace }
        default: break
        }
    }

    /// The destination of MOVE or COPY. The handler rejects an invalid one.
    public static func otherDatabase(_ arguments: Arguments, _ reach: CommandReach) -> Int? {
        namedDatabase(arguments, reach).flatMap { $0 < Limits.databasesMax ? $0 : nil }
    }

    /// The destination of MOVE or COPY on a Redis server, which may have more databases than a2.
    public static func namedDatabase(_ arguments: Arguments, _ reach: CommandReach) -> Int? {
        func number(at index: Int) -> Int? { arguments[index].canonicalInteger.flatMap { $0 >= 0 ? Int($0) : nil } }
        if reach == .move { return number(at: 2) }
        guard reach == .copy, let option = (3..<max(arguments.count - 1, 3)).last(where: { arguments.isWord($0, "db") })
        else { return nil }
        return number(at: option + 1)
    }

    public static func database(_ argument: ByteView) -> Int? {
        argument.canonicalInteger.flatMap { 0..<Int64(Limits.databasesMax) ~= $0 ? Int($0) : nil }
    }

    /// The keyspace in which A2.SCAN begins. With REV that is just below the end key, if there is a keyspace.
    private func scannedKeyspace(_ arguments: Arguments) -> Keyspace? {
        let end = arguments[2]
        let isReversed = (3..<arguments.count).contains { arguments.isWord($0, "rev") }
        if isReversed, !end.isEmpty, let upper = map.keyspace(of: end.slice(0, end.count - 1), database: database) {
            return upper
        }
        return map.keyspace(of: arguments[1], database: database)
    }

    private mutating func addScan(_ arguments: Arguments) {
        let pattern = (try? ScanOptions(arguments, from: 2, of: nil))?.pattern ?? []
        if let whole = pattern.withView({ map.keyspace(of: $0.literalPrefix, database: database) }) {
            return note(whole)
        }
        let tag = arguments[1].scanCursor.flatMap(KeyspaceCursor.init)?.tag
        span(map.keyspaces(inDatabase: database).filter { $0.id.scanTag == tag })
    }

    private mutating func addAll(under prefix: ByteView) {
        if let whole = map.keyspace(of: prefix, database: database) { return note(whole) }
        span(map.keyspaces(overlapping: prefix, database: database))
    }

    private mutating func spanNamed(_ name: ByteView) { span(map.keyspace(named: name.string).map { [$0] } ?? []) }

    private mutating func span(_ keyspaces: [Keyspace]) {
        spanned += keyspaces.filter(\.isOpen)
        touchesCRDTKeys = true
    }

    /// Nil stands for the CRDT keys.
    private mutating func note(_ found: Keyspace?) {
        guard let found else {
            touchesCRDTKeys = true
            return
        }
        if let keyspace, keyspace !== found { refusal = .crossKeyspace }
        keyspace = found
    }
}

extension ByteView {
    /// The bytes with which every match of this glob pattern begins.
    public var literalPrefix: ByteView { slice(0, raw.firstIndex { "*?[\\".utf8.contains($0) } ?? count) }
}

/// A SCAN cursor that has passed the CRDT keys. The keyspace takes the place of the partition, after the last one.
public struct KeyspaceCursor {
    public let tag: Int
    /// The cursor within the keyspace.
    public var inner: UInt64 = 0

    public init(tag: Int) { self.tag = tag }

    public init?(_ number: UInt64) {
        tag = Int(number >> Partition.positionBits) - Slots.partitionCount
        inner = number & (1 << Partition.positionBits - 1)
        guard 0..<KeyspaceID.scanTagCount ~= tag else { return nil }
    }

    public var number: UInt64 { UInt64(Slots.partitionCount + tag) << Partition.positionBits | inner }
}

extension Invocation {
    public func overlapsStrongKeyspace(_ prefix: ByteView) -> Bool {
        !node.cluster.keyspaces.map.keyspaces(overlapping: prefix, database: session.database).isEmpty
    }
}
