/// `a2 inspect log`: prints every readable log entry; `--fix` truncates a torn tail.
import A2Backlog
import A2Base
import A2CRDT
import A2Keyspace
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import A2ToolSupport

public enum LogVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        if tool.has("fix") { return try LogFix.run(tool) }
        var printer = try LogPrinter(tool)
        let wanted = try segments(tool)
        if tool.has("follow") {
            if tool.has("stats") { throw UsageError("--follow and --stats cannot be combined") }
            try watch(tool, wanted, &printer)
            return ExitStatus.success
        }
        do {
            return try read(tool, wanted, &printer)
        } catch let error as StorageError {
            guard case .busy = error.kind else { throw error }
            tool.note("\(error.path) is \(error.reason): showing the log as written so far")
            try watch(tool, wanted, &printer)
            printer.finish()
            return ExitStatus.success
        }
    }

    private static func read(_ tool: Tool, _ wanted: Set<UInt64>?, _ printer: inout LogPrinter) throws -> Int32 {
        let directory = try DataDirectory(tool.dataDirectory, on: SystemDisk(), for: .reading)
        let reading = try LogReading(directory)
        for (segment, scan) in zip(reading.files.segments, reading.scans) {
            if let wanted, !wanted.contains(segment.number) { continue }
            for batch in segment.batches(upTo: scan.endOffset) where !printer.isFull { try printer.print(batch) }
        }
        printer.finish()
        return reading.report(tool)
    }

    /// The segments that the operands select, by number or by a file name such as 00000001.a2l; nil without operands,
    /// which selects all.
    private static func segments(_ tool: Tool) throws -> Set<UInt64>? {
        if tool.arguments.operands.isEmpty { return nil }
        return Set(
            try tool.arguments.operands.map { operand in
                let name = operand.split(separator: "/").last.map(String.init) ?? operand
                let digits = name.hasSuffix(".a2l") ? String(name.dropLast(4)) : name
                guard let number = UInt64(digits), number > 0 else {
                    throw UsageError("'\(operand)' is not a segment: give its number or its file name")
                }
                return number
            })
    }

    /// Reads a running node's log and, with --follow, waits for new entries.
    private static func watch(_ tool: Tool, _ wanted: Set<UInt64>?, _ printer: inout LogPrinter) throws {
        let directory = try DataDirectory(tool.dataDirectory, on: SystemDisk(), for: .watching)
        let manifest = try Manifest.read(from: directory)
        var tail = try LogTail(directory, from: manifest.logNeededFrom)
        while !printer.isFull {
            switch try tail.next() {
            case .batch(let batch): if wanted?.contains(batch.segment) != false { try printer.print(batch) }
            case .nothing where !tool.has("follow"): return
            case .nothing: MachineFacts.pause(milliseconds: 100)
            }
        }
    }
}

/// The segments of a log, scanned.
struct LogReading {
    let files: LogFiles
    let scans: [LogSegmentScan]
    /// The corruption found; nil if there is at most a torn tail.
    let problem: StorageError?
    var tornBytes: Int

    init(_ directory: borrowing DataDirectory) throws {
        let manifest = try Manifest.read(from: directory)
        let identity = try IdentityFile.read(from: directory)
        files = try LogFiles(directory, from: manifest.logNeededFrom)
        scans = files.segments.map { $0.scan() }
        do throws(StorageError) {
            let log = try files.assemble(
                scans, in: directory, durable: max(manifest.durablePosition, identity.logPosition),
                owner: identity.owner)
            problem = nil
            tornBytes = log.tornBytes
        } catch {
            guard error.isCorruption else { throw error }
            problem = error
            tornBytes = 0
        }
    }

    func report(_ tool: Tool) -> Int32 {
        if let problem {
            tool.warn(problem.description)
            return ExitStatus.corruptData
        }
        if tornBytes > 0 {
            tool.note(
                "the last \(tornBytes) bytes are an incomplete write from a crash; the next start, or --fix, removes them"
            )
        }
        return ExitStatus.success
    }
}

/// Prints entries one by one, or counts them.
struct LogPrinter {
    private let tool: Tool
    private let filter: LogFilter
    private let limit: Int
    private let countsOnly: Bool
    private(set) var printed = 0
    private var statistics = LogStatistics()

    var isFull: Bool { printed >= limit }

