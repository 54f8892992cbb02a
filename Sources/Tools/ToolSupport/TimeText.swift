/// Times as the tools print them, ISO 8601 in UTC, and as operators type them.

import A2Base
import A2Options

public enum TimeText {
    public static func utc(_ milliseconds: Int64) -> String { String(unixMilliseconds: milliseconds) }

    /// The time, and roughly how long ago it was.
    public static func utc(_ milliseconds: Int64, now: Int64) -> String {
        let seconds = max(now - milliseconds, 0) / 1000
        let age = seconds < 120 ? "\(seconds) s" : seconds < 7200 ? "\(seconds / 60) min" : "\(seconds / 3600) h"
        return "\(utc(milliseconds)), \(age) ago"
    }

    // MARK: reading

    private static let dayMilliseconds: Int64 = 86_400_000

    /// The value of a flag, or else of the operand TIME, as Unix milliseconds, not later than `now`.
    public static func past(_ text: String, flag: String?, now: Int64) throws(UsageError) -> Int64 {
        let name = flag.map { "--" + $0 } ?? "TIME"
        guard let time = Int64(text) ?? age(text).map({ now - $0 }) ?? clock(text, now: now) else {
            // A guessed time zone could be hours off and still look right.
            if clock(text + "Z", now: now) != nil {
                throw UsageError(
                    "\(name) \(text) needs a time zone, as \(text)Z for UTC or \(text)+01:00; now is \(utc(now))")
            }
            throw UsageError(
                "\(name) must be a time such as 10m (ago), 02:14Z, \(utc(now)) or Unix milliseconds, not '\(text)'")
        }
        if Int64(text) != nil, time < Stamp.epochMilliseconds {
            throw UsageError(
                "\(name) \(text): a number is Unix milliseconds, as \(now); an age needs its unit, as 10m")
        }
        guard time <= now else { throw UsageError("\(name) \(text) is in the future; now is \(utc(now))") }
        return time
    }

    private static func age(_ text: String) -> Int64? {
        let units: [Character: Int64] = ["s": 1000, "m": 60_000, "h": 3_600_000, "d": dayMilliseconds]
        guard let unit = text.last.flatMap({ units[$0] }), let count = UInt32(text.dropLast()) else { return nil }
        return Int64(count) * unit
    }

    /// [DATE T] TIME ZONE. Without a date, the most recent such time.
    private static func clock(_ text: String, now: Int64) -> Int64? {
        let parts = text.split(maxSplits: 1) { $0 == "T" || $0 == " " }
        guard let last = parts.last, let mark = last.firstIndex(where: "Z+-".contains),
            let local = timeOfDay(last[..<mark]),
            let offset = last[mark] == "Z" ? (last[mark...] == "Z" ? 0 : nil) : timeOfDay(last[mark...].dropFirst())
        else { return nil }
        let time = last[mark] == "-" ? local + offset : local - offset
        return parts.count == 2 ? midnight(parts[0]).map { $0 + time } : now - (now - time) % dayMilliseconds
    }

    /// HH:MM[:SS[.fraction]] in milliseconds.
    private static func timeOfDay(_ text: Substring) -> Int64? {
        let parts = text.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false)
        let fraction = parts.count == 2 ? parts[1] : "0"
        guard let fields = numbers(parts[0], between: ":"), (parts.count + 1...3).contains(fields.count),
            fields[0] < 24,
            fields.allSatisfy({ $0 < 60 }), fraction.allSatisfy(\.isNumber),
            let rest = Int64((fraction + "000").prefix(3))
        else { return nil }
        return (fields + [0]).prefix(3).reduce(0) { $0 * 60 + $1 } * 1000 + rest
    }

    private static func midnight(_ date: Substring) -> Int64? {
        guard let fields = numbers(date, between: "-"), fields.count == 3 else { return nil }
        let year = fields[0] - (fields[1] <= 2 ? 1 : 0)
        let month = (fields[1] + 9) % 12
        let leapDays = year / 4 - year / 100 + year / 400
        let dayOfYear = (153 * month + 2) / 5 + fields[2] - 1
        let time = (year * 365 + leapDays + dayOfYear - 719_468) * dayMilliseconds
        // An invalid date such as February 31 does not round-trip.
        return utc(time).hasPrefix(date + "T") ? time : nil
    }

    private static func numbers(_ text: Substring, between separator: Character) -> [Int64]? {
        let parts = text.split(separator: separator, omittingEmptySubsequences: false)
        let numbers = parts.compactMap { UInt16($0) }.map { Int64($0) }
        return numbers.count == parts.count ? numbers : nil
    }
}
