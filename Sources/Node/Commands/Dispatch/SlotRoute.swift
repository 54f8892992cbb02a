/// Decides where a command or a transaction runs when the data is spread over several nodes.
///
/// The answer depends on the command alone, never on where the partitions are at the moment. So a program that works
/// today does not fail after a move.
import A2Base
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP

public enum SlotRoute {
    public typealias Merge = SpreadRule.Merge

    /// The command needs no partition, or only the one that every node holds.
    case nodeAsked
    /// At the home of this slot.
    case slot(Int)
    /// On the node asked, which holds this slot as all do. Quotas spend the share of the node that the client chose.
    case shared(slot: Int)
    /// In parts, each with the keys of one partition. A key comes with `step` arguments.
    case split(Merge, step: Int)
    case everyHome(Merge)
    /// The command names no key, and reads this partition and perhaps the following ones.
    case scan(partition: Int)
    /// At the nodes on which the connection has written.
    case writtenHomes
    /// A2.TOKEN and A2.AWAIT: at the homes of the token's partitions.
    case token
    case refused(CommandError)

    private static var sharedTag: ByteView { ByteView("a2") }

    /// Whether a command with a single key may run wherever that key's home is.
    public static func followsKey(_ command: Command.Reference) -> Bool {
        if case .keys = command.pointee.spread { true } else { false }
    }

    /// Whether any node that serves the key answers for itself.
    public static func describesCopy(_ command: Command.Reference) -> Bool {
        if case .copy = command.pointee.spread { true } else { false }
    }

    /// Whether cluster clients send it to every node and combine the replies.
    public static func isSentToEveryNode(_ command: Command.Reference) -> Bool {
        switch command.pointee.spread {
        case .scan, .everyHome(.concatenation), .everyHome(.sum), .everyHome(.anySucceeds): true
        default: false
        }
    }

    /// Whether it names no key, and covers the partitions of `SpreadSession.scope`.
    public static func takesScope(_ command: Command.Reference) -> Bool {
        switch command.pointee.spread {
        case .everyHome, .scan, .clusterScan, .slotScan, .wait, .token: true
        default: false
        }
    }

    /// Whether its reply is that of SCAN, whose second argument is a number.
    public static func isPlainScan(_ command: Command.Reference) -> Bool {
        if case .scan = command.pointee.spread { true } else { false }
    }

    /// The partition at which a SCAN continues, and how many keys it asks for; nil for an invalid call.
    public static func progress(ofScan arguments: Arguments) -> (partition: Int, count: Int64)? {
        guard let options = try? ScanOptions(arguments, from: 2, of: nil) else { return nil }
        return ScanCursor.partition(ofScan: arguments).map { ($0, options.count) }
    }

    /// The partition at whose start a cursor of SCAN is; nil for any other cursor, and at the end of the scan.
    public static func partition(beginningAt cursor: ByteView) -> Int? {
        guard let cursor = cursor.scanCursor.flatMap({ ScanCursor($0) }), cursor.position == 0 else { return nil }
        return cursor.partition == 0 ? nil : cursor.partition
    }

    /// For a client's command, which has a valid arity.
    public init(_ command: Command.Reference, _ arguments: Arguments, _ session: borrowing Session) {
        var watched = SlotRoute.nodeAsked
        if let watch = session.spread.watch { watched = watch.isShared ? .shared(slot: watch.slot) : .slot(watch.slot) }
        if command.pointee.flags.contains(.runsTransaction) {
            guard let transaction = session.transaction, !transaction.isBroken else {
                self = .nodeAsked
                return
            }
            self = Self.of(transaction, watching: watched)
        } else if session.transaction != nil {
            // The handler rejects a WATCH inside MULTI.
            self = command.pointee.flags.contains(.notQueued) ? .nodeAsked : Self.nested(command, arguments)
        } else if command.pointee.flags.contains(.notQueued) {
            self = command.pointee.hasKeys ? watched.joined(with: Self.ofKeys(command, arguments)) : .nodeAsked
        } else {
            self = Self.alone(command, arguments)
        }
    }

    /// The reason why a script must not call this command.
    public static func refusal(
        of command: Command.Reference, _ arguments: Arguments, inScript confinement: SpreadSession.Confinement
    ) -> CommandError? {
        switch nested(command, arguments) {
        case .refused(let error): return error
        case .slot(let slot), .shared(let slot):
            if confinement == .slot(slot) { return nil }
            return confinement == .noKey
                ? .fixed("CROSSSLOT A script without KEYS cannot use keys while copies is set. It was rolled back")
                : .fixed("CROSSSLOT The script used a key outside the slot of its KEYS. It was rolled back")
        default: return nil
        }
    }

    public static func isShared(_ key: ByteView) -> Bool { Slots.tag(of: key) == sharedTag }

