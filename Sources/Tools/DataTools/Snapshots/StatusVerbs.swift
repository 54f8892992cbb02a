/// `a2 snapshot status` and `verify`: describe a snapshot or the history in a data directory, and check a snapshot.
import A2Base
import A2CRDT
import A2Keyspace
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import A2ToolSupport

public enum StatusVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        let path = try tool.operand(0, "FILE")
        if SnapshotOpening.isDirectory(path) {
            printReach(try LogArchive(path, on: SystemDisk()), tool)
            return ExitStatus.success
        }
        let survey = try SnapshotSurvey(try SnapshotOpening.file(path), tool)
        if tool.isJSON {
            tool.printJSON { survey.write(to: &$0) }
        } else {
            tool.print(survey.rows(isVerbose: tool.has("verbose")))
        }
        return ExitStatus.success
    }

    private static func printReach(_ archive: LogArchive, _ tool: Tool) {
        let now = SystemClock.wallMilliseconds
        let snapshots = archive.starts.map(\.snapshotBytes).filter { $0 > 0 }
        let logBytes = archive.segments.reduce(0) { $0 + $1.contents.view.count }
        guard tool.isJSON else {
            return tool.print([
                ("directory", archive.title),
                ("snapshots", "\(snapshots.count), \(String(humanBytes: snapshots.reduce(0, +)))"),
                ("log", "\(archive.segments.count) segments, \(String(humanBytes: logBytes))"),
                ("undo reaches back to", archive.reachUnixMilliseconds.map { TimeText.utc($0, now: now) } ?? "-"),
            ])
        }
        tool.printJSON { json in
            json.field("data-dir", archive.path)
            json.field("snapshots", snapshots.count)
            json.field("snapshot-bytes", snapshots.reduce(0, +))
            json.field("log-bytes", logBytes)
            if let reach = archive.reachUnixMilliseconds { json.field("undo-from-ms", reach) }
        }
    }
}

public enum VerifyVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        if tool.has("quick"), tool.has("full") { throw UsageError("--quick and --full cannot be combined") }
        let path = try tool.operand(0, "FILE")
        let source = try SnapshotOpening.file(path)
        if tool.has("quick"), let binary = source as? BinarySnapshot {
            try binary.reader.verify()
            if tool.isJSON {
                tool.printJSON {
                    $0.field("file", path)
                    $0.field("checked", "blocks")
                    $0.field("intact", true)
                }
            } else {
                tool.print("\(path): all block checksums are valid")
            }
            return ExitStatus.success
        }
        let survey = try SnapshotSurvey(source, tool)
        let stored = survey.footer
        if stored.holding.withData != .all {
            tool.warn("\(path) is not a whole backup: its node held \(stored.holding)")
        }
        let recordCount = survey.digest.keysAndSystemRecords
        guard survey.digest.sum == stored.digest, recordCount == Int(clamping: stored.keyCount) else {
            throw ToolFailure.corrupt(
                "\(path): the digest of its \(recordCount) records is \(survey.digest.text), but the stored digest is "
                    + "\(Fingerprint.hexadecimal(stored.digest)) over \(stored.keyCount)")
        }
        if tool.isJSON {
            tool.printJSON {
                $0.field("file", path)
                $0.field("checked", "keys")
                $0.field("intact", true)
                $0.field("keys", survey.digest.keys)
                $0.field("digest", survey.digest.text)
                $0.field("digest-now", survey.now.text)
            }
        } else {
            tool.print(
                "\(path): intact, \(survey.digest.keys) keys, digest \(survey.digest.text); A2.DIGEST of a node with the "
                    + "same data is \(survey.now.text)")
        }
        return ExitStatus.success
    }
}

/// A snapshot read once from front to back.
public struct SnapshotSurvey {
    let name: String
    public let header: SnapshotHeader
    let footer: SnapshotFooter
    /// The digest of all stored keys, expired ones included. It is computed as the snapshot's writer did, to be
    /// compared with the footer's.
    let digest: StateDigest
    /// The digest that a node with this data would give in reply to A2.DIGEST now.
    let now: StateDigest
    private(set) var versions = VersionVector()
    private(set) var cut = Stamp.zero
    private(set) var stateBytes = 0
    private(set) var pendingRemoves = 0
    private(set) var newest = Stamp.zero

