/// Finds the values that a client's deletion overrules although its author had not seen them.
///
/// - A string is overruled if the SET that it shows has an earlier stamp than the deletion.
/// - Under a prefix of `deletion-wins`, a key is overruled if it holds any write whose author had not seen the deletion.
///
/// Each node removes such a value by an ordinary write as soon as it has both. The merge rules know nothing of this, so
/// nodes converge whichever deletions they remember and whatever their prefixes are. `Data/Merging.md` has the reasons.
import A2Base
import A2CRDT

struct OverruledValue {
    enum Rule {
        case laterWins, deletionWins
    }

    let key: DatabaseKey
    let rule: Rule
    let deletion: Stamp
    /// The overruled write. If it is gone by the time of the removal, the key is left alone.
    let write: Stamp
}

struct DeletionJudge {
    private let partition: UnsafeMutablePointer<Partition>
    /// The cells up to this stamp are not judged.
    private let settledUpTo: Stamp

    init(_ partition: UnsafeMutablePointer<Partition>) {
        self.partition = partition
        partition.pointee.deletions.refreshPrefixes()
        partition.pointee.deletions.settle(partition.pointee.settleCut)
        settledUpTo = partition.pointee.deletions.settledUpTo
    }

    // MARK: Frames

    /// Call after the frame's records have been merged.
    func judge(_ frame: FrameContext, deletions: FrameDeletions, records: ByteView) {
        if !partition.pointee.deletions.isEmpty {
            RecordSummary.forEach(in: records) { record, _ in judge(record, of: frame) }
        }
        let hashSeed = partition.pointee.hashSeed
        deletions.forEach { deletion in
            partition.pointee.deletions.remember(deletion, stamp: frame.stamp, hashSeed: hashSeed)
            judge(deletion, stamp: frame.stamp) { hasMissed(frame.stamp, write: $0) ?? true }
        }
    }

    /// Judges a record against the remembered deletions. A removal counts too, because it can uncover an earlier SET.
    @inline(__always)
    private func judge(_ record: RecordSummary, of frame: FrameContext) {
        let place = record.place
        let wins = record.writesValue && partition.pointee.deletions.deletionWins(for: place.key)
        let isLatestSet = record.setsValue && frame.stamp > partition.pointee.deletions.latestStamp
        guard wins || !place.isInCollection && !isLatestSet else { return }
        let hash = partition.pointee.hash(of: place.key)
        var latest = Stamp.zero
        var missed = Stamp.zero
        partition.pointee.deletions.forEachStamp(database: place.database, name: place.key, hash: hash) {
            latest = max(latest, $0)
            if wins, !frame.covers($0) { missed = max(missed, $0) }
        }
        if !missed.isZero {
            note(place.key, place.database, .deletionWins, deletion: missed, write: frame.stamp)
        } else if !latest.isZero, let string = partition.pointee.tables[place.database].find(place.key, hash) {
            judge(string: string.entry, place.database, deletion: latest)
        }
    }

    /// Whether a write that is here had not seen a deletion that has just arrived; nil if that is unknown.
    ///
    /// Only the dependencies of each replica's last frame are kept. If those include the deletion, that replica has had
    /// the deletion before this node, and has judged its own writes.
    private func hasMissed(_ deletion: Stamp, write: Stamp) -> Bool? {
        // A write beyond the version vector came ahead in a state. It is judged when its frame arrives.
        if write.replica == deletion.replica || write > partition.pointee.causal.latestStamp(of: write.replica) {
            return false
        }
        if write.replica == partition.pointee.replica { return true }
        return partition.pointee.causal.dependencyChain.last(of: write.replica).map {
            !partition.pointee.causal.dependencyChain.origins[$0].versions.covers(deletion)
        }
    }

    // MARK: States

    /// Call after a state has been joined and the versions have advanced. `known` is the context from before the join.
    func judge(joined head: StateHead, known: StateContext) {
        let hashSeed = partition.pointee.hashSeed
        head.deletions.forEach { deletion, stamp in
            guard head.context.versions.covers(stamp) else { return }
            partition.pointee.deletions.remember(deletion, stamp: stamp, hashSeed: hashSeed)
        }
        // The sender has judged its own state.
        if known.versions.stamps.isEmpty || partition.pointee.deletions.isEmpty { return }
        // The judging appends to the same `RecentDeletions`, so it reads a copy.
        StateDeletions(partition.pointee.deletions, for: .everything).forEach { deletion, stamp in
            judge(deletion, stamp: stamp) { write in
                let wasJudged = [known, head.context].contains { $0.covers(write) && $0.covers(stamp) }
                return !wasJudged && hasMissed(stamp, write: write) ?? true
            }
        }
    }

    // MARK: Keys

    /// Judges the values that a deletion concerns. `hasMissed` says whether a later write had not seen it.
    private func judge(_ deletion: Deletion, stamp: Stamp, hasMissed: (_ write: Stamp) -> Bool) {
        func judge(_ value: Entry, _ database: Int) {
            guard partition.pointee.deletions.deletionWins(for: value.key) else {
                return self.judge(string: value, database, deletion: stamp)
            }
            if let write = partition.write(in: value, database, where: { $0 < stamp || $0 > stamp && hasMissed($0) }) {
                note(value.key, database, .deletionWins, deletion: stamp, write: write)
            }
        }
        switch deletion {
        case .enforces: break
        case .key(let database, let name):
            guard database < partition.pointee.databaseCount else { break }
            _ = partition.pointee.values(database, name, partition.pointee.hash(of: name)).first {
                judge($0, database)
                return false
            }
        case .databases(let databases):
            for database in 0..<partition.pointee.databaseCount where databases >> database & 1 == 1 {
                var position: UInt64? = partition.pointee.tables[database].count == 0 ? nil : 0
                while let at = position {
                    position = partition.changeableTable(database).pointee.visit(at) { judge($0.entry, database) }
                }
            }
        }
    }

