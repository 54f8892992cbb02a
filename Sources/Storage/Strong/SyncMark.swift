/// Records how far a voter's log has been synced, outside the log.
///
/// A log alone cannot show that its last batches have been lost: zeros there look like a write that a crash has
/// prevented. The mark is written after each sync and before its acknowledgement, so it survives the process. It is
/// itself synced only once a second, because a second sync for each batch would halve the rate of writes. It is never
/// ahead of the disk, so an older, torn or missing mark is no damage.
import Base

final class SyncMark<D: Disk> {
    private let disk: D
    private let path: String
    private let file: DiskFile
    private var bytes = ByteBuffer(capacity: 16)
    private var position: UInt64 = 0
    private var isSynced = true

    private static var byteCount: Int { 12 }

    /// 0 if there is no valid mark.
    static func read(_ paths: StrongPaths, on disk: D) throws(StorageError) -> UInt64 {
        let contents: FileContents
        do { contents = try disk.copy(of: paths.synced) } catch {
            guard error.errno == StorageError.noEntry else { throw error }
            return 0
        }
        defer { withExtendedLifetime(contents) {} }
        let bytes = contents.view
        guard bytes.count == byteCount, checksum(bytes.slice(0, 8)) == bytes.word32(at: 8).littleEndian else {
            return 0
        }
        return bytes.word64(at: 0).littleEndian
    }

    init(_ paths: StrongPaths, on disk: D) throws(StorageError) {
        let file = try disk.open(paths.synced, for: .writingOrCreating, permissions: FileNames.filePermissions)
        do throws(StorageError) {
            try disk.allocate(file, length: Self.byteCount, path: paths.synced)
            try disk.syncDirectory(paths.folder)
        } catch {
            disk.close(file)
            throw error
        }
        (self.disk, self.file, path) = (disk, file, paths.synced)
    }

    deinit { disk.close(file) }

    /// The log must be synced up to `end`.
    func advance(to end: UInt64) throws(StorageError) {
        guard end != position else { return }
        bytes.removeAll()
        bytes.append(littleEndian: end)
        bytes.append(littleEndian: checksum(bytes.view))
        try disk.writeAll(bytes.view, to: file, at: 0, path: path)
        (position, isSynced) = (end, false)
    }

    func sync() throws(StorageError) { if !exchange(&isSynced, with: true) { try disk.sync(file, path: path) } }
}
