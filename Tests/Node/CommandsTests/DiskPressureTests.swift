/// A filling disk causes snapshots that free it, and a full one still admits removals.
import A2Backlog
import A2Base
import A2NodeState
import A2Options
import Testing

@Suite struct DiskPressureTests {
    /// All sizes are in MB. A segment of the log has 32 MB.
    private struct Disk {
        var schedule = SnapshotSchedule()
        var report = PersistenceReport()

        mutating func decide(snapshot: Int, log: Int, data: Int, free: Int) -> [Bool] {
            report.snapshotBytes = snapshot << 20
            report.segmentCount = 1 + log / 32
            report.diskSpace = DiskSpace(freeBytes: free << 20, totalBytes: 1 << 40, isLow: false)
            let decision = schedule.decide(
                report, logEnd: UInt64(log << 20), dataBytes: data << 20, settings: Settings(),
                now: MonotonicTime(milliseconds: 1000))
            return [decision.isDiskPressed, decision.isSnapshotDue]
        }
    }

    @Test("Pressure brings a snapshot forward, if that fits and frees something") func pressure() {
        var disk = Disk()
        #expect(disk.decide(snapshot: 400, log: 300, data: 400, free: 9000) == [false, false])
        #expect(disk.decide(snapshot: 400, log: 401, data: 400, free: 9000) == [false, true])
        #expect(disk.decide(snapshot: 400, log: 300, data: 400, free: 550) == [true, true])
        #expect(disk.decide(snapshot: 400, log: 10, data: 400, free: 550) == [true, false])
        #expect(disk.decide(snapshot: 400, log: 300, data: 400, free: 20) == [true, false])
        disk.report.snapshotCount = 2
        #expect(disk.decide(snapshot: 400, log: 300, data: 400, free: 550) == [true, false])
    }

    @Test("Overwrites of small keys bring a snapshot forward while it still fits") func overwrites() {
        var disk = Disk()
        #expect(disk.decide(snapshot: 1000, log: 500, data: 2000, free: 1300) == [true, true])
    }

    @Test("After a failure, the next snapshot waits unless most data is deleted") func retry() {
        var disk = Disk()
        disk.report.lastSaveFailed = true
        #expect(disk.decide(snapshot: 400, log: 300, data: 400, free: 300) == [true, false])
        #expect(disk.decide(snapshot: 400, log: 300, data: 1, free: 20) == [true, true])
    }

    @Test("A full disk admits removals while the log has space and a lease, and no other gate is shut") func removals()
    {
        let log = LogBuffer()
        let harness = NodeHarness(log: log)
        _ = harness("MSET", "a", "1", "b", "1")
        harness.node[gate: .disk] = WriteGate("MISCONF disk")
        #expect(harness("SET", "a", "2") == "-MISCONF disk")
        #expect(harness("DELETE", "absent") == ":0")
        #expect(harness("DEL", "a") == ":1" && harness("FLUSHALL") == "+OK" && harness("DBSIZE") == ":0")
        harness.node[gate: .following] = WriteGate("READONLY")
        #expect(harness("DEL", "a") == "-READONLY")
        harness.node[gate: .following] = nil
        log.leaseMilliseconds = harness.nowMilliseconds
        #expect(harness("DEL", "a") == "-MISCONF disk")
        log.leaseMilliseconds = .max
        log.noteReserved(bytes: 6 << 20, after: 0, besideBytes: 0)
        #expect(harness("DEL", "a") == "-MISCONF disk" && harness("FLUSHALL") == "+OK")
        log.noteReserved(bytes: 0, after: 0, besideBytes: 0)
        #expect(harness("DEL", "a") == "-MISCONF disk")
    }
}
