/// Serializes writes of the node's identity file by the log thread (the lease) and the peer thread (the members and
/// this node's replica id).
import A2Backlog
import A2Base
import A2Execution
import A2Membership
import A2OS
import A2PeerWire
import A2Storage
import Synchronization

/// How far ahead of the wall clock the persisted lease extends.
///
/// On a slow disk it grows, or every lease would end before it has been written. A single stall does not lengthen it,
/// because a restarted node issues stamps from the lease's end.
struct LeaseLength {
    private(set) var milliseconds = Self.millisecondsMin
    private var lastRenewalMilliseconds: Int64 = 0

    private static let millisecondsMin: Int64 = 3000
    /// Well below the minute by which a node's stamps may lead the clocks of its peers.
    static let millisecondsMax: Int64 = 20_000

    mutating func noteRenewal(tookMilliseconds took: Int64) {
        let repeated = min(took, exchange(&lastRenewalMilliseconds, with: took))
        milliseconds = min(max(3 * repeated, Self.millisecondsMin), Self.millisecondsMax)
    }
}

public final class IdentityKeeper: @unchecked Sendable {
    /// Used only under the lock.
    private var file: IdentityFile
    private let lock = Guarded<Void>(())
    private var kept: KeptReplication
    /// The directory is a copy, so a node on the original may have written since.
    public let isCopy: Bool
    /// False while the directory is marked as a copy, which lasts until no peer has writes of this node that the copy
    /// lacks.
    private var isAtHome: Bool
    /// Resume points and runs for the next write of the file. Each has its own lock, so that the peer thread does not
    /// wait while the file is being written.
    private let newResumePoints = Guarded<[HandshakeFacts.ResumePoint]?>(nil)
    private let newRuns = Guarded<KeptRuns?>(nil)
    /// This process is not among the runs in the file yet.
    private var isRunUnrecorded = false
    private var lastResumePoints: [HandshakeFacts.ResumePoint]?
    private var leaseLength = LeaseLength()
    /// The wall clock as it was last trusted. At first it is no later than the lease on the disk.
    private var trustedClock: ClockLead
    /// The latest stamp that was ever reserved. A peer's stamp is reserved before any partition has observed it.
    private var reservedMilliseconds: Int64 = 0
    /// The monotonic time since which the lease in memory is lower than that in the file.
    private var loweredAt: MonotonicTime?

    /// The lease's extent when stamps are ahead of the clock. It is shorter because the next start resumes at the
    /// lease's end, so a node that restarts repeatedly would get further and further ahead.
    private static let leaseMillisecondsAhead: Int64 = 500
    private static let loweringMilliseconds: Int64 = 1000

    public init(_ file: consuming IdentityFile) {
        self.file = file
        self.file.disk = SystemDisk.awaitingDescriptors
        // Unreadable contents are rejected elsewhere, before anything is written.
        kept = KeptReplication(self.file.identity.members) ?? KeptReplication()
        kept.hasBookedMeters = false
        let home = self.file.home
        isCopy = kept.home != 0 && kept.home != home || KeptRuns(self.file.identity.runs).copy != nil
        isAtHome = !isCopy
        let start = min(SystemClock.wallMilliseconds, Int64(clamping: self.file.identity.leaseUnixMilliseconds))
        trustedClock = ClockLead(showing: UnixTime(milliseconds: start), at: SystemClock.monotonicTime)
    }

    /// Extends the clock lease once half of it is used up, and publishes its end in `buffer`. `latest` is the time of
    /// the newest stamp in use, and `logPosition` is how far the log is durable. `ending` is what a crash would mean
    /// from now on; nil leaves that unchanged.
    public func renewLease(
        of buffer: LogBuffer, latestMilliseconds latest: Int64, logPosition: UInt64, ending: Identity.Ending? = nil
    ) throws(StorageError) {
        try lock.withLock { (_) throws(StorageError) in
            let now = readClock(buffer)
            let latest = ServerFaults.leasesByWallClock.isInjected ? 0 : latest
            reservedMilliseconds = max(reservedMilliseconds, latest)
            var lease = min(buffer.leaseMilliseconds, Int64(file.identity.leaseUnixMilliseconds))
            // If stamps follow a peer's clock that is ahead, most of the lease is used up between two checks.
            let isEnough =
                lease >= now + leaseLength.milliseconds / 2 && lease >= latest + Self.leaseMillisecondsAhead * 3 / 4
            if !isEnough || isRunUnrecorded || ending != nil && ending != file.identity.ending {
                lease = max(lease, usualLease(nowMilliseconds: now, latestMilliseconds: latest))
                try write {
                    $0.leaseUnixMilliseconds = max(UInt64(lease), $0.leaseUnixMilliseconds)
                    $0.logPosition = max(logPosition, $0.logPosition)
                    if let ending { $0.ending = ending }
                }
            }
            buffer.leaseMilliseconds = lease
        }
    }

    /// Lowers a lease that a wrong clock has left far ahead, because the next start would issue stamps from its end.
    /// The lease falls in memory first. The file follows in a later call, whose `latest` includes the stamps of writes
    /// that were admitted under the former lease. `latest` must cover all partitions.
    public func lowerLease(of buffer: LogBuffer, latestMilliseconds latest: Int64) throws(StorageError) {
        try lock.withLock { (_) throws(StorageError) in
            let monotonic = SystemClock.monotonicTime
            let now = readClock(buffer)
            let usual = usualLease(nowMilliseconds: now, latestMilliseconds: max(latest, reservedMilliseconds))
            guard Int64(file.identity.leaseUnixMilliseconds) > usual + LeaseLength.millisecondsMax else {
                self.loweredAt = nil
                return
            }
            guard let loweredAt = self.loweredAt else {
                buffer.leaseMilliseconds = min(buffer.leaseMilliseconds, usual)
                self.loweredAt = monotonic
                return
            }
            guard monotonic - loweredAt >= Self.loweringMilliseconds else { return }
            try write { $0.leaseUnixMilliseconds = UInt64(max(usual, buffer.leaseMilliseconds)) }
            self.loweredAt = nil
        }
    }

