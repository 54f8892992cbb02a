/// Replaces the state in a data directory, so that a failure or a crash leaves either the old state or the new one.
///
/// The directory may be a mount point, so the new state is written into a folder inside it:
///
/// 1. `a2-restore.writing/` becomes a complete data directory. Until then, nothing else changes.
/// 2. The old identity is removed. From here on the new state counts, and the next start finishes the steps.
/// 3. The other old files are removed, and the folder is renamed to `a2-restore.moving/`.
/// 4. Its files move up, the identity last.
///
/// Files that are no part of the state, such as an audit log, stay.

extension DataDirectory {
    private static let stateFiles = [FileNames.manifest, FileNames.quarantine, BackupState.fileName]
    private static let stateFolders = [FileNames.log, FileNames.snapshot, StrongPaths.rootName]

    /// Replaces the state in the directory `path`, creating the directory if needed. `write` fills a new, empty data
    /// directory, and must create the identity file last, because that marks the state as complete.
    public static func replaceState(
        in path: String, on disk: any Disk, processIdentifier: Int, write: (borrowing DataDirectory) throws -> Void
    ) throws {
        try makeDirectory(path, on: disk)
        let lock = try hold(path, on: disk, processIdentifier)
        defer { disk.close(lock) }
        try finishReplacement(in: path, on: disk)
        let draft = FileNames.join(path, FileNames.restoring)
        try removeDraft(in: path, on: disk)
        do {
            try write(DataDirectory(draft, on: disk, for: .serving(processIdentifier: processIdentifier)))
            try checkMoves(from: draft, to: path, on: disk)
            try disk.syncDirectory(FileNames.parent(of: path))
        } catch {
            try? removeDraft(in: path, on: disk)
            throw error
        }
        try remove([FileNames.identity], in: path, on: disk)
        try finishReplacement(in: path, on: disk)
    }

    /// Whether `name` is the folder of a replacement that was interrupted before its new state was complete.
    public static func isUnfinishedReplacement(_ name: String, in path: String, on disk: any Disk) -> Bool {
        name == FileNames.restoring && (try? disk.exists(FileNames.identity, in: FileNames.join(path, name))) == false
    }

    /// Whether a replacement has removed the old identity (step 2), so that it must be finished. `names` lists `path`.
    static func hasCommittedReplacement(_ path: String, names: [String], on disk: any Disk) throws(StorageError) -> Bool
    {
        if names.contains(FileNames.identity) { return false }
        if names.contains(FileNames.restored) { return true }
        guard names.contains(FileNames.restoring) else { return false }
        return try disk.exists(FileNames.identity, in: FileNames.join(path, FileNames.restoring))
    }

    /// Finishes an interrupted replacement, or removes its leftovers if the directory has an identity. The caller holds
    /// the directory's lock.
    static func finishReplacement(in path: String, on disk: any Disk) throws(StorageError) {
        let names = try disk.list(path)
        guard names.contains(FileNames.restoring) || names.contains(FileNames.restored) else { return }
        if try hasCommittedReplacement(path, names: names, on: disk) {
            let restored = FileNames.join(path, FileNames.restored)
            if !names.contains(FileNames.restored) {
                try remove(stateFiles, in: path, on: disk)
                for folder in stateFolders.filter(names.contains).map({ FileNames.join(path, $0) }) {
                    try remove(disk.list(folder), in: folder, on: disk)
                }
                try disk.rename(FileNames.join(path, FileNames.restoring), to: restored)
                try disk.syncDirectory(path)
            }
            try move(
                disk.list(restored).filter((stateFiles + stateFolders).contains), from: restored, to: path, on: disk)
            try move([FileNames.identity], from: restored, to: path, on: disk)
        } else if !names.contains(FileNames.identity) {
            return
        }
        try removeDraft(in: path, on: disk)
        try remove([FileNames.restored], in: path, on: disk)
    }

    /// Removes the folder with the new state. Its identity is removed first, because it marks the rest as complete.
    private static func removeDraft(in path: String, on disk: any Disk) throws(StorageError) {
        guard try disk.exists(FileNames.restoring, in: path) else { return }
        try remove([FileNames.identity], in: FileNames.join(path, FileNames.restoring), on: disk)
        try remove([FileNames.restoring], in: path, on: disk)
    }

    /// Tests that files can be moved into each existing folder, which may be on another volume or belong to another
    /// user. Such a failure must occur while the old state is still intact.
    private static func checkMoves(from draft: String, to path: String, on disk: any Disk) throws(StorageError) {
        let probe = "probe" + FileNames.besideSuffix
        let present = try disk.list(path)
        for name in try disk.list(draft) where stateFolders.contains(name) && present.contains(name) {
            let folder = FileNames.join(path, name)
            let isMoved = try !disk.list(FileNames.join(draft, name)).isEmpty
            let created = FileNames.join(isMoved ? draft : folder, probe)
            disk.close(try disk.open(created, for: .replacing, permissions: FileNames.filePermissions))
            do throws(StorageError) { try disk.rename(created, to: FileNames.join(folder, probe)) } catch {
                throw StorageError(
                    error.kind, folder, "cannot move files into \(folder): \(error.reason)",
                    advice: ["nothing was changed: restore into a new --data-dir"])
            }
            try remove([probe], in: folder, on: disk)
        }
    }

    /// Moves files and folders. An existing folder is filled, not replaced, because it may be a link or a mount point.
    private static func move(_ names: [String], from source: String, to target: String, on disk: any Disk)
        throws(StorageError)
    {
        let present = try disk.list(target)
        for name in names {
            let old = FileNames.join(source, name)
            let new = FileNames.join(target, name)
            if stateFolders.contains(name), present.contains(name) {
                try move(disk.list(old), from: old, to: new, on: disk)
            } else {
                try disk.rename(old, to: new)
            }
        }
        try disk.syncDirectory(target)
    }

    /// Removes the named files and folders that exist, with all their contents. A link is removed, not followed.
    private static func remove(_ names: [String], in folder: String, on disk: any Disk) throws(StorageError) {
        for name in names {
            let path = FileNames.join(folder, name)
            do throws(StorageError) { try disk.remove(path) } catch {
                if error.errno == StorageError.noEntry { continue }
                guard error.errno == StorageError.notEmpty else { throw error }
                try remove(disk.list(path), in: path, on: disk)
                try disk.remove(path)
            }
        }
        try disk.syncDirectory(folder)
    }
}
