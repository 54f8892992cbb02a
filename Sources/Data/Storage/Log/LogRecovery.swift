/// Opens the log after any kind of stop, and classifies unreadable data.
///
/// A crash may lose any unsynced write, in any part and order, and nothing else. So unreadable data is a *torn tail* if
/// it lies in the last segment, at or beyond every position recorded as durable: in batch headers (including those
/// after it), segment headers, the sync mark, the identity or the manifest. A torn tail is dropped. Anything below is
/// *corruption*: that data was acknowledged to a client or a peer, so recovery fails instead of losing it.
import A2Base

public enum LogRecovery {
    /// Opens, verifies and assembles the segments from `position` on. `durable` is the position that the identity and
    /// the manifest record as durable. With `repairing`, corruption truncates the log there, and the affected files are
    /// kept under names ending in `.damaged`.
    public static func open(
        _ directory: borrowing DataDirectory, from position: UInt64, durable: UInt64, owner: LogOwner?,
        repairing: Bool = false, faults: StorageFaults = []
    ) throws(StorageError) -> RecoveredLog {
        let files = try LogFiles(directory, from: position)
        let scans = files.segments.map { $0.scan(faults: faults) }
        return try files.assemble(scans, in: directory, durable: durable, owner: owner, repairing: repairing, faults)
    }
}

/// The segments of a log in ascending order, with verified headers. Call `scan` on each, in parallel if desired, and
/// then `assemble`.
public struct LogFiles: Sendable {
    fileprivate enum Piece: Sendable {
        case segment(LogSegment)
        case unreadable(number: UInt64, StorageError)
    }

    public let from: UInt64
    public let segments: [LogSegment]
    fileprivate let pieces: [Piece]
    /// The start positions of the segments before `from`. They exist because an older snapshot may need them, or
    /// because a crash undid their removal. An unreadable one counts as starting at 0.
    let older: [OlderSegment]
    fileprivate let syncedPosition: UInt64

    /// `mayChange`: a process may be writing the last segment, which is then copied instead of mapped.
    public init(
        _ directory: borrowing DataDirectory, from position: UInt64, mayChange: Bool = false
    ) throws(StorageError) {
        from = position
        // Read the mark before the segments, so that a running writer cannot move it beyond the data that is read.
        syncedPosition = try SyncMark.read(in: directory.logPath, on: directory.disk)
        let numbers = try Self.numbers(in: directory)
        // Open segments from the newest down to the one that contains `position`; older ones are not examined.
        var pieces: [Piece] = []
        var index = numbers.count
        var isReached = false
        while index > 0, !isReached {
            index -= 1
            do throws(StorageError) {
                let segment = try LogSegment.open(
                    numbers[index], in: directory.logPath, on: directory.disk,
                    mayChange: mayChange && index == numbers.count - 1)
                pieces.append(.segment(segment))
                isReached = segment.header.position <= position
            } catch {
                // An I/O error or an unknown version is not evidence of corruption.
                guard error.isCorruption else { throw error }
                probe("a segment's header is unreadable")
                pieces.append(.unreadable(number: numbers[index], error))
            }
        }
        pieces.reverse()
        self.pieces = pieces
        var older: [OlderSegment] = []
        for number in numbers[..<index] {
            let segment = try? LogSegment.open(number, in: directory.logPath, on: directory.disk)
            older.append(OlderSegment(number: number, position: segment?.header.position ?? 0))
        }
        self.older = older
        segments = pieces.compactMap { if case .segment(let segment) = $0 { segment } else { nil } }
    }

    /// Whether there is a segment that begins at or before `from`, or `from` is where an empty log begins.
    public var reachesBack: Bool {
        guard let first = pieces.first else { return from == 0 }
        if case .segment(let segment) = first { return segment.header.position <= from }
        return false
    }

    /// The numbers of all existing segments, ascending.
    public static func numbers(in directory: borrowing DataDirectory) throws(StorageError) -> [UInt64] {
        try directory.disk.list(directory.logPath)
            .compactMap { FileNames.number(of: $0, suffix: FileNames.segmentSuffix) }.sorted()
    }

    /// Assembles the segments. `scans` are their scan results, in the same order.
    public func assemble(
        _ scans: [LogSegmentScan], in directory: borrowing DataDirectory, durable: UInt64, owner: LogOwner?,
        repairing: Bool = false, _ faults: StorageFaults = []
    ) throws(StorageError) -> RecoveredLog {
        precondition(scans.count == segments.count, "\(scans.count) scans of \(segments.count) segments")
        var joining = LogJoining(files: self, scans: scans, durable: durable, owner: owner, faults: faults)
        let problem = joining.join(directory.logPath)
        if joining.tornBytes > 0 { probe("a log has a torn tail") }
        var repair: LogRepair?
        if let problem {
            guard repairing, problem.isCorruption else { throw problem }
            probe("a damaged log is repaired")
            repair = try joining.drop(because: problem, pieces.map(\.number), in: directory)
        }
        return RecoveredLog(
            from: from, end: joining.end, next: repair == nil ? joining.end : joining.nextPosition,
            durable: min(joining.durable, joining.end), segments: joining.kept, tornBytes: joining.tornBytes,
            repair: repair, older: older, faults: faults)
    }
}

