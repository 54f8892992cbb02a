/// Predicts when free memory or disk space ends. A load, a snapshot or a burst is no trend: the space has to shrink in
/// each of several periods, and the slowest of those rates counts.

public struct Forecast: Sendable {
    /// The most free space in each finished period, oldest first.
    private var peaks: [Int] = []
    private var open: (startMilliseconds: Int64, peak: Int)?
    private var freeBytes = 0

    private static let periodMilliseconds: Int64 = 240_000
    private static let periodCount = 4

    public init() {}

    /// Nil: the space cannot run out.
    public mutating func note(freeBytes: Int?, nowMilliseconds now: Int64) {
        guard let freeBytes else {
            self = Forecast()
            return
        }
        self.freeBytes = max(freeBytes, 0)
        if let period = open, now - period.startMilliseconds >= Self.periodMilliseconds {
            peaks = peaks.suffix(Self.periodCount - 1) + [period.peak]
            open = nil
        }
        open = (open?.startMilliseconds ?? now, max(open?.peak ?? 0, self.freeBytes))
    }

    /// Nil unless the space ends within a day.
    public var shortage: (bytesPerMinute: Int, leftMilliseconds: Int64)? {
        guard peaks.count == Self.periodCount, freeBytes < peaks[Self.periodCount - 1],
            let loss = zip(peaks, peaks.dropFirst()).map(-).min(), loss > 0
        else { return nil }
        let left = Double(freeBytes) / Double(loss) * Double(Self.periodMilliseconds)
        return left < 86_400_000 ? (loss / Int(Self.periodMilliseconds / 60_000), Int64(left)) : nil
    }
}
