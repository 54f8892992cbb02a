/// The files of a strong keyspace, in strong/ID/ of the data directory.
///
///     voter        preamble(16) voter id(8) home(8) crc(4)
///     checkpoint   preamble(16) promise, commit, log start, durable, last segment, label, restored length,
///                  snapshot number [snapshot mark, file length], [lost end], crc(4)
///     NAME.copy    a second copy of each of these two
///     earlier-N-T  the checkpoint of snapshot N, replaced at Unix time T; kept with its log for undo
///     log/         a `SyncMark`, and segments as in `LogFormat`, whose entries are records:
///                  promise: ballot   entry: index, entry   commit: index
///                  predecessor: position, before an entry that may begin a ballot
///                  summary: promise, last position, at the end of each batch
///     log/summary  a second `SyncMark`, with the summary of the last synced batch as its note
///     salvaged     during a repair, the entries beyond the damage: a snapshot whose chunks are a position and entries
///     snapshot/    preamble(16), then chunks: length(8) crc(4) bytes
///     restored     a state from a backup, in the format of a snapshot
///
/// The protocol's values are as in `ValueCoding`, and other numbers without a size are varints. The log only grows: an
/// entry at a used index replaces all entries from there on. Replacing the checkpoint is what makes a snapshot count.
import A2Base
import A2Consensus

struct StrongPaths {
    let folder: String

    static let rootName = "strong"

    init(folder: String) { self.folder = folder }

    init(_ keyspace: KeyspaceID, in directory: String) {
        folder = FileNames.join(FileNames.join(directory, Self.rootName), keyspace.description)
    }

    var root: String { FileNames.parent(of: folder) }
    var voter: String { FileNames.join(folder, "voter") }
    var checkpoint: String { FileNames.join(folder, "checkpoint") }
    var restored: String { FileNames.join(folder, "restored") }
    var salvaged: String { FileNames.join(folder, "salvaged") }
    var summary: String { FileNames.join(log, "summary") }
    var log: String { FileNames.join(folder, FileNames.log) }
    var snapshots: String { FileNames.join(folder, FileNames.snapshot) }
    /// A folder has this name while it is created or removed.
    var unfinished: StrongPaths { StrongPaths(folder: folder + FileNames.besideSuffix) }
    /// A removed folder has this name until a backup has sent it. It is empty if its files were deleted earlier to free
    /// space.
    var retired: StrongPaths { StrongPaths(folder: folder + FileNames.retiredSuffix) }
    /// The folder that replaces a damaged one has this name until the damaged one has been set aside.
    var rebuilt: StrongPaths { StrongPaths(folder: folder + ".rebuilt") }

    func earlier(_ checkpoint: EarlierCheckpoint) -> String { FileNames.join(folder, checkpoint.name) }
    func snapshot(_ number: UInt64) -> String { FileNames.join(snapshots, FileNames.snapshot(number)) }
    func segment(_ number: UInt64) -> String { FileNames.join(log, FileNames.segment(number)) }
}

enum StrongFileItemKind: Int {
    case promise = 1
    case entry, commit, predecessor, summary
}

enum StrongFileItem {
    case promise(Ballot)
    case entry(LogItem, index: Int)
    case commit(Int)
    case predecessor(LogPosition)
    case summary(VoteSummary)

    /// Nil if it is malformed.
    init?(kind: Int, content: ByteView) {
        var reader = ByteReader(content)
        switch StrongFileItemKind(rawValue: kind) {
        case .promise: self = .promise(reader.ballot())
        case .entry:
            let index = reader.boundedNumber()
            self = .entry(reader.logItem(), index: index)
        case .commit: self = .commit(reader.boundedNumber())
        case .predecessor: self = .predecessor(reader.position())
        case .summary: self = .summary(VoteSummary(promised: reader.ballot(), last: reader.position()))
        case nil: return nil
        }
        guard reader.isValid, reader.isAtEnd else { return nil }
    }
}

/// The facts about this voter that the others rely on: its promise and the end of its log. A voter that still knows
/// these facts can fetch lost entries from the other voters.
struct VoteSummary {
    var promised: Ballot
    var last: LogPosition

    /// The summary is stored as the note of a `SyncMark`, padded to this length.
    static let noteBytes = 80

    static func readMark(_ paths: StrongPaths, on disk: any Disk) throws(StorageError) -> (
        position: UInt64, summary: VoteSummary
    )? {
        guard let (position, note) = try SyncMark.read(paths.summary, noteBytes: noteBytes, on: disk) else {
            return nil
        }
        return note.withView {
            var reader = ByteReader($0)
            return (position, VoteSummary(promised: reader.ballot(), last: reader.position()))
        }
    }
}

private let formatVersion: UInt32 = 1

/// A small file that is kept twice. After a crash either copy may be the older one, so both versions stay valid until
/// a write has returned.
struct MirroredFile {
    let path: String
    let magic: StaticString
    let what: StaticString

    static let mirrorSuffix = ".copy"

