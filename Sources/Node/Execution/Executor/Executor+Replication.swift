/// Replication's operations on partitions: reading versions and cuts, and exporting, joining and discarding states.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options

extension Executor {
    public func versions(_ partition: Int) -> VersionVector {
        read(partition, parked: \.contents.versions) { partitions[partition].pointee.versions }
    }

    /// The latest time of any partition's hybrid logical clock.
    public func latestMomentMilliseconds() -> Int64 {
        (0..<Slots.partitionCount).reduce(.min) { latest, index in
            max(latest, read(index, parked: \.momentMilliseconds) { partitions[index].pointee.momentMilliseconds })
        }
    }

    /// Leaves standalone mode: writes that only this node has are no longer stable.
    public mutating func startCounting(_ partition: Int) {
        locking.acquire(partition)
        defer { locking.release(partition) }
        guard partitions[partition].pointee.isStandalone else {
            return partitions[partition].pointee.forgetEarlierClaims()
        }
        partitions[partition].pointee.startCounting()
        enter(.startsCounting(partition: partition))
        // Log the whole state. Otherwise a replay would bring back the expired values that were dropped, and a peer
        // that never saw them would not remove them.
        if partitions[partition].pointee.hasForgottenExpired { enterWhole(partition) }
    }

    /// The lowest stable cut and settle cut among the complete partitions, from which the node resumes after a restart.
    ///
    /// The node passes its own cuts to all of these partitions. A higher cut came with a peer's state, and holds only
    /// for the partition of that state: another partition would fold increments that their author has continued since.
    public func commonCuts() -> (cut: Stamp, settleCut: Stamp) {
        let reached = (0..<Slots.partitionCount).compactMap { index in
            slice(of: index) {
                partitions[index].pointee.phase.isComplete ? partitions[index].pointee.causal.recoveredCuts : nil
            }
        }
        return (reached.map(\.cut).min() ?? .zero, reached.map(\.settleCut).min() ?? .zero)
    }

    /// Whether no partition has ever applied a write. Users and functions are writes too.
    public var isUnused: Bool { (0..<Slots.partitionCount).allSatisfy { versions($0).stamps.isEmpty } }

    public var isStandalone: Bool { slice(of: 0) { partitions[0].pointee.isStandalone } }

    public mutating func discardAll(_ partition: Int) {
        locking.acquire(partition)
        defer { locking.release(partition) }
        var discard = PartitionDiscard()
        _ = discard.step(partitions[partition], cellsMax: .max, &context.pointee)
        enterWhole(partition)
        if partition == StoredCode.partition { rereadSystemDatabases() }
        node.memory.report(partitions[partition])
        notifyListeners()
    }

    /// Frees one slice of a dropped partition. Returns whether it was the last.
    public func discard(_ progress: inout PartitionDiscard, _ partition: Int) -> Bool {
        slice(of: partition) {
            defer { node.memory.report(partitions[partition]) }
            return progress.step(partitions[partition], cellsMax: Self.sliceCellsMax, &context.pointee)
        }
    }

    public mutating func switchReplica(_ partition: Int, as replica: Replica) {
        locking.acquire(partition)
        partitions[partition].pointee.causal.switchReplica(as: replica)
        locking.release(partition)
    }

    /// A request that describes the partition's contents, so that a peer can send the rest.
    public func stateRequest(_ partition: Int) -> StateRequest {
        read(partition, parked: \.contents) { partitions[partition].pointee.stateRequest() }
    }

    /// Writes the next piece of a partition's state, in slices short enough not to stall clients. Returns whether it
    /// was the last. The piece ends early if the partition gets parked.
    public func export(
        _ export: inout StateExport, _ partition: Int, includesHead: Bool, bytesMax: Int,
        into output: UnsafeMutablePointer<ByteBuffer>
    ) -> Bool {
        let start = output.pointee.count
        var isDone = false
        var needsHead = includesHead
        while !isDone, output.pointee.count - start < bytesMax {
            if output.pointee.count == start {
                locking.acquire(partition)
            } else if !acquireToRead(partition) {
                break
            }
            if needsHead { export.writeHead(partitions[partition], into: &output.pointee) }
            needsHead = false
            isDone = export.writeSlice(
                partitions[partition], bucketsMax: 1024, bytesWanted: bytesMax - (output.pointee.count - start),
                into: &output.pointee)
            locking.release(partition)
            export.fetchAhead()
        }
        return isDone
    }

    private static var briefJoinBytesMax: Int { 1 << 20 }
    static var sliceCellsMax: Int { 256 }

    /// Prepares to load a state piece by piece; call before its first piece. Nil unless the state will be the base of
    /// an empty partition.
    public func stageBase(_ partition: Int) -> StagedBase? {
        sliceUnlessParked(of: partition) { StagedBase(for: partitions[partition], context.pointee) } ?? nil
    }

    /// Whether a join, which reads the whole state and examines every local cell, may read more than `workBytesMax`.
    public func joinTakesLong(_ partition: Int, stateBytes: Int, workBytesMax: Int) -> Bool {
        sliceUnlessParked(of: partition) {
            stateBytes + partitions[partition].pointee.usedBytes + partitions[partition].pointee.coldBytes
                > workBytesMax
        } ?? true
    }

