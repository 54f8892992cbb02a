/// The node's identity on its disk, written by the log thread (the lease) and the peer thread (who is a member, whom
/// this node writes as): one after the other.
import Base
import Core
import OS
import Replication
import Storage
import Synchronization

final class IdentityKeeper: @unchecked Sendable {
    /// Used under the lock alone.
    private var file: IdentityFile<SystemDisk>
    private let lock = Guarded<Void>(())
    private var kept: KeptReplication
    /// The directory was written somewhere else than here: a node on the original may have written since.
    let isCopy: Bool
    /// A copy counts as one until no peer knows more of its past than it does.
    private var isAtHome: Bool
    private var lastResumePoints: [HandshakeFacts.ResumePoint]?

    /// Stamps may be handed out this far ahead of the time the disk was last told.
    private static let leaseMilliseconds: Int64 = 3000
    /// The same where stamps lead the clock. Less, because the next start begins where the lease ends: a node that is
    /// restarted again and again would get further and further ahead.
    private static let leaseMillisecondsAhead: Int64 = 500

    init(_ file: consuming IdentityFile<SystemDisk>) {
        self.file = file
        // What cannot be read is refused before anything is written.
        kept = KeptReplication(self.file.identity.members) ?? KeptReplication()
        kept.hasBookedMeters = false
        let home = self.file.home
        isCopy = kept.home != 0 && kept.home != home
        isAtHome = !isCopy
    }

    /// Stamps up to `latest` are in use. `logPosition` is how far the log is on the disk, `ending` what a crash from here
    /// on would be; nil for what it is. Returns up to when stamps may be handed out from here on; written twice as often
    /// as needed.
    func renewLease(
        latestMilliseconds latest: Int64, logPosition: UInt64, ending: Identity.Ending? = nil
    ) throws(StorageError) -> Int64 {
        try lock.withLock { (_) throws(StorageError) in
            let (lease, now) = (Int64(file.identity.leaseUnixMilliseconds), SystemClock.wallMilliseconds)
            // Where stamps go on by a peer's clock that is ahead, most of it is used up between two looks.
            let isEnough =
                lease >= now + Self.leaseMilliseconds / 2 && lease >= latest + Self.leaseMillisecondsAhead * 3 / 4
            if isEnough, ending == nil || ending == file.identity.ending { return lease }
            let renewed = max(lease, now + Self.leaseMilliseconds, latest + Self.leaseMillisecondsAhead)
            try write {
                $0.leaseUnixMilliseconds = UInt64(max(renewed, 0))
                $0.logPosition = max(logPosition, $0.logPosition)
                if let ending { $0.ending = ending }
            }
            return renewed
        }
    }

    func keep(_ members: [MemberEntry]) throws(StorageError) {
        try change { _ in kept.members = members }
    }

    /// Written with what is written next; those that hold once everything is synced, with the mark of a clean end.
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

    /// With the lock. What is said of the directory is said of where it lies.
    private func write(_ body: (inout Identity) -> Void) throws(StorageError) {
        var identity = file.identity
        body(&identity)
        if isAtHome { kept.home = file.home }
        identity.members = kept.encoded
        if isAtHome, !file.hasRoom(for: identity) {
            // It is made anew, and lies somewhere else then: the place is unknown until the file is written.
            kept.home = 0
            identity.members = kept.encoded
            try file.write(identity)
            kept.home = file.home
            identity.members = kept.encoded
        }
        try file.write(identity)
    }
}
