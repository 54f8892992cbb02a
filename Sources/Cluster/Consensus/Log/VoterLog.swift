/// A voter's persistent state: its promise, its log and its commit index, and how much of them has reached the disk.
///
/// Changes take effect in memory at once. Those of one turn are written with one request.
import A2Base

final class VoterLog {
    let keyspace: KeyspaceID
    let id: VoterID
    let context: ProtocolContext
    let firstConfiguration: Configuration
    /// The size of a state that was restored from a backup, if there is one. Valid only while the log is empty.
    let restoredBytes: Int?
    private(set) var outline: LogOutline
    private(set) var promised: Ballot
    private(set) var commit: Int
    /// The latest configuration in the log, committed or not.
    private(set) var configuration: Configuration
    private(set) var configurationIndex = 0
    private(set) var durableIndex: Int
    private(set) var durablePromise: Ballot
    /// The oldest unfinished write is waiting for disk space.
    var isDiskFull = false
    /// The log's last position before damage cut it short; nil if the log is whole. This voter may have acknowledged
    /// entries up to there, so it takes no part in elections until its last position is at least as high again.
    private(set) var lostEnd: LogPosition?
    /// A time at which the last entry with a payload had been made. Nil until this process has heard an owner or has
    /// learned that age, because an entry from a disk can be of any age.
    private(set) var lastEntryArrival: RawTime?

    private var changes: [LogChange] = []
    /// The state after each write that has been requested and not yet synced.
    private var unsynced: [(lastIndex: Int, promised: Ballot)] = []
    /// When `unsynced` last went from empty to non-empty; used to detect a stalled disk.
    private var unsyncedSince: MonotonicTime = .zero
    private var writtenCommit: Int

    init(_ keyspace: KeyspaceID, _ stored: StoredVoter, first: Configuration, _ context: ProtocolContext) {
        self.keyspace = keyspace
        self.context = context
        id = stored.id
        restoredBytes = stored.restoredBytes
        outline = stored.outline
        lostEnd = stored.lostEnd
        firstConfiguration = first
        configuration = first
        promised = stored.promised
        durablePromise = stored.promised
        commit = stored.commit
        writtenCommit = stored.commit
        durableIndex = stored.outline.last.index
        readConfiguration()
    }

    var last: LogPosition { outline.last }
    var isSynced: Bool { changes.isEmpty && unsynced.isEmpty }
    var isDiskStalled: Bool {
        !unsynced.isEmpty && !isDiskFull
            && context.now - max(unsyncedSince, context.lastDiskProgress) > 2
                * context.settings.electionMilliseconds
    }
    /// Whether this node must neither take nor apply entries. The only voter is exempt, since it refuses the writes
    /// that add data itself, and the keyspace has no other.
    var lacksMemory: Bool { context.memory.own == .exhausted && !isOnlyVoter }
    var isVoter: Bool { configuration.contains(id) }
    var isOnlyVoter: Bool { configuration.voters.allSatisfy { $0.id == id } }
    /// No change of voters is in progress.
    var isConfigurationFinal: Bool { configuration.next == nil && configurationIndex <= commit }

    func configuration(at index: Int) -> Configuration { outline.configuration(at: index)?.value ?? firstConfiguration }

    /// Whether this log matches another one up to `position`, a position in the other log. That log must be an owner's,
    /// or the best log of an election: these have every committed entry, so an index up to `commit` needs no check.
    func agrees(through position: LogPosition) -> Bool { position.index <= commit || outline.contains(position) }

    func send(_ message: VotingMessage, to node: UInt8) { context.send(.voting(keyspace, message), to: node) }

    #if DEBUG
        func checkInvariants() {
            invariant(outline.snapshotIndex <= commit && commit <= last.index, "the commit index is outside the log")
            invariant(outline.cacheStart <= commit + 1, "an uncommitted entry has left the memory")
            invariant(last.ballot <= promised, "the log has a ballot above the promise")
            invariant(
                durableIndex <= last.index && durablePromise <= promised && writtenCommit <= commit,
                "the disk is ahead of the memory")
            invariant(
                configurationIndex == (outline.configuration(at: last.index)?.index ?? 0),
                "the configuration is not the log's latest")
        }
    #endif

    // MARK: Changes

    func promise(_ ballot: Ballot) {
        invariant(ballot > promised, "the promise goes from \(promised) to \(ballot)")
        promised = ballot
        changes.append(.promise(ballot))
    }

    func append(_ item: LogItem) {
        invariant(item.ballot == promised && promised.voter == id, "a new entry under a ballot that is not owned")
        put(item, at: last.index + 1)
    }

    /// Adds another log's entries after a position at which the two agree. The log is cut only where a ballot differs,
    /// because a repeated message must not remove entries that have been acknowledged since.
    func merge(_ items: [LogItem], after previous: Int) {
        var index = previous
        for item in items {
            index += 1
            if !agrees(through: LogPosition(index: index, ballot: item.ballot)) { put(item, at: index) }
        }
    }

    /// Continues the log with a fragment that was not sent by an owner, such as entries salvaged after damage. Does
    /// nothing if the fragment shares no position with the log, has a ballot above the promise, or would replace
    /// committed entries. Returns whether the log has changed.
    func attach(_ fragment: LogFragment) -> Bool {
        let count = fragment.items.count
        guard fragment.previous.index <= last.index, fragment.last.ballot <= promised,
            let shared = (0...count).last(where: { outline.contains(fragment.position(afterCount: $0)) }),
            shared < count, fragment.previous.index + shared >= commit
        else { return false }
        merge(Array(fragment.items[shared...]), after: fragment.previous.index + shared)
        return true
    }

