/// Tracks which part of this node's progress would survive a crash.
///
/// A node with a log announces only durable progress, because a peer that learns that a member has applied something
/// drops the history needed to send it again. Each reading is stored with the log buffer's end position at that time,
/// and takes effect once the log is durable up to there.
import A2Base

struct DurableProgress<Reading> {
    private var waiting: [(position: UInt64, reading: Reading)] = []
    private(set) var latest: Reading

    /// The limit on waiting readings. Under load one is taken every millisecond, and the disk may lag behind by
    /// seconds.
    private static var waitingMax: Int { 256 }

    init(_ nothing: Reading) { latest = nothing }

    mutating func note(_ reading: Reading, at position: UInt64) {
        invariant(position >= (waiting.last?.position ?? 0), "a reading is noted at an earlier position of the log")
        if waiting.last?.position == position {
            waiting[waiting.count - 1].reading = reading
            return
        }
        if waiting.count == Self.waitingMax { thin() }
        waiting.append((position: position, reading: reading))
    }

    /// Drops every second reading. The later one of each pair includes the earlier one's progress, which therefore only
    /// takes effect later.
    private mutating func thin() {
        for index in 0..<waiting.count / 2 { waiting[index] = waiting[2 * index + 1] }
        waiting.removeLast(waiting.count / 2)
    }

    mutating func advance(to durable: UInt64) {
        let count = waiting.prefix { $0.position <= durable }.count
        guard count > 0 else { return }
        latest = waiting[count - 1].reading
        waiting.removeFirst(count)
    }
}
