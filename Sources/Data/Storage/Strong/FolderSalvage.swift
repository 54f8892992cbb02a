/// Reads whatever is readable in a damaged folder.
///
/// The log is kept up to the first damage. The entries beyond it are kept aside, until other voters have filled the gaps
/// before them. The node stays the same voter only if the `VoteSummary` at the durable end of its log is readable.
import A2Base
import A2Consensus

struct FolderSalvage {
    /// The id under which the node may go on voting. Nil if it may have made promises that it no longer knows.
    private(set) var voter: VoterID?
    /// The checkpoint for the new folder, before its log is written. It names a snapshot of the old folder.
    private(set) var checkpoint = StrongCheckpoint()
    private(set) var prefix = LogFragment(previous: .start, items: [])
    private(set) var commit = 0
    private(set) var fragments: [LogFragment] = []

    /// The records of the readable batches, with their positions in the log.
    private typealias Batch = (span: Range<UInt64>, records: [(position: UInt64, record: StrongFileItem)])

    private let paths: StrongPaths
    private let disk: any Disk
    private var batches: [Batch] = []
    private var durable: UInt64 = 0

    init(_ paths: StrongPaths, on disk: any Disk) throws(StorageError) {
        self.paths = paths
        self.disk = disk
        let current = try Self.ifReadable { () throws(StorageError) in try StrongCheckpoint(paths.checkpoint, on: disk)
        }
        let mark = try VoteSummary.readMark(paths, on: disk)
        durable = max(current?.durable ?? 0, mark?.position ?? 0, try SyncMark.read(in: paths.log, on: disk))
        let base = try readableBase(current)
        let hasLastSegment = try readSegments(from: base.logStart, lastKnown: current?.lastSegment ?? 0)
        checkpoint.label = current?.label ?? []
        checkpoint.promised = max(current?.promised ?? .zero, mark?.summary.promised ?? .zero)
        checkpoint.snapshot = base.snapshot
        prefix.previous = base.snapshot?.mark.first ?? .start
        checkpoint.commit = prefix.previous.index
        commit = prefix.previous.index
        fragments = Self.storedFragments(paths, on: disk)
        var end = replay(from: base.logStart)
        if end == nil, let mark, mark.position >= durable { end = mark.summary.last }
        let identity = try Self.ifReadable { () throws(StorageError) in try VoterFile.read(paths, on: disk) }
        if let identity, !identity.isCopy, current != nil, hasLastSegment, end != nil { voter = identity.id }
        let claims = [end ?? fragments.map(\.last).max(), current?.lostEnd, current?.snapshot?.mark.first]
        checkpoint.lostEnd = claims.compactMap { $0 }.filter { $0 > prefix.last }.max()
        checkpoint.promised = max(checkpoint.promised, prefix.last.ballot, checkpoint.lostEnd?.ballot ?? .zero)
        batches = []
    }

    private static func ifReadable<Value>(_ read: () throws(StorageError) -> Value) throws(StorageError) -> Value? {
        do { return try read() } catch { if error.isUnreadable { return nil } else { throw error } }
    }

    /// The newest checkpoint whose snapshot is intact, or else the checkpoint of an empty state.
    private func readableBase(_ current: StrongCheckpoint?) throws(StorageError) -> StrongCheckpoint {
        let earlier = try EarlierCheckpoint.list(paths, on: disk).map {
            try? StrongCheckpoint(paths.earlier($0), on: disk)
        }
        for case let base? in [current] + earlier.reversed() {
            guard let (number, _, fileBytes) = base.snapshot else { return base }
            let verified: Void? = try Self.ifReadable { () throws(StorageError) in
                try StrongSnapshotFile.forEachChunk(of: paths.snapshot(number), fileBytes: fileBytes, on: disk) { _ in }
            }
            if verified != nil { return base }
        }
        return StrongCheckpoint()
    }

    // MARK: The log

    /// Collects the readable batches after `start` in `batches`. Returns false if the newest segment is unrecognizable
    /// or missing; `lastKnown` is the highest segment number known to have existed.
    private mutating func readSegments(from start: UInt64, lastKnown: UInt64) throws(StorageError) -> Bool {
        let names = try Self.ifReadable { () throws(StorageError) in try disk.list(paths.log) } ?? []
        let numbers = names.compactMap { FileNames.number(of: $0, suffix: FileNames.segmentSuffix) }.sorted()
        var isSearchable = true
        for number in numbers {
            let contents = try Self.ifReadable { () throws(StorageError) in try disk.copy(of: paths.segment(number)) }
            isSearchable = withExtendedLifetime(contents) { search(contents?.view ?? .empty, from: start) }
        }
        return isSearchable && (numbers.last ?? 0) >= lastKnown
    }

