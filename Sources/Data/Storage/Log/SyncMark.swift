/// Records how far a log has been synced, in a file beside its segments.
///
///     synced   position(8) home(8) [note] crc(4)
///
/// The segments alone cannot show that their last batches are damaged: that looks like a write which a crash has
/// interrupted. The mark is written after each sync and before its acknowledgement, so it survives the process. It is
/// not synced with each batch, because that would halve the rate of writes. The mark is never ahead of the log on disk,
/// so an older, torn or missing mark is no damage. In a copy of a running node's directory, the mark may be ahead of
/// the copied log, so a mark counts only in the file in which it was written, which `home` identifies.
import A2Base

final class SyncMark {
    private let disk: any Disk
    private let path: String
    private let file: DiskFile
    private let home: UInt64
    private var bytes = ByteBuffer(capacity: 32)
    private var isSynced = true

    private static var headBytes: Int { 16 }

    /// The log position up to which the mark in `directory` records a sync; 0 if there is no valid mark.
    static func read(in directory: String, on disk: any Disk) throws(StorageError) -> UInt64 {
        try read(FileNames.join(directory, FileNames.syncMark), noteBytes: 0, on: disk)?.position ?? 0
    }

    static func read(_ path: String, noteBytes: Int, on disk: any Disk) throws(StorageError) -> (
        position: UInt64, note: [UInt8]
    )? {
        let file: DiskFile
        do { file = try disk.open(path, for: .reading, permissions: 0) } catch {
            guard error.errno == StorageError.noEntry else { throw error }
            return nil
        }
        defer { disk.close(file) }
        let end = headBytes + noteBytes
        var bytes = ByteBuffer(capacity: end + 4)
        try disk.readAll(file, at: 0, count: end + 4, into: &bytes, path: path)
        guard bytes.count == end + 4, checksum(bytes.view.slice(0, end)) == bytes.view.word32(at: end).littleEndian,
            bytes.view.word64(at: 8).littleEndian == disk.home(file)
        else { return nil }
        return (bytes.view.word64(at: 0).littleEndian, bytes.view.slice(headBytes, noteBytes).array)
    }

    /// Opens the mark's file, or creates it. The caller must sync the directory.
    init(_ path: String, on disk: any Disk) throws(StorageError) {
        let file = try disk.open(path, for: .writingOrCreating, permissions: FileNames.filePermissions)
        self.disk = disk
        self.path = path
        self.file = file
        home = disk.home(file)
    }

    deinit { disk.close(file) }

    /// Writes `end` and `note` to the mark, without syncing it. The log must already be synced up to `end`. On a full
    /// disk the older mark stays.
    func advance(to end: UInt64, note: ByteView = .empty) throws(StorageError) {
        bytes.removeAll()
        bytes.append(littleEndian: end)
        bytes.append(littleEndian: home)
        bytes.append(note)
        bytes.append(littleEndian: checksum(bytes.view))
        isSynced = false
        do { try disk.writeAll(bytes.view, to: file, at: 0, path: path) } catch { if !error.isFull { throw error } }
    }

    func sync() throws(StorageError) { if !exchange(&isSynced, with: true) { try disk.sync(file, path: path) } }
}
