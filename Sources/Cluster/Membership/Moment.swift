/// A point in time, passed in by the host: this module never reads a clock.
///
/// Unix time may jump in either direction, so intervals are measured only on the monotonic clocks.
import A2Base

public struct Moment: Equatable, Sendable {
    /// The wall clock of the machine, which only `ClusterClock` judges.
    public let machine: UnixTime
    /// The cluster's time, as last judged.
    public let cluster: UnixTime
    public let monotonic: MonotonicTime
    public let raw: RawTime

    public init(machine: UnixTime, monotonic: MonotonicTime, raw: RawTime, clusterLead: ClockLead?) {
        self.machine = machine
        cluster = clusterLead?.time(at: monotonic, preferring: machine) ?? machine
        self.monotonic = monotonic
        self.raw = raw
    }

    /// A moment without a correction. Only quotas and the time of strong keyspaces need the raw time.
    public init(unixMilliseconds: Int64, monotonicMilliseconds: Int64, rawMilliseconds: Int64? = nil) {
        self.init(
            machine: UnixTime(milliseconds: unixMilliseconds),
            monotonic: MonotonicTime(milliseconds: monotonicMilliseconds),
            raw: RawTime(milliseconds: rawMilliseconds ?? monotonicMilliseconds), clusterLead: nil)
    }

    /// The time of stamps and of the TTLs of CRDT keys; see `SystemClock.wallMilliseconds`.
    public var unix: UnixTime { max(machine, cluster) }

    public var unixMilliseconds: Int64 { unix.milliseconds }
    public var rawMilliseconds: Int64 { raw.milliseconds }
}
