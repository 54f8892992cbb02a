/// Decides when new frames are sent: at once on a quiet node, and in batches on a busy one.
///
/// A batch needs a wake-up and system calls on every node, which take far more time than its frames do. So a token
/// bucket limits the batches: each is charged credit, which refills with time. The charge grows with the square of the
/// number of frames in the batch, up to a limit. Writes that are too far apart to share a batch are therefore sent at
/// once, while frequent writes use up the credit and collect until it refills. The charge is lower while a client waits
/// for the frames, here or on a peer, and higher if every peer is far away.
///
/// A steady load that is too light for batches still collects for a few milliseconds before it leaves the region. Alone, a
/// small write takes fewer bytes than the headers of its packets, and cannot be compressed.
import A2Base
import A2Membership

struct SendPace {
    /// The links may send the backlog up to here.
    private(set) var end: UInt64 = 0
    /// The links to other regions may send the backlog up to here.
    private(set) var remoteEnd: UInt64 = 0
    private var remoteDue: MonotonicTime = .zero
    private var creditMicroseconds = creditMicrosecondsMax
    private var now: MonotonicTime = .zero
    private var urgentEnd: UInt64 = 0
    private var awaitedPosition: UInt64 = 0
    private var awaitedUntil = MonotonicTime.distantPast
    private var hurriedUntil = MonotonicTime.distantPast
    /// The most credit that the current batch can cost. It is charged only if the batch has a frame of this node; nil
    /// once charged.
    private var unpaidMicrosecondsMax: Int64?
    /// An eighth of the round trip to the nearest peer, up to a limit: a batching delay that the distance hides.
    private var hiddenMicroseconds: Int64 = 0
    private var lastBatch: MonotonicTime = .zero
    private var batchesWithoutPause = 0

    private static let frameMicroseconds: Int64 = 800
    private static let batchMicroseconds: Int64 = 5000
    private static let hiddenMicrosecondsMax: Int64 = 15_000
    private static let hurriedBatchMicroseconds: Int64 = 250
    /// How long frames collect before they leave the region. Less than the time between two full batches, so that those
    /// are not delayed again.
    private static let remoteMilliseconds: Int64 = 4
    private static let burstBatches = 8
    private static let creditMicrosecondsMax = 2 * batchMicroseconds
    /// A larger batch would save nothing more.
    private static let fullBatchBytes: UInt64 = 128 << 10
    /// After a client has waited for acknowledgements, batches stay cheap for this long, because it is expected to wait
    /// again.
    private static let hurryMilliseconds: Int64 = 2000
    private static let pauseMillisecondsMin: Int64 = 25

    /// Whether the credit is spent. New frames then wait for `nextDue`, and need not cause a turn.
    var isBatching: Bool { creditMicroseconds <= 0 }
    /// Whether a client of this node has waited for acknowledgements within the last `hurryMilliseconds`.
    var isAwaited: Bool { now < awaitedUntil }
    /// Every peer is so far away that its messages may wait for the next batch, which saves their own wake-ups.
    var hidesInput: Bool {
        isBatching && hiddenMicroseconds >= Self.batchMicroseconds && now >= hurriedUntil
    }

    var isBusy: Bool { batchesWithoutPause > Self.burstBatches }

    func nextDue(tellableEnd: UInt64) -> MonotonicTime {
        let remoteDue = remoteEnd == end ? .distantFuture : remoteEnd < urgentEnd ? now : self.remoteDue
        guard isBatching else { return remoteDue }
        if end < min(urgentEnd, tellableEnd) { return now }
        return min(remoteDue, now + 1 - creditMicroseconds / 1000)
    }

    /// Lets the backlog up to `position` be sent without waiting for a batch, because a message or a client waits for
    /// those frames.
    mutating func flush(upTo position: UInt64) { urgentEnd = max(urgentEnd, position) }

    /// Makes batches cheaper for a while, and restores some credit. Call when clients of a peer wait for frames that
    /// this node has yet to write.
    mutating func hurry(_ now: Moment) {
        hurriedUntil = now.monotonic + Self.hurryMilliseconds
        creditMicroseconds = max(creditMicroseconds, 1)
    }

    mutating func note(shortestRoundTripMilliseconds milliseconds: Int64) {
        hiddenMicroseconds = min(milliseconds * 1000 / 8, Self.hiddenMicrosecondsMax)
    }

    /// Moves `end` and `remoteEnd` towards `tellableEnd` if a batch is due. `awaitedPosition` is the backlog position
    /// for which clients await acknowledgements. Call once in each turn, before the links are filled.
    mutating func advance(tellableEnd: UInt64, awaitedPosition: UInt64, hasRemoteLinks: Bool, _ now: Moment) {
        advanceEnd(tellableEnd: tellableEnd, awaitedPosition: awaitedPosition, now)
        guard remoteEnd != end else { return }
        let collects =
            hasRemoteLinks && isBusy && self.now < remoteDue
            && self.now >= hurriedUntil && remoteEnd >= urgentEnd
            && end - remoteEnd < Self.fullBatchBytes
        if collects { return }
        remoteEnd = end
        remoteDue = self.now + Self.remoteMilliseconds
    }

    private mutating func advanceEnd(tellableEnd: UInt64, awaitedPosition awaited: UInt64, _ now: Moment) {
        let passedMilliseconds = min(max(now.monotonic - self.now, 0), 1000)
        self.now = now.monotonic
        creditMicroseconds = min(creditMicroseconds + passedMilliseconds * 1000, Self.creditMicrosecondsMax)
        if self.now - lastBatch >= Self.pauseMillisecondsMin { batchesWithoutPause = 0 }
        if exchange(&awaitedPosition, with: awaited) != awaited {
            hurry(now)
            awaitedUntil = hurriedUntil
        }
        guard tellableEnd > end, !isBatching || end < urgentEnd else { return }
        let isHurried = self.now < hurriedUntil || tellableEnd - end >= Self.fullBatchBytes
        let fullPrice = isHurried ? Self.hurriedBatchMicroseconds : max(Self.batchMicroseconds, hiddenMicroseconds)
        unpaidMicrosecondsMax = isBatching ? 0 : fullPrice
        end = tellableEnd
    }

    /// Charges the credit for the current batch, by the frame count of its first message. A piece of a large frame has
    /// the count 0.
    mutating func noteFramesSent(count: Int) {
        guard let limit = unpaidMicrosecondsMax.take() else { return }
        let frames = Int64(min(max(count, 1), 16))
        creditMicroseconds -= min(max(frames * frames * Self.frameMicroseconds, hiddenMicroseconds), limit)
        lastBatch = now
        batchesWithoutPause += 1
    }
}
