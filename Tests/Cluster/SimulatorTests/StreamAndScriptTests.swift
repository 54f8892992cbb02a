/// Streams, groups, scripts and libraries on simulated clusters.
import A2Base
import A2CRDT
import A2RESP
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite struct StreamAndScriptTests {
    @Test("The table of conflicts holds", arguments: [2, 3]) func conflicts(nodes: Int) {
        let scenario = DirectedScenario.mesh(nodes)
        let failures = GroupOrLibraryConflict.failures(nodes: nodes) { node, command in
            scenario.pass(1)
            return scenario.call(node, command)?.leaves ?? []
        } setLinks: { areUp in
            for other in 1..<nodes { if areUp { scenario.join(0, other) } else { scenario.part(0, other) } }
            if areUp { scenario.pass(1500) }
        }
        #expect(failures + scenario.rest() == [])
    }

    /// The simulated node rolls back every tenth draft, and stops the test if state, digest or memory differ from
    /// before.
    @Test("Scripts over all types can be rolled back, and their regions converge") func undo() {
        let scenario = DirectedScenario.mesh(2)
        let calls = [
            "'incr',k", "'rpush',k,'a'", "'lpop',k", "'hset',k,'f',1", "'del',k", "'rename',k,'{t}0'", "'zadd',k,1,'m'",
            "'xadd',k,'maxlen',3,'*','f','v'", "'xadd',k,'*','f','v'", "'xgroup','create',k,'g',0,'mkstream'",
            "'xreadgroup','group','g','c','count',2,'streams',k,'>'", "'xautoclaim',k,'g','d',0,0",
            "'xtrim',k,'maxlen',0",
            "'xgroup','delconsumer',k,'g','c'", "'xgroup','destroy',k,'g'",
            "'restore','{t}1',0,redis.call('dump',k),'replace'",
        ]
        var random = SeededRandom(seed: 5)
        for _ in 0..<600 {
            let body = (0...random.below(5)).map { _ in "redis.pcall(\(calls[random.below(calls.count)]))" }
            let reply = scenario.call(
                random.below(2),
                ["EVAL", "local k = KEYS[1] " + body.joined(separator: " "), "1", "{t}\(random.below(4))"])
            #expect(reply == .null)
            scenario.pass(Int64(random.below(4)))
        }
        #expect(scenario.rest() == [])
        for key in 0..<4 { #expect(scenario.shown("{t}\(key)").count == 1) }
    }

    @Test("An ordered reader waits for a region that may still add an earlier entry") func ordered() {
        let scenario = DirectedScenario.mesh(2)
        scenario.part(0, 1)
        scenario.run(1, "XADD s * f early")
        scenario.run(0, "XADD s * f late", later: 50)
        #expect(scenario.run(0, "XREAD STREAMS s 0").leaves.last == "late")
        #expect(scenario.run(0, "XREAD ORDERED STREAMS s 0", later: 200) == .nullArray)
        scenario.join(0, 1)
        #expect(
            scenario.run(0, "XREAD ORDERED STREAMS s 0", later: 1500).leaves.filter { ["early", "late"].contains($0) }
                == ["early", "late"])
    }

    @Test("A group that is made again owes nothing to a region that still read the old one") func madeAgain() {
        let scenario = DirectedScenario.mesh(2)
        for line in ["XADD s 1 f v", "XGROUP CREATE s g 0"] { scenario.run(0, line) }
        scenario.pass(200)
        scenario.part(0, 1)
        for line in ["XGROUP DESTROY s g", "XGROUP CREATE s g 0"] { scenario.run(0, line) }
        #expect(scenario.run(1, "XREADGROUP GROUP g c STREAMS s >").leaves.last == "v")
        scenario.join(0, 1)
        #expect(scenario.run(0, "XINFO GROUPS s", later: 1500).leaves.suffix(2) == ["lag", "1"])
    }

    @Test("A pending entry that has not arrived is not taken for deleted") func deliveryAheadOfEntry() {
        let scenario = DirectedScenario.mesh(3)
        scenario.run(0, "XGROUP CREATE s g 0 MKSTREAM")
        scenario.pass(200)
        scenario.part(0, 2)
        scenario.run(0, "XADD s 1 f v")
        scenario.run(1, "XREADGROUP GROUP g c STREAMS s >", later: 60)
        #expect(scenario.run(2, "XAUTOCLAIM s g d 0 0", later: 60).leaves == ["0-0"])
        #expect(scenario.run(2, "XPENDING s g").leaves.first == "1")
    }

    @Test("Spans hold the ids that were put in, and their gaps all others") func spans() {
        var random = SeededRandom(seed: 3)
        for _ in 0..<100 {
            var spans = StreamSpans()
            var model = Set<UInt64>()
            for _ in 0..<12 {
                let low = UInt64(random.below(40))
                let lane = UInt16(random.below(3))
                let high = low + UInt64(random.below(8))
                spans.insert(StreamID(0, low)...StreamID(0, high), lane: lane)
                if lane == 1 { model.formUnion(low...high) }
            }
            let gaps = spans.gaps(lane: 1, above: .zero)
            #expect(Set((0..<50).filter { spans.contains(StreamID(0, $0), lane: 1) }) == model)
            #expect((1..<50).allSatisfy { id in gaps.contains { $0.contains(StreamID(0, id)) } != model.contains(id) })
        }
    }

    /// With a linear search for each span or lane, this test takes many minutes.
    @Test("Stream metadata of a forged size is read and merged quickly", arguments: [true, false])
    func forgedMetadata(isAscending: Bool) {
        let count: UInt64 = 200_000
        var progressBytes = ByteBuffer(capacity: 16)
        var ledgerBytes = ByteBuffer(capacity: 16)
        progressBytes.append(varint: 0)
        StreamLedger().encode(to: &ledgerBytes)
        for place in 1...count {
            let number = isAscending ? place : count + 1 - place
            for part in [0, number, 0, number, 0] { progressBytes.append(varint: part) }
            for part in [number % 50_000, number] { ledgerBytes.append(varint: part) }
        }
        let start = ContinuousClock.now
        var progress = GroupProgress(progressBytes.view)
        progress.formUnion(progress)
        var ledger = StreamLedger(ledgerBytes.view)
        ledger.formUnion(ledger)
        #expect(ContinuousClock.now - start < .seconds(20))
        #expect(progress.handedOut.contains(StreamID(count, 0), lane: 0))
        #expect(progress.handedOut.spans.count == count)
        #expect(ledger.numbers.count == 50_000 && ledger.number(of: 7) == 150_007)
    }
}
