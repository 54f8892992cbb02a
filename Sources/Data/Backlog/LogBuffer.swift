/// Log state shared with the backlog's users: the read and durable positions, large bodies and the clock lease.
///
/// Peers may be overrun by the backlog, but the log must not be, or unread entries would be lost. Clients are throttled
/// long before the ring is full of unread entries; a thread that writes anyway waits here for room.
import A2Base
import A2CIntrinsics
import Synchronization

public final class LogBuffer: Sendable {
    private let capacityBytes = Atomic<UInt64>(0)
    /// The backlog position before which the log has copied every entry out of the ring.
    private let consumedPosition = Atomic<UInt64>(0)
    /// The backlog position before which every entry is on disk.
    private let durable = Atomic<UInt64>(0)
    /// Nothing is answered or sent before it is durable: `fsync always`.
    public let isSynchronous = Atomic<Bool>(false)
    /// Peers are sent, and get acknowledgements of, only durable writes, because a member is away. Clients do not wait.
    public let syncsBeforeSending = Atomic<Bool>(false)
    private let withheld = Atomic<UInt64>(0)
    private let lease = Atomic<Int64>(.max)
    /// The clock lease does not follow a wall clock whose `ClockLead` is beyond this.
    public let trustedLeadMillisecondsMax = Atomic<Int64>(.max)
    /// The clock is refused or not yet checked, so writes get the error of a gate instead of waiting for a lease.
    public let isLeaseWithheld = Atomic<Bool>(false)
    /// This node has written a frame since the last `takeOwnEntries`.
    private let ownEntries = Atomic<Bool>(false)
    private let besideCount = Atomic<Int>(0)
    private let besideBytes = Atomic<Int>(0)
    /// The bytes of all bodies that were ever stored outside the ring.
    private let besideTotalBytes = Atomic<UInt64>(0)
    /// The disk space that the log has reserved lasts until the backlog's end plus `besideTotalBytes` reaches this.
    private let reservedEnd = Atomic<UInt64>(.max)
    private let beside = Guarded<[(position: UInt64, body: LargeBody)]>([])
    private let places = Guarded<LogPlaces>(LogPlaces())
    /// Called repeatedly by a writer that waits for room in the middle of a frame, to make a thread drain the ring.
    private let hastenReader: (@Sendable () -> Void)?
    /// Persists a clock lease beyond the given Unix time, and stores it in the given buffer's `leaseMilliseconds`.
    private let extendLease: (@Sendable (Int64, LogBuffer) -> Void)?

    public init(
        hastenReader: (@Sendable () -> Void)? = nil, extendLease: (@Sendable (Int64, LogBuffer) -> Void)? = nil
    ) {
        self.hastenReader = hastenReader
        self.extendLease = extendLease
    }

    func begin(at position: UInt64, capacity: Int) {
        capacityBytes.store(UInt64(capacity), ordering: .relaxed)
        consumedPosition.store(position, ordering: .relaxed)
        durable.store(position, ordering: .relaxed)
    }

    public var consumed: UInt64 { consumedPosition.load(ordering: .acquiring) }

    /// The persisted clock lease in Unix milliseconds. No later stamp may be issued.
    public var leaseMilliseconds: Int64 {
        get { lease.load(ordering: .relaxed) }
        set(lease) { self.lease.store(lease, ordering: .relaxed) }
    }

    /// Extends the lease past a peer's stamp before a partition observes it, because the partition's clock continues
    /// from there. It may wait for the disk, so the caller must hold no partition lock.
    public func reserve(_ stamp: Stamp) { reserve(unixMilliseconds: stamp.unixMilliseconds) }

    public func reserve(unixMilliseconds: Int64) {
        if unixMilliseconds >= leaseMilliseconds { extendLease?(unixMilliseconds, self) }
    }

    /// Extends a lease that has ended. Unlike `reserve`, it marks no stamp as used, so the lease can be lowered again.
    public func renewLease(atMilliseconds now: Int64) { if now >= leaseMilliseconds { extendLease?(0, self) } }

    /// Whether client writes have to wait for a new lease at this wall time.
    @inline(__always)
    public func awaitsLease(atMilliseconds now: Int64) -> Bool {
        now >= leaseMilliseconds && !isLeaseWithheld.load(ordering: .acquiring)
    }

    /// The latest stamp that needs no `reserve`.
    public var latestReserved: Stamp {
        let milliseconds = leaseMilliseconds
        guard extendLease != nil, milliseconds != .max else { return .distantFuture }
        let tick = UInt64(max(milliseconds - Stamp.epochMilliseconds, 1)) << Stamp.counterBits - 1
        return Stamp(tick: tick, replica: Replica(rawValue: 0)).asCut
    }

    /// Everything in the backlog before this position survives a crash.
    public var durablePosition: UInt64 { durable.load(ordering: .acquiring) }

    /// Sends peers nothing before this position until it is durable, under any fsync policy. Several threads call
    /// this, so it never lowers the position.
    public func withhold(upTo position: UInt64) { withheld.max(position, ordering: .relaxed) }

