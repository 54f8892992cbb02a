/// `a2 inspect history`: every version of a key. Replays the key's partition from the oldest snapshot, and reads the
/// key after each entry that may have changed it.
///
/// Frames do not record command names, to keep writes small. The events shown are the keyspace notifications that a
/// peer emits for the same records.

import A2Backlog
import A2Base
import A2CRDT
import A2Execution
import A2JSON
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RESPClient
import A2Storage
import A2Strong
import A2ToolSupport

public enum HistoryVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        let key = DatabaseKey(
            database: try tool.arguments.integer("db", in: 0...Limits.databasesMax - 1) ?? 0,
            key: Array(try tool.operand(0, "KEY").utf8))
        let from =
            try tool.value("from").map { try TimeText.past($0, flag: "from", now: SystemClock.wallMilliseconds) }
            ?? .min
        var count = 0
        func show(_ version: KeyVersion) {
            if version.unixMilliseconds < from { return }
            count += 1
            if tool.isJSON { tool.printJSON { version.write(to: &$0) } } else { tool.print(version.line) }
        }
        let history = try open(tool, sinceUnixMilliseconds: from)
        let archive = history.archives[0]
        let keyspaces = try history.keyspaces { $0.database == key.database && key.key.withView($0.contains) }
        let periods = keyspaces.map { $0.periodWithKeys ?? .min ..< .max }
        if keyspaces.isEmpty, history.sources.count == 1 {
            if try !replay(archive, key: key, from: from, tool: tool, show: show) {
                tool.warn("this node has not held the key's partition all the time: --node reads the whole cluster")
            }
        } else if periods == [.min ..< .max] {
            try replay(keyspaces[0], key, show)
        } else {
            // Takes CRDT versions from outside the keyspaces' periods and strong versions from within them. The other
            // versions are only the copies that a conversion makes and deletes.
            var versions: [KeyVersion] = []
            for archive in history.archives where !periods.contains(.min ..< .max) {
                _ = try replay(archive, key: key, from: from, tool: tool) { version in
                    if !periods.contains(where: { $0 ~= version.unixMilliseconds }) { versions.append(version) }
                }
            }
            for (keyspace, period) in zip(keyspaces, periods) {
                try replay(keyspace, key) { if period ~= $0.unixMilliseconds { versions.append($0) } }
            }
            distinct(versions).forEach(show)
        }
        guard count > 0 else {
            let since = from == .min ? "" : " since \(TimeText.utc(from))"
            throw ToolFailure.refused(
                "no version of \(DiffVerb.quoted(key.key)) in database \(key.database)\(since); \(archive.reachText)")
        }
        return ExitStatus.success
    }

    /// Without flags, reads the history through the default connection if it answers, or else from the local directory.
    private static func open(_ tool: Tool, sinceUnixMilliseconds since: Int64) throws -> ClusterHistory {
        var connection: Connection?
        if NodeAccess.namesNode(tool.arguments) {
            if tool.has("data-dir") { throw UsageError("--node and --data-dir cannot be combined") }
            connection = try NodeAccess.connect(NodeAccess.onlyNode(tool.arguments), tool.arguments)
        } else if !tool.has("data-dir"), try NamedNodes.load().find(NamedNodes.defaultName) != nil {
            connection = try? NodeAccess.connect(NamedNodes.defaultName, tool.arguments)
        }
        guard let connection else { return try ClusterHistory(directory: tool.dataDirectory) }
        return try ClusterHistory(fetchingFrom: connection, sinceUnixMilliseconds: since, tool)
    }

    /// The versions in order of time, without duplicates. These occur because each holder has logged the same writes,
    /// and a snapshot or a move repeats their result.
    private static func distinct(_ versions: [KeyVersion]) -> [KeyVersion] {
        var stamps: Set<Stamp> = []
        var result: [KeyVersion] = []
        for version in versions.sorted(by: {
            ($0.unixMilliseconds, $0.stamp ?? .zero) < ($1.unixMilliseconds, $1.stamp ?? .zero)
        }) {
            if version.stamp.map({ stamps.insert($0).inserted }) ?? (version.look != result.last?.look) {
                result.append(version)
            }
        }
        return result
    }

    /// Replays the key's partition from one node's archive, and calls `show` with each version of the key. Returns
    /// whether the node held that partition both at the start and at the end.
    private static func replay(
        _ archive: LogArchive, key: DatabaseKey, from: Int64, tool: Tool, show: @escaping (KeyVersion) -> Void
    ) throws -> Bool {
        let partition = key.key.withView { Slots.partition(of: $0) }
        let earlier = archive.starts.prefix { $0.unixMilliseconds < from }
        let starts = Array(earlier.reversed()) + Array(archive.starts.dropFirst(earlier.count))
        guard let (start, snapshot) = try LogArchive.firstWhole(of: starts, in: partition..<partition + 1, tool) else {
            throw ToolFailure.corrupt(archive.reachText)
        }
        let node = try ScratchNode(archive.identity, snapshot, quarantine: archive.quarantine)
        let progress = Progress(tool, "reading")
        var replayer = try node.load(partition..<partition + 1, nowMilliseconds: 0, progress)
        progress.end()
        let history = KeyHistory(key, node.partitions[partition], show: show)
        try archive.forEachBatch(from: start.walk.lowerBound) { batch in
            if batch.end <= start.walk.upperBound { return try batch.forEachRecord { try replayer.replay($0) } }
            history.showSnapshotOnce(at: start.unixMilliseconds)
            try batch.forEachRecord { try history.replay($0, loggedAt: batch.unixMilliseconds, &replayer) }
        }
        history.showSnapshotOnce(at: start.unixMilliseconds)
        return node.partitions[partition].pointee.phase.hasData && node.origin.holding[partition].hasData
    }

    private static func replay(_ keyspace: KeyspaceHistory, _ key: DatabaseKey, _ show: @escaping (KeyVersion) -> Void)
        throws
    {
        let context = UnsafeMutablePointer<ExecutionContext>.allocate(capacity: 1)
        context.initialize(to: ExecutionContext(random: SeededRandom(seed: 1)))
        defer { context.deinitialize(count: 1).deallocate() }
        let state = try keyspace.loadSnapshot(context)
        let history = KeyHistory(key, state.partition, show: show)
        try keyspace.forEachFrame { (frame) throws(ReplayFailure) in
            func apply() throws(ReplayFailure) {
                try state.replay(frame.header, frame.records, at: frame.time, context)
            }
            if frame.isInSnapshot { return try apply() }
            history.showSnapshotOnce(at: state.time.milliseconds)
            try history.observe(frame.header, frame.records, at: frame.unixMilliseconds, apply)
        }
        withExtendedLifetime(state) { history.showSnapshotOnce(at: state.time.milliseconds) }
    }
}

