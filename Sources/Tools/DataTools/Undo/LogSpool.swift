/// The entries of a log, sorted by share (a range of partitions) in a temporary file without a name.
/// With this file, a replay that takes one share at a time reads the log only once.
import A2Backlog
import A2Base
import A2Execution
import A2NodeState
import A2OS
import A2Storage

final class LogSpool {
    private final class Share {
        var unwritten = ByteBuffer()
        var chunks: [Range<Int>] = []
    }

    private let disk = SystemDisk()
    private let path: String
    private let file: DiskFile
    private let shares: [Share]
    private let partitionsPerShare: Int
    private var byteCount = 0

    private static var chunkBytes: Int { workLimit(256 << 10, small: 4 << 10) }

    /// Creates the file in TMPDIR or /var/tmp; not in /tmp, which is often in memory.
    init(partitionsPerShare: Int) throws(StorageError) {
        self.partitionsPerShare = partitionsPerShare
        shares = stride(from: 0, to: Slots.partitionCount, by: partitionsPerShare).map { _ in Share() }
        path = "\(Environment.all["TMPDIR"] ?? "/var/tmp")/a2-\(Entropy.seed).log"
        file = try disk.open(path, for: .writingOrCreating, permissions: 0o600)
        try disk.remove(path)
    }

    deinit { disk.close(file) }

    /// Adds a log entry whole to each share that it concerns, because a replay includes a transaction whole or not at
    /// all.
    func add(kind: Int, _ content: ByteView, unixMilliseconds: Int64) throws {
        var concerned = PartitionSet()
        switch try LogEntryContent(checking: kind, content) {
        case .frames(let frames):
            var reader = LoggedFrames(.frames(frames))
            _ = try reader.next { partition in
                concerned.insert(min(partition / partitionsPerShare, shares.count - 1))
                return false
            }
        case .state(let partition, _, _), .keyStates(let partition, _): concerned.insert(partition / partitionsPerShare)
        case .event: concerned = PartitionSet(shares.indices)
        }
        var isFull = false
        concerned.forEach { index in
            let share = shares[index]
            share.unwritten.append(littleEndian: unixMilliseconds)
            share.unwritten.append(varint: kind)
            share.unwritten.appendCounted(content)
            isFull = isFull || share.unwritten.count >= Self.chunkBytes
        }
        guard isFull else { return }
        for share in shares where share.unwritten.count >= Self.chunkBytes {
            try disk.writeAll(share.unwritten.view, to: file, at: byteCount, path: path)
            share.chunks.append(byteCount..<byteCount + share.unwritten.count)
            byteCount += share.unwritten.count
            share.unwritten.removeAll()
            share.unwritten.shrink(to: 2 * Self.chunkBytes)
        }
    }

    func forEachRecord(
        concerning partition: Int, _ body: (_ kind: Int, ByteView, _ unixMilliseconds: Int64) throws -> Void
    )
        throws
    {
        func read(_ records: ByteView) throws {
            var reader = ByteReader(records)
            while !reader.isAtEnd {
                let time = reader.littleEndian(Int64.self)
                try body(reader.figure(), reader.lengthPrefixed(), time)
            }
        }
        let share = shares[partition / partitionsPerShare]
        var bytes = ByteBuffer()
        for chunk in share.chunks {
            bytes.removeAll()
            try disk.readAll(file, at: chunk.lowerBound, count: chunk.count, into: &bytes, path: path)
            try read(bytes.view)
        }
        try read(share.unwritten.view)
    }
}