    private func judge(string: Entry, _ database: Int, deletion: Stamp) {
        guard string.kind != .collection, string.stamp > settledUpTo,
            let set = partition.visibleSet(of: string, database), set > settledUpTo, set < deletion
        else { return }
        note(string.key, database, .laterWins, deletion: deletion, write: set)
    }

    private func note(_ name: ByteView, _ database: Int, _ rule: OverruledValue.Rule, deletion: Stamp, write: Stamp) {
        // The cells of a collection are judged one after the other.
        if let last = partition.pointee.deletions.overruled.last, last.write == write, last.rule == rule,
            last.key.database == database, last.key.key.withView({ $0 == name })
        {
            return
        }
        let key = DatabaseKey(database: database, key: name.array)
        partition.pointee.deletions.overruled.append(
            OverruledValue(key: key, rule: rule, deletion: deletion, write: write))
    }
}

extension UnsafeMutablePointer<Partition> {
    fileprivate func changeableTable(_ database: Int) -> UnsafeMutablePointer<Table> { pointee.tables + database }

    /// The stamp of the SET that a string shows; nil for a pure counter, or if the key is removed.
    fileprivate func visibleSet(of string: Entry, _ database: Int) -> Stamp? {
        var set: Stamp?
        string.forEachCell(database: database, coldStore: pointee.pages.coldStore) { _, cell in
            if let state = cell.unsettledState { set = state.cell.visibleSet } else { set = cell.stamp }
        }
        return set
    }

    /// The stamp of a live write that `accepts`, in any cell of a key's value.
    fileprivate func write(in value: Entry, _ database: Int, where accepts: (Stamp) -> Bool) -> Stamp? {
        var found: Stamp?
        value.forEachCell(database: database, coldStore: pointee.pages.coldStore) { place, cell in
            guard found == nil, place.part == .element, place.type != .quota else { return }
            if let state = cell.unsettledState {
                found = state.cell.write(where: accepts)
            } else if accepts(cell.stamp) {
                found = cell.stamp
            }
        }
        return found
    }
}

extension KeyHandle {
    /// Removes the value if it is still overruled.
    fileprivate func remove(_ value: OverruledValue) {
        let existed = exists
        switch value.rule {
        case .deletionWins:
            let all = partition.pointee.values(database, name, hash).all
            guard !all.contains(where: { $0.valueType == .quota }),
                all.contains(where: { partition.write(in: $0, database) { $0 == value.write } != nil }),
                !all.contains(where: { partition.write(in: $0, database) { follows($0, value) } != nil })
            else { return }
            delete()
        case .laterWins:
            guard let string = slot?.entry, partition.visibleSet(of: string, database) == value.write else { return }
            // An APPEND can raise the overruled SET above a later one. A removal would take both, so the later one is
            // written again, and yields to whatever clients write meanwhile.
            let later = state.keepingSets(from: value.deletion)
            if existed, !isCollection, let later, let text = later.visible(at: nowMilliseconds) {
                yieldToConcurrentWrites()
                let deadline = later.deadline(at: nowMilliseconds)
                text.withView { set(.bytes($0), deadline: deadline.map { .at(milliseconds: $0) } ?? .none) }
                notify(.string, "set")
            } else {
                deleteHiddenString()
            }
        }
        if existed, !exists { notify(.generic, "del") }
    }

    /// Whether the author of a write has had both the overruled write and its deletion. The frame that removed the overruled
    /// write there is then on its way, and a removal of the whole key would take this write too.
    private func follows(_ write: Stamp, _ value: OverruledValue) -> Bool {
        guard write > max(value.write, value.deletion),
            let index = partition.pointee.causal.dependencyChain.last(of: write.replica)
        else { return false }
        let seen = partition.pointee.causal.dependencyChain.origins[index].versions
        return [value.write, value.deletion].allSatisfy { $0.replica == write.replica || seen.covers($0) }
    }
}

extension Partition {
    @inline(__always)
    public var hasOverruledValues: Bool { mutating get { !deletions.overruled.isEmpty } }

    /// Drafts the removal of the next overruled value. Returns false if none is left.
    public mutating func draftOverruling(_ context: inout ExecutionContext) -> Bool {
        guard let value = deletions.overruled.popLast() else { return false }
        if deletions.overruled.isEmpty { deletions.overruled = [] }
        withHandle(value.key, &context) { $0.remove(value) }
        if draftStamp.isZero { return true }
        deletions.draft(.enforces(value.deletion))
        deletions.policy?.noteOverruled()
        return true
    }

    /// Removes the overruled values of a partition that a tool has rebuilt as of a past moment. The nodes' own removals
    /// are missing there if the deletion and the write met only after that moment.
    public mutating func removeOverruledValuesWithoutFrames(_ context: inout ExecutionContext) {
        while draftOverruling(&context) {
            guard !draftStamp.isZero else {
                closeEmptyDraft()
                continue
            }
            finishRecords(&context)
            commitDeletions(&context)
            context.records.removeAll()
            closeDraft()
        }
    }
}
