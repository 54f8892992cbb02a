/// Reads the clocks for the pure modules.
import A2Base
import A2Membership
import A2OS

extension Moment {
    public static var now: Moment {
        // The monotonic clock comes first, so that a delay between the readings does not make the wall clock look slow.
        let monotonic = SystemClock.monotonicTime
        return Moment(
            machine: SystemClock.machineTime, monotonic: monotonic,
            raw: SystemClock.rawTime, clusterLead: SystemClock.clusterLead)
    }
}
