/// The system clocks. The pure modules never read a clock; they receive the time as an argument.
import A2Base
import A2CLinux
import Glibc
import Synchronization

public enum SystemClock {
    /// The storage of `clusterLead`, in which `.min` stands for nil.
    private static let clusterLeadMilliseconds = Atomic<Int64>(.min)

    /// The cluster's clock, which the peer thread of a node keeps up to date. Nil while the process has only the clock
    /// of its machine.
    public static var clusterLead: ClockLead? {
        get {
            if let simulated { return simulated.clusterLead }
            let milliseconds = clusterLeadMilliseconds.load(ordering: .relaxed)
            return milliseconds == .min ? nil : ClockLead(milliseconds: milliseconds)
        }
        set {
            if let simulated {
                simulated.clusterLead = newValue
            } else {
                clusterLeadMilliseconds.store(newValue?.milliseconds ?? .min, ordering: .relaxed)
            }
        }
    }

    /// The wall clock of the machine, without any correction. Only the cluster's clock needs it.
    @inline(__always)
    public static var machineTime: UnixTime { UnixTime(milliseconds: machineNanoseconds / 1_000_000) }

    @inline(__always)
    private static var machineNanoseconds: Int64 { simulated?.wallNanoseconds ?? a2_wall_nanoseconds() }

    /// Unix time: that of the machine, or of the cluster if that is later.
    public static var wallMilliseconds: Int64 { wallMilliseconds(after: monotonicTime) }

    /// `wallMilliseconds` for a caller that has just read the monotonic clock.
    @inline(__always)
    public static func wallMilliseconds(after monotonic: MonotonicTime) -> Int64 {
        let machine = machineTime
        return max(machine, clusterLead?.time(at: monotonic, preferring: machine) ?? machine).milliseconds
    }

    public static var wallMicroseconds: Int64 {
        let corrected = wallMilliseconds * 1000
        return max(corrected, machineNanoseconds / 1000)
    }

    /// The cluster's Unix time, even if the machine's is later. It dates the logs and the backups.
    public static var clusterMilliseconds: Int64 {
        let monotonic = monotonicTime
        let machine = machineTime
        return (clusterLead?.time(at: monotonic, preferring: machine) ?? machine).milliseconds
    }

    /// The date of RFC 5322, in UTC: "Thu, 01 Jan 1970 00:00:00 +0000".
    public static func mailDate(unixSeconds: Int) -> String {
        var seconds = unixSeconds
        var parts = tm()
        gmtime_r(&seconds, &parts)
        var text = [UInt8](repeating: 0, count: 64)
        let length = strftime(&text, text.count, "%a, %d %b %Y %T +0000", &parts)
        return String(decoding: text[..<length], as: UTF8.self)
    }

    /// Never goes back, counts from an arbitrary point.
    @inline(__always)
    public static var monotonicNanoseconds: Int64 { simulated?.monotonicNanoseconds ?? a2_monotonic_nanoseconds() }

    @inline(__always)
    public static var monotonicTime: MonotonicTime { MonotonicTime(milliseconds: monotonicNanoseconds / 1_000_000) }

    /// A monotonic clock that NTP does not adjust. It drifts a little all the time, whereas the other one
    /// runs a twelfth faster or slower while a clock is slewed. The two count from different points.
    @inline(__always)
    public static var rawMilliseconds: Int64 { (simulated?.rawNanoseconds ?? a2_raw_nanoseconds()) / 1_000_000 }

    public static var rawTime: RawTime { RawTime(milliseconds: rawMilliseconds) }

    /// A counter for timing single commands; see `TickScale`. On x86-64 it is the processor's, at a third of the cost
    /// of a clock. Elsewhere it is the monotonic clock.
    @inline(__always)
    public static var ticks: UInt64 { simulated.map { UInt64($0.monotonicNanoseconds) } ?? a2_ticks() }
}

/// The duration of a tick, measured once and copied to each thread that needs it.
public struct TickScale: Sendable {
    /// Nanoseconds per tick as a fixed-point number with 32 fraction bits.
    private let nanosecondsPerTick: UInt64

    /// Calibrates by spinning for `milliseconds`; 5 ms gives an error below 0.01%.
    public init(measuringForMilliseconds milliseconds: Int64 = 5) {
        self.init(
            measuringForMilliseconds: milliseconds, clock: { SystemClock.monotonicNanoseconds },
            counter: { SystemClock.ticks })
    }

    public init(measuringForMilliseconds milliseconds: Int64, clock: () -> Int64, counter: () -> UInt64) {
        let first = Self.readTogether(clock: clock, counter: counter)
        while clock() - first.nanoseconds < milliseconds * 1_000_000 {}
        let last = Self.readTogether(clock: clock, counter: counter)
        let ratio = Double(last.nanoseconds - first.nanoseconds) / Double(max(last.ticks &- first.ticks, 1))
        nanosecondsPerTick = UInt64((ratio * 4_294_967_296).rounded())
    }

    /// The thread can lose its core between two readings, and every later duration would then be wrong by a large
    /// factor. So the clock is read on both sides of the counter, and the closest of several attempts counts.
    private static func readTogether(clock: () -> Int64, counter: () -> UInt64) -> (nanoseconds: Int64, ticks: UInt64) {
        var closest = (nanoseconds: Int64(0), ticks: UInt64(0))
        var closestGapNanoseconds = Int64.max
        for _ in 0..<8 {
            let before = clock()
            let ticks = counter()
            let gapNanoseconds = clock() - before
            guard gapNanoseconds < closestGapNanoseconds else { continue }
            closestGapNanoseconds = gapNanoseconds
            closest = (before + gapNanoseconds / 2, ticks)
        }
        return closest
    }

    @inline(__always)
    public func nanoseconds(_ ticks: UInt64) -> UInt64 {
        let product = ticks.multipliedFullWidth(by: nanosecondsPerTick)
        return product.high << 32 | product.low >> 32
    }

    @inline(__always)
    public func microseconds(_ ticks: UInt64) -> UInt64 { nanoseconds(ticks) / 1000 }
}
