/// Reads the data directory of a running node, so that a copy of its history can be made elsewhere.
///
/// The files that are replaced or overwritten are read first, and whole. All others only grow or disappear, so they then
/// contain everything that the first ones refer to. No file is kept open, and so a slow reader holds no disk space.
import A2Base
import A2Consensus

public struct LiveDirectory {
    public struct File {
        /// Relative to the data directory.
        public let path: String
        /// The part that is new since the previous listing.
        public let range: Range<Int>
        /// The contents at the time of listing, for a file that may change before it is read. Nil for other files.
        public var contents: [UInt8]?
    }

    /// How far one log has been listed.
    private struct Cursor {
        /// Identifies the folder, which a repair may replace by another with the same name.
        let home: UInt64
        var segment: UInt64
        var offset = 0
        var snapshots: Set<String> = []
        /// For a strong keyspace: the numbers of the snapshots from which its history can start, the oldest first.
        var snapshotNumbers: [UInt64] = []
        var checkpoint: [UInt8] = []
        /// For a strong keyspace: neither a snapshot nor an entry has been listed, as before the first election.
        var isEmpty = false
    }

    private let root: String
    private let disk = SystemDisk()
    private let sinceUnixMilliseconds: Int64
    /// The cursor of each log, by the relative path of its folder. That path is empty or ends with a slash.
    private var cursors: [String: Cursor] = [:]
    private let isForBackup: Bool
    private var reachesBack = false
    /// The keyspaces that the last listing has covered.
    private var listedKeyspaces: [KeyspaceID] = []
    /// The keyspaces that are new in the last listing, and whose history no longer reaches back to their beginning.
    public private(set) var shortenedKeyspaces: [KeyspaceID] = []
    /// The removed keyspaces that had a retired folder at the last listing. Later listings need nothing from those
    /// folders.
    public private(set) var retiredKeyspaces: [KeyspaceID] = []
    /// The keyspaces whose files are read from a retired folder.
    private var relocated: Set<KeyspaceID> = []

    /// The allowed skew between this node's clock, which dates a keyspace's snapshots, and the clock of the keyspace's
    /// owner, which dates its entries.
    public static let skewMillisecondsMax: Int64 = 120_000

    /// How much of a log is in memory at once while its end is sought.
    private static var pieceBytes: Int { 1 << 20 }

    /// The copy includes the history since `sinceUnixMilliseconds`; by default, only what a restart would need. With
    /// `isForBackup`, the retired folders of removed keyspaces are read too.
    public init(_ path: String, sinceUnixMilliseconds: Int64 = .max, isForBackup: Bool = false) {
        root = path + "/"
        self.sinceUnixMilliseconds = max(sinceUnixMilliseconds, 1)
        self.isForBackup = isForBackup
    }

    /// The keyspaces of the last listing from whose files a state can be replayed.
    public var heldKeyspaces: [KeyspaceID] { listedKeyspaces.filter { cursors[Self.folder($0)]?.isEmpty == false } }

    /// By keyspace, the number of its current snapshot.
    public var keyspaceSnapshots: [String: UInt64] {
        let present = listedKeyspaces.filter { !relocated.contains($0) }
        return Dictionary(
            uniqueKeysWithValues: present.map { ($0.description, cursors[Self.folder($0)]?.snapshotNumbers.last ?? 0) })
    }

    /// Whether the first listing has all history since `sinceUnixMilliseconds`. `snapshots` is the value that
    /// `keyspaceSnapshots` had then. A keyspace that is not in it may be newer, and so is needed from its beginning.
    public func hasHistory(since snapshots: [String: UInt64]) -> Bool {
        let unknown = listedKeyspaces.map { ($0.description, UInt64(0)) }
        return reachesBack
            && snapshots.merging(unknown, uniquingKeysWith: { known, _ in known }).allSatisfy {
                cursors["\(StrongPaths.rootName)/\($0)/"]?.snapshotNumbers.contains($1) == true
            }
    }

    /// Whether a listing can contain the path. A path from a client, a node or a backup must pass this test, or it
    /// could name a file outside the history.
    public static func isListable(_ path: String) -> Bool {
        var parts = path.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        if parts.count > 2, parts[0] == StrongPaths.rootName, UInt64(parts[1], radix: 16) != nil {
            parts.removeFirst(2)
        }
        if parts.count == 1 {
            return [FileNames.identity, FileNames.manifest, FileNames.quarantine, "voter", "checkpoint", "restored"]
                .contains(parts[0])
                || parts[0].hasPrefix("earlier-") && parts[0].utf8.dropFirst(8).allSatisfy("0123456789-".utf8.contains)
        }
        let suffixes = [FileNames.log: FileNames.segmentSuffix, FileNames.snapshot: FileNames.snapshotSuffix]
        return parts.count == 2 && suffixes[parts[0]].flatMap { FileNames.number(of: parts[1], suffix: $0) } != nil
    }

