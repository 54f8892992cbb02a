/// Remembers since when each condition has held, so that findings neither flicker nor lose their age.
import A2Base
import A2Health

public struct FindingHistory: Sendable {
    public enum Timing: Sendable {
        /// The finding is reported for exactly as long as the condition holds.
        case immediate
        /// The finding is reported only once the condition has held for this long, because it is normal for a moment.
        case after(seconds: Int64)
        /// The condition is a brief event, so the finding stays for this long to let an operator see it.
        case lingering(seconds: Int64)
    }

    private struct Entry {
        var finding: Finding
        let timing: Timing
        let firstSeen: MonotonicTime
        let lastSeen: MonotonicTime
    }

    private var entries: [Entry] = []
    /// The wall clock by which the entries are dated.
    private var clock = ClockLead.zero

    public init() {}

    /// Takes the conditions that hold now, and returns the findings.
    public mutating func update(
        _ observed: [(Finding, Timing)], now: MonotonicTime, unixMilliseconds: Int64
    ) -> [Finding] {
        if case let step = ClockLead(showing: UnixTime(milliseconds: unixMilliseconds), at: now) - clock,
            abs(step) >= Finding.skewMillisecondsMin
        {
            clock += step
            for index in entries.indices { entries[index].finding.shiftStart(byMilliseconds: step) }
        }
        var former = entries
        entries = observed.map { finding, timing in
            let index = former.firstIndex { $0.finding.code == finding.code && $0.finding.subject == finding.subject }
            let known = index.map { former.remove(at: $0) }
            var entry = Entry(
                finding: finding, timing: timing, firstSeen: known?.firstSeen ?? now,
                lastSeen: now)
            if let known { entry.finding.sinceUnixMilliseconds = known.finding.sinceUnixMilliseconds }
            return entry
        }
        entries += former.filter {
            if case .lingering(let seconds) = $0.timing { now - $0.lastSeen < seconds * 1000 } else { false }
        }
        let due = entries.filter {
            if case .after(let seconds) = $0.timing { now - $0.firstSeen >= seconds * 1000 } else { true }
        }
        return due.map(\.finding)
    }
}