    init(_ tool: Tool) throws {
        self.tool = tool
        var filter = LogFilter()
        func stamp(_ flag: String, isUpper: Bool) throws -> Stamp? {
            guard let text = tool.value(flag) else { return nil }
            guard let stamp = StampText.bound(text, isUpper: isUpper) else {
                throw UsageError("--\(flag) takes a stamp as 1800000000000+0@1, or Unix milliseconds, not '\(text)'")
            }
            return stamp
        }
        filter.from = try stamp("from", isUpper: false) ?? .zero
        filter.to = try stamp("to", isUpper: true) ?? .distantFuture
        filter.key = tool.value("key").map { Array($0.utf8) }
        filter.partition = try tool.arguments.integer("partition", in: 0...Slots.partitionCount - 1)
        filter.type = try tool.arguments.choice("type")
        if let text = tool.value("replica") {
            guard let replica = StampText.replica(text) else {
                throw UsageError("--replica takes a replica id, not '\(text)'")
            }
            filter.replica = replica
        }
        self.filter = filter
        countsOnly = tool.has("stats")
        limit = try tool.arguments.integer("limit", in: 1...Int.max) ?? .max
    }

    mutating func print(_ batch: LogBatch) throws {
        statistics.noteBatch(batch.content.count)
        let place = EntryPosition(
            segment: batch.segment, offset: batch.fileOffset, position: batch.position,
            unixMilliseconds: batch.unixMilliseconds)
        for entry in batch.entries where !isFull {
            guard let record = LogEntryContent(kind: entry.kind, entry.content) else {
                throw ToolFailure.corrupt(
                    "segment \(place.segment), byte \(place.offset): an entry of kind \(entry.kind) that cannot be read"
                )
            }
            switch record {
            case .frames(let frames):
                statistics.noteEntry("frames", entry.content.count)
                try print(frames, place)
            case .state(let partition, let flags, let state):
                statistics.noteEntry("state", entry.content.count)
                let how = flags.contains(.replaces) ? "replaces" : "joined"
                other("state", partition: partition, text: "\(how), \(state.count) bytes", place: place)
            case .keyStates(let partition, let states):
                statistics.noteEntry("key-states", entry.content.count)
                other("key-states", partition: partition, text: "\(states.count) bytes", place: place)
            case .event(let event):
                statistics.noteEntry("event", entry.content.count)
                other("event", partition: nil, text: LogText.line(event), place: place)
            }
        }
    }

    private mutating func print(_ frames: ByteView, _ place: EntryPosition) throws {
        var rest = frames
        while !rest.isEmpty, !isFull {
            let frame: (header: FrameHeader, records: ByteView, byteCount: Int)
            do throws(FrameCodec.Failure) { frame = try FrameCodec.decode(rest) } catch {
                throw ToolFailure.corrupt("segment \(place.segment), byte \(place.offset): a frame that is \(error)")
            }
            try print(frame.header, frame.records, place)
            rest = rest.dropFirst(frame.byteCount)
        }
    }

    private mutating func print(_ header: FrameHeader, _ bytes: ByteView, _ place: EntryPosition) throws {
        guard filter.wants(header) else { return }
        var records: [Record] = []
        var reader = ByteReader(bytes.withoutDeletions)
        var names = SharedKeyNames()
        while !reader.isAtEnd {
            guard let record = RecordCodec.decode(&reader, sharing: &names) else {
                throw ToolFailure.corrupt(
                    "segment \(place.segment), byte \(place.offset): a record of frame \(header.stamp) cannot be read")
            }
            records.append(record)
        }
        let shown = records.filter { filter.wants($0) }
        let deletions = filter.deletions(in: bytes)
        if shown.isEmpty, deletions.isEmpty, filter.key != nil || filter.type != nil { return }
        statistics.note(header, shown)
        guard !countsOnly else { return }
        printed += 1
        if tool.isJSON {
            tool.printJSON { json in
                json.place(place, "frame")
                json.field("partition", header.partition)
                json.field("stamp", header.stamp)
                json.field("previous", header.prev)
                json.field("cut", header.cut)
                if !deletions.isEmpty { json.field("deletions", deletions.joined(separator: "; ")) }
                json.array("dependencies") { json in
                    for stamp in header.dependencies.array { json.value(stamp.description) }
                }
                if header.isGrouped { json.field("grouped", true) }
                guard !tool.isQuiet else { return }
                json.array("records") { json in for record in shown { json.object { record.write(to: &$0) } } }
            }
            return
        }
        let group = header.isGrouped ? "  in a group" : ""
        tool.print(
            "\(place.segment):\(place.offset)  \(TimeText.utc(header.stamp.unixMilliseconds))  frame  partition "
                + "\(header.partition)  \(header.stamp)\(group)")
        if !tool.isQuiet { for line in deletions + shown.map(\.line) { tool.print("    " + line) } }
    }

    private mutating func other(_ kind: String, partition: Int?, text: String, place: EntryPosition) {
        if countsOnly || filter.isForFrames { return }
        if let wanted = filter.partition, wanted != partition { return }
        printed += 1
        if tool.isJSON {
            return tool.printJSON { json in
                json.place(place, kind)
                if let partition { json.field("partition", partition) }
                json.field("text", text)
            }
        }
        let where_ = partition.map { "  partition \($0)" } ?? ""
        tool.print(
            "\(place.segment):\(place.offset)  \(TimeText.utc(place.unixMilliseconds))  \(kind)\(where_)  \(text)")
    }

