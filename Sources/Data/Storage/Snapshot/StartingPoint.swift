/// Chooses where recovery starts: the newest intact snapshot, or an older one if the log reaches back to it. Also
/// commits and removes snapshots.
import A2Base

public struct StartingPoint: Sendable {
    /// Nil to start empty, from the beginning of the log.
    public let snapshot: SnapshotReader?
    public let facts: SnapshotFacts?
    /// The log is to be replayed from here on.
    public let from: UInt64
    /// Why newer snapshots were skipped.
    public let passedOver: [StorageError]
    /// In a repair: the log does not reach back to `from`, and only the peers have the later writes.
    public let isIncomplete: Bool

    /// Finds the newest intact snapshot from which the log continues, or else the empty state. With `repairing`, it
    /// accepts a starting point even if the log does not reach back to it.
    public static func find(
        in directory: borrowing DataDirectory, _ manifest: Manifest, repairing: Bool = false
    ) throws(StorageError) -> StartingPoint {
        var passedOver: [StorageError] = []
        for facts in manifest.snapshots.reversed() {
            do throws(StorageError) {
                let snapshot = try SnapshotReader(facts, in: directory)
                try snapshot.verify()
                let isReached = try LogFiles(directory, from: facts.start).reachesBack
                if isReached || repairing {
                    return StartingPoint(
                        snapshot: snapshot, facts: facts, from: facts.start, passedOver: passedOver,
                        isIncomplete: !isReached)
                }
                throw StorageError(
                    .missing, directory.logPath,
                    "the log does not reach back to position \(facts.start), where \(facts.fileName) begins",
                    advice: Advice.log)
            } catch {
                guard error.isCorruption else { throw error }
                probe("recovery passes over a snapshot")
                passedOver.append(error)
            }
        }
        let beginning = try LogFiles(directory, from: 0)
        guard let newest = passedOver.first else {
            return StartingPoint(snapshot: nil, facts: nil, from: 0, passedOver: [], isIncomplete: false)
        }
        if beginning.reachesBack || repairing {
            // Frames cannot be replayed without those before them, so a repair sets an incomplete log aside.
            return StartingPoint(
                snapshot: nil, facts: nil, from: 0, passedOver: passedOver, isIncomplete: !beginning.reachesBack)
        }
        throw StorageError(
            newest.kind, newest.path, at: newest.offset,
            "\(newest.reason); there is no older snapshot or complete log to recover from",
            advice: Advice.snapshot + [
                "`a2 serve --repair-from-peers` loads the readable data and fetches the rest from the peers"
            ])
    }

    /// Throws if a repair could load nothing. A node without peers calls this, so that it does not serve an empty
    /// database.
    public func requireReadableData() throws(StorageError) {
        guard isIncomplete, snapshot == nil, let newest = passedOver.first else { return }
        throw StorageError(
            newest.kind, newest.path, at: newest.offset,
            "\(newest.reason); this node has no peers, so a repair would leave it empty",
            advice: ["restore the data directory from a backup", "or move it aside to start without data"])
    }
}

extension DataDirectory {
    /// Commits a finished snapshot to the manifest, then removes the files of those that it displaces and returns their
    /// facts. The log before `manifest.logNeededFrom` may be removed afterwards.
    @discardableResult
    public borrowing func keep(
        _ snapshot: SnapshotFacts, in manifest: inout Manifest, keeping count: Int, durablePosition: UInt64
    ) throws(StorageError) -> [SnapshotFacts] {
        var new = manifest
        let removed = new.add(snapshot, keeping: count, durablePosition: durablePosition)
        try new.write(to: self)
        manifest = new
        for old in removed { try removeSnapshot(old.fileName) }
        return removed
    }

    /// Replaces `manifest` with one that has fewer snapshots. The files are removed first, because a full disk has no
    /// room for the new manifest. Recovery skips an old snapshot that is listed but missing.
    public borrowing func shorten(_ manifest: inout Manifest, to shorter: Manifest) throws(StorageError) {
        for old in manifest.snapshots.dropLast(shorter.snapshots.count) { try removeSnapshot(old.fileName) }
        try shorter.write(to: self)
        manifest = shorter
    }

    /// Removes a crash's leftovers from `snapshot/`: partial files, and complete ones that were never committed.
    public borrowing func sweepSnapshots(_ manifest: Manifest) throws(StorageError) {
        let listed = Set(manifest.snapshots.map(\.fileName))
        for name in try disk.list(snapshotPath) where !listed.contains(name) {
            let isOurs = FileNames.number(of: name, suffix: FileNames.snapshotSuffix) != nil
            if isOurs || name.hasSuffix(FileNames.snapshotSuffix + FileNames.besideSuffix) {
                try removeSnapshot(name)
            }
        }
    }

    /// Renames the snapshots that `start` has skipped, so that they are never removed: they may hold the only copy of
    /// some keys.
    public borrowing func setAsideSnapshots(skippedBy start: StartingPoint, _ manifest: Manifest) throws(StorageError) {
        let names = Set(try disk.list(snapshotPath))
        for facts in manifest.snapshots.suffix(start.passedOver.count) where names.contains(facts.fileName) {
            let path = FileNames.join(snapshotPath, facts.fileName)
            try disk.rename(path, to: path + FileNames.damagedSuffix)
        }
        try disk.syncDirectory(snapshotPath)
    }

    private borrowing func removeSnapshot(_ name: String) throws(StorageError) {
        do throws(StorageError) {
            try disk.remove(FileNames.join(snapshotPath, name))
        } catch {
            // The file was already removed.
            guard error.errno == StorageError.noEntry else { throw error }
        }
    }
}
