/// The scheduler's deadlines and counters, against a model.
import A2Base
import Synchronization
import Testing

@testable import A2NodeParts
@testable import A2NodeState
@testable import A2Server
@testable import A2ServerParts

@Suite struct SchedulerTests {
    @Test("Deadlines pass in order, and an ended or replaced wait leaves nothing behind", arguments: 0..<UInt64(5))
    func deadlines(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let table = ConnectionTable()
        let counters = LoopCounters()
        let waits = WaitMeter(LoopStatistics(rowCount: 1), TickRate(nanosecondsPerTick: 1))
        let scheduler = Scheduler(counters, waits: waits)
        let connections = (1...UInt64(40)).map {
            UnsafeMutablePointer(
                allocating: ClientConnection(
                    descriptor: ClientConnection.noSocket, session: Session(id: $0, isAuthenticated: true), address: "",
                    localAddress: "", now: .zero))
        }
        for connection in connections { table.insert(connection) }
        var expected: [Int: MonotonicTime] = [:]
        for now in (0..<500).map(MonotonicTime.init(milliseconds:)) {
            scheduler.now = now
            let connection = connections[random.below(connections.count)]
            expected[connection.slot] = random.below(4) == 0 ? nil : now + Int64(random.below(60))
            if let until = expected[connection.slot] {
                scheduler.suspend(connection, for: .admission(.pause), until: until)
            } else {
                scheduler.remove(connection)
            }
            while let overdue = scheduler.takeOverdue() {
                #expect(expected.removeValue(forKey: overdue.slot) == now)
                scheduler.endSuspension(of: overdue)
            }
            let blockedCount = counters.blockedClients.load(ordering: .relaxed)
            #expect(blockedCount == expected.count)
            #expect(scheduler.nextDeadline == (expected.values.min() ?? .distantFuture))
            #expect(scheduler.slots(awaiting: .admissionChanged).sorted() == expected.keys.sorted())
        }
        for slot in connections.indices { table.remove(slot) }
    }
}
