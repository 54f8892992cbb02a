/// A node's data directory: its locking and its layout.
///
///     LOCK            locked by the serving process, which writes its process id into it
///     identity        the node's identity and its clock lease
///     identity.tmp    space reserved for the next version of that file
///     MANIFEST        the list of valid snapshots
///     log/            00000001.a2l …; `next`, preallocated; `synced`, see `SyncMark`
///     snapshot/       00000001.a2s …
///     strong/         a folder for each strong keyspace, see `StrongFormat`
///     backup          how far its backups have got, see `BackupState`
///     crash           the note of the last crash, see `CrashNote`; `crash.old` once the node has started again
///     quarantine      the writes that it skips and the keys that it drops; `skipped-*` has the records of each write
///     a2-restore.*/   only during a restore, see `replaceState`
///
/// The identity is created last and marks a new directory as complete. If the process crashes before that, the next
/// start finishes creating the directory.
import A2Base

public struct DataDirectory: ~Copyable {
    public enum Use: Sendable {
        /// Exclusive: creates missing files and removes those left by a crash.
        case serving(processIdentifier: Int)
        /// For reading while no node serves from the directory.
        case reading
        /// Without a lock, so the files may be changing.
        case watching
    }

    public let disk: any Disk
    public let path: String
    /// The directory has no identity yet.
    public let isNew: Bool
    private let lock: DiskFile?

    public var logPath: String { FileNames.join(path, FileNames.log) }
    public var snapshotPath: String { FileNames.join(path, FileNames.snapshot) }
    var identityPath: String { FileNames.join(path, FileNames.identity) }
    var manifestPath: String { FileNames.join(path, FileNames.manifest) }

    /// Opens the directory for `use`. A new directory may already contain `logFileName`, the file of the process's
    /// messages, because the process opens that first.
    public init(_ path: String, on disk: any Disk, for use: Use, logFileName: String? = nil) throws(StorageError) {
        var isNew = false
        var lock: DiskFile?
        switch use {
        case .serving(let processIdentifier):
            try Self.makeDirectory(path, on: disk)
            // Check before writing anything, and again under the lock.
            _ = try Self.checkContents(path, on: disk, mayBeNew: true, logFileName: logFileName)
            let held = try Self.hold(path, on: disk, processIdentifier)
            do throws(StorageError) {
                try Self.finishReplacement(in: path, on: disk)
                isNew = try !Self.checkContents(path, on: disk, mayBeNew: true, logFileName: logFileName)
                try Self.completeLayout(path, on: disk, isNew: isNew)
            } catch {
                disk.close(held)
                throw error
            }
            lock = held
        case .reading:
            _ = try Self.checkContents(path, on: disk, mayBeNew: false)
            lock = try Self.share(path, on: disk)
        case .watching:
            _ = try Self.checkContents(path, on: disk, mayBeNew: false)
        }
        self.disk = disk
        self.path = path
        self.isNew = isNew
        self.lock = lock
    }

    /// A folder within a data directory that has a log and snapshots of its own. It is neither checked nor locked.
    init(folder path: String, on disk: any Disk) {
        self.disk = disk
        self.path = path
        isNew = false
        lock = nil
    }

    deinit { if let lock { disk.close(lock) } }

    static func makeDirectory(_ path: String, on disk: any Disk) throws(StorageError) {
        do throws(StorageError) {
            try disk.makeDirectory(path, permissions: FileNames.directoryPermissions)
        } catch {
            // Create missing parents only for a relative path. The missing parent of an absolute path may be a volume
            // that is not mounted.
            let parent = FileNames.parent(of: path)
            if error.errno == StorageError.noEntry, !path.hasPrefix("/"), parent != "." {
                try makeDirectory(parent, on: disk)
                try disk.syncDirectory(FileNames.parent(of: parent))
                return try disk.makeDirectory(path, permissions: FileNames.directoryPermissions)
            }
            guard error.errno == StorageError.exists else { throw error }
        }
    }