/// The key as a reader saw it.
private struct KeyLook: Equatable {
    let type: ValueType
    /// Nil for a large collection, since listing every version would take quadratic time.
    let value: VisibleValue?
    let cellCount: Int
    let deadline: Int64?

    static let cellsMax = 64

    var brief: String {
        (value?.brief ?? "\(type.name) of \(type == .stream ? "about " : "")\(cellCount)") + LogText.until(deadline)
    }
}

private struct KeyVersion {
    let unixMilliseconds: Int64
    /// Nil for changes from a snapshot or a repair.
    var stamp: Stamp?
    let events: [String]
    /// The frame's changes to the elements of a collection or, for a string, a written value that has lost to a later
    /// one.
    var changes: [(cell: DatabaseKey, delta: Delta)] = []
    let look: KeyLook?

    private static let changesShownMax = 3

    var line: String {
        let author = stamp.map { [$0.replica.label, "\($0)"] } ?? []
        let shown = changes.prefix(Self.changesShownMax).compactMap { cell, delta -> String? in
            if cell.type == .string { return delta.base.map { LogText.shown($0.value) + ", lost to" } }
            // Documents, lists and streams generate their cell names.
            if cell.type == .json { return nil }
            if cell.type == .list { return delta.base.map { LogText.shown($0.value) } }
            if cell.type == .stream {
                return cell.element.withView { StreamName.isOfEntry($0) ? "\(StreamID(endOf: $0))" : nil }
            }
            let value = delta.base.flatMap { cell.type.hasPairs ? " " + LogText.shown($0.value) : nil }
            return LogText.shown(cell.element)
                + (value ?? delta.increment.map { " " + StampText.amount($0.amount) } ?? "")
        }
        let event = ([events.joined(separator: ",")] + shown + (changes.count > Self.changesShownMax ? ["…"] : []))
            .joined(separator: " ")
        return ([TimeText.utc(unixMilliseconds)] + author + [event, look?.brief ?? "(gone)"]).joined(separator: "  ")
    }

    func write(to json: inout JSONWriter) {
        json.field("time-ms", unixMilliseconds)
        if let stamp {
            if !stamp.replica.isPooled { json.field("node", Int(stamp.replica.impliedNode)) }
            json.field("stamp", stamp)
        }
        json.array("events") { json in for event in events { json.value(event) } }
        json.field("type", look.map { "\($0.type.name)" } ?? "none")
        if let deadline = look?.deadline { json.field("expires-ms", deadline) }
        switch look?.value {
        case .string(let value): json.field("value", value)
        case .collection(_, let parts):
            json.array("value") { json in for part in parts { part.withView { json.value($0) } } }
        case nil: if let look { json.field("cells", look.cellCount) }
        }
        if changes.isEmpty { return }
        json.array("records") { json in
            for (cell, delta) in changes { json.object { Record.key(cell, delta).write(to: &$0) } }
        }
    }
}

