/// The history of a strong keyspace in a data directory: its oldest snapshot, and the committed frames after that.

import A2Backup
import A2Base
import A2CRDT
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2PeerWire
import A2RedisLink
import A2Storage
import A2Strong
import A2ToolSupport

struct KeyspaceHistory {
    enum Kind {
        /// The directory of a node that may be running.
        case live
        case copy
        /// An unpacked backup. All entries of its log are replayed, whether or not their commit is recorded.
        case backup
    }

    let id: KeyspaceID
    let definition: KeyspaceDefinition
    private let directory: String
    private let kind: Kind
    private var folder: StrongFolder

    /// How often to try reading the folder. A running node records a commit within a tenth of a second, and may replace
    /// files while they are being opened.
    private static let attemptsMax = 20
    private static let pauseMilliseconds: UInt32 = 100

    /// The keyspaces of which the directory has a copy, and that may have selected keys.
    static func all(in directory: String, kind: Kind, _ isSelected: (KeyspaceDefinition) -> Bool) throws
        -> [KeyspaceHistory]
    {
        try StrongFolder.list(in: directory, on: SystemDisk()).compactMap { id in
            guard
                let definition = try StrongFolder.label(of: id, in: directory, on: SystemDisk()).withView({
                    KeyspaceDefinition(decoding: $0)
                }),
                isSelected(definition)
            else { return nil }
            var folder = try open(id, in: directory, mayChange: kind == .live)
            if kind == .backup { folder.commitAll() }
            guard folder.isConsistent, folder.commit > 0 else { return nil }
            return KeyspaceHistory(id: id, definition: definition, directory: directory, kind: kind, folder: folder)
        }
    }

    var last: LogPosition { folder.last }

    /// How far this copy has advanced, for ordering the copies of one keyspace. The commit index alone would not do,
    /// because a recovery may continue a shorter log.
    func progress() throws -> (timeMilliseconds: Int64, commit: Int) {
        var time: Int64?
        folder.forEachEntry { payload, _ in time = payload.withView { try? KeyspaceEntry($0).time.milliseconds } ?? time
        }
        var context = ExecutionContext(random: SeededRandom(seed: 1))
        return (try time ?? loadSnapshot(&context).time.milliseconds, folder.commit)
    }

    /// Waits a moment for the commit of the log's last entries, because the write to undo may be milliseconds old.
    private static func open(_ id: KeyspaceID, in directory: String, mayChange: Bool) throws -> StrongFolder {
        func read() throws -> StrongFolder {
            for earlier in try StrongFolder.earlierCheckpoints(of: id, in: directory, on: SystemDisk()) {
                if let folder = try? StrongFolder(id, in: directory, from: earlier, on: SystemDisk()) { return folder }
            }
            return try StrongFolder(id, in: directory, on: SystemDisk())
        }
        var wanted: Int?
        for _ in 1..<attemptsMax where mayChange {
            if let folder = try? read() {
                wanted = wanted ?? folder.lastIndex
                if folder.commit >= (wanted ?? 0) { return folder }
            }
            MachineFacts.pause(milliseconds: pauseMilliseconds)
        }
        return try read()
    }

    /// The same history from the newest snapshot that was complete before this time, so that less has to be replayed.
    fileprivate func starting(before unixMilliseconds: Int64) -> KeyspaceHistory {
        let all = (try? StrongFolder.earlierCheckpoints(of: id, in: directory, on: SystemDisk())) ?? []
        let skipped = all.prefix { $0.replacedUnixMilliseconds < unixMilliseconds - LiveDirectory.skewMillisecondsMax }
            .count
        guard skipped > 0,
            var later = try? StrongFolder(id, in: directory, from: all.dropFirst(skipped).first, on: SystemDisk())
        else { return self }
        if kind == .backup { later.commitAll() }
        guard later.isConsistent else { return self }
        var shorter = self
        shorter.folder = later
        return shorter
    }

    struct Frame {
        let header: FrameHeader
        let records: ByteView
        /// The index of the frame's entry in the log.
        let index: Int
        let unixMilliseconds: Int64
        /// The log's time, by which keys expire.
        let time: KeyspaceTime
        /// The frame was written while the snapshot was taken, which may contain its effects.
        let isInSnapshot: Bool
    }