    private func usualLease(nowMilliseconds now: Int64, latestMilliseconds latest: Int64) -> Int64 {
        max(now + leaseLength.milliseconds, latest + Self.leaseMillisecondsAhead)
    }

    /// Needs the lock. Returns the wall time, or the last trusted clock's while `ClusterClock` does not trust it.
    private func readClock(_ buffer: LogBuffer) -> Int64 {
        let now = Moment.now
        let clock = ClockLead(showing: now.unix, at: now.monotonic)
        if clock.milliseconds <= buffer.trustedLeadMillisecondsMax.load(ordering: .relaxed)
            || ServerFaults.leaseFollowsAnyClock.isInjected
        {
            trustedClock = clock
        }
        return trustedClock.time(at: now.monotonic).milliseconds
    }

    /// Adapts the lease's length to the duration of a renewal. `took` includes the following sync of the log, because
    /// held writes resume only after both.
    public func noteRenewal(tookMilliseconds took: Int64) {
        lock.withLock { _ in leaseLength.noteRenewal(tookMilliseconds: took) }
    }

    public func keep(_ members: [MemberEntry]) throws(StorageError) {
        if ServerFaults.forgetsMembers.isInjected { return }
        try change { _ in kept.members = members }
    }

    /// Notes the resume points for the next write of the file. With `onceSynced`, they are written only with the mark
    /// of a clean stop.
    public func note(_ points: [HandshakeFacts.ResumePoint], onceSynced: Bool) {
        if onceSynced {
            lock.withLock { _ in lastResumePoints = points }
        } else {
            newResumePoints.withLock { $0 = points }
        }
    }

    /// Adds this process to the directory's runs, and returns them. The first renewal of the lease writes them to the
    /// file.
    public func beginRun(latestWriteTick: UInt64) -> KeptRuns {
        lock.withLock { _ in
            var runs = KeptRuns(file.identity.runs)
            let lease = Int64(clamping: file.identity.leaseUnixMilliseconds)
            // A copy that was made file by file can have a log that is newer than its lease.
            let base = max(UInt64(max(lease - Stamp.epochMilliseconds, 0)) << Stamp.counterBits, latestWriteTick)
            runs.begin(DirectoryRun(id: max(Entropy.seed, 1), baseTick: base))
            if isCopy, runs.copy == nil {
                let hasMetPeers = kept.members.contains { UInt32($0.node) != file.identity.owner.node }
                runs.copy = KeptRuns.Copy(hasAllVotes: file.identity.ending == .clean || !hasMetPeers)
            }
            note(runs)
            isRunUnrecorded = true
            return runs
        }
    }

    /// Notes the runs without writing the file. Its next write persists them.
    public func note(_ runs: KeptRuns) { newRuns.withLock { $0 = runs } }

    public func keep(_ runs: KeptRuns) throws(StorageError) {
        note(runs)
        try change { _ in }
    }

    public func note(_ places: [LogPlace]) { lock.withLock { _ in kept.places = places } }

    public func noteMetersBooked() { lock.withLock { _ in kept.hasBookedMeters = true } }

    public func keep(_ cluster: KeptCluster) throws(StorageError) {
        try change {
            kept.cluster = cluster
            if cluster.isLoading { $0.ending = .mayHaveLost }
        }
    }

    public func keep(_ own: PeerIdentity, isUnsure: Bool) throws(StorageError) {
        try change {
            kept.isUnsure = isUnsure
            kept.incarnation = own.incarnation
            $0.owner.node = UInt32(own.node)
            if !ServerFaults.forgetsReplicaID.isInjected { $0.owner.replica = UInt32(own.replica.rawValue) }
        }
    }

    public var nodeID: UInt32 { lock.withLock { _ in file.identity.owner.node } }
    public var formatLevel: FormatLevel { lock.withLock { _ in file.identity.formatLevel } }

    public func keep(_ level: FormatLevel) throws(StorageError) { try change { $0.formatLevel = level } }

    public func keepHome() throws(StorageError) {
        try change { _ in isAtHome = true }
    }

    public func markClean(logPosition: UInt64) throws(StorageError) {
        try change {
            $0.logPosition = logPosition
            $0.ending = .clean
            if let lastResumePoints { kept.resumePoints = lastResumePoints }
        }
    }

    private func change(_ body: (inout Identity) -> Void) throws(StorageError) {
        try lock.withLock { (_) throws(StorageError) in try write(body) }
    }

    /// Writes the identity file with the changes of `body` and all noted ones. The caller must hold the lock. The
    /// file's location is recorded too, so that a copy can be detected.
    private func write(_ body: (inout Identity) -> Void) throws(StorageError) {
        var identity = file.identity
        if let points = newResumePoints.withLock({ $0.take() }) { kept.resumePoints = points }
        if let runs = newRuns.withLock({ $0.take() }) { identity.runs = runs.encoded }
        isRunUnrecorded = false
        body(&identity)
        if isAtHome { kept.home = file.home }
        identity.members = kept.encoded
        if isAtHome, !file.hasRoom(for: identity) {
            // The file is recreated, so its location is unknown until it has been written.
            kept.home = 0
            identity.members = kept.encoded
            try file.write(identity)
            kept.home = file.home
            identity.members = kept.encoded
        }
        try file.write(identity)
        file.reserveSpace()
    }
}
