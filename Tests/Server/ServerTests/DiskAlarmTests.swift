/// When a node warns of a filling disk.
import Testing

@testable import A2Server
@testable import A2ServerParts

@Suite struct DiskAlarmTests {
    private func changes(total: Int, needed: Int = 0, _ free: Int...) -> [DiskAlarm.Change?] {
        var alarm = DiskAlarm()
        return free.map { alarm.note(freeBytes: $0, totalBytes: total, neededBytes: needed) }
    }

    @Test("The alarm warns below a tenth, again at each halving, and recovers only well above the threshold")
    func course() {
        #expect(
            changes(total: 1000, 100, 99, 60, 48, 0, 0, 110, 125, 100, 99) == [
                nil, .fell, nil, .fell, .fell, nil, nil, .recovered, nil, .fell,
            ])
    }

    @Test("The next snapshot must fit, and a tenth of a huge disk is no emergency")
    func thresholds() {
        #expect(changes(total: 1000, needed: 400, 400, 399) == [nil, .fell])
        #expect(changes(total: 10 << 40, 17 << 30, 15 << 30) == [nil, .fell])
    }
}