    func forEachFrame(_ body: (Frame) throws(ReplayFailure) -> Void) throws(ToolFailure) {
        var failure: ReplayFailure?
        let snapshotEnd = folder.snapshot?.lastIndex ?? 0
        folder.forEachEntry { payload, index in
            guard failure == nil else { return }
            do throws(ReplayFailure) {
                try payload.withView { (payload) throws(ReplayFailure) in
                    var entry = try KeyspaceEntry(payload)
                    while let (header, records) = try entry.frames.next() {
                        try body(
                            Frame(
                                header: header, records: records, index: index,
                                unixMilliseconds: entry.date.milliseconds,
                                time: entry.time,
                                isInSnapshot: index <= snapshotEnd))
                    }
                }
            } catch { failure = error }
        }
        if let failure { throw corruption(failure) }
    }

    /// The Unix milliseconds during which the keyspace held its keys, from its adoption to its release; nil if the
    /// history has no conversion.
    var periodWithKeys: Range<Int64>? {
        var isConverted = definition.adoption != nil
        var start: Int64?
        var end: Int64?
        var isFirst = true
        folder.forEachEntry { payload, _ in
            payload.withView { payload in
                guard let entry = try? KeyspaceEntry(payload) else { return }
                let time = entry.date.milliseconds
                if entry.conversion.holdsKeys { start = start ?? (isFirst ? .min : time) }
                if entry.conversion.phase == .returned { end = end ?? time }
                isConverted = isConverted || entry.conversion.attempt > 0
                isFirst = false
            }
        }
        guard isConverted else { return nil }
        var context = ExecutionContext(random: SeededRandom(seed: 1))
        let first = start ?? (isFirst && (try? loadSnapshot(&context))?.holdsKeys == true ? .min : .max)
        return first..<max(first, end ?? .max)
    }

    private func corruption(_ failure: ReplayFailure) -> ToolFailure {
        .corrupt("keyspace \(definition.name) contains \(failure)")
    }

    /// The snapshot's state, which is consistent once the frames that are `isInSnapshot` have been replayed.
    func loadSnapshot(_ context: UnsafeMutablePointer<ExecutionContext>) throws -> KeyspaceState {
        let state = KeyspaceState(definition)
        var failure: ReplayFailure?
        try folder.loadSnapshot { order in
            guard failure == nil else { return }
            do throws(ReplayFailure) { try state.follow(order, context) } catch { failure = error }
        }
        if let failure { throw corruption(failure) }
        return state
    }

    private func forEachDate(_ body: (_ index: Int, _ unixMilliseconds: Int64, _ offsetMilliseconds: Int64) -> Void) {
        folder.forEachEntry { payload, index in
            payload.withView { payload in
                guard let entry = try? KeyspaceEntry(payload) else { return }
                body(index, entry.date.milliseconds, entry.offsetMilliseconds)
            }
        }
    }

    /// Whether the entry with `firstIndex`, or a later one, is dated well before this time.
    func returns(before time: Int64, from firstIndex: Int) -> Bool {
        var isFound = false
        forEachDate { index, date, _ in
            if index >= firstIndex, date < time - ClockLead.precisionMilliseconds { isFound = true }
        }
        return isFound
    }

    /// As `state(at:)`, but up to the last entry before the time: see `ClusterHistory.BackupCut`.
    /// That entry may have no frame, like the one after a step of the clocks.
    func state(inBackupAt time: Int64) throws -> [UInt8]? {
        let history = starting(before: time)
        var lastIndex: Int?
        history.forEachDate { index, date, _ in if date < time { lastIndex = index } }
        return try history.state(at: UndoMoment(end: PastEnd(unixMilliseconds: time)), through: lastIndex) { _ in }
    }

