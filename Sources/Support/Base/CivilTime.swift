/// A moment in the Gregorian calendar, in UTC. Internally a year begins in March, so a leap day is its last day.
public struct CivilTime {
    public let year: Int64
    /// `month` and `day` count from 1.
    public let month: Int64
    public let day: Int64
    public let secondOfDay: Int64
    private let unixDays: Int64

    private static var daysPerEra: Int64 { 146_097 }
    /// From 0000-03-01.
    private static var daysBefore1970: Int64 { 719_468 }

    public init(unixSeconds seconds: Int64) {
        unixDays = seconds >= 0 ? seconds / 86400 : (seconds - 86399) / 86400
        secondOfDay = seconds - unixDays * 86400
        let shifted = unixDays + Self.daysBefore1970
        let era = (shifted >= 0 ? shifted : shifted - Self.daysPerEra + 1) / Self.daysPerEra
        let dayOfEra = shifted - era * Self.daysPerEra
        let yearOfEra = (dayOfEra - dayOfEra / 1460 + dayOfEra / 36524 - dayOfEra / 146_096) / 365
        let daysSinceMarch = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let monthsSinceMarch = (5 * daysSinceMarch + 2) / 153
        day = daysSinceMarch - (153 * monthsSinceMarch + 2) / 5 + 1
        month = (monthsSinceMarch + 2) % 12 + 1
        year = yearOfEra + era * 400 + (month <= 2 ? 1 : 0)
    }

    /// Sunday is 0.
    public var weekday: Int64 { (unixDays % 7 + 11) % 7 }
    /// The first of January is 0.
    public var dayOfYear: Int64 { unixDays - Self.unixDays(year: year, month: 1, day: 1) }

    public static func unixDays(year: Int64, month: Int64, day: Int64) -> Int64 {
        let year = month <= 2 ? year - 1 : year
        let era = (year >= 0 ? year : year - 399) / 400
        let yearOfEra = year - era * 400
        let daysSinceMarch = (153 * ((month + 9) % 12) + 2) / 5 + day - 1
        return era * daysPerEra + 365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100 + daysSinceMarch - daysBefore1970
    }
}
