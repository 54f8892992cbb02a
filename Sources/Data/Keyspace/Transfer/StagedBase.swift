/// Loads the base of a filling partition into a separate partition while it arrives, and installs it in one short step.
///
/// Joining a gigabyte after its last byte would keep the peer thread from its links for many seconds. Until the last
/// step the real partition is untouched, so frames, snapshots and exports need no special case. If it has changed
/// meanwhile, the staged cells are discarded and the caller joins the state as usual.
import A2Base
import A2CRDT

public final class StagedBase {
    private let staged = UnsafeMutablePointer<Partition>.allocate(capacity: 1)
    private let context = UnsafeMutablePointer<ExecutionContext>.allocate(capacity: 1)
    /// Nil after a piece that cannot be loaded by itself, and after the installation.
    private var loader: StateLoader?

    /// Nil unless the partition, which must be locked, is filling and has applied nothing.
    public init?(for partition: UnsafeMutablePointer<Partition>, _ joining: borrowing ExecutionContext) {
        staged.initialize(to: partition.pointee.blankCopy())
        context.initialize(to: ExecutionContext(random: joining.random, audience: joining.audience))
        guard partition.pointee.awaitsBase else { return nil }
        #if DEBUG
            staged.pointee.leaveOut(partition.pointee.faults)
        #endif
        loader = StateLoader(into: staged)
    }

    deinit {
        loader?.abandon()
        staged.deinitialize(count: 1).deallocate()
        context.deinitialize(count: 1).deallocate()
    }

    /// The memory of the staged data; nil once the state has turned out not to load in pieces, and after the
    /// installation.
    public var usedBytes: Int? { loader == nil ? nil : staged.pointee.usedBytes }

    /// Loads the next piece of the state into the staged partition. Needs no lock.
    public func load(_ piece: ByteView, _ joining: borrowing ExecutionContext) {
        context.pointee.nowMilliseconds = joining.nowMilliseconds
        context.pointee.access = joining.access
        do { try loader?.load(piece, context) } catch { loader.take()?.abandon() }
        // Collections take up to twice their memory until they are packed.
        if staged.pointee.usedBytes > workLimit(16 << 20, small: 16 << 10) { loader?.closeCollections() }
    }

    /// Installs the staged base in the partition, which must be locked; `limit` and the result are as in
    /// `Partition.joinState`. Nil if the base cannot be used, and the caller must call `joinState` instead.
    public func install(
        in partition: UnsafeMutablePointer<Partition>, limit: Stamp, _ joining: UnsafeMutablePointer<ExecutionContext>
    ) -> StateJoinOutcome? {
        guard let loaded = loader, loaded.hasEnd, var joiner = loaded.joiner, partition.pointee.awaitsBase,
            partition.pointee.replica == staged.pointee.replica
        else { return nil }
        if loaded.latestStamp > limit { return .ahead(loaded.latestStamp) }
        loader = nil
        partition.pointee.exchangeCells(with: &staged.pointee)
        partition.pointee.causal.clock.observe(loaded.latestWrite)
        joining.pointee.announcements += context.pointee.announcements
        joiner.partition = partition
        joiner.context = joining
        joiner.finish(latestWrite: loaded.latestWrite)
        return .joined(keysChanged: joiner.keysChanged)
    }
}

extension Partition {
    /// Whether the partition is filling, and has no data, causal state or waiting or tracking clients. A state then
    /// joins into it exactly as into a new one.
    fileprivate var awaitsBase: Bool {
        guard phase == .filling, !isStandalone, keyCount == 0, !hasWaiters, !hasTrackers else { return false }
        let known = causal.stateContext
        return known.versions.stamps.isEmpty && known.fences.stamps.isEmpty && causal.cut.isZero
            && known.settleCut.isZero && known.deferred.isEmpty && known.pendingClears.isEmpty && !holdsAhead
    }
}
