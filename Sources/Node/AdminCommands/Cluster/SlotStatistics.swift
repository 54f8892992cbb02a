/// CLUSTER SLOT-STATS. Each node reports only its share of the slots, so that clients can add up the nodes' replies.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

@Sendable
func slotStatistics(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    let number = call.node.id
    let own = SlotMap(call.node, for: call.session).homes.filter { $0.number == number }.flatMap(\.slots).joined()
    if arguments.isWord(2, "slotsrange"), arguments.count == 5 {
        let first = try arguments.slot(3)
        let last = try arguments.slot(4)
        guard first <= last else {
            throw .built("ERR Start slot number \(first) is greater than end slot number \(last)")
        }
        call.effect = .walk(SlotCountWalk(own.filter { first...last ~= $0 }, database: call.session.database))
        return
    }
    guard arguments.isWord(2, "orderby") else { throw .badSubcommand(call) }
    guard arguments.isWord(3, "key-count") else { throw .fixed("ERR Unrecognized sort metric for ORDERBY.") }
    var limit = Int?.none
    var isDescending = Bool?.none
    var index = 4
    while index < arguments.count {
        let isLimit = arguments.isWord(index, "limit") && index + 1 < arguments.count
        guard isLimit || arguments.isWord(index, "asc") || arguments.isWord(index, "desc") else { throw .syntax }
        guard isLimit ? limit == nil : isDescending == nil else {
            throw .fixed("ERR Multiple filters of the same type are disallowed.")
        }
        if isLimit {
            guard let count = arguments[index + 1].canonicalInteger, 1...Int64(Slots.count) ~= count else {
                throw .fixed("ERR Limit has to lie in between 1 and 16384 (maximum number of slots).")
            }
            limit = Int(count)
        } else {
            isDescending = arguments.isWord(index, "desc")
        }
        index += isLimit ? 2 : 1
    }
    let walk = SlotCountWalk(Array(own), database: call.session.database)
    walk.order = (limit ?? 16, isDescending ?? true)
    call.effect = .walk(walk)
}

private final class SlotCountWalk: Walk {
    /// The ORDERBY option, which sorts by key count. Nil reports all requested slots in ascending order.
    var order: (limit: Int, isDescending: Bool)?
    private let slots: [Int]
    private let database: Int
    private var counts = [Int](repeating: 0, count: Slots.count)
    private var remaining: [Int]
    private var position: UInt64 = 0

    init(_ slots: [Int], database: Int) {
        self.slots = slots
        self.database = database
        remaining = Set(slots.map { $0 / Slots.perPartition }).sorted()
        super.init()
        partition = remaining.popLast()
    }

    override func visit(_ visit: inout PartitionVisit) {
        for _ in 0..<visit.bucketsMax {
            let next = visit.visitKeys(database, from: position) { counts[Slots.slot(of: $0.name)] += 1 }
            position = next ?? 0
            if next == nil {
                partition = remaining.popLast()
                return
            }
        }
    }

    override func finish(_ call: inout Invocation) {
        var shown = slots
        if let (limit, isDescending) = order {
            let sign = isDescending ? -1 : 1
            shown = Array(slots.sorted { (sign * counts[$0], $0) < (sign * counts[$1], $1) }.prefix(limit))
        }
        call.reply.array(shown.count)
        for slot in shown {
            call.reply.array(2)
            call.reply.integer(slot)
            call.reply.map(1)
            call.reply.bulk("key-count")
            call.reply.integer(counts[slot])
        }
    }
}