    private var mirror: String { path + Self.mirrorSuffix }

    static func hasRightChecksum(_ contents: ByteView) -> Bool {
        let end = contents.count - 4
        return end >= Preamble.byteCount && checksum(contents.slice(0, end)) == contents.word32(at: end).littleEndian
    }

    /// The bytes between the preamble and the checksum of the first readable copy, and that file's identifier
    /// (`Disk.home`).
    func read(on disk: any Disk) throws(StorageError) -> (bytes: [UInt8], home: UInt64) {
        do { return try read(path, on: disk) } catch {
            guard error.isUnreadable, let second = try? read(mirror, on: disk) else { throw error.missingIfAbsent }
            probe("a voter reads the second copy of a file")
            return second
        }
    }

    /// Whether both copies are readable, and begin with the same `count` bytes.
    func isWhole(comparing count: Int = .max, on disk: any Disk) -> Bool {
        let copies = [path, mirror].compactMap { try? read($0, on: disk).bytes.prefix(count) }
        return copies.count == 2 && copies[0] == copies[1]
    }

    private func read(_ path: String, on disk: any Disk) throws(StorageError) -> (bytes: [UInt8], home: UInt64) {
        let file = try disk.open(path, for: .reading, permissions: 0)
        defer { disk.close(file) }
        var buffer = ByteBuffer()
        try disk.readAll(file, at: 0, count: try disk.length(file, path: path), into: &buffer, path: path)
        // Drop the cached pages, so that the next reader, the scrubber, tests the device.
        disk.dropCache(file, 0..<1 << 20)
        try Preamble.check(buffer.view, magic, version: formatVersion, what: what, path: path, advice: [])
        guard Self.hasRightChecksum(buffer.view) else { throw StorageError(.damaged, path, "checksum mismatch") }
        return (buffer.view.slice(Preamble.byteCount, buffer.count - 4 - Preamble.byteCount).array, disk.home(file))
    }

    func write(isMirrored: Bool = true, on disk: any Disk, _ fill: (inout ByteBuffer, _ home: UInt64) -> Void)
        throws(StorageError)
    {
        var out = ByteBuffer()
        for copy in isMirrored ? [mirror, path] : [path] {
            try disk.replace(copy) { home in
                Preamble.append(magic, version: formatVersion, to: &out)
                fill(&out, home)
                out.append(littleEndian: checksum(out.view))
                return out.view
            }
            out.removeAll()
        }
        try disk.syncDirectory(FileNames.parent(of: path))
    }
}

extension StorageError {
    /// This error, with ENOENT turned into `missing`. For a file that the folder must have.
    var missingIfAbsent: StorageError { errno == Self.noEntry ? StorageError(.missing, path, "missing") : self }
}

/// The file with the voter id. It also stores its own file identifier (`Disk.home`), so a copy of the folder can be
/// distinguished from the original. The voter id 0 marks a folder that was made from a backup.
enum VoterFile {
    private static func file(_ paths: StrongPaths) -> MirroredFile {
        MirroredFile(path: paths.voter, magic: "a2 vote\n", what: "a voter file")
    }

    static func isWhole(_ paths: StrongPaths, on disk: any Disk) -> Bool {
        file(paths).isWhole(comparing: 8, on: disk)
    }

    static func read(_ paths: StrongPaths, on disk: any Disk) throws(StorageError) -> (id: VoterID, isCopy: Bool) {
        let (bytes, actualHome) = try file(paths).read(on: disk)
        guard bytes.count == 16 else { throw StorageError(.damaged, paths.voter, "a wrong length") }
        let (id, home) = bytes.withView { ($0.word64(at: 0).littleEndian, $0.word64(at: 8).littleEndian) }
        return (VoterID(rawValue: id), id == 0 || home != actualHome)
    }

    static func write(_ id: VoterID, _ paths: StrongPaths, on disk: any Disk) throws(StorageError) {
        try file(paths).write(on: disk) { out, home in
            out.append(littleEndian: id.rawValue)
            out.append(littleEndian: home)
        }
    }
}

/// The state from which the log is replayed.
struct StrongCheckpoint {
    var promised = Ballot.zero
    var commit = 0
    /// The log position of the first record to replay; earlier records are ignored.
    var logStart: UInt64 = 0
    /// The log is known to reach the position `durable` and the segment `lastSegment`. A shorter log has lost promises.
    var durable: UInt64 = 0
    var lastSegment: UInt64 = 0
    var label: [UInt8] = []
    /// The length of the restored file; 0 if there is none.
    var restoredBytes = 0
    var snapshot: (number: UInt64, mark: SnapshotMark, fileBytes: Int)?
    /// See `StoredVoter.lostEnd`.
    var lostEnd: LogPosition?

    static func file(_ path: String) -> MirroredFile {
        MirroredFile(path: path, magic: "a2 ckpt\n", what: "a checkpoint")
    }

    init() {}

