/// Makes the backlog's resident memory follow the rate of writes.
///
/// The entries written during the last few calls of `step` always stay in memory. A ring that wraps around faster than
/// that keeps all its pages, so the heaviest loads pay for no page faults.

public struct BacklogResidence {
    /// The backlog's end at the last steps, oldest first.
    private var ends: [UInt64] = []

    private static let keptSteps = 4
    /// At least this much of the newest entries stays in memory: enough for a peer whose link has broken for a moment.
    private static let keptBytesMin: UInt64 = 1 << 20
    /// The limit on memory that is populated ahead of the writes, because those pages stay resident if the writes stop.
    private static let aheadBytesMax = 4 << 20

    public init() {}

    /// Passes `release` the memory of old entries, and `populate` the memory that the next writes will probably use.
    /// Call about four times a second.
    public mutating func step(
        _ backlog: Backlog, release: (UnsafeMutableRawBufferPointer) -> Void,
        populate: (UnsafeMutableRawBufferPointer) -> Void
    ) {
        let end = backlog.end
        let writtenBytes = Int(end - (ends.last ?? end))
        ends.append(end)
        if ends.count > Self.keptSteps {
            backlog.releaseMemory(before: min(ends.removeFirst(), end - min(end, Self.keptBytesMin)), release)
        }
        if writtenBytes > 4096 { backlog.visitMemoryAhead(bytes: min(writtenBytes, Self.aheadBytesMax), populate) }
    }
}