struct OlderSegment: Sendable {
    let number: UInt64
    let position: UInt64
}

extension LogFiles.Piece {
    var number: UInt64 {
        switch self {
        case .segment(let segment): segment.number
        case .unreadable(let number, _): number
        }
    }
}

/// The state of assembling a log.
private struct LogJoining {
    let files: LogFiles
    let scans: [LogSegmentScan]
    let owner: LogOwner?
    let faults: StorageFaults
    var kept: [RecoveredSegment] = []
    var end: UInt64 = 0
    var tornBytes = 0
    /// The highest position recorded anywhere as durable.
    var durable: UInt64

    init(files: LogFiles, scans: [LogSegmentScan], durable: UInt64, owner: LogOwner?, faults: StorageFaults) {
        self.files = files
        self.scans = scans
        self.owner = owner
        self.faults = faults
        end = files.from
        self.durable = max(durable, files.from, files.syncedPosition)
        for scan in scans { self.durable = max(self.durable, scan.durableSeen) }
        for segment in files.segments.dropFirst() { self.durable = max(self.durable, segment.header.previousEnd) }
        if faults.contains(.durableIgnored) { self.durable = files.from }
    }

    /// Where writing resumes after a repair, so that no position is reused.
    var nextPosition: UInt64 {
        var next = max(durable, end)
        for (segment, scan) in zip(files.segments, scans) {
            next = max(next, segment.header.position, scan.end, scan.endSeen)
        }
        return next
    }

    /// Adds segments to `kept` while they are consistent. Returns the error that stopped this; nil if the log is
    /// intact.
    mutating func join(_ directory: String) -> StorageError? {
        var index = 0
        for piece in files.pieces {
            switch piece {
            case .unreadable(_, let error): return error
            case .segment(let segment):
                if let error = misfit(segment) { return error }
                let scan = scans[index]
                index += 1
                kept.append(RecoveredSegment(segment: segment, end: scan.end, endOffset: scan.endOffset))
                end = scan.end
                // The next segment's header records where this one ended. The last uses the highest durable position.
                let next = index < files.segments.count ? files.segments[index] : nil
                let bound = next?.header.previousEnd ?? durable
                if scan.end < bound { return shortfall(segment, scan, bound) }
                if next == nil, scan.problem != nil { tornBytes = scan.strayBytes }
            }
        }
        if kept.isEmpty, durable > 0 {
            return StorageError(
                .missing, directory,
                "all log segments are missing, but recovery needs the log from position \(files.from)",
                advice: Advice.log)
        }
        return nil
    }

    private func misfit(_ segment: LogSegment) -> StorageError? {
        let header = segment.header
        // The node id may differ: the log begins before the cluster assigns one.
        if let owner, owner.incarnation != header.owner.incarnation {
            return StorageError(
                .foreign, segment.path,
                "written by node \(header.owner.node), incarnation \(String(header.owner.incarnation, radix: 16)); this "
                    + "is node \(owner.node), incarnation \(String(owner.incarnation, radix: 16))",
                advice: Advice.wholeDirectory)
        }
        guard let last = kept.last else {
            if header.position <= files.from { return nil }
            return StorageError(
                .missing, segment.path,
                "the log begins at position \(header.position), but recovery needs it from \(files.from)",
                advice: Advice.log)
        }
        guard header.number == last.segment.number + 1 else {
            return StorageError(
                .missing, segment.path,
                "follows segment \(last.segment.number): the segments between them are missing", advice: Advice.log)
        }
        guard header.previousEnd == end, header.position >= end else {
            return StorageError(
                .damaged, segment.path, at: 0,
                "continues a log that ended at position \(header.previousEnd), but the previous segment ends at \(end)",
                advice: Advice.log)
        }
        return nil
    }

    private func shortfall(_ segment: LogSegment, _ scan: LogSegmentScan, _ bound: UInt64) -> StorageError {
        let what = scan.problem ?? "the log ends"
        return StorageError(
            .damaged, segment.path, at: scan.endOffset,
            "\(what), at position \(scan.end); everything up to \(bound) is known to have been written",
            advice: Advice.log)
    }

    /// Sets the corrupt part aside. Wholly unusable files are renamed. A partly valid one is copied, and its remainder
    /// is cleared when writing begins. After a crash at any point, recovery finds the same corruption.
    mutating func drop(
        because problem: StorageError, _ numbers: [UInt64], in directory: borrowing DataDirectory
    ) throws(StorageError) -> LogRepair {
        let disk = directory.disk
        var saved: [String] = []
        if let last = kept.last, last.endOffset < last.segment.contents.view.count, problem.path == last.segment.path {
            let copy = try disk.unusedPath(like: last.segment.path + FileNames.damagedSuffix)
            try disk.replace(copy, in: directory.logPath, with: last.segment.contents.view)
            saved.append(copy)
        }
        for number in numbers.reversed() where number > (kept.last?.segment.number ?? 0) {
            let path = FileNames.join(directory.logPath, FileNames.segment(number))
            let other = try disk.unusedPath(like: path + FileNames.damagedSuffix)
            try disk.rename(path, to: other)
            saved.append(other)
        }
        try disk.syncDirectory(directory.logPath)
        return LogRepair(problem: problem, end: end, nextPosition: nextPosition, saved: saved.sorted())
    }
}
