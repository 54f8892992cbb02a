/// When a node warns of a slow disk, and how its clock lease adapts to one.
import A2Base
import Testing

@testable import A2Server
@testable import A2ServerParts

@Suite struct SlowDiskTests {
    @Test("The alarm ignores short waits, and lasts through the pauses between long ones")
    func alarm() {
        var alarm = SlowDiskAlarm()
        let heldSeconds: Set<Int64> = [0, 1, 3, 4, 5, 10, 11, 12]
        var changes: [Int64: SlowDiskAlarm.Change] = [:]
        for second: Int64 in 0..<60 {
            changes[second] = alarm.note(
                areWritesHeld: heldSeconds.contains(second), now: MonotonicTime(milliseconds: second * 1000))
        }
        #expect(changes == [5: .slowed, 27: .recovered])
    }

    @Test("The lease grows only when renewals stay slow, up to a limit, and shrinks at once")
    func leaseLength() {
        var length = LeaseLength()
        let renewals: [Int64] = [5, 9000, 5, 3200, 3200, 60_000, 60_000, 5]
        let lengths = renewals.map { took in
            length.noteRenewal(tookMilliseconds: took)
            return length.milliseconds
        }
        #expect(lengths == [3000, 3000, 3000, 3000, 9600, 9600, 20_000, 3000])
    }
}