    /// Thrown when a join is refused the working memory that it needs.
    public struct JoinShortage: Error { public let neededBytes: Int }

    /// Joins a peer's state into the partition. `staged`, if given, must have loaded the same state. A state with
    /// stamps beyond `limit` is rejected. If this throws, nothing has changed.
    public mutating func join(
        _ partition: Int, state body: LargeBody, staged: StagedBase? = nil, limit: Stamp,
        adoptsOwnWrites: Bool
    ) throws(JoinShortage) -> StateJoinOutcome {
        // Request the memory with the priority of a removal, because a state may bring the deletions that a full node
        // is waiting for.
        let grant = MemoryGrant(on: node, for: .removal)
        func require(_ bytes: Int) throws(JoinShortage) {
            do { try grant.grow(to: bytes) } catch { throw JoinShortage(neededBytes: bytes) }
        }
        defer { withExtendedLifetime((body, grant)) {} }
        let state = body.view
        // A join reads the whole state and examines every local cell.
        locking.acquire(partition)
        let isRehearsal = partitions[partition].pointee.causal.takesLargePaths
        let hasColdKeys = partitions[partition].pointee.coldBytes > 0
        let takesLong =
            isRehearsal || hasColdKeys || state.count + partitions[partition].pointee.usedBytes > Self.briefJoinBytesMax
        let hasClients = !node.isLoading && partitions[partition].pointee.phase != .filling
        locking.release(partition)
        // A loading node has no clients to protect, and an incremental join takes longer.
        let walks = takesLong && !adoptsOwnWrites && hasClients
        if walks, state.count > MemoryGrant.ungrantedBytesMax / 4 {
            try require(JoinWalk.workingBytes(toParse: state, databases: node.databaseCount))
        }
        let walk =
            walks
            ? JoinWalk(
                state, for: partitions[partition], largeCellsMin: isRehearsal ? 1 : Self.sliceCellsMax,
                readAheadBytesMax: node.memory.share(of: .readAhead)) : nil
        var fetches = hasColdKeys ? [fetchColdValues(forJoinOf: partition)] : []
        defer {
            fetches.removeAll()
            spillIfPressed()
            if node.memory.isFullOfMerges { evictForPeers() }
        }
        defer { if let walk { slice(of: partition) { walk.discard() } } }
        if let walk {
            if walk.latestStamp > limit { return .ahead(walk.latestStamp) }
            while !slice(of: partition, { walk.step(cellsMax: Self.sliceCellsMax, context) }) {
                try require(walk.workingBytes)
            }
            fetches.append(node.memory.tier?.fetch(walk.coldStrings))
        }
        let endReservation = parksPartitions ? node.process.reserveForMerge(partition) : nil
        defer { endReservation?() }
        return Self.reserving(node.backlog.log, upTo: limit) { limit in
            joinReserved(
                partition: partition, walk: walk, staged: staged, body: body, limit: limit,
                adoptsOwnWrites: adoptsOwnWrites)
        }
    }

    /// Locks the partition for `body`, then hands it to any waiting thread.
    public func slice<Result>(of partition: Int, _ body: () -> Result) -> Result {
        locking.acquire(partition)
        defer { locking.handOver(partition) }
        return body()
    }

    /// Runs the join `take` so that no partition observes a stamp beyond the clock lease. `take` receives the latest
    /// stamp that it may accept. If the state is ahead of the lease but within `limit`, the lease is extended and
    /// `take` runs again.
    static func reserving(
        _ log: LogBuffer?, upTo limit: Stamp, _ take: (_ limit: Stamp) -> StateJoinOutcome
    ) -> StateJoinOutcome {
        let outcome = take(min(log?.latestReserved ?? .distantFuture, limit))
        guard case .ahead(let latest) = outcome, latest <= limit else { return outcome }
        log?.reserve(latest)
        return take(limit)
    }

    private mutating func joinReserved(
        partition: Int, walk: JoinWalk?, staged: StagedBase?, body: LargeBody, limit: Stamp, adoptsOwnWrites: Bool
    ) -> StateJoinOutcome {
        let state = body.view
        locking.acquire(partition)
        defer { locking.release(partition) }
        defer { notifyListeners() }
        let outcome = parking(partition) {
            walk?.finish(limit: limit, context) ?? staged?.install(in: partitions[partition], limit: limit, context)
                ?? partitions[partition].pointee.joinState(state, limit: limit, &context.pointee)
        }
        if case .joined = outcome {
            partitions[partition].pointee.claims.noteStateTransfer()
            // A node that holds a partition again must continue after its own earlier writes, which the state contains.
            if adoptsOwnWrites || partitions[partition].pointee.phase == .filling {
                partitions[partition].pointee.causal.adoptOwnWrites()
            }
            enterState(partition, adoptsOwnWrites ? .adoptsOwnWrites : [], state, owned: body)
        }
        removeOverruledValues(partition)
        writeAmendments(partition)
        node.memory.report(partitions[partition])
        return outcome
    }
}
