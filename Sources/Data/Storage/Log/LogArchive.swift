/// A data directory's history: the log, and the points from which it can be replayed.
///
/// The node may be running. The archive maps or copies every file when it opens, so the node may delete them
/// afterwards. The archive ends with the last batch that was complete at that time.

import A2Base

public struct LogArchive {
    /// A point from which the log can be replayed.
    public struct Start {
        /// The state at this starting point contains no write after this time.
        public let unixMilliseconds: Int64
        /// The log written during the snapshot, which must be replayed to make it consistent. Empty if there is no
        /// snapshot.
        public let walk: Range<UInt64>
        public let uncompressedBytes: Int
        fileprivate let file: (path: String, contents: FileContents)?

        /// Nil if this start is the empty state at the beginning of the log.
        public func snapshot() throws(StorageError) -> SnapshotReader? {
            guard let file else { return nil }
            return try SnapshotReader(file.contents, path: file.path)
        }

        public var snapshotBytes: Int { file?.contents.view.count ?? 0 }
    }

    /// The directory's path as shown in messages. For a temporary copy, it names the source of the copy.
    public var path: String
    public let identity: Identity
    /// See `DataDirectory.readQuarantine`.
    public var quarantine: [UInt8]
    /// Oldest first, like the segments.
    public private(set) var starts: [Start] = []
    public private(set) var segments: [LogSegment] = []
    /// The position up to which the log is known to be durable, read before the segments were opened. Anything
    /// unreadable below it is corruption.
    private let durablePosition: UInt64

    public init(_ path: String, on disk: any Disk) throws(StorageError) {
        let directory = try DataDirectory(path, on: disk, for: .watching)
        let manifest = try Manifest.read(from: directory)
        self.path = path
        identity = try IdentityFile.read(from: directory)
        quarantine = try directory.readQuarantine()
        durablePosition = max(identity.logPosition, manifest.durablePosition)
        try openSegments(directory)
        if let began = manifest.beganEmptyUnixMilliseconds {
            starts.append(Start(unixMilliseconds: began, walk: 0..<0, uncompressedBytes: 0, file: nil))
        }
        for facts in manifest.snapshots {
            let path = FileNames.join(directory.snapshotPath, facts.fileName)
            do throws(StorageError) {
                let file = (path, try disk.contents(of: path))
                starts.append(
                    Start(
                        unixMilliseconds: facts.createdUnixMilliseconds, walk: facts.start..<facts.end,
                        uncompressedBytes: Int(clamping: facts.uncompressedBytes), file: file))
            } catch {
                guard error.errno == StorageError.noEntry else { throw error }
            }
        }
        let first = segments.first?.header.position ?? durablePosition
        starts.removeAll { $0.walk.lowerBound < first }
    }

    /// Opens segments from the newest back to the first missing one; older ones are unusable.
    private mutating func openSegments(_ directory: borrowing DataDirectory) throws(StorageError) {
        guard let newest = try LogFiles.numbers(in: directory).last else { return }
        for number in (1...newest).reversed() {
            do throws(StorageError) {
                segments.append(
                    try LogSegment.open(number, in: directory.logPath, on: directory.disk, mayChange: number == newest))
            } catch {
                guard number < newest, error.errno == StorageError.noEntry || error.isCorruption else { throw error }
                break
            }
        }
        segments.reverse()
    }

    /// Visits the verified batches that extend beyond `position`, in order.
    public func forEachBatch(from position: UInt64, _ body: (LogBatch) throws -> Void) throws {
        let first = segments.lastIndex { $0.header.position <= position } ?? 0
        for index in first..<segments.count {
            try forEachBatch(inSegmentAt: index) { if $0.end > position { try body($0) } }
        }
    }

    public func forEachBatch(inSegmentAt index: Int, _ body: (LogBatch) throws -> Void) throws {
        let segment = segments[index]
        var offset = LogSegmentHeader.byteCount
        var position = segment.header.position
        while case .batch(let header) = segment.readBatch(at: offset, position: position, []) {
            let content = segment.contents.view.slice(offset + LogBatchHeader.byteCount, header.length)
            try body(LogBatch(header: header, segment: segment.number, fileOffset: offset, content: content))
            offset += LogBatchHeader.byteCount + header.length
            position = header.end
        }
        let end = index + 1 < segments.count ? segments[index + 1].header.previousEnd : durablePosition
        guard position >= end else {
            throw StorageError(
                .damaged, segment.path, at: offset,
                "no batch can be read at position \(position), although the log continues to \(end)",
                advice: ["use another node's data directory, which has the same writes"])
        }
    }
}
