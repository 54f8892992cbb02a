/// Whether a connection loses packets, judged by the retransmissions of its TCP socket.
///
/// Slow replies would not tell loss from overload, and an overloaded cluster must not move its keys around.
import A2Base

public struct PacketLoss: Sendable {
    /// The totals of the sending side of a connection.
    public struct Counters: Sendable {
        public var sentSegments: UInt32
        public var resentSegments: UInt32
        public var acknowledgedBytes: UInt64

        public init(sentSegments: UInt32, resentSegments: UInt32, acknowledgedBytes: UInt64) {
            self.sentSegments = sentSegments
            self.resentSegments = resentSegments
            self.acknowledgedBytes = acknowledgedBytes
        }
    }

    /// The last reading, and the one at which the present sample began.
    private var readings: (last: Counters, start: Counters)?
    /// The monotonic times of the recent samples with loss.
    private var lossTimes: [MonotonicTime] = []

    public static let readingMilliseconds: Int64 = 200
    /// The number of samples with loss from which a peer counts as lossy. An interruption of the network causes one
    /// such sample on each of the two links with a peer, and two interruptions are tolerated.
    public static let lossySampleCountMin = 5
    private static let windowMilliseconds: Int64 = 4000
    private static let resentPercentMin: UInt64 = 5

    public init() {}

    /// Records a reading of the socket's counters. A sample with retransmissions ends only when the other end has
    /// acknowledged something after them.
    public mutating func note(_ counters: Counters, _ now: Moment) {
        let (last, start) = readings ?? (counters, counters)
        let resent = UInt64(counters.resentSegments &- start.resentSegments)
        let hasRecovered =
            last.resentSegments != start.resentSegments && counters.acknowledgedBytes != last.acknowledgedBytes
        readings = (counters, resent == 0 || hasRecovered ? counters : start)
        guard hasRecovered, resent * 100 >= UInt64(counters.sentSegments &- start.sentSegments) * Self.resentPercentMin
        else { return }
        lossTimes.removeAll { $0 <= now.monotonic - Self.windowMilliseconds }
        lossTimes.append(now.monotonic)
    }

    public func lossySampleCount(_ now: Moment) -> Int {
        lossTimes.count { $0 > now.monotonic - Self.windowMilliseconds }
    }
}