    /// The exported state at `moment`, or after the entry with `lastIndex` if that is given; nil if the history begins
    /// later. `leftOut` receives the later frames.
    func state(at moment: UndoMoment, through lastIndex: Int? = nil, leftOut: (Frame) -> Void) throws -> [UInt8]? {
        let context = UnsafeMutablePointer<ExecutionContext>.allocate(capacity: 1)
        context.initialize(to: ExecutionContext(random: SeededRandom(seed: 1)))
        defer { context.deinitialize(count: 1).deallocate() }
        let state = try loadSnapshot(context)
        let stamp = moment.strongFrames[id]
        let time = moment.end.unixMilliseconds
        let start = state.time.unixTime(offsetMilliseconds: state.offsetMilliseconds)
        var isReachable = stamp != nil || lastIndex != nil || start.milliseconds < time
        var hasPassed = false
        try forEachFrame { (frame) throws(ReplayFailure) in
            // Unix time can go backwards within a log, so all frames after the first excluded one are excluded too.
            let isBefore = lastIndex.map { frame.index <= $0 } ?? stamp.map { frame.header.stamp < $0 }
            guard !hasPassed, isBefore ?? (frame.unixMilliseconds < time) else {
                hasPassed = true
                if frame.isInSnapshot { isReachable = false }
                return leftOut(frame)
            }
            try state.replay(frame.header, frame.records, at: frame.time, context)
        }
        guard isReachable else { return nil }
        var offset = state.offsetMilliseconds
        // Takes the clock's offset from the entries, because the entry after a step of the clock may have no frame.
        forEachDate { index, date, later in if date < time, index <= lastIndex ?? .max { offset = later } }
        return try state.exportInUnixTime(offset: offset)
    }
}

extension KeySelection {
    func overlaps(_ keyspace: KeyspaceDefinition) -> Bool {
        let literal = pattern.withView { $0.literalPrefix.array }
        return databases.contains(keyspace.database)
            && (literal.starts(with: keyspace.prefix) || literal != pattern && keyspace.prefix.starts(with: literal))
    }
}

/// The strong keys at a moment, and the writes to them since.
struct PastStrongKeys {
    private(set) var keys = StrongKeys()
    /// See `NodeReplay.isTimeRepeated`.
    private(set) var isTimeRepeated = false
    /// The keyspaces whose history reaches back to the moment.
    private var keyspaces: [(definition: KeyspaceDefinition, later: LaterWrites)] = []

    /// `catalog` returns the keyspace catalog at `moment`. As in `BackupSnapshot`, it decides whether the CRDT keys or
    /// the strong keys of a conversion are valid.
    init(
        _ histories: [KeyspaceHistory], _ moment: UndoMoment, _ selection: KeySelection,
        catalog: () throws -> KeyspaceCatalog
    ) throws {
        var replayed: Set<KeyspaceID> = []
        var known: KeyspaceCatalog?
        let time = moment.end.unixMilliseconds
        for history in histories where selection.overlaps(history.definition) && !replayed.contains(history.id) {
            var later = LaterWrites()
            var firstLeftOut: Int?
            var state = try history.starting(before: time).state(at: moment) {
                later.note($0.header.stamp, $0.records, of: selection)
                if later.concernsSelection { firstLeftOut = firstLeftOut ?? $0.index }
            }
            guard state != nil else { continue }
            if let period = history.periodWithKeys {
                known = try known ?? catalog()
                let entry = known?[history.id]
                if period.contains(time) || entry?.holdsKeys == true {
                    if case let nearest = min(max(time, period.lowerBound &+ 1), period.upperBound), nearest != time {
                        state = period.isEmpty ? nil : try history.state(inBackupAt: nearest)
                    }
                    guard state != nil else { continue }
                    keys.hiding.append(OpenKeyspace(id: history.id, definition: history.definition))
                } else {
                    state = nil
                }
            }
            replayed.insert(history.id)
            if moment.strongFrames[history.id] == nil, let firstLeftOut,
                history.returns(before: time, from: firstLeftOut)
            {
                isTimeRepeated = true
            }
            if let state { try keys.add(keyspace: state) }
            keyspaces.append((history.definition, later))
        }
    }

    func covers(_ definition: KeyspaceDefinition) -> Bool { keyspaces.contains { $0.definition.covers(definition) } }

    /// Whether a client wrote the key again after it was lost.
    func wasRenewed(_ key: VisibleKey) -> Bool { keyspaces.contains { $0.later.renewal(of: key) != nil } }
}