    init(_ path: String, on disk: any Disk) throws(StorageError) {
        let isValid = try Self.file(path).read(on: disk).bytes.withView { bytes in
            var reader = ByteReader(bytes)
            promised = reader.ballot()
            commit = reader.boundedNumber()
            logStart = reader.varint()
            durable = reader.varint()
            lastSegment = reader.varint()
            label = reader.lengthPrefixed().array
            restoredBytes = reader.boundedNumber()
            let number = UInt64(reader.boundedNumber())
            if number > 0 { snapshot = (number, reader.snapshotMark(), reader.boundedNumber()) }
            if !reader.isAtEnd { lostEnd = reader.position() }
            return reader.isValid && reader.isAtEnd
        }
        guard isValid else { throw StorageError(.damaged, path, "malformed contents") }
    }

    func write(_ paths: StrongPaths, as earlier: EarlierCheckpoint? = nil, on disk: any Disk) throws(StorageError) {
        try Self.file(earlier.map(paths.earlier) ?? paths.checkpoint)
            .write(isMirrored: earlier == nil, on: disk) { out, _ in encode(to: &out) }
    }

    private func encode(to out: inout ByteBuffer) {
        out.append(promised)
        for number in [UInt64(commit), logStart, durable, lastSegment] { out.append(varint: number) }
        out.append(counted: label)
        out.append(varint: restoredBytes)
        out.append(varint: snapshot?.number ?? 0)
        if let snapshot {
            out.append(snapshot.mark)
            out.append(varint: snapshot.fileBytes)
        }
        if let lostEnd { out.append(lostEnd) }
    }
}

enum StrongSnapshotFile {
    private static let magic: StaticString = "a2 ksnp\n"
    private static let headBytes = 12

    static func appendPreamble(to out: inout ByteBuffer) { Preamble.append(magic, version: formatVersion, to: &out) }

    static func append(_ chunk: [UInt8], to out: inout ByteBuffer) {
        out.append(littleEndian: UInt64(chunk.count))
        out.append(littleEndian: chunk.withView { checksum($0, continuing: UInt32(truncatingIfNeeded: ~$0.count)) })
        out.append(chunk)
    }

    /// Writes a whole file, and returns its length.
    @discardableResult
    static func write(_ chunks: some Sequence<[UInt8]>, to path: String, on disk: any Disk) throws(StorageError) -> Int
    {
        var out = ByteBuffer()
        appendPreamble(to: &out)
        for chunk in chunks { append(chunk, to: &out) }
        try disk.replace(path, in: FileNames.parent(of: path), with: out.view)
        return out.count
    }

    /// Passes each chunk to `body`, after verifying it.
    static func forEachChunk(of path: String, fileBytes: Int?, on disk: any Disk, _ body: ([UInt8]) -> Void)
        throws(StorageError)
    {
        let file: DiskFile
        do { file = try disk.open(path, for: .reading, permissions: 0) } catch { throw error.missingIfAbsent }
        defer { disk.close(file) }
        let length = try disk.length(file, path: path)
        var next: Int? = 0
        while let offset = next {
            let piece = try read(
                file, path: path, fileBytes: fileBytes ?? length, offset: offset, bytesMax: 1, on: disk)
            piece.chunks.forEach(body)
            next = piece.nextOffset
        }
    }

    /// Reads and verifies about `bytesMax` of chunks from `offset` on, at least one unless the file has ended. Offset 0
    /// means the first chunk. `nextOffset` is nil at the end of the file.
    static func read(
        _ file: DiskFile, path: String, fileBytes: Int, offset: Int, bytesMax: Int, on disk: any Disk
    ) throws(StorageError) -> (chunks: [[UInt8]], nextOffset: Int?) {
        var buffer = ByteBuffer()
        if offset == 0 {
            try disk.readAll(file, at: 0, count: Preamble.byteCount, into: &buffer, path: path)
            try Preamble.check(buffer.view, magic, version: formatVersion, what: "a snapshot", path: path, advice: [])
        }
        var chunks: [[UInt8]] = []
        var at = max(offset, Preamble.byteCount)
        while at < fileBytes, chunks.isEmpty || at - offset < bytesMax {
            buffer.removeAll()
            try disk.readAll(file, at: at, count: headBytes, into: &buffer, path: path)
            guard buffer.count == headBytes, let length = Int(exactly: buffer.view.word64(at: 0).littleEndian),
                length <= fileBytes - at - headBytes
            else { throw StorageError(.damaged, path, at: at, "no valid chunk header") }
            try disk.readAll(file, at: at + headBytes, count: length, into: &buffer, path: path)
            let chunk = buffer.view.dropFirst(headBytes)
            let crc = checksum(chunk, continuing: UInt32(truncatingIfNeeded: ~length))
            guard chunk.count == length, crc == buffer.view.word32(at: 8).littleEndian else {
                throw StorageError(.damaged, path, at: at, "chunk checksum mismatch")
            }
            chunks.append(chunk.array)
            at += headBytes + length
        }
        return (chunks, at < fileBytes ? at : nil)
    }
}
