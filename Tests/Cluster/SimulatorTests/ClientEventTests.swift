/// Messages and invalidations that follow their data from a peer, and elements that never become data.
import A2Base
import A2CRDT
import A2Commands
import A2NodeState
import A2PeerWire
import A2RESP
import A2Replication
import Testing

@testable import A2Simulator

@Suite struct ClientEventTests {
    private let scenario = DirectedScenario.mesh(2)

    private func takeEvents(_ index: Int) -> [ClientEvent] {
        scenario.node(index).core.node.clientEvents.takeAll(for: 0)
    }

    @Test("An element that a waiting client takes at once is in no frame") func takenAtOnce() {
        #expect(scenario.call(0, ["BLPOP", "q", "0"]) == nil)
        scenario.call(0, ["RPUSH", "q", "job"])
        #expect(takeEvents(0).contains { if case .served = $0 { true } else { false } })
        #expect(scenario.node(0).core.sent.flatMap(\.keys).allSatisfy { $0.element.isEmpty })
    }

    #if DEBUG
        @Test("A message waits for a value that comes by repair", arguments: [true, false])
        func messageFollowsData(hasRule: Bool) {
            if !hasRule { scenario.node(1).stack.leaveOut(.messagesPassFrames) }
            #expect(scenario.run(0, "PUBLISH changes unheard") == .integer(0))
            scenario.node(1).core.node.listeners.channels.count(Topic(.channel, Array("changes".utf8)), 1, onLoop: 0)
            scenario.cluster.planTurn(1, in: 1)
            scenario.pass(200)
            scenario.runAndDropLargeFrame(0, "SET k \(String(repeating: "x", count: 100_000))")
            #expect(scenario.run(0, "PUBLISH changes k") == .integer(1))
            var messages: [[UInt8]] = []
            for _ in 0..<5000 where messages.isEmpty {
                scenario.pass(1)
                for case .message(let message) in takeEvents(1) { messages.append(message.payload) }
            }
            #expect(messages == [Array("k".utf8)])
            #expect(scenario.call(1, ["STRLEN", "k"]) == .integer(hasRule ? 100_000 : 0))
        }
    #endif

    @Test("A write in another region invalidates, as a frame and as a state", arguments: [1, 100_000])
    func invalidation(bytes: Int) {
        scenario.run(1, "CLIENT TRACKING ON")
        scenario.run(1, "MGET k other")
        scenario.runAndDropLargeFrame(0, "SET k \(String(repeating: "x", count: bytes))")
        scenario.pass(2000)
        let keys = takeEvents(1).compactMap { if case .invalidate(_, let key, _, _) = $0 { key } else { nil } }
        #expect(keys == [Array("k".utf8)])
    }
}
