/// The system clocks. Lower layers never read a clock; they receive the time as an argument.
import A2CLinux
import Glibc

public enum SystemClock {
    /// Unix time.
    @inline(__always)
    public static var wallMilliseconds: Int64 { wallNanoseconds / 1_000_000 }

    @inline(__always)
    public static var wallMicroseconds: Int64 { wallNanoseconds / 1_000 }

    @inline(__always)
    private static var wallNanoseconds: Int64 { simulated?.wallNanoseconds ?? a2_wall_nanoseconds() }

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
    public static var monotonicMilliseconds: Int64 { monotonicNanoseconds / 1_000_000 }

    /// The processor's counter: a third of the cost of a clock, for timing single commands. See `TickScale`.
    @inline(__always)
    public static var ticks: UInt64 { simulated.map { UInt64($0.monotonicNanoseconds) } ?? a2_ticks() }
}

/// The duration of a tick, measured once and copied to each thread that needs it.
public struct TickScale: Sendable {
    /// Nanoseconds per tick as a fixed-point number with 32 fraction bits.
    private let nanosecondsPerTick: UInt64

    /// Calibrates by spinning for `milliseconds`; 5 ms gives an error below 0.01%.
    public init(measuringForMilliseconds milliseconds: Int64 = 5) {
        let firstTime = SystemClock.monotonicNanoseconds
        let firstTick = SystemClock.ticks
        var lastTime = firstTime
        while lastTime - firstTime < milliseconds * 1_000_000 { lastTime = SystemClock.monotonicNanoseconds }
        let ticks = max(SystemClock.ticks - firstTick, 1)
        nanosecondsPerTick = UInt64((Double(lastTime - firstTime) / Double(ticks) * 4_294_967_296).rounded())
    }

    @inline(__always)
    public func nanoseconds(_ ticks: UInt64) -> UInt64 {
        let product = ticks.multipliedFullWidth(by: nanosecondsPerTick)
        return product.high << 32 | product.low >> 32
    }

    @inline(__always)
    public func microseconds(_ ticks: UInt64) -> UInt64 { nanoseconds(ticks) / 1000 }
}
