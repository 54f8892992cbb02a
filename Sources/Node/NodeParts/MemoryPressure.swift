/// Keeps the resident memory of the process below `memory-limit`, whatever uses it.
///
/// The shares bound each consumer, but not their sum, and not what the allocators waste. So the process measures
/// itself. All that is not data lowers the *ceiling* of the data, at which a node evicts, spills or refuses as at
/// `maxmemory`. Lowering the ceiling helps only as fast as freed memory returns to the system, so near the limit writes
/// and merges wait for a moment. If the process grows all the same, it takes no more data at all, whatever its eviction
/// policy.
import A2Base
import A2Options
import Synchronization

public struct MemoryPressure {
    public struct Reading {
        public var residentBytes = 0
        /// The data and the clients.
        public var usedBytes = 0
        /// Free memory that compaction, or a purge, is about to return.
        public var reclaimableBytes = 0
        /// The process was above `residentBytesMax` before it returned its free memory for this reading.
        public var wasOverLimit = false

        public init() {}
    }

    /// The pressure as other threads see it. Upkeep gets most of a loop's time at every level but `calm`.
    public enum Level: UInt8, AtomicRepresentable, Sendable {
        case calm, near
        /// Writes and merges wait.
        case holding
        /// Writes that add data get OOM, and the data of peers is left to a later state transfer.
        case full
    }

    private enum State {
        case calm
        case holding(until: MonotonicTime)
        /// Holding writes has not brought the resident memory below `residentBytes`, so only a further growth makes
        /// writes wait again.
        case short(residentBytes: Int)
        /// After the wait, the process still uses more than a third of the reserve between `residentBytesMax` and its
        /// limit. Waiting longer would break the peer links, so writes that add data are refused instead.
        case full
    }

    private var state = State.calm
    /// Whether the ceiling stays at or above three quarters of the largest `maxmemory`. It becomes false when the
    /// process cannot stay below its limit with that much data.
    private var sparesData = true
    /// Lowers the ceiling further while the process keeps touching its limit, because each wait also delays the peers.
    private var marginBytes = 0
    private var notedAt: MonotonicTime = .zero
    public private(set) var ceilingBytes = Int.max / 2

    /// How long writes and merges wait. It is shorter than the silence after which a peer is suspected.
    private static var holdMilliseconds: Int64 { 1000 }

    public init() {}

    public var level: Level {
        switch state {
        case .calm: marginBytes > 0 ? .near : .calm
        case .short: .near
        case .holding: .holding
        case .full: .full
        }
    }

    public mutating func note(_ reading: Reading, _ shares: MemoryShares, now: MonotonicTime) {
        let resident = reading.residentBytes
        let reserveBytes = shares.processBytes - shares.residentBytesMax
        let isFull = resident > shares.residentBytesMax + reserveBytes / 3
        switch state {
        case _ where resident <= shares.residentBytesMax: state = .calm
        case .holding(let until): if now >= until { state = isFull ? .full : .short(residentBytes: resident) }
        case .full:
            if resident <= shares.residentBytesMax + reserveBytes / 8 { state = .short(residentBytes: resident) }
        case .short(let former) where resident <= former + reserveBytes / 8:
            state = .short(residentBytes: min(former, resident))
        case .calm, .short: state = .holding(until: now + Self.holdMilliseconds)
        }
        // The overhead excludes reclaimable memory unless the shortage lasts. Eviction leaves holes at first, and
        // counting them as overhead would lower the ceiling further with each evicted key.
        var overheadBytes = resident - reading.usedBytes
        let isLasting = if case .short = state { true } else { level == .full }
        if !isLasting { overheadBytes -= reading.reclaimableBytes }
        // The largest margin takes a minute to fade.
        let passedMilliseconds = Int(min(max(now - exchange(&notedAt, with: now), 0), 1000))
        let change = reading.wasOverLimit ? reserveBytes / 8 : -reserveBytes / 30_000 * passedMilliseconds
        marginBytes = min(max(marginBytes + change, 0), 2 * reserveBytes)
        let fittingBytes = shares.residentBytesMax - reserveBytes / 4 - marginBytes - max(overheadBytes, 0)
        // An evicted key is lost in every region, so temporary buffers may displace at most a quarter of the data.
        let sparedBytes = shares.largestMaxmemoryBytes / 4 * 3
        if isLasting || resident > shares.residentBytesMax + reserveBytes / 4 { sparesData = false }
        if fittingBytes >= sparedBytes { sparesData = true }
        ceilingBytes = max(fittingBytes, sparesData ? sparedBytes : 0, shares.processBytes / 4)
    }

    /// The time until the next reading: short enough that a growth of four gigabytes a second would not reach the
    /// limit.
    public static func pauseMilliseconds(residentBytes: Int, _ shares: MemoryShares) -> Int {
        min(max((shares.processBytes - residentBytes) >> 22, 5), 250)
    }
}
