/// The work that a server's loop does for clients that wait and listen, on a node of a scenario.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP

@testable import A2Simulator

final class SimulatedLoop {
    private let scenario: Scenario
    private let index: Int
    private let scratchClient = ScratchClient()
    /// By client.
    var replies: [UInt64: ReplyValue] = [:]
    var messages: [String] = []
    var invalidated: [String] = []

    init(_ scenario: Scenario, _ index: Int) {
        self.scenario = scenario
        self.index = index
    }

    var core: SimNode { scenario.node(index).core }

    /// The reply comes to `replies`, at once or in a later turn.
    func send(_ words: [String], as client: UInt64) {
        act {
            scratchClient.session.pointee.place = ClientAddress(loop: 0, slot: 0, client: client)
            Transaction(words: words.map { Array($0.utf8) }).forEach {
                _ = core.executor.dispatch($0, $1, reply: scratchClient.reply, session: scratchClient.session)
            }
            replies[client] = parse(scratchClient.reply.pointee.takeAll())
        }
    }

    @discardableResult
    func call(_ words: String...) -> ReplyValue {
        send(words, as: 0)
        return replies.removeValue(forKey: 0) ?? .null
    }

    func subscribe(_ channel: String) {
        act { core.node.listeners.channels.count(Topic(.channel, Array(channel.utf8)), 1, onLoop: 0) }
    }

    func tick(_ key: String) { act { _ = core.executor.maintain(Slots.partition(key), bucketsMax: 1) } }

    func deliverClientEvents() {
        while core.node.clientEvents.hasEvents(for: 0) {
            act { for event in core.node.clientEvents.takeAll(for: 0) { read(event) } }
        }
    }

    private func read(_ event: ClientEvent) {
        switch event {
        case .served(let waiter, let reply):
            core.executor.dequeue(waiter)
            replies[waiter.client.client] = parse(reply)
        case .look(let key, let partitions):
            if core.node.shutGate == nil { core.executor.look(at: key, with: partitions) }
        case .message(let message): messages.append(String(decoding: message.payload, as: UTF8.self))
        case .invalidate(_, let key, _, _): invalidated.append(String(decoding: key, as: UTF8.self))
        case .invalidateAll, .redirected: break
        }
    }

    private func act(_ body: () -> Void) {
        core.setClock(scenario.cluster.moment(index).unixMilliseconds)
        core.steadyMilliseconds = scenario.cluster.moment(index).monotonicMilliseconds
        body()
        core.drainBacklog()
        scenario.cluster.readOwnFrames(index, scenario.node(index))
        scenario.cluster.planTurn(index, in: 1)
    }

    private func parse(_ bytes: [UInt8]) -> ReplyValue? {
        var buffer = ByteBuffer()
        var parser = ReplyParser()
        buffer.append(bytes)
        if case .reply(let value) = parser.next(&buffer) { return value }
        return nil
    }
}

extension ReplyValue {
    /// All texts and numbers in it, in their order.
    var leaves: [String] {
        switch self {
        case .bulk(let bytes), .simple(let bytes), .error(let bytes): [String(decoding: bytes, as: UTF8.self)]
        case .integer(let number): ["\(number)"]
        case .array(let elements): elements.flatMap(\.leaves)
        default: []
        }
    }
}