    func finish() {
        guard countsOnly else { return }
        if tool.isJSON { tool.printJSON { statistics.write(to: &$0) } } else { tool.print(statistics.rows) }
    }
}

extension JSONWriter {
    fileprivate mutating func place(_ place: EntryPosition, _ kind: String) {
        field("kind", kind)
        field("segment", Int(place.segment))
        field("offset", place.offset)
        field("position", String(place.position))
        field("written-ms", place.unixMilliseconds)
    }
}

/// Truncates the torn tail that a crash left in a log.
private enum LogFix {
    static func run(_ tool: Tool) throws -> Int32 {
        // Lock exclusively: a running node would keep writing after the truncation point.
        let directory = try DataDirectory(
            tool.dataDirectory, on: SystemDisk(), for: .serving(processIdentifier: Int(ProcessFacts.id)))
        let reading = try LogReading(directory)
        if let problem = reading.problem {
            tool.warn("\(problem)")
            tool.warn(
                "synced data is damaged, so --fix changed nothing: restore a backup, or start with `a2 serve --repair-from-peers`"
            )
            return ExitStatus.corruptData
        }
        guard reading.tornBytes > 0, let segment = reading.files.segments.last, let scan = reading.scans.last else {
            tool.print("nothing to truncate")
            return ExitStatus.success
        }
        let backup = segment.path + ".bak"
        try Files.replace(backup, with: segment.contents.view.array, permissions: 0o600)
        let disk = SystemDisk()
        let file = try disk.open(segment.path, for: .writing, permissions: 0)
        defer { disk.close(file) }
        try disk.truncate(file, to: scan.endOffset, path: segment.path)
        try disk.sync(file, path: segment.path)
        tool.print(
            "\(segment.path): \(reading.tornBytes) bytes truncated at byte \(scan.endOffset); the original is saved as \(backup)"
        )
        return ExitStatus.success
    }
}

/// `a2 inspect segments`.
public enum SegmentsVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        var isInUse = false
        let directory = try DataDirectory.forInspection(tool.dataDirectory, tool, isInUse: &isInUse)
        var reading = try LogReading(directory)
        // A batch that is written during the scan can look like damage.
        for _ in 0..<3 where isInUse && reading.problem != nil { reading = try LogReading(directory) }
        if isInUse { reading.tornBytes = 0 }
        let manifest = try Manifest.read(from: directory)
        if tool.isJSON {
            tool.printJSON { json in
                json.array("segments") { json in
                    for (segment, scan) in zip(reading.files.segments, reading.scans) {
                        json.object { json in
                            json.field("number", Int(segment.number))
                            json.field("path", segment.path)
                            json.field("position", String(segment.header.position))
                            json.field("end", String(scan.end))
                            json.field("file-bytes", segment.contents.view.count)
                            json.field("batches", scan.batchCount)
                            json.field("entries", scan.entryCount)
                            json.field("last-ms", scan.lastUnixMilliseconds)
                            if let problem = scan.problem { json.field("problem", problem) }
                        }
                    }
                }
                json.array("snapshots") { json in
                    for facts in manifest.snapshots {
                        json.object { json in
                            json.field("file", facts.fileName)
                            json.field("start", String(facts.start))
                            json.field("end", String(facts.end))
                            json.field("keys", Int(facts.keys))
                            json.field("created-ms", facts.createdUnixMilliseconds)
                        }
                    }
                }
                json.field("torn-bytes", reading.tornBytes)
                if let problem = reading.problem { json.field("problem", problem.description) }
            }
        } else {
            printTable(reading, manifest, tool)
        }
        return reading.report(tool)
    }

    private static func printTable(_ reading: LogReading, _ manifest: Manifest, _ tool: Tool) {
        let snapshots = manifest.snapshots.map { facts in
            [
                "snapshot/" + facts.fileName, "\(facts.keys) keys", TimeText.utc(facts.createdUnixMilliseconds),
                "from \(facts.start)",
            ]
        }
        let segments = zip(reading.files.segments, reading.scans).map { segment, scan in
            let bytes = String(humanBytes: Int(clamping: scan.end - min(segment.header.position, scan.end)))
            return [
                segment.path.split(separator: "/").suffix(2).joined(separator: "/"), bytes + " of writes",
                scan.batchCount > 0 ? TimeText.utc(scan.lastUnixMilliseconds) : "-",
                "\(segment.header.position) to \(scan.end), \(scan.batchCount) batches, \(scan.entryCount) entries"
                    + (scan.problem.map { " (\($0))" } ?? ""),
            ]
        }
        let rows = [["FILE", "CONTAINS", "UP TO", "POSITIONS"]] + snapshots + segments
        tool.print(table: tool.has("verbose") ? rows : rows.map { Array($0.dropLast()) })
    }
}