private final class KeyHistory {
    private let key: DatabaseKey
    private let partition: UnsafeMutablePointer<Partition>
    private let show: (KeyVersion) -> Void
    private var hasShownSnapshot = false
    /// The context's clock is before every deadline, so that reading the key reclaims nothing that later frames need.
    private var context = ExecutionContext(random: SeededRandom(seed: 1))

    init(_ key: DatabaseKey, _ partition: UnsafeMutablePointer<Partition>, show: @escaping (KeyVersion) -> Void) {
        self.key = key
        self.partition = partition
        self.show = show
    }

    func showSnapshotOnce(at time: Int64) {
        guard !exchange(&hasShownSnapshot, with: true), let look = look(at: time) else { return }
        show(KeyVersion(unixMilliseconds: time, events: ["snapshot"], look: look))
    }

    func replay(_ record: LogEntryContent, loggedAt time: Int64, _ replayer: inout LogReplayer)
        throws(ReplayFailure)
    {
        let index = partition.pointee.index
        switch record {
        case .frames:
            var frames = LoggedFrames(record)
            while let (header, records) = try frames.next(where: { $0 == index }) {
                try observe(header, records, at: PastEnd.unixMilliseconds(of: header.stamp, loggedAt: time)) {
                    () throws(ReplayFailure) in try replayer.replay(header, records)
                }
            }
        case .state(index, _, _), .keyStates(index, _):
            let before = fingerprint
            try replayer.replay(record)
            if fingerprint != before {
                show(KeyVersion(unixMilliseconds: time, events: ["repair"], look: look(at: time)))
            }
        case .state, .keyStates, .event: try replayer.replay(record)
        }
    }

    /// Shows the version that a frame leaves, which `apply` replays.
    func observe(
        _ header: FrameHeader, _ records: ByteView, at time: Int64, _ apply: () throws(ReplayFailure) -> Void
    ) throws(ReplayFailure) {
        if partition.pointee.skipsWrite(header.stamp) { return try apply() }
        var isNamed = false
        var isFlushed = false
        KeyTouch.forEach(in: records) { touch in
            switch touch {
            case .flush(let database): if database == key.database { isFlushed = true }
            case .removal(let place), .loss(let place), .change(let place):
                if place.database == key.database, key.key.withView({ $0 == place.key }) { isNamed = true }
            }
        }
        guard isNamed || isFlushed else { return try apply() }
        let before = self.look(at: time)
        try apply()
        let look = look(at: time)
        if before == nil, look == nil { return }
        var events = isFlushed ? ["flush"] : look == nil ? ["del"] : []
        var changes: [(cell: DatabaseKey, delta: Delta)] = []
        var reader = ByteReader(records.withoutDeletions)
        var names = SharedKeyNames()
        while look != nil, !reader.isAtEnd, let record = RecordCodec.decode(&reader, sharing: &names) {
            guard case .key(let cell, let delta) = record, cell.database == key.database, cell.key == key.key else {
                continue
            }
            for name in Self.events(of: delta, at: cell) where !events.contains(name) { events.append(name) }
            let hasLost =
                delta.base != nil && cell.type == .string
                && withHandle { $0.state.cell.bases.contains { $0.dot > header.stamp } }
            if hasLost || cell.type != .string && cell.part == .element { changes.append((cell, delta)) }
        }
        if events == ["lpush"] || events == ["rpush"], before?.cellCount == look?.cellCount { events = ["lset"] }
        // No event means a change to a consumer group, or a DEL that a concurrent write has survived.
        if events.isEmpty { events = [changes.isEmpty ? "del" : "change"] }
        show(KeyVersion(unixMilliseconds: time, stamp: header.stamp, events: events, changes: changes, look: look))
    }

    private static func events(of delta: Delta, at cell: DatabaseKey) -> [String] {
        if delta.base?.yields == true { return ["restore"] }
        return switch delta.patches?.operations.first {
        case .append: ["append"]
        case .setBit: ["setbit"]
        case .raise: ["pfadd"]
        case .overwrite, .overwriteBits, .replace, nil: delta.events(at: cell).map { "\($0.name)" }
        }
    }

    private var fingerprint: UInt128? { withHandle { $0.fingerprint(key: (0, 0)) } }

    private func look(at time: Int64) -> KeyLook? {
        withHandle { handle in
            if let collection = handle.peekCollection() {
                return KeyLook(
                    type: collection.type, value: collection.count <= KeyLook.cellsMax ? handle.exportedValue : nil,
                    cellCount: collection.count, deadline: handle.visibleDeadline)
            }
            let state = handle.state
            return state.visible(at: time).map {
                KeyLook(type: .string, value: .string($0), cellCount: 1, deadline: state.deadline(at: time))
            }
        }
    }

    private func withHandle<Result>(_ body: (KeyHandle) -> Result) -> Result {
        let partition = partition
        return withUnsafeMutablePointer(to: &context) { context in
            key.key.withView {
                body(
                    KeyHandle(
                        partition: partition, context: context, database: key.database,
                        hash: partition.pointee.hash(of: $0), name: $0))
            }
        }
    }
}