    private static func alone(_ command: Command.Reference, _ arguments: Arguments) -> SlotRoute {
        switch command.pointee.spread {
        case .split(let merge, let step):
            // The handler rejects a key without its value.
            guard (arguments.count - 1) % step == 0 else { return .nodeAsked }
            let slotRoute = ofKeys(command, arguments)
            if case .refused = slotRoute { return .split(merge, step: step) }
            return slotRoute
        case .everyHome(let merge): return .everyHome(merge)
        case .scan: return ScanCursor.partition(ofScan: arguments).map { .scan(partition: $0) } ?? .nodeAsked
        case .clusterScan:
            return ScanCursor.partition(ofClusterScan: arguments).map { .scan(partition: $0) } ?? .nodeAsked
        case .slotScan: return (try? arguments.slot(2)).map { .scan(partition: $0 / Slots.perPartition) } ?? .nodeAsked
        case .wait: return .writtenHomes
        case .token: return .token
        case .keys, .quota, .sort, .copy, .keyless: return nested(command, arguments)
        }
    }

    /// For a command inside a transaction or a script, which runs on one node.
    private static func nested(_ command: Command.Reference, _ arguments: Arguments) -> SlotRoute {
        switch command.pointee.spread {
        case .keyless: return .nodeAsked
        case .keys, .copy, .split: return ofKeys(command, arguments)
        case .sort: return ofKeys(command, arguments).joined(with: ofPatterns(arguments))
        case .quota:
            let slotRoute = ofKeys(command, arguments)
            guard case .slot(let slot) = slotRoute else { return slotRoute }
            return slot / Slots.perPartition == StoredCode.partition ? .shared(slot: slot) : slotRoute
        case .everyHome, .scan, .clusterScan, .slotScan, .wait, .token:
            return .refused(
                .built(
                    "ERR '\(command.pointee.fullName)' needs several nodes while copies is set, "
                        + "so it cannot run in a transaction or a script"))
        }
    }

    private static func of(_ transaction: Transaction, watching watched: SlotRoute) -> SlotRoute {
        var slotRoute = watched
        var ofThisNode: Command.Reference?
        transaction.forEach { command, arguments in
            slotRoute = slotRoute.joined(with: nested(command, arguments))
            guard case .keyless = command.pointee.spread else { return }
            let reach = command.pointee.reach
            if reach != .anyNode, reach != .select { ofThisNode = ofThisNode ?? command }
        }
        guard let name = ofThisNode?.pointee.fullName else { return slotRoute }
        switch slotRoute {
        case .nodeAsked, .refused: return slotRoute
        default:
            return .refused(
                .built(
                    "ERR While copies is set, a transaction with keys cannot contain '\(name)', which acts on one node")
            )
        }
    }

    private static func ofKeys(_ command: Command.Reference, _ arguments: Arguments) -> SlotRoute {
        var slotRoute = SlotRoute.nodeAsked
        command.pointee.forEachKey(arguments) { index, _ in
            let slot = Slots.slot(of: arguments[index])
            let isShared = slot / Slots.perPartition == StoredCode.partition && Self.isShared(arguments[index])
            slotRoute = slotRoute.joined(with: isShared ? .shared(slot: slot) : .slot(slot))
        }
        return slotRoute
    }

    /// A pattern of SORT stays in one slot if its hash tag ends before the `*`.
    private static func ofPatterns(_ arguments: Arguments) -> SlotRoute {
        var slotRoute = SlotRoute.nodeAsked
        for index in 2..<max(arguments.count - 1, 2)
        where arguments.isWord(index, "by") || arguments.isWord(index, "get") {
            guard let star = arguments[index + 1].firstIndex(of: UInt8(ascii: "*")) else { continue }
            let prefix = arguments[index + 1].slice(0, star)
            guard Slots.tag(of: prefix).count < prefix.count else { return .refused(.crossSlot) }
            slotRoute = slotRoute.joined(with: .slot(Slots.slot(of: prefix)))
        }
        return slotRoute
    }

    private func joined(with other: SlotRoute) -> SlotRoute {
        switch (self, other) {
        case (.refused, _), (_, .nodeAsked): self
        case (_, .refused), (.nodeAsked, _): other
        case (.slot(let own), .slot(let slot)) where own == slot: self
        case (.shared(let own), .slot(let slot)) where own == slot: self
        case (.slot(let own), .shared(let slot)) where own == slot: other
        case (.shared(let own), .shared(let slot)) where own == slot: self
        default: .refused(.crossSlot)
        }
    }
}

extension Invocation {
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

extension Node {
    /// The MOVED error that sends a cluster client to a node; nil if that has no address for this client.
    public func redirection(ofSlot slot: Int, to home: UInt8, for session: borrowing Session) -> CommandError? {
        let entrance = cluster.withLock {
            $0.peers.lazy.filter { $0.node == home }.compactMap(\.reachableEntrance).first
        }
        guard let entrance, case let port = session.isEncrypted ? entrance.tlsPort : entrance.port, port != 0 else {
            return nil
        }
        return .built("MOVED \(slot) \(entrance.host):\(port)")
    }
}
