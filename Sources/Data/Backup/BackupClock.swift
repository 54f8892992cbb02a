/// The time by which a node dates its backups: that of the majority of the cluster's clocks, without their jumps.
///
/// Each clock is given as its lead over this node's monotonic clock, in milliseconds. A peer's message takes time, so
/// its clock may be later than it seems, but not earlier.

public struct BackupClock {
    private var lead: Int64?
    private var ownLead: Int64 = 0
    /// The monotonic time since which the majority has disagreed with `lead`.
    private var dissentMilliseconds: Int64?
    private var largestErrorMilliseconds: Int64 = 0
    /// The last values of `takeReading`.
    private var reading: (clockLeadMilliseconds: Int64, uncertaintyMilliseconds: Int64) = (0, 0)

    /// Clock differences up to this size are ordinary, so `takeReading` does not report them.
    public static let precisionMilliseconds: Int64 = 50
    private static let agreementMilliseconds: Int64 = 500
    /// How long a jump must last to count as a correction, with and without a second clock that confirms it.
    public static let probationMilliseconds: (confirmed: Int64, alone: Int64) = (5000, 600_000)
    /// A first reading is refused only for a difference this large, at which the nodes already stop each other's writes.
    private static let disputeMilliseconds: Int64 = 60_000

    public init() {}

    /// Whether no time has been chosen yet, and these clocks are too divided to choose one.
    public func isUndecided(among clocks: [Int64]) -> Bool {
        lead == nil
            && !clocks.contains { one in 2 * clocks.count { abs($0 - one) <= Self.disputeMilliseconds } > clocks.count }
    }

    public func time(atMonotonic milliseconds: Int64) -> Int64 { milliseconds + (lead ?? 0) }

    public mutating func follow(own: Int64, peers: [Int64], nowMilliseconds now: Int64) {
        let clocks = [own] + peers
        let present = lead ?? own
        func agree(_ one: Int64, _ other: Int64) -> Bool { abs(one - other) <= Self.agreementMilliseconds }
        func rank(_ clock: Int64) -> (votes: Int, nearness: Int64) {
            (clocks.count { agree($0, clock) }, -abs(clock - present))
        }
        let best = clocks.max { rank($0) < rank($1) } ?? own
        let target = agree(own, best) ? own : best
        let step = lead == nil ? 0 : abs(own - ownLead)
        let since = dissentMilliseconds ?? now
        let probation = rank(best).votes > 1 ? Self.probationMilliseconds.confirmed : Self.probationMilliseconds.alone
        let isAccepted = lead == nil || agree(target, present) || now - since >= probation
        let next = isAccepted ? target : present
        let shift = lead == nil ? 0 : abs(next - present)
        dissentMilliseconds = isAccepted ? nil : since
        lead = next
        ownLead = own
        largestErrorMilliseconds = max(
            largestErrorMilliseconds, step, shift, abs(own - next), (peers.max() ?? next) - next)
    }

    /// Returns how far this node's own clock leads the backups' time, and the uncertainty in the period since the last
    /// call. The values change only when they must, because each change lengthens the backup's index.
    public mutating func takeReading() -> (clockLeadMilliseconds: Int64, uncertaintyMilliseconds: Int64) {
        let clockLead = ownLead - (lead ?? ownLead)
        let error = largestErrorMilliseconds
        largestErrorMilliseconds = abs(clockLead)
        if clockLead == 0 || abs(clockLead - reading.clockLeadMilliseconds) > Self.precisionMilliseconds {
            reading.clockLeadMilliseconds = clockLead
        }
        if error > reading.uncertaintyMilliseconds || error < reading.uncertaintyMilliseconds / 2 {
            reading.uncertaintyMilliseconds =
                error > Self.precisionMilliseconds ? error + Self.precisionMilliseconds : 0
        }
        return reading
    }
}

/// The files of an unpacked backup up to the shipment that reaches the time to restore, and when they were listed.
public struct BackupListing {
    var lastUnixMilliseconds: Int64
    var firstShipmentUnixMilliseconds = Int64.max
    /// The length of each file, by its path in the copy.
    var fileBytes: [String: Int] = [:]
    /// The lengths in the full backup.
    var fullFileBytes: [String: Int] = [:]

    /// False for a batch of a later shipment, which was written after the time to restore whatever its date is.
    public func contains(_ path: String, at offset: Int) -> Bool { offset < fileBytes[path] ?? 0 }

    /// Whether the batch at this place is dated later than it can have been written, because the full backup has it. The
    /// clocks were then set back before that backup began.
    public func isPostdated(_ unixMilliseconds: Int64, in path: String, at offset: Int) -> Bool {
        unixMilliseconds > firstShipmentUnixMilliseconds && offset < fullFileBytes[path] ?? 0
    }
}

/// Relates the times in the log of a backup, which are those of the node's own clock, to the times of the backups.
///
/// A scope has the lead that the clock had at the end of its first shipment. If the clock jumped during that shipment,
/// which an outage of the store can make long, the earlier batches still have the lead of the former scope.
public struct BatchClock {
    public let leadMilliseconds: Int64
    private let formerLeadMilliseconds: Int64
    /// From the start of the scope to the end of the log.
    private let unixMilliseconds: Range<Int64>

    public init(of backup: BackupIndex, at time: Int64, _ listing: BackupListing) {
        let listed = listing.lastUnixMilliseconds
        let scopes = backup.scopes.prefix { $0.afterUnixMilliseconds < time }
        leadMilliseconds = scopes.last?.scope.clockLeadMilliseconds ?? 0
        formerLeadMilliseconds = scopes.dropLast().last?.scope.clockLeadMilliseconds ?? leadMilliseconds
        let start = scopes.last?.afterUnixMilliseconds ?? time
        let margin = BackupClock.precisionMilliseconds
        unixMilliseconds = start - margin..<max(min(listed, .max - margin), start) + margin
    }

    /// How far the node's clock was ahead of the time of the backups when it showed the time `shown`.
    public func leadMilliseconds(showing shown: Int64) -> Int64 {
        unixMilliseconds.contains(shown &- leadMilliseconds) ? leadMilliseconds : formerLeadMilliseconds
    }
}
