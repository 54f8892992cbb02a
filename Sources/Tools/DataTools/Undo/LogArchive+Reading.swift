/// Archive queries for undo and history: where to start, and which keys a frame wrote.

import A2Backlog
import A2Backup
import A2Base
import A2CRDT
import A2Execution
import A2OS
import A2Storage
import A2ToolSupport

extension LogArchive {
    var title: String { "\(path), node \(identity.owner.node) of cluster '\(identity.clusterName)'" }

    /// The earliest time that --until takes.
    var reachUnixMilliseconds: Int64? { starts.first.map { $0.unixMilliseconds + 1 } }

    var reachText: String {
        guard let reach = reachUnixMilliseconds else { return "\(path) has no snapshot that its log reaches back to" }
        return "\(path) reaches back to \(TimeText.utc(reach, now: SystemClock.wallMilliseconds))"
    }

    /// The log position after the last batch that was written before the backup's `cut`; nil if there is no such batch.
    func position(of cut: ClusterHistory.BackupCut) throws -> UInt64? {
        var last: UInt64?
        for index in segments.indices.reversed() where last == nil {
            let path = segments[index].path
            try forEachBatch(inSegmentAt: index) { batch in
                guard cut.listing.contains(path, at: batch.fileOffset) else { return }
                let time = batch.unixMilliseconds
                if time < cut.unixMilliseconds
                    || cut.isAfterSnapshots
                        && cut.listing.isPostdated(time, in: path, at: batch.fileOffset)
                {
                    last = batch.end
                }
            }
        }
        return last
    }

    /// The first of `starts` whose snapshot is intact in these partitions; nil if `starts` is empty. Warns about each
    /// damaged one, and throws if all are damaged.
    static func firstWhole(
        of starts: [Start], in range: Range<Int>, _ tool: Tool
    ) throws(StorageError) -> (start: Start, snapshot: SnapshotReader?)? {
        for (index, start) in starts.enumerated() {
            do throws(StorageError) {
                let snapshot = try start.snapshot()
                for partition in range { try snapshot?.forEachPiece(ofPartition: partition) { _ in } }
                return (start, snapshot)
            } catch {
                if index == starts.count - 1 { throw error }
                tool.warn("passing over a snapshot: \(error)")
            }
        }
        return nil
    }
}

extension LogBatch {
    func forEachRecord(_ body: (LogEntryContent) throws -> Void) throws {
        do {
            for entry in entries { try body(LogEntryContent(checking: entry.kind, entry.content)) }
        } catch let failure as ReplayFailure {
            throw ToolFailure.corrupt("segment \(segment), byte \(fileOffset): the log batch contains \(failure)")
        }
    }
}

/// A record's effect on a key, without its values.
enum KeyTouch {
    case flush(database: Int)
    /// Removes the whole key. A frame that creates a collection also begins with this.
    case removal(CellPlace)
    /// Removes an element.
    case loss(CellPlace)
    case change(CellPlace)

    static func forEach(in records: ByteView, _ body: (KeyTouch) -> Void) {
        var reader = ByteReader(records.withoutDeletions)
        while !reader.isAtEnd {
            var ahead = reader
            if let plain = PlainRecord(&ahead) {
                reader = ahead
                body(KeyTouch(plain.place, onlyClears: plain.clears && !plain.setsBase && !plain.increments))
                continue
            }
            switch RecordCodec.decode(&reader) {
            case .clearDatabase(let database): body(.flush(database: database))
            case .key(_, let delta) where !delta.packs.isEmpty: break  // No client has touched the key.
            case .key(let key, var delta):
                delta.resets = []
                key.withPlace { body(KeyTouch($0, onlyClears: delta.isClear)) }
            case nil: return
            }
        }
    }

    private init(_ place: CellPlace, onlyClears: Bool) {
        guard onlyClears else {
            self = .change(place)
            return
        }
        self = !place.isInCollection || place.part == .whole ? .removal(place) : .loss(place)
    }
}