    private func put(_ item: LogItem, at index: Int) {
        guard invariant(index > commit, "entry \(index) is replaced, although \(commit) is committed"),
            invariant(outline.admits(index), "entry \(index) does not continue a log of \(last.index)")
        else { return }
        invariant(item.ballot <= promised, "an entry of ballot \(item.ballot) under the promise \(promised)")
        invariant(
            item.ballot >= (outline.position(at: index - 1)?.ballot ?? .zero), "the ballot falls at entry \(index)")
        let replaces = index <= last.index
        if replaces, index > durableIndex { probe("an entry is replaced before its sync") }
        if index <= configurationIndex { probe("an uncommitted configuration is replaced") }
        if replaces { limitDurable(to: index - 1) }
        outline.put(item, at: index)
        if item.payload != nil, lastEntryArrival != nil { lastEntryArrival = context.raw }
        changes.append(.entry(item, index: index))
        if case .configuration = item.content { readConfiguration() } else if replaces { readConfiguration() }
    }

    /// Records that the last entry with a payload was at least this old at `time`. Nil says nothing.
    func noteLastEntry(ageMilliseconds: Int64?, at time: RawTime) {
        guard let arrival = ageMilliseconds.map({ time + -$0 }) else { return }
        lastEntryArrival = min(lastEntryArrival ?? arrival, arrival)
    }

    /// The age of the last entry with a payload, for the next owner; nil if it is unknown or may not be sent.
    var reportedAgeMilliseconds: Int64? {
        context.reportsEntryAge ? lastEntryArrival.map { max(context.raw - $0, 0) } : nil
    }

    /// Raises the commit index. A lower index changes nothing, because a new owner may know of fewer commits than its
    /// followers.
    func commit(through index: Int) {
        guard invariant(index <= last.index, "entry \(index) is committed in a log of \(last.index)") else { return }
        commit = max(commit, index)
    }

    /// Makes the snapshot draft, which the runner has written, the start of the log.
    func adopt(_ mark: SnapshotMark, bytesBefore: Int) {
        invariant(mark.first.index > outline.snapshotIndex, "a snapshot is no newer than the one that it replaces")
        invariant(mark.lastIndex <= commit, "a snapshot has changes that are not committed")
        outline.adopt(mark, bytesBefore: bytesBefore)
        noteCommit()
        changes.append(.snapshot(mark, keepsLog: true))
    }

    /// Replaces the whole log by the snapshot draft, which came from another node.
    func install(_ mark: SnapshotMark) {
        invariant(!agrees(through: mark.first), "a snapshot replaces entries that may have been acknowledged")
        invariant(mark.first.ballot <= promised, "a snapshot has a ballot above the promise")
        limitDurable(to: commit)
        outline = LogOutline(after: mark)
        if lastEntryArrival != nil { lastEntryArrival = context.raw }
        commit = mark.first.index
        writtenCommit = mark.first.index
        changes.append(.snapshot(mark, keepsLog: false))
        readConfiguration()
    }

    private func limitDurable(to index: Int) {
        durableIndex = min(durableIndex, index)
        for write in unsynced.indices { unsynced[write].lastIndex = min(unsynced[write].lastIndex, index) }
    }

    private func readConfiguration() {
        (configurationIndex, configuration) = outline.configuration(at: last.index) ?? (0, firstConfiguration)
    }

    // MARK: The disk

    /// Makes the next write record the commit index.
    func noteCommit() {
        guard commit > writtenCommit else { return }
        writtenCommit = commit
        changes.append(.commit(commit))
    }

    /// Requests the write of this turn's changes.
    func flush() {
        if let end = lostEnd, last >= end || context.faults.contains(.votesWithLostEntries) {
            probe("a damaged log is whole again")
            lostEnd = nil
            changes.append(.repaired)
            context.notice(keyspace, "the damaged log has been repaired")
        }
        guard !changes.isEmpty else { return }
        noteCommit()
        if unsynced.isEmpty { unsyncedSince = context.now }
        unsynced.append((last.index, promised))
        context.output.diskRequests.append(DiskRequest(keyspace, .write(exchange(&changes, with: []))))
    }

    /// Sends an operation to the disk, ordered after all changes made so far.
    func request(_ operation: DiskOperation) {
        flush()
        context.output.diskRequests.append(DiskRequest(keyspace, operation))
    }

    func noteSynced(writeCount: Int) {
        guard invariant(unsynced.indices.contains(writeCount - 1), "a sync of unrequested writes") else { return }
        (durableIndex, durablePromise) = unsynced[writeCount - 1]
        unsynced.removeFirst(writeCount)
        context.lastDiskProgress = context.now
        if isDiskFull { probe("a voter's full disk has room again") }
        isDiskFull = false
    }

    func evict(keepingBytes: Int) { outline.evict(through: min(commit, durableIndex), keepingBytes: keepingBytes) }

    /// Returns a batch of entries from `first` on, which must be available. Returns nil if they have to be read from
    /// the disk, which then sends them to `reader`.
    func items(from first: Int, through: Int, for reader: DiskReader) -> [LogItem]? {
        guard invariant(first >= outline.firstAvailable, "a read of the discarded entry \(first)") else { return nil }
        let bytesMax = context.settings.messageBytes
        if first >= outline.cacheStart { return outline.cached(from: first, through: through, bytesMax: bytesMax) }
        request(.readEntries(first...min(through, outline.cacheStart - 1), bytesMax: bytesMax, reader))
        return nil
    }
}