    /// The data added since the previous call. Fails with `missing` if some of it has been deleted.
    public mutating func listChanges() throws(StorageError) -> [File] {
        // Retry once, with unchanged cursors, because a keyspace's folder may be retired (renamed) while it is listed.
        var attempt = self
        if let files = try? attempt.listAll() {
            self = attempt
            return files
        }
        do throws(StorageError) { return try listAll() } catch { throw error.missingIfAbsent }
    }

    private mutating func listAll() throws(StorageError) -> [File] {
        let isFirst = cursors.isEmpty
        var files = isFirst ? try listStart() : []
        files += try listLog(in: "")
        let present = try StrongFolder.list(in: root, on: disk)
        let retired = isForBackup ? try StrongFolder.list(in: root, suffix: FileNames.retiredSuffix, on: disk) : []
        let expected = exchange(&listedKeyspaces, with: []).filter { !relocated.contains($0) }
        shortenedKeyspaces = []
        for keyspace in Set(present + retired + expected).sorted() {
            let paths = StrongPaths(keyspace, in: root)
            // A node that only forwards the keyspace's requests has no log.
            let hasLog = hasSegments(paths)
            let loss = StorageError(.missing, paths.folder, "the history of this keyspace was dropped")
            if relocated.contains(keyspace) {
                if hasLog { throw loss }
                continue
            }
            if retired.contains(keyspace), !retiredKeyspaces.contains(keyspace) {
                if !hasLog, hasSegments(paths.retired) {
                    relocated.insert(keyspace)
                } else {
                    // The retired folder has been emptied, or the keyspace has a new log that uses the same file names.
                    guard isFirst else { throw loss }
                    reachesBack = false
                }
            }
            guard hasLog || relocated.contains(keyspace) else {
                if expected.contains(keyspace) { throw loss }
                continue
            }
            let isNew = !isFirst && cursors[Self.folder(keyspace)] == nil
            files += try list(keyspace, sinceUnixMilliseconds: isNew ? 0 : sinceUnixMilliseconds)
            if isNew, cursors[Self.folder(keyspace)]?.snapshotNumbers.first != 0 { shortenedKeyspaces.append(keyspace) }
            listedKeyspaces.append(keyspace)
        }
        retiredKeyspaces = retired
        return files
    }

    private func hasSegments(_ paths: StrongPaths) -> Bool {
        (try? LogFiles.numbers(in: DataDirectory(folder: paths.folder, on: disk)))?.isEmpty == false
    }

    private static func folder(_ keyspace: KeyspaceID) -> String { "\(StrongPaths.rootName)/\(keyspace)/" }

    /// The full path of a file. With `isRetired`, the path that it has after its keyspace has been removed.
    private func location(_ path: String, isRetired: Bool = false) -> String {
        let folder = path.prefix(StrongPaths.rootName.count + 17)
        guard path.hasPrefix(StrongPaths.rootName + "/"),
            isRetired || relocated.contains(where: { folder.hasSuffix($0.description) })
        else { return root + path }
        return root + folder + FileNames.retiredSuffix + path.dropFirst(folder.count)
    }

    public func read(_ path: String, _ range: Range<Int>) throws(StorageError) -> [UInt8] {
        guard Self.isListable(path) else { throw StorageError(.foreign, root, "no such file of the history") }
        return try withFile(path) { (file) throws(StorageError) in
            var bytes = ByteBuffer()
            try disk.readAll(file, at: range.lowerBound, count: range.count, into: &bytes, path: root + path)
            return bytes.array
        }
    }

    private mutating func listStart() throws(StorageError) -> [File] {
        let identity = try whole(FileNames.identity)
        // The node overwrites this file in place, so the copy may be torn.
        _ = try (identity.contents ?? []).withView { (bytes) throws(StorageError) in
            try IdentityFormat.decode(bytes, path: root + identity.path)
        }
        var manifest = try Manifest.read(from: DataDirectory(folder: root, on: disk))
        while let shorter = manifest.withoutOldest(keeping: 1, reaching: sinceUnixMilliseconds - 1) {
            manifest = shorter
        }
        reachesBack = (manifest.undoReachUnixMilliseconds ?? .max) < sinceUnixMilliseconds
        let encoded = manifest.encode()
        var files = [identity, File(path: FileNames.manifest, range: encoded.indices, contents: encoded)]
        if try disk.exists(FileNames.quarantine, in: root) { files.append(try whole(FileNames.quarantine)) }
        for snapshot in manifest.snapshots {
            files.append(File(path: "\(FileNames.snapshot)/\(snapshot.fileName)", range: 0..<Int(snapshot.bytes)))
        }
        cursors[""] = try cursor(in: "", at: manifest.logNeededFrom)
        return files
    }