    public init(_ source: any SnapshotSource, _ tool: Tool) throws(ToolFailure) {
        let description = try source.description
        name = source.name
        header = description.header
        let key = description.clusterKey
        var digest = StateDigest(beforeMilliseconds: .min, key: key)
        var now = StateDigest(beforeMilliseconds: SystemClock.wallMilliseconds, key: key)
        var versions = VersionVector()
        var cut = Stamp.zero
        var bytes = 0
        var pending = 0
        let progress = Progress(tool, "reading \(source.name)")
        footer = try source.forEachSection { (partition, _, state) throws(ToolFailure) in
            bytes += state.count
            do throws(StateFailure) {
                let head = try StateReader(state).head
                versions.formUnion(head.context.versions)
                cut = max(cut, head.cut)
                pending += head.context.deferred.sorted.count + head.context.pendingClears.sortedKeys.count
                try digest.add(state: state)
                try now.add(state: state)
            } catch { throw .state(error, partition: partition) }
            progress.show("\(digest.keys) keys")
        }
        progress.end()
        self.digest = digest
        self.now = now
        self.versions = versions
        self.cut = cut
        stateBytes = bytes
        pendingRemoves = pending
        newest = versions.stamps.max() ?? .zero
    }

    private var keysByType: [(name: String, count: Int)] {
        ValueType.allCases.map { ($0.rules.pluralName.description, digest.keys(of: $0)) }
    }

    func rows(isVerbose: Bool) -> [(String, String)] {
        var rows = [
            ("file", name), ("taken", TimeText.utc(header.createdUnixMilliseconds)),
            ("from", "node \(header.owner.node) of cluster '\(header.clusterName)'"), ("keys", "\(digest.keys)"),
        ]
        rows += keysByType.filter { $0.count > 0 }.map { ("  " + $0.name, "\($0.count)") }
        rows += [("with a TTL", "\(digest.volatileKeys)"), ("size of values", String(humanBytes: digest.valueBytes))]
        if isVerbose || !footer.holding.isEverything {
            rows.append(("partitions", footer.holding.isEverything ? "\(footer.partitionCount)" : "\(footer.holding)"))
        }
        guard isVerbose else { return rows }
        return rows + [
            ("format version", "\(SnapshotHeader.version)"), ("replica", "\(header.owner.replica)"),
            ("incarnation", String(header.owner.incarnation, radix: 16)),
            ("with a history", "\(digest.unsettledKeys)"), ("removes waiting", "\(pendingRemoves)"),
            ("states", String(humanBytes: stateBytes)), ("log", "\(header.start) to \(footer.end)"),
            ("digest", Fingerprint.hexadecimal(footer.digest)), ("digest now", now.text),
            ("stable up to", cut.isZero ? "-" : TimeText.utc(cut.unixMilliseconds)),
            ("versions", versions.stamps.map(\.description).joined(separator: " ")),
        ]
    }

    func write(to json: inout JSONWriter) {
        json.field("file", name)
        json.field("format-version", Int(SnapshotHeader.version))
        json.field("cluster", header.clusterName)
        json.field("node", Int(header.owner.node))
        json.field("replica", Int(header.owner.replica))
        json.field("incarnation", String(header.owner.incarnation, radix: 16))
        json.field("created-ms", header.createdUnixMilliseconds)
        json.field("keys", digest.keys)
        for (name, count) in keysByType { json.field(name, count) }
        json.field("with-deadline", digest.volatileKeys)
        json.field("with-history", digest.unsettledKeys)
        json.field("removes-waiting", pendingRemoves)
        json.field("value-bytes", digest.valueBytes)
        json.field("state-bytes", stateBytes)
        json.field("partitions", Int(footer.partitionCount))
        json.field("partitions-held", footer.holding.withData.count)
        json.field("log-start", String(header.start))
        json.field("log-end", String(footer.end))
        json.field("digest", Fingerprint.hexadecimal(footer.digest))
        json.field("digest-now", now.text)
        json.field("cut", cut)
        json.field("versions", versions)
    }
}
