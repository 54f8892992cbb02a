/// The strong keyspaces that commands use, as `Router` collects them.
import A2Base
import A2Commands
import A2Consensus
import A2NodeState
import A2RESP

struct TouchedKeyspaces {
    /// The keyspaces in which a command runs before it runs on the CRDT keys.
    private(set) var spanned: [Keyspace] = []
    private(set) var touchesCRDTKeys = false
    private var named: Keyspace?
    private var namesSeveral = false
    private var namesUnopened = false
    private var managesNode = false
    private var refusal: CommandError?

    /// The one keyspace in which the commands run, or a refusal. Nil if no key is strong and nothing is refused.
    var destination: Destination? {
        if let refusal { return .refused(refusal) }
        guard let named else { return nil }
        if namesUnopened { return .refused(.keyspaceNotOpen) }
        return namesSeveral || touchesCRDTKeys ? .refused(.crossKeyspace) : .keyspace(named)
    }

    /// Whether the keys are in several places, and each place could serve its own keys if the command were split.
    var isDivisible: Bool { named != nil && !namesUnopened && (namesSeveral || touchesCRDTKeys) }

    var refusalOfTransaction: CommandError? {
        guard managesNode, named != nil else { return nil }
        return .fixed(
            "CROSSKEYSPACE A transaction on strong keys cannot select another database or manage the node: send that command before MULTI"
        )
    }

    /// Records that a command touches this keyspace. Nil stands for the CRDT keys.
    mutating func note(_ found: Keyspace?) {
        guard let found else {
            touchesCRDTKeys = true
            return
        }
        if let named, named !== found { namesSeveral = true }
        if !found.isOpen { namesUnopened = true }
        named = found
    }

    mutating func add(
        _ command: Command.Reference, _ arguments: Arguments, database: Int, in map: KeyspaceMap,
        indexes: IndexRegistry?
    ) {
        let reach = command.pointee.reach
        switch reach {
        case .anyNode, .multi: break
        case .thisNode: managesNode = true
        case .select: if (arguments[1].databaseNumber ?? database) != database { managesNode = true }
        case .keys, .watch, .crdtKeys, .script, .move, .copy, .sort:
            addKeys(command, arguments, database: database, in: map)
        case .migrate:
            // The owner reads and deletes the keys, and this node talks to the target.
            addKeys(command, arguments, database: database, in: map)
            if case .keyspace(let whole) = destination {
                spanned = [whole]
                named = nil
            }
        case .range: note(Self.scannedKeyspace(arguments, database: database, in: map))
        case .keysMatching: addAll(under: arguments[1].literalPrefix, database: database, in: map)
        case .database, .flushDatabase, .randomKey: addAll(under: .empty, database: database, in: map)
        case .flushAll, .kill: span(map.keyspaces)
        case .scan: addScan(arguments, database: database, in: map)
        case .index:
            let index = indexes?.contents.index(namedOrAliased: arguments[1].array)
            span(IndexCall.needsDocuments(command, arguments) ? index?.keyspaces(in: map) ?? [] : [])
        case .digest where arguments.count == 1: span(map.keyspaces)
        case .digest where arguments.count == 3 && arguments.isWord(1, "keyspace"), .drop where arguments.count == 3:
            span(map.keyspace(named: arguments[2].string).map { [$0] } ?? [])
        case .export where arguments.count >= 3 && arguments.isWord(1, "keyspace"):
            note(map.keyspace(named: arguments[2].string))
        case .debug where arguments.count == 3 && arguments.isWord(1, "object"):
            note(map.keyspace(of: arguments[2], database: database))
        case .digest, .export, .drop, .debug: managesNode = true
        }
    }

    private mutating func addKeys(
        _ command: Command.Reference, _ arguments: Arguments, database: Int, in map: KeyspaceMap
    ) {
        let reach = command.pointee.reach
        let target = arguments.otherDatabase(for: reach) ?? database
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
            refusal = .built(
                "ERR '\(command.pointee.fullName)' does not work on the keys of a strong keyspace, which keep no state "
                    + "for each node: use a key outside its prefix")
        case .sort:
            arguments.forEachSortPrefix { addAll(under: $0, database: database, in: map) }
            if !spanned.isEmpty { refusal = .crossKeyspace }
        default: break
        }
    }

    /// The keyspace in which A2.SCAN runs: that of the start key. With REV, the keyspace of the end key without its
    /// last byte takes precedence, if there is one.
    private static func scannedKeyspace(_ arguments: Arguments, database: Int, in map: KeyspaceMap) -> Keyspace? {
        let end = arguments[2]
        let isReversed = (3..<arguments.count).contains { arguments.isWord($0, "rev") }
        if isReversed, !end.isEmpty, let upper = map.keyspace(of: end.slice(0, end.count - 1), database: database) {
            return upper
        }
        return map.keyspace(of: arguments[1], database: database)
    }

    private mutating func addScan(_ arguments: Arguments, database: Int, in map: KeyspaceMap) {
        let pattern = (try? ScanOptions(arguments, from: 2, of: nil))?.pattern ?? []
        if let whole = pattern.withView({ map.keyspace(of: $0.literalPrefix, database: database) }) {
            return note(whole)
        }
        let tag = arguments[1].scanCursor.flatMap(KeyspaceCursor.init)?.tag
        span(map.keyspaces(inDatabase: database).filter { $0.id.scanTag == tag })
    }

    private mutating func addAll(under prefix: ByteView, database: Int, in map: KeyspaceMap) {
        if let whole = map.keyspace(of: prefix, database: database) { return note(whole) }
        span(map.keyspaces(overlapping: prefix, database: database))
    }

    private mutating func span(_ keyspaces: [Keyspace]) {
        spanned += keyspaces.filter(\.isOpen)
        touchesCRDTKeys = true
    }
}
