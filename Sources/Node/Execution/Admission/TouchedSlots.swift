/// The slots of spread data that commands use, as `Router` collects them.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

struct TouchedSlots {
    /// The single destination at which all added commands can run together, or a refusal if there is none.
    private(set) var joined = Destination.thisNode
    private var commandOfOneNode: Command.Reference?

    mutating func add(_ command: Command.Reference, _ arguments: Arguments) {
        switch command.pointee.spread {
        case .keyless:
            let reach = command.pointee.reach
            if reach != .anyNode, reach != .select { commandOfOneNode = commandOfOneNode ?? command }
        case .keys, .copy, .split: addKeys(command, arguments)
        case .sort:
            addKeys(command, arguments)
            // A pattern stays in one slot if its hash tag ends before the `*`.
            arguments.forEachSortPrefix {
                join(Slots.tag(of: $0).count < $0.count ? .slot(Slots.slot(of: $0)) : .refused(.crossSlot))
            }
        case .quota:
            command.pointee.forEachKey(arguments) { index, _ in
                let slot = Slots.slot(of: arguments[index])
                join(slot / Slots.perPartition == StoredCode.partition ? .shared(slot: slot) : .slot(slot))
            }
        case .everyHome, .scan, .clusterScan, .slotScan, .wait, .token:
            let text =
                "ERR '\(command.pointee.fullName)' needs several nodes while copies is set, so it cannot run in a "
                + "transaction or a script: send it by itself"
            join(.refused(.built(text)))
        }
    }

    private mutating func addKeys(_ command: Command.Reference, _ arguments: Arguments) {
        command.pointee.forEachKey(arguments) { index, _ in join(.ofSpreadKey(arguments[index])) }
    }

    mutating func join(_ other: Destination) {
        switch (joined, other) {
        case (.refused, _): break
        case (_, .refused), (.thisNode, _): joined = other
        case (.slot(let own), .shared(let slot)) where own == slot: joined = other
        case (.slot(let own), .slot(let slot)), (.shared(let own), .slot(let slot)),
            (.shared(let own), .shared(let slot)):
            if own != slot { joined = .refused(.crossSlot) }
        default: joined = .refused(.crossSlot)
        }
    }

    var destinationOfTransaction: Destination {
        switch (joined, commandOfOneNode?.pointee.fullName) {
        case (.slot, let name?), (.shared, let name?):
            .refused(
                .built(
                    "ERR While copies is set, a transaction with keys cannot contain '\(name)', which acts on one "
                        + "node: send it outside the transaction"))
        default: joined
        }
    }

    /// The destination of a single command that was added. Outside a transaction it may run on several nodes.
    func destination(ofSingle command: Command.Reference, _ arguments: Arguments) -> Destination {
        func scan(from partition: Int?) -> Destination { partition.map { .scan(partition: $0) } ?? .thisNode }
        switch command.pointee.spread {
        case .split(let merge, let step):
            // A key without its value. The handler would reject it too, but only after a quorum that this node may lack.
            guard (arguments.count - 1) % step == 0 else { return .refused(.wrongArity(command.pointee.fullName)) }
            guard case .refused = joined else { return joined }
            return .parts(KeySplit(merge: merge, step: step, keyspaces: nil, isSpread: true))
        case .everyHome(let merge): return .everyHome(merge)
        case .scan: return scan(from: ScanCursor.partition(ofScan: arguments))
        case .clusterScan: return scan(from: ScanCursor.partition(ofClusterScan: arguments))
        case .slotScan: return scan(from: (try? arguments.slot(2)).map { $0 / Slots.perPartition })
        case .wait: return .writtenHomes
        case .token: return .token
        case .keys, .quota, .sort, .copy, .keyless: return joined
        }
    }
}
