/// Encodes the use of a key in its entry's 32-bit access word.
///
///     LRU   round(2) on probation(1) seconds(29)
///     LFU   round(2) minutes(22) logarithmic counter(8), as in Redis
///
/// A key is *on probation* until it is used for the first time after its creation. Most keys of a cache never are, so LRU
/// evicts them earlier (Yang et al., S3-FIFO, 2023). The round is the `ReportRound` in which peers were told of the word.
import A2Base

public struct AccessClock: Sendable {
    public var countsFrequency = false
    public var seconds: UInt32 = 0
    public var logFactor = 10
    public var decayMinutes = 1
    public var round = ReportRound.off

    public static let frequencyInitial: UInt32 = 5
    @inline(always) private static var secondsMask: UInt32 { 1 << 29 - 1 }
    @inline(always) private static var probationFlag: UInt32 { 1 << 29 }
    @inline(always) private static var minutesMask: UInt32 { 1 << 22 - 1 }
    @inline(always) private static var roundShift: UInt32 { 30 }
    @inline(always) private static var useMask: UInt32 { 1 << roundShift - 1 }
    /// A key on probation ages this many times faster.
    private static var probationFactor: Int { 4 }

    public init() {}

    @inline(__always)
    var initialWord: UInt32 {
        countsFrequency ? word(frequency: Self.frequencyInitial) : seconds & Self.secondsMask | Self.probationFlag
    }

    func word(frequency: UInt32) -> UInt32 { minutes << 8 | frequency }

    func word(idleSeconds: Int64) -> UInt32 {
        (seconds &- min(UInt32(clamping: idleSeconds), Self.secondsMask / 2)) & Self.secondsMask
    }

    private var minutes: UInt32 { seconds / 60 & Self.minutesMask }

    @inline(__always)
    func touched(_ word: UInt32, _ random: inout SeededRandom) -> UInt32 {
        countsFrequency ? frequencyTouched(word, &random) : seconds & Self.secondsMask
    }

    /// The counter, decayed by the idle time.
    public func decayedFrequency(_ word: UInt32) -> UInt32 {
        let counter = word & 0xFF
        guard decayMinutes > 0 else { return counter }
        let passed = (minutes &- (word >> 8)) & Self.minutesMask
        // More than half the range means that the access time is in the future.
        if passed > Self.minutesMask / 2 { return counter }
        let periods = passed / UInt32(clamping: decayMinutes)
        return periods > counter ? 0 : counter - periods
    }

    private func frequencyTouched(_ former: UInt32, _ random: inout SeededRandom) -> UInt32 {
        var counter = decayedFrequency(former)
        if counter < 255 {
            let above = counter > Self.frequencyInitial ? counter - Self.frequencyInitial : 0
            let odds = Double(above) * Double(logFactor) + 1
            if Double(random.next() >> 11) * 0x1p-53 * odds < 1 { counter += 1 }
        }
        return word(frequency: counter) == former & Self.useMask ? former : word(frequency: counter)
    }

    /// Seconds since the last access. Zero if that is in the future, because another thread's cached time is ahead or
    /// the clock was set back.
    public func idleSeconds(_ word: UInt32) -> Int {
        let passed = (seconds &- word) & Self.secondsMask
        return passed > Self.secondsMask / 2 ? 0 : Int(passed)
    }

    /// The colder a key is, the earlier it is evicted. Under LRU the unit is about a second.
    func coldness(_ word: UInt32) -> Int {
        if countsFrequency { return 255 - Int(decayedFrequency(word)) }
        return (idleSeconds(word) + 1) * (word & Self.probationFlag == 0 ? 1 : Self.probationFactor)
    }

    // MARK: Reads on other nodes

    /// The access word after a read. Calls `report`, with the frequency or 0 under LRU, if the peers should learn of
    /// the read. If `report` returns false, a later read tries again.
    @inline(always)
    func read(_ former: UInt32, _ random: inout SeededRandom, report: (UInt8) -> Bool) -> UInt32 {
        var word = touched(former, &random)
        if !countsFrequency, former & Self.probationFlag == 0 {
            let idleSeconds = idleSeconds(former)
            // The key was already used in this second. The peers know of that use: a read was reported, and a write
            // sent a frame.
            if idleSeconds == 0 { return former }
            if idleSeconds <= round.seconds { word |= former & ~Self.useMask }
        }
        guard word >> Self.roundShift != round.number else { return word }
        guard report(countsFrequency ? UInt8(truncatingIfNeeded: word) : 0) else { return word & Self.useMask }
        return word & Self.useMask | UInt32(round.number) << Self.roundShift
    }

    /// The access word after a peer has reported a read. The higher frequency is kept; a sum would count the same reads
    /// repeatedly.
    func merged(_ former: UInt32, reportedFrequency: UInt8, _ random: inout SeededRandom) -> UInt32 {
        guard countsFrequency, reportedFrequency > 0 else { return touched(former, &random) }
        guard reportedFrequency >= decayedFrequency(former) else { return former }
        return word(frequency: UInt32(reportedFrequency)) | UInt32(round.number) << Self.roundShift
    }
}

/// A period in which a key's reads are reported to the peers once, and under LFU again whenever its counter changes.
public struct ReportRound: Equatable, Sendable {
    /// The round's number, which cycles from 1 to 3; 0 if reads are not reported.
    let number: UInt8
    public let seconds: UInt8

    /// Reads are not reported.
    public static var off: ReportRound { ReportRound(number: 0, seconds: 0) }

    public func next(seconds: UInt8) -> ReportRound { ReportRound(number: number % 3 + 1, seconds: seconds) }
}