    private mutating func search(_ bytes: ByteView, from start: UInt64) -> Bool {
        var offset = LogSegmentHeader.byteCount
        guard bytes.count >= offset else { return false }
        let header = try? LogSegmentHeader.decode(bytes, path: "").header
        durable = max(durable, header?.previousEnd ?? 0)
        // A batch's checksum continues the checksum of the segment's header. Try the stored and the recomputed
        // checksum, because either the stored value or the rest of the header may be damaged.
        let crcs = [bytes.word32(at: offset - 4).littleEndian, checksum(bytes.slice(0, offset - 4))]
        var isSearchable = header != nil
        while let gap = bytes.dropFirst(offset).firstIndex(of: UInt8(truncatingIfNeeded: LogBatchHeader.magic)) {
            let rest = bytes.dropFirst(offset + gap)
            offset += gap + 1
            for crc in crcs {
                guard let head = LogBatchHeader.decode(rest, segmentCRC: crc) else { continue }
                isSearchable = true
                durable = max(durable, head.durable)
                offset = min(offset - 1 + LogBatchHeader.byteCount + head.length, bytes.count)
                if head.end > start, let batch = LogBatch(verifying: rest, segment: 0, segmentCRC: crc) { add(batch) }
                break
            }
        }
        return isSearchable
    }

    private mutating func add(_ batch: LogBatch) {
        guard LogEntries.count(batch.content) != nil else { return }
        var found: Batch = (batch.position..<batch.end, [])
        var position = batch.position
        for entry in batch.entries {
            guard let record = StrongFileItem(kind: entry.kind, content: entry.content) else { return }
            found.records.append((position, record))
            position += UInt64(LogEntry.headBytes(length: entry.length) + entry.length)
        }
        batches.append(found)
    }

    /// Replays `batches` into `prefix` and `fragments`. Returns the position of the log's last entry; nil if the
    /// readable batches do not reveal it.
    private mutating func replay(from start: UInt64) -> LogPosition? {
        var reached = start
        var isIntact = true
        var end: LogPosition?
        for (span, records) in batches {
            // A gap beyond the durable end is a write that a crash has interrupted.
            if span.lowerBound > reached, reached >= durable { break }
            if span.lowerBound > reached { isIntact = false }
            reached = span.upperBound
            end = nil
            var predecessor: LogPosition?
            for (position, record) in records where position >= start {
                switch record {
                case .promise(let ballot): checkpoint.promised = max(checkpoint.promised, ballot)
                case .commit(let index): if isIntact, index <= prefix.last.index { commit = max(commit, index) }
                case .predecessor(let position): predecessor = position
                case .summary(let summary):
                    checkpoint.promised = max(checkpoint.promised, summary.promised)
                    end = summary.last
                case .entry(let item, let index):
                    // An entry with a payload is never the first of its ballot, so its predecessor has the same ballot.
                    let previous =
                        predecessor.take()
                        ?? item.payload.map { _ in LogPosition(index: index - 1, ballot: item.ballot) }
                    isIntact = isIntact && extendPrefix(with: item, at: index, after: previous)
                    if !isIntact, let previous { keepAside(item, after: previous) }
                }
            }
        }
        return reached < durable ? nil : isIntact ? prefix.last : end
    }

    /// Returns false if the entry does not continue the prefix, as when another node's snapshot has replaced the log.
    private mutating func extendPrefix(with item: LogItem, at index: Int, after previous: LogPosition?) -> Bool {
        let count = index - 1 - prefix.previous.index
        guard index > commit, count <= prefix.items.count,
            previous == nil || previous == prefix.position(afterCount: count)
        else { return false }
        prefix.items.replaceSubrange(count..., with: [item])
        return true
    }

    private mutating func keepAside(_ item: LogItem, after previous: LogPosition) {
        if fragments.last?.last != previous { fragments.append(LogFragment(previous: previous, items: [])) }
        fragments[fragments.count - 1].items.append(item)
    }

    // MARK: The entries beyond the damage

    func writeFragments(to target: StrongPaths) throws(StorageError) {
        guard checkpoint.lostEnd != nil else { return }
        let chunks = fragments.lazy.map { fragment in
            var out = ByteBuffer()
            out.append(fragment.previous)
            for item in fragment.items { out.append(item) }
            return out.array
        }
        try StrongSnapshotFile.write(chunks, to: target.salvaged, on: disk)
    }

    /// Returns the fragments of the salvage file, as far as it is readable.
    static func storedFragments(_ paths: StrongPaths, on disk: any Disk) -> [LogFragment] {
        var fragments: [LogFragment] = []
        try? StrongSnapshotFile.forEachChunk(of: paths.salvaged, fileBytes: nil, on: disk) { chunk in
            chunk.withView {
                var reader = ByteReader($0)
                var fragment = LogFragment(previous: reader.position(), items: [])
                while reader.isValid, !reader.isAtEnd { fragment.items.append(reader.logItem()) }
                if reader.isValid { fragments.append(fragment) }
            }
        }
        return fragments
    }
}
