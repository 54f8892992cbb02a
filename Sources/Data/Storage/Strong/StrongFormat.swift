/// The files of a strong keyspace, in strong/ID/ of the data directory.
///
///     voter        preamble(16) voter id(8) home(8) crc(4)
///     checkpoint   preamble(16) promise, commit, log start, durable, last segment, label, restored length,
///                  snapshot number [snapshot mark, file length], crc(4)
///     earlier-N-T  the checkpoint of snapshot N, replaced at Unix time T; kept with its log for undo
///     log/         a `SyncMark`, and segments as in `LogFormat`, whose entries are records:
///                  promise: ballot   entry: index, entry   commit: index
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
    var log: String { FileNames.join(folder, FileNames.log) }
    var snapshots: String { FileNames.join(folder, FileNames.snapshot) }
    /// A folder has this name while it is created or removed.
    var unfinished: StrongPaths { StrongPaths(folder: folder + FileNames.besideSuffix) }

    func earlier(_ checkpoint: EarlierCheckpoint) -> String { FileNames.join(folder, checkpoint.name) }
    func snapshot(_ number: UInt64) -> String { FileNames.join(snapshots, FileNames.snapshot(number)) }
    func segment(_ number: UInt64) -> String { FileNames.join(log, FileNames.segment(number)) }
}

enum StrongRecordKind: Int {
    case promise = 1
    case entry, commit
}

private let formatVersion: UInt32 = 1

extension Disk {
    /// The bytes between a small file's preamble and its checksum.
    fileprivate func readChecked(_ path: String, _ magic: StaticString, what: StaticString) throws(StorageError)
        -> [UInt8]
    {
        let contents: FileContents
        do { contents = try copy(of: path) } catch { throw error.missingIfAbsent }
        defer { withExtendedLifetime(contents) {} }
        let bytes = contents.view
        try Preamble.check(bytes, magic, version: formatVersion, what: what, path: path, advice: [])
        let end = bytes.count - 4
        guard end >= Preamble.byteCount, checksum(bytes.slice(0, end)) == bytes.word32(at: end).littleEndian else {
            throw StorageError(.damaged, path, "checksum mismatch")
        }
        return bytes.slice(Preamble.byteCount, end - Preamble.byteCount).array
    }
}

extension StorageError {
    /// For a file that the folder must have.
    var missingIfAbsent: StorageError { errno == Self.noEntry ? StorageError(.missing, path, "missing") : self }
}

/// The file's own home is part of its contents, so a copy of the folder can be distinguished from the original. The id
/// 0 marks a folder that was made from a backup.
enum VoterFile {
    private static let magic: StaticString = "a2 vote\n"

    static func read(_ paths: StrongPaths, on disk: some Disk) throws(StorageError) -> (id: VoterID, isCopy: Bool) {
        let bytes = try disk.readChecked(paths.voter, magic, what: "a voter file")
        guard bytes.count == 16 else { throw StorageError(.damaged, paths.voter, "a wrong length") }
        let file = try disk.open(paths.voter, for: .reading, permissions: 0)
        defer { disk.close(file) }
        let (id, home) = bytes.withView { ($0.word64(at: 0).littleEndian, $0.word64(at: 8).littleEndian) }
        return (VoterID(rawValue: id), id == 0 || home != disk.home(file))
    }

    static func write(_ id: VoterID, _ paths: StrongPaths, on disk: some Disk) throws(StorageError) {
        let beside = paths.voter + FileNames.besideSuffix
        let file = try disk.open(beside, for: .replacing, permissions: FileNames.filePermissions)
        defer { disk.close(file) }
        var out = ByteBuffer()
        Preamble.append(magic, version: formatVersion, to: &out)
        out.append(littleEndian: id.rawValue)
        out.append(littleEndian: disk.home(file))
        out.append(littleEndian: checksum(out.view))
        try disk.writeAll(out.view, to: file, at: 0, path: beside)
        try disk.sync(file, path: beside)
        try disk.rename(beside, to: paths.voter)
        try disk.syncDirectory(paths.folder)
    }
}

/// The state from which the log is replayed.
struct StrongCheckpoint {
    var promised = Ballot.zero
    var commit = 0
    /// The log position of the first record that counts.
    var logStart: UInt64 = 0
    /// The log is known to reach this position and this segment. A shorter one has lost promises.
    var durable: UInt64 = 0
    var lastSegment: UInt64 = 0
    var label: [UInt8] = []
    /// The length of the restored file; 0 if there is none.
    var restoredBytes = 0
    var snapshot: (number: UInt64, mark: SnapshotMark, fileBytes: Int)?

    private static let magic: StaticString = "a2 ckpt\n"

    init() {}

    init(_ path: String, on disk: some Disk) throws(StorageError) {
        let isValid = try disk.readChecked(path, Self.magic, what: "a checkpoint").withView { bytes in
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
            return reader.isValid && reader.isAtEnd
        }
        guard isValid else { throw StorageError(.damaged, path, "malformed contents") }
    }

    func write(_ paths: StrongPaths, as earlier: EarlierCheckpoint? = nil, on disk: some Disk) throws(StorageError) {
        var out = ByteBuffer()
        Preamble.append(Self.magic, version: formatVersion, to: &out)
        out.append(promised)
        for number in [UInt64(commit), logStart, durable, lastSegment] { out.append(varint: number) }
        out.append(counted: label)
        out.append(varint: restoredBytes)
        out.append(varint: snapshot?.number ?? 0)
        if let snapshot {
            out.append(snapshot.mark)
            out.append(varint: snapshot.fileBytes)
        }
        out.append(littleEndian: checksum(out.view))
        try disk.replace(earlier.map(paths.earlier) ?? paths.checkpoint, in: paths.folder, with: out.view)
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

    /// At least one chunk from `offset` on, verified, and the offset of the next. Offset 0 is the first chunk.
    static func read(
        _ file: DiskFile, path: String, fileBytes: Int, offset: Int, bytesMax: Int, on disk: some Disk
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
