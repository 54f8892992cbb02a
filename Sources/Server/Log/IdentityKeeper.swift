/// Serializes writes of the node's identity file by the log thread (the lease) and the peer thread (the members and
/// this node's replica id).
import Base
import Core
import OS
import Replication
import Storage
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
    private static let millisecondsMax: Int64 = 20_000

    mutating func noteRenewal(tookMilliseconds took: Int64) {
        let repeated = min(took, exchange(&lastRenewalMilliseconds, with: took))
        milliseconds = min(max(3 * repeated, Self.millisecondsMin), Self.millisecondsMax)
    }
}

final class IdentityKeeper: @unchecked Sendable {
    /// Used only under the lock.
    private var file: IdentityFile<SystemDisk>
    private let lock = Guarded<Void>(())
    private var kept: KeptReplication
    /// The directory is a copy, so a node on the original may have written since.
    let isCopy: Bool
    /// A copy stays marked as one until no peer has more of its writes than it does.
    private var isAtHome: Bool
    private var lastResumePoints: [HandshakeFacts.ResumePoint]?
    private var leaseLength = LeaseLength()

    /// The lease's extent when stamps are ahead of the clock. It is shorter because the next start resumes at the
    /// lease's end, so a node that restarts repeatedly would get further and further ahead.
    private static let leaseMillisecondsAhead: Int64 = 500

    init(_ file: consuming IdentityFile<SystemDisk>) {
        self.file = file
        // Unreadable contents are rejected elsewhere, before anything is written.
        kept = KeptReplication(self.file.identity.members) ?? KeptReplication()
        kept.hasBookedMeters = false
        let home = self.file.home
        isCopy = kept.home != 0 && kept.home != home
        isAtHome = !isCopy
    }

    /// Renews the clock lease, twice as often as needed, and returns its end. Stamps up to `latest` are in use.
    /// `logPosition` is how far the log is durable. `ending` is what a crash would mean from now on; nil keeps it.
    func renewLease(
        latestMilliseconds latest: Int64, logPosition: UInt64, ending: Identity.Ending? = nil
    ) throws(StorageError) -> Int64 {
        try lock.withLock { (_) throws(StorageError) in
            let (lease, now) = (Int64(file.identity.leaseUnixMilliseconds), SystemClock.wallMilliseconds)
            // If stamps follow a peer's clock that is ahead, most of the lease is used up between two checks.
            let isEnough =
                lease >= now + leaseLength.milliseconds / 2 && lease >= latest + Self.leaseMillisecondsAhead * 3 / 4
            if isEnough, ending == nil || ending == file.identity.ending { return lease }
            let renewed = max(lease, now + leaseLength.milliseconds, latest + Self.leaseMillisecondsAhead)
            try write {
                $0.leaseUnixMilliseconds = UInt64(max(renewed, 0))
                $0.logPosition = max(logPosition, $0.logPosition)
                if let ending { $0.ending = ending }
            }
            return renewed
        }
    }

    /// The time includes the sync of the log that follows a renewal, because held writes resume only after both.
    func noteRenewal(tookMilliseconds took: Int64) {
        lock.withLock { _ in leaseLength.noteRenewal(tookMilliseconds: took) }
    }

    func keep(_ members: [MemberEntry]) throws(StorageError) {
        try change { _ in kept.members = members }
    }

    /// The points are persisted with the next write; `onceSynced` ones with the mark of a clean stop.
    func note(_ points: [HandshakeFacts.ResumePoint], onceSynced: Bool) {
        lock.withLock { _ in
            if onceSynced { lastResumePoints = points } else { kept.resumePoints = points }
        }
    }

    func note(_ places: [LogPlace]) { lock.withLock { _ in kept.places = places } }

    func noteMetersBooked() { lock.withLock { _ in kept.hasBookedMeters = true } }

    func keep(_ cluster: KeptCluster) throws(StorageError) {
        try change {
            kept.cluster = cluster
            if cluster.isLoading { $0.ending = .mayHaveLost }
        }
    }

    func keep(_ replica: Replica, incarnation: UInt128, isUnsure: Bool) throws(StorageError) {
        try change {
            kept.isUnsure = isUnsure
            kept.incarnation = incarnation
            $0.owner.node = UInt32(replica.node)
            $0.owner.generation = UInt32(replica.generation)
        }
    }

    var formatLevel: FormatLevel { lock.withLock { _ in file.identity.formatLevel } }

    func keep(_ level: FormatLevel) throws(StorageError) { try change { $0.formatLevel = level } }

    func keepHome() throws(StorageError) {
        try change { _ in isAtHome = true }
    }

    func markClean(logPosition: UInt64) throws(StorageError) {
        try change {
            $0.logPosition = logPosition
            $0.ending = .clean
            if let lastResumePoints { kept.resumePoints = lastResumePoints }
        }
    }

    private func change(_ body: (inout Identity) -> Void) throws(StorageError) {
        try lock.withLock { (_) throws(StorageError) in try write(body) }
    }

    /// Needs the lock. Also records the file's location, by which a copy is detected.
    private func write(_ body: (inout Identity) -> Void) throws(StorageError) {
        var identity = file.identity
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
