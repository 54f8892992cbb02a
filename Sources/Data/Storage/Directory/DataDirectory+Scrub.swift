/// Reads the files of a running node back from the device, so that damage is found while the data is still in memory.
import A2Base

extension DataDirectory {
    private static var sliceBytes: Int { 1 << 20 }

    /// Throws at the first damage in the manifest, its newest `snapshotCount` snapshots, or their log up to `durable`.
    /// No snapshot may be added or removed meanwhile. `goesOn` is called after each slice; false ends the scrub early.
    public borrowing func scrub(snapshotCount: Int, durable: UInt64, goesOn: () -> Bool) throws(StorageError) {
        guard try readBack(manifestPath, goesOn) else { return }
        let manifest = try Manifest.read(from: self)
        for facts in manifest.snapshots.suffix(snapshotCount) {
            guard try readBack(FileNames.join(snapshotPath, facts.fileName), goesOn) else { return }
            try SnapshotReader(facts, in: self).verify()
        }
        let start = manifest.logStart(ofNewest: snapshotCount)
        var end = durable
        for number in try LogFiles.numbers(in: self).reversed() where end > start {
            guard let header = try scrub(segment: number, upTo: end, goesOn) else { return }
            end = min(end, header.previousEnd)
        }
        if end > start { throw StorageError(.missing, logPath, "the log before position \(end) is missing") }
    }

    /// Reads the whole file from the device; returns false if `goesOn` stopped it. The file is not mapped, because an
    /// unreadable sector would then end the process.
    private borrowing func readBack(_ path: String, _ goesOn: () -> Bool) throws(StorageError) -> Bool {
        let file = try disk.open(path, for: .reading, permissions: 0)
        defer { disk.close(file) }
        let length = try disk.length(file, path: path)
        disk.dropCache(file, 0..<length)
        var bytes = ByteBuffer()
        for offset in stride(from: 0, to: length, by: Self.sliceBytes) {
            bytes.removeAll()
            try disk.readAll(file, at: offset, count: Self.sliceBytes, into: &bytes, path: path)
            guard goesOn() else { return false }
        }
        return true
    }

    private borrowing func scrub(segment number: UInt64, upTo end: UInt64, _ goesOn: () -> Bool) throws(StorageError)
        -> LogSegmentHeader?
    {
        let path = FileNames.join(logPath, FileNames.segment(number))
        let file = try disk.open(path, for: .reading, permissions: 0)
        defer { disk.close(file) }
        disk.dropCache(file, 0..<(try disk.length(file, path: path)))
        var bytes = ByteBuffer()
        try disk.readAll(file, at: 0, count: LogSegmentHeader.byteCount, into: &bytes, path: path)
        let (header, crc) = try LogSegmentHeader.decode(bytes.view, path: path)
        bytes.removeAll()
        var offset = LogSegmentHeader.byteCount
        var position = header.position
        while position < end {
            if let batch = LogBatch(verifying: bytes.view, segment: number, segmentCRC: crc), batch.position == position
            {
                position = batch.end
                offset += batch.fileBytes
                bytes.consume(batch.fileBytes)
                continue
            }
            let count = bytes.count
            let needed = LogBatchHeader.byteCount + (LogBatchHeader.decode(bytes.view, segmentCRC: crc)?.length ?? 0)
            if count < needed {
                try disk.readAll(file, at: offset + count, count: Self.sliceBytes, into: &bytes, path: path)
            }
            guard bytes.count > count else { throw StorageError(.damaged, path, at: offset, "no valid batch") }
            guard goesOn() else { return nil }
        }
        return header
    }
}