    private mutating func list(_ keyspace: KeyspaceID, sinceUnixMilliseconds: Int64) throws(StorageError) -> [File] {
        let folder = Self.folder(keyspace)
        let current = try mirrored(folder + "checkpoint")
        var checkpoints = [try StrongCheckpoint(location(current.path), on: disk)]
        let before = cursors[folder]
        let snapshotNumber = checkpoints[0].snapshot?.number ?? 0
        let history = try EarlierCheckpoint.list(StrongPaths(folder: location(folder)), on: disk)
        // A snapshot from another voter ends the history, because the old log may have entries that were never committed.
        if let former = before?.snapshotNumbers.last, former != snapshotNumber,
            !history.contains(where: { $0.snapshotNumber == former })
        {
            throw StorageError(.missing, root + folder, "the history of this keyspace was dropped")
        }
        var files = cursors[folder] == nil ? [try mirrored(folder + "voter")] : []
        if cursors[folder] == nil, sinceUnixMilliseconds != .max {
            for earlier in history.drop(while: {
                $0.replacedUnixMilliseconds < sinceUnixMilliseconds - Self.skewMillisecondsMax
            }) {
                files.append(try whole(folder + earlier.name))
                checkpoints.append(try StrongCheckpoint(location(folder + earlier.name), on: disk))
            }
        }
        var cursor =
            if let known = cursors[folder] { known } else {
                try cursor(in: folder, at: checkpoints.map(\.logStart).min() ?? 0)
            }
        if exchange(&cursor.checkpoint, with: current.contents ?? []) != current.contents { files.append(current) }
        for snapshot in checkpoints.compactMap(\.snapshot) {
            let path = "\(folder)\(FileNames.snapshot)/\(FileNames.snapshot(snapshot.number))"
            if cursor.snapshots.insert(path).inserted { files.append(File(path: path, range: 0..<snapshot.fileBytes)) }
        }
        cursor.snapshotNumbers = checkpoints.map { $0.snapshot?.number ?? 0 }.sorted()
        cursor.isEmpty = before?.isEmpty != false && cursor.snapshots.isEmpty
        cursors[folder] = cursor
        files += try listLog(in: folder)
        if try mirrored(current.path).contents == current.contents { return files }
        cursors[folder] = before
        return try list(keyspace, sinceUnixMilliseconds: sinceUnixMilliseconds)
    }

    private func cursor(in folder: String, at position: UInt64) throws(StorageError) -> Cursor {
        var cursor = Cursor(home: try home(of: folder), segment: 1)
        for number in try segments(in: folder).reversed() {
            cursor.segment = number
            if try header(of: Self.segment(number, in: folder)).header.position <= position { break }
        }
        return cursor
    }

    private mutating func listLog(in folder: String) throws(StorageError) -> [File] {
        guard var cursor = cursors[folder], let newest = try segments(in: folder).last else { return [] }
        guard try home(of: folder) == cursor.home, newest >= cursor.segment else {
            throw StorageError(.missing, root + folder, "the log was replaced")
        }
        var files: [File] = []
        for number in cursor.segment...newest {
            let path = Self.segment(number, in: folder)
            let start = number == cursor.segment ? cursor.offset : 0
            cursor.segment = number
            cursor.offset = try endOfBatches(in: path, from: start, isEmpty: &cursor.isEmpty)
            if cursor.offset > start { files.append(File(path: path, range: start..<cursor.offset)) }
        }
        cursors[folder] = cursor
        return files
    }

    /// The file offset after the last intact batch. A segment is preallocated, and its last batch may be half written,
    /// so only the checksums show where it ends. Clears `isEmpty` if it passes an entry of a strong keyspace.
    private func endOfBatches(in path: String, from start: Int, isEmpty: inout Bool) throws(StorageError) -> Int {
        let crc = try header(of: path).crc
        var end = max(start, LogSegmentHeader.byteCount)
        var wanted = 1 << 16
        while true {
            let before = end
            let next: LogBatchHeader? = try read(path, end..<end + wanted).withView { bytes in
                while let batch = LogBatch(verifying: bytes.dropFirst(end - before), segment: 0, segmentCRC: crc) {
                    end += batch.fileBytes
                    isEmpty = isEmpty && !batch.entries.contains { $0.kind == StrongFileItemKind.entry.rawValue }
                }
                return LogBatchHeader.decode(bytes.dropFirst(end - before), segmentCRC: crc)
            }
            let needed = LogBatchHeader.byteCount + (next?.length ?? 0)
            if end + needed <= before + wanted { return end }
            wanted = Self.pieceBytes
            guard let next, needed > wanted else { continue }
            guard try contentChecksum(ofBatchAt: end, next, in: path) == next.contentCRC else { return end }
            end += needed
            // Only entries make a batch this large.
            isEmpty = false
        }
    }

