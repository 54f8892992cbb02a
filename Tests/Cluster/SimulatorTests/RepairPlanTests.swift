/// The requests and the held frames of a node that catches up.
import A2Base
import A2PeerWire
import Testing

@testable import A2Replication

@Suite struct RepairPlanTests {
    private static func need(_ partition: Int, _ link: Int, _ wanted: [Stamp] = [], due: Int64 = 0) -> RepairPlan.Need {
        RepairPlan.Need(
            partition: partition, link: link, wanted: VersionVector(wanted), isOfOrigin: true,
            due: MonotonicTime(milliseconds: due))
    }

    private static func stamp(_ tick: UInt64, _ node: UInt8 = 2) -> Stamp {
        Stamp(tick: tick, replica: Replica(node: node))
    }

    @Test("A gap of unknown size is not filled by what a peer is known to have had")
    func unknownNeeds() {
        for isFirst in [true, false] {
            var plan = RepairPlan()
            plan.insert(Self.need(3, 1, isFirst ? [] : [Self.stamp(9)]))
            plan.insert(Self.need(3, 1, isFirst ? [Self.stamp(9)] : []))
            let taken = plan.takeDue(
                now: MonotonicTime(milliseconds: 1), isOpen: { _ in true }, isCovered: { _ in true },
                isAhead: { _ in false },
                isComing: { _ in false })
            #expect(taken.count == 1)
        }
    }

    @Test("One state of a partition at a time, a few of a link, and what has come by itself is not asked for")
    func requests() {
        var plan = RepairPlan()
        for partition in 0..<20 {
            for link in 1...2 { plan.insert(Self.need(partition, link, [Self.stamp(UInt64(partition + 1))])) }
        }
        plan.insert(Self.need(30, 1, due: 50))
        func take(_ now: MonotonicTime) -> [(need: RepairPlan.Need, request: UInt64)] {
            plan.takeDue(
                now: now, isOpen: { _ in true }, isCovered: { $0.partition < 5 }, isAhead: { _ in false },
                isComing: { $0.partition == 19 && now < MonotonicTime(milliseconds: 1000) })
        }
        let first = take(MonotonicTime(milliseconds: 1))
        #expect(first.count { $0.need.link == 1 } == 4 && first.count { $0.need.link == 2 } == 4)
        #expect(Set(first.map(\.need.partition)).count == 8 && first.allSatisfy { $0.need.partition >= 5 })
        #expect(take(MonotonicTime(milliseconds: 1)).isEmpty)
        #expect(first.allSatisfy { $0.need.partition != 19 })
        #expect(plan.nextDue(after: MonotonicTime(milliseconds: 1)) == MonotonicTime(milliseconds: 50))
        plan.finish(request: first[0].request, link: 1)
        #expect(take(MonotonicTime(milliseconds: 1)).count == 1)
        plan.removeAll(link: 1)
        #expect(!plan.isNeeded(link: 1, ofOrigin: false) && plan.isNeeded(link: 2, ofOrigin: true))
    }

    @Test("Held frames go in order of stamp, each once, and only the first of an origin is looked at")
    func heldFrames() {
        func header(_ stamp: Stamp, _ partition: Int) -> FrameHeader {
            FrameHeader(partition: partition, stamp: stamp, prev: .zero, cut: .zero)
        }
        var held = HeldFrames()
        func insert(_ bytes: ByteView, _ header: FrameHeader) -> Bool {
            held.insert(bytes, header, bytesMax: 2000, awaitsState: false)
        }
        for tick in [7, 5, 6, 5, 7] as [UInt64] {
            #expect([UInt8(tick)].withView { insert($0, header(Self.stamp(tick), 1)) })
        }
        #expect([UInt8(9)].withView { insert($0, header(Self.stamp(9, 3), 1)) })
        #expect(
            held.count(origin: Replica(node: 2)) == 3
                && held.byteCount == 4 * (1 + HeldFrames.overheadBytes))
        var looks: [UInt8] = []
        held.retry(partition: 1) { bytes in
            looks.append(bytes[0])
            return false
        }
        #expect(Set(looks) == [5, 9] && looks.count == 2)
        looks = []
        held.retry(partition: 1) { bytes in
            looks.append(bytes[0])
            return bytes[0] < 7
        }
        #expect(looks.filter { $0 < 9 } == [5, 6, 7, 7])
        #expect(held.heads(partition: 1).count == 2 && held.occupied == [1])
        held.retry(partition: 1) { _ in true }
        #expect(held.isEmpty && held.isEmpty(partition: 1))
        for tick in [3, 4] as [UInt64] {
            for node in [2, 3] as [UInt8] {
                for partition in [1, 5] {
                    #expect([UInt8(tick)].withView { insert($0, header(Self.stamp(tick, node), partition)) })
                }
            }
        }
        held.removeAll(origin: Replica(node: 2))
        #expect(
            held.count(origin: Replica(node: 2)) == 0
                && held.byteCount == 4 * (1 + HeldFrames.overheadBytes))
        #expect(held.heads(partition: 5).map(\.origin) == [Replica(node: 3)])
        for partition in [1, 5] { held.retry(partition: partition) { _ in true } }
        #expect(held.isEmpty)
        let tooMuch = [UInt8](repeating: 0, count: 1001)
        #expect(!tooMuch.withView { insert($0, header(Self.stamp(1), 0)) } && held.occupied.isEmpty)
        #expect(tooMuch.withView { held.insert($0, header(Self.stamp(1), 1), bytesMax: 2000, awaitsState: true) })
    }
}