    /// The position given to `withhold`; nil once it is durable.
    public var withheldPosition: UInt64? {
        let position = withheld.load(ordering: .relaxed)
        return position > durablePosition ? position : nil
    }

    public var tellsOnlyDurable: Bool { syncsEachBatch || withheldPosition != nil }

    public var syncsEachBatch: Bool {
        isSynchronous.load(ordering: .relaxed) || syncsBeforeSending.load(ordering: .relaxed)
    }

    /// Bytes that wait to be written, where the backlog ends at `end`.
    public func pendingBytes(end: UInt64) -> Int {
        Int(truncatingIfNeeded: end &- consumedPosition.load(ordering: .relaxed))
            + besideBytes.load(ordering: .relaxed)
    }

    /// Whether the log may delay writing the entries up to `end`: they are few, nothing waits for a sync, and all come
    /// from peers, which have them too, so that a crash of this process would not lose them.
    public func hasOnlyPatientEntries(end: UInt64) -> Bool {
        !ownEntries.load(ordering: .acquiring) && !tellsOnlyDurable
            && pendingBytes(end: end) < min(Int(capacityBytes.load(ordering: .relaxed)) / 8, 1 << 20)
    }

    /// Whether the log has space for all entries up to `end`, even if the disk is full.
    @inline(__always)
    public func hasReservedSpace(upTo end: UInt64) -> Bool {
        end &+ besideTotalBytes.load(ordering: .relaxed) <= reservedEnd.load(ordering: .acquiring)
    }

    // MARK: Writers

    @inline(__always)
    func waitForRoom(upTo end: UInt64) {
        if end &- consumedPosition.load(ordering: .acquiring) <= capacityBytes.load(ordering: .relaxed) { return }
        waitLong(upTo: end)
    }

    /// Spins until the log has made room in the ring. This is the last resort: commands are already throttled when the
    /// ring is half full.
    @inline(never)
    private func waitLong(upTo end: UInt64) {
        while end &- consumedPosition.load(ordering: .acquiring) > capacityBytes.load(ordering: .relaxed) {
            hastenReader?()
            a2_pause()
        }
    }

    /// Call after the entry is published. Only the first writer after each turn of the log writes to the flag's cache line.
    @inline(__always)
    func noteOwnEntry() {
        if !ownEntries.load(ordering: .sequentiallyConsistent) { ownEntries.store(true, ordering: .releasing) }
    }

    func put(_ body: LargeBody, at position: UInt64) {
        besideCount.add(1, ordering: .relaxed)
        besideBytes.add(body.view.count, ordering: .relaxed)
        besideTotalBytes.wrappingAdd(UInt64(body.view.count), ordering: .relaxed)
        beside.withLock { $0.append((position: position, body: body)) }
    }

    // MARK: The reader

    /// Removes and returns the body stored outside the ring for the entry at `position`.
    public func takeBeside(_ position: UInt64) -> LargeBody? {
        // Skip the lock if no body is stored. That is safe, because the count is raised before the entry is published.
        guard besideCount.load(ordering: .relaxed) > 0 else { return nil }
        let body = beside.withLock { entries in
            entries.firstIndex { $0.position == position }.map { entries.remove(at: $0).body }
        }
        guard let body else { return nil }
        besideCount.subtract(1, ordering: .relaxed)
        besideBytes.subtract(body.view.count, ordering: .relaxed)
        return body
    }

    /// Whether this node has written a frame since the last call. Call before reading the entries.
    public func takeOwnEntries() -> Bool { ownEntries.exchange(false, ordering: .sequentiallyConsistent) }

    public func consume(upTo position: UInt64) { consumedPosition.store(position, ordering: .releasing) }

    /// The log has written the entries before `position`, with `besideBytes` of bodies, and has space for `bytes` more.
    public func noteReserved(bytes: Int, after position: UInt64, besideBytes: UInt64) {
        reservedEnd.store(position &+ besideBytes &+ UInt64(bytes), ordering: .releasing)
    }

    public func noteDurable(upTo position: UInt64) { durable.store(position, ordering: .releasing) }

    /// Everything before `place.backlog` has been written to the log, where it ends at `place.log`.
    public func note(_ place: LogPlace) { places.withLock { $0.note(place) } }

    /// Call when the log before this log position has been deleted.
    public func forgetPlaces(before log: UInt64) { places.withLock { $0.forget(before: log) } }

    // MARK: Peers that have fallen behind the backlog

    public var placesNow: LogPlaces { places.withLock { $0 } }

    /// The place up to which peers may be served from the log; nil if none is known. While `tellsOnlyDurable`, as with
    /// `fsync always`, it is within the durable part.
    public var servedEnd: LogPlace? {
        let durable = tellsOnlyDurable ? durablePosition : .max
        return places.withLock { $0.place(before: durable) }
    }

    /// The latest known place at or before the log position.
    public func place(atLog log: UInt64) -> LogPlace? { places.withLock { $0.place(atLog: log) } }
}