    /// The checksum of a batch's content; nil if the file ends first. A batch can be very large, so it is read in
    /// pieces.
    private func contentChecksum(ofBatchAt offset: Int, _ header: LogBatchHeader, in path: String)
        throws(StorageError) -> UInt32?
    {
        let content = offset + LogBatchHeader.byteCount..<offset + LogBatchHeader.byteCount + header.length
        var crc: UInt32 = 0
        for start in stride(from: content.lowerBound, to: content.upperBound, by: Self.pieceBytes) {
            let range = start..<min(start + Self.pieceBytes, content.upperBound)
            let piece = try read(path, range)
            guard piece.count == range.count else { return nil }
            crc = piece.withView { checksum($0, continuing: crc) }
        }
        return crc
    }

    private static func segment(_ number: UInt64, in folder: String) -> String {
        "\(folder)\(FileNames.log)/\(FileNames.segment(number))"
    }

    private func segments(in folder: String) throws(StorageError) -> [UInt64] {
        try LogFiles.numbers(in: DataDirectory(folder: location(folder), on: disk))
    }

    private func header(of path: String) throws(StorageError) -> (header: LogSegmentHeader, crc: UInt32) {
        try read(path, 0..<LogSegmentHeader.byteCount).withView { (bytes) throws(StorageError) in
            try LogSegmentHeader.decode(bytes, path: root + path)
        }
    }

    private func home(of folder: String) throws(StorageError) -> UInt64 { try withFile(folder) { disk.home($0) } }

    private func whole(_ path: String) throws(StorageError) -> File {
        let contents = withExtendedLifetime(try disk.copy(of: location(path))) { $0.view.array }
        return File(path: path, range: contents.indices, contents: contents)
    }

    /// Reads an intact copy of a `MirroredFile`, and throws if there is none. A listing includes only one of its two
    /// copies.
    private func mirrored(_ path: String) throws(StorageError) -> File {
        func isIntact(_ file: File) -> Bool { (file.contents ?? []).withView(MirroredFile.hasRightChecksum) }
        let first = try whole(path)
        if isIntact(first) { return first }
        guard let second = try? whole(path + MirroredFile.mirrorSuffix), isIntact(second) else {
            throw StorageError(.damaged, location(path), "checksum mismatch")
        }
        return File(path: path, range: second.range, contents: second.contents)
    }

    private func withFile<Result>(_ path: String, _ body: (DiskFile) throws(StorageError) -> Result)
        throws(StorageError) -> Result
    {
        let file: DiskFile
        do { file = try disk.open(location(path), for: .reading, permissions: 0) } catch {
            guard isForBackup,
                let moved = try? disk.open(location(path, isRetired: true), for: .reading, permissions: 0)
            else { throw error.missingIfAbsent }
            file = moved
        }
        defer { disk.close(file) }
        return try body(file)
    }
}

/// Assembles the files that a `LiveDirectory` has listed.
public struct DirectoryCopy {
    public let path: String
    private let prepare: (String) -> Void
    private let disk = SystemDisk()

    /// Creates the directory. `prepare` is called with the path of each file before the file is created.
    public init(at path: String, prepare: @escaping (String) -> Void) throws(StorageError) {
        self.path = path
        self.prepare = prepare
        try disk.makeDirectory(path, permissions: FileNames.directoryPermissions)
    }

    /// Writes part of a file. Offset 0 creates or replaces the file; any other offset must equal its current length.
    public func write(_ bytes: ByteView, to name: String, at offset: Int) throws(StorageError) {
        guard LiveDirectory.isListable(name) else {
            throw StorageError(.foreign, name, "not a file of a data directory")
        }
        for slash in name.indices where offset == 0 && name[slash] == "/" {
            try? disk.makeDirectory("\(path)/\(name[..<slash])", permissions: FileNames.directoryPermissions)
        }
        let target = "\(path)/\(name)"
        if offset == 0 { prepare(target) }
        let file = try disk.open(
            target, for: offset == 0 ? .replacing : .writing, permissions: FileNames.filePermissions)
        defer { disk.close(file) }
        guard try disk.length(file, path: target) == offset else {
            throw StorageError(.damaged, name, at: offset, "this part does not continue the file")
        }
        try disk.writeAll(bytes, to: file, at: offset, path: target)
    }
}