    /// Whether the directory has an identity. Rejects one that holds another program's files.
    private static func checkContents(
        _ path: String, on disk: any Disk, mayBeNew: Bool, logFileName: String? = nil
    ) throws(StorageError) -> Bool {
        let names = try disk.list(path)
        if names.contains(FileNames.identity) { return true }
        let isReplaced = try hasCommittedReplacement(path, names: names, on: disk)
        if isReplaced, mayBeNew { return true }
        if isReplaced || names.contains(FileNames.restoring) {
            throw StorageError(
                .missing, path, "a restore into it has not finished",
                advice: [isReplaced ? "start the node, which finishes it" : "run the restore again"])
        }
        let own: Set<String> = [FileNames.lock, FileNames.manifest, FileNames.log, FileNames.snapshot]
        let foreign = names.filter { name in
            // A shell may have redirected the output of this process here.
            if name == logFileName || [".log", ".out", ".err"].contains(where: { name.hasSuffix($0) }) { return false }
            // A file system's own directory does not count.
            return !own.contains(name) && !name.hasSuffix(FileNames.besideSuffix) && name != "lost+found"
        }
        if let first = foreign.sorted().first {
            let others = foreign.count > 1 ? " and \(foreign.count - 1) more" : ""
            throw StorageError(
                .foreign, path, "not an a2 data directory: it contains \(first)\(others)",
                advice: mayBeNew ? ["set --data-dir to an empty or new directory"] : [])
        }
        for (name, suffix) in [
            (FileNames.log, FileNames.segmentSuffix), (FileNames.snapshot, FileNames.snapshotSuffix),
        ] where names.contains(name) {
            let inside = try disk.list(FileNames.join(path, name))
            if inside.contains(where: { FileNames.number(of: $0, suffix: suffix) != nil }) {
                throw StorageError(
                    .missing, FileNames.join(path, FileNames.identity),
                    "missing, although \(name)/ contains a node's files", advice: Advice.wholeDirectory)
            }
        }
        if !mayBeNew {
            throw StorageError(.missing, path, "not an a2 data directory: it has no identity file")
        }
        return false
    }

    static func hold(_ path: String, on disk: any Disk, _ processIdentifier: Int) throws(StorageError)
        -> DiskFile
    {
        let lockPath = FileNames.join(path, FileNames.lock)
        let file = try disk.open(lockPath, for: .writingOrCreating, permissions: FileNames.filePermissions)
        do throws(StorageError) {
            guard try disk.lock(file, .exclusive, path: lockPath) else {
                throw busy(path, holder: try holder(file, on: disk, path: lockPath))
            }
            try disk.truncate(file, to: 0, path: lockPath)
            try Array("\(processIdentifier)\n".utf8).withView { (text) throws(StorageError) in
                // Ignore a full disk: the process id is only used in an error message, and the node must still be able
                // to start.
                do throws(StorageError) { try disk.writeAll(text, to: file, at: 0, path: lockPath) } catch {
                    if !error.isFull { throw error }
                }
            }
        } catch {
            disk.close(file)
            throw error
        }
        return file
    }

    private static func share(_ path: String, on disk: any Disk) throws(StorageError) -> DiskFile {
        let lockPath = FileNames.join(path, FileNames.lock)
        let file = try disk.open(lockPath, for: .reading, permissions: 0)
        do throws(StorageError) {
            guard try disk.lock(file, .shared, path: lockPath) else {
                throw busy(path, holder: try holder(file, on: disk, path: lockPath))
            }
        } catch {
            disk.close(file)
            throw error
        }
        return file
    }

    private static func holder(_ file: DiskFile, on disk: any Disk, path: String) throws(StorageError) -> Int? {
        var text = ByteBuffer(capacity: 32)
        try disk.readAll(file, at: 0, count: 24, into: &text, path: path)
        guard let end = text.view.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
        return Int(text.view.slice(0, end).string)
    }

    private static func busy(_ path: String, holder: Int?) -> StorageError {
        let who = holder.map { "process \($0)" } ?? "another process"
        return StorageError(
            .busy(processIdentifier: holder), path, "in use by \(who)",
            advice: ["stop that process, or use another --data-dir"])
    }

    private static func completeLayout(_ path: String, on disk: any Disk, isNew: Bool) throws(StorageError) {
        let names = try disk.list(path)
        for name in [FileNames.log, FileNames.snapshot] where !names.contains(name) {
            if !isNew {
                throw StorageError(
                    .missing, FileNames.join(path, name), "missing", advice: Advice.wholeDirectory)
            }
            try disk.makeDirectory(FileNames.join(path, name), permissions: FileNames.directoryPermissions)
        }
        for name in names where name.hasSuffix(FileNames.besideSuffix) {
            try disk.remove(FileNames.join(path, name))
        }
        // Sync the parent here, not when the directory is created, because an earlier start may have failed in between.
        if isNew {
            try disk.syncDirectory(FileNames.parent(of: path))
            try Manifest().write(FileNames.join(path, FileNames.manifest), in: path, on: disk)
        }
        try disk.syncDirectory(path)
    }
}
