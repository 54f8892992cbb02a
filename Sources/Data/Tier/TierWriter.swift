/// The thread that writes the tier's pieces, extends its file ahead of them, and compacts its emptiest segment.
import A2Base
import A2CIntrinsics
import A2Keyspace
import A2OS

final class TierWriter {
    private let tier: Tier
    private let segmentBytes: Int
    private let payloadBytesMax: Int
    private let output: PageBuffer
    private var nextGrowth = MonotonicTime.distantPast

    private static var retryMilliseconds: Int64 { 1000 }

    init(_ tier: Tier) {
        self.tier = tier
        segmentBytes = tier.change { $0.space.segmentBytes }
        payloadBytesMax = tier.change { $0.space.payloadBytesMax }
        output = PageBuffer(bytes: Self.bufferBytes(segmentBytes: segmentBytes, payloadBytesMax: payloadBytesMax))
    }

    /// Enough for a piece, and for the largest record wherever it begins in a page.
    private static func bufferBytes(segmentBytes: Int, payloadBytesMax: Int) -> Int {
        min(TierSpace.roundedUp(max(TierSpace.pieceBytes, payloadBytesMax)) + 2 * TierSpace.pageBytes, segmentBytes)
    }

    func run(onRoom: () -> Void) {
        while true {
            tier.writerWakeUp.clear()
            do throws(TierFailure) {
                repeat { try catchUp(onRoom) } while try compactOneSegment(onRoom)
            } catch { tier.fail(error) }
            // Poll while behind: a reader may be the last user of a segment, and does not wake the writer when it
            // finishes.
            tier.writerWakeUp.wait(timeoutMilliseconds: tier.currentRoom == .behind ? 5 : Int(Self.retryMilliseconds))
        }
    }

    private func catchUp(_ onRoom: () -> Void) throws(TierFailure) {
        while true {
            let wasBehind = tier.currentRoom == .behind
            let hasWorked = try writeOnePiece()
            tier.change { $0.space.reclaimEmptySegments() }
            let hasGrown = growIfNeeded()
            if wasBehind, tier.currentRoom != .behind { onRoom() }
            if !hasWorked, !hasGrown { return }
        }
    }

    private func writeOnePiece() throws(TierFailure) -> Bool {
        guard let piece = tier.change({ $0.space.unwritten.first }) else { return false }
        let bytes = TierSpace.roundedUp(piece.words.count * 8)
        a2_memory_zero(output.start + bytes - TierSpace.pageBytes, TierSpace.pageBytes)
        piece.words.withUnsafeBytes {
            UnsafeMutableRawBufferPointer(start: output.start, count: bytes).copyMemory(from: $0)
        }
        try tier.file.write(ByteView(start: output.start, count: bytes), at: piece.offset)
        tier.change {
            $0.space.noteWritten()
            $0.counts.writtenBytes &+= UInt64(bytes)
        }
        return true
    }

    /// Extends the file by one segment if needed, and returns whether it grew. The space is allocated before any record
    /// is placed in it, so a full disk never fails a write.
    private func growIfNeeded() -> Bool {
        let (isNeeded, fileBytes) = tier.change { ($0.space.needsGrowth, $0.space.fileBytes) }
        guard isNeeded, case let now = SystemClock.monotonicTime, now >= nextGrowth else {
            return false
        }
        let leavesReserve = tier.file.space.map {
            $0.freeBytes - segmentBytes >= min(tier.configuration.reservedBytes, $0.totalBytes / 10)
        }
        let isGrown = leavesReserve != false && tier.file.extend(toBytes: fileBytes + segmentBytes)
        if !isGrown { nextGrowth = now + Self.retryMilliseconds }
        tier.change {
            $0.space.isGrowthRefused = !isGrown
            if isGrown { $0.space.noteGrown() }
        }
        return isGrown
    }

    /// Returns whether a segment was emptied.
    private func compactOneSegment(_ onRoom: () -> Void) throws(TierFailure) -> Bool {
        guard let (range, generation) = tier.change({ $0.space.segmentToCompact }) else { return false }
        probe("a segment of the tier is compacted")
        // Register as a reader, or the segment could be freed and filled again while it is read.
        _ = tier.change { $0.space.beginReading(at: range.lowerBound) }
        defer { tier.change { $0.space.endReading(at: range.lowerBound) } }
        let bufferBytes = Self.bufferBytes(segmentBytes: segmentBytes, payloadBytesMax: payloadBytesMax)
        let input = PageBuffer(bytes: bufferBytes)
        var offset = range.lowerBound
        while offset < range.upperBound {
            let start = offset & -TierSpace.pageBytes
            let pages = try tier.file.read(start..<min(start + bufferBytes, range.upperBound), into: input)
            guard let next = try relocateRecords(in: pages.dropFirst(offset - start), at: offset, generation) else {
                return false
            }
            guard next > offset else { throw tier.file.damage(at: offset) }
            offset = next
            try catchUp(onRoom)
        }
        // A live record that remains was hidden by a damaged header.
        if tier.change({ $0.space.hasLiveRecords(inSegmentAt: range.lowerBound) }) {
            throw tier.file.damage(at: range.lowerBound)
        }
        return true
    }

    /// Copies the live records in `bytes`, read at the file offset `start`, to the open segment. Returns the offset
    /// after the last whole record, or nil if there was no room for a copy.
    private func relocateRecords(in bytes: ByteView, at start: Int, _ generation: UInt32) throws(TierFailure) -> Int? {
        var done = 0
        while done < bytes.count {
            let payloadBytes = StoredTierRecord.payloadBytes(in: bytes.dropFirst(done))
            if payloadBytes == 0 {
                done = TierSpace.roundedUp(start + done + 1) - start
                continue
            }
            let length = TierRecordPlace.headerBytes + payloadBytes
            guard length <= bytes.count - done else { break }
            guard let record = StoredTierRecord(bytes.slice(done, length), generation: generation) else {
                throw tier.file.damage(at: start + done)
            }
            let offset = start + done
            let isMoved = tier.change {
                $0.space.relocate(record.id, from: offset, record.payload, checksum: record.checksum)
            }
            guard isMoved else { return nil }
            done += length
        }
        return start + done
    }
}
