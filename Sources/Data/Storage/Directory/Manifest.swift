/// The manifest: the valid snapshots, and how far the log was known to be durable. It is replaced atomically.
///
///     preamble(16) durablePosition(8) nextNumber(8) beganEmptyUnixMilliseconds(8, or 0) count(4) snapshots sizes crc(4)
///     snapshot     number(8) start(8) end(8) createdUnixMilliseconds(8) bytes(8) keys(8)
///     sizes        uncompressedBytes(8) for each snapshot, or nothing if none is compressed
import A2Base

public struct SnapshotFacts: Equatable, Sendable {
    public var number: UInt64
    /// The log positions at which the snapshot began (`start`) and ended (`end`). Replay begins at `start`.
    public var start: UInt64
    public var end: UInt64
    /// When the snapshot ended. It holds no later write.
    public var createdUnixMilliseconds: Int64
    public var bytes: UInt64
    /// The size before compression, which measures both the data and the work of writing it.
    public var uncompressedBytes: UInt64
    public var keys: UInt64

    public init(
        number: UInt64, start: UInt64, end: UInt64, createdUnixMilliseconds: Int64, bytes: UInt64, keys: UInt64
    ) {
        self.number = number
        self.start = start
        self.end = end
        self.createdUnixMilliseconds = createdUnixMilliseconds
        self.bytes = bytes
        uncompressedBytes = bytes
        self.keys = keys
    }

    public var fileName: String { FileNames.snapshot(number) }
}

public struct Manifest: Equatable, Sendable {
    public static let version: UInt32 = 2
    private static let magic: StaticString = "a2 mani\n"
    private static let factBytes = 48

    /// Oldest first.
    public private(set) var snapshots: [SnapshotFacts] = []
    public private(set) var durablePosition: UInt64 = 0
    /// The next snapshot's file number; never reused.
    public private(set) var nextNumber: UInt64 = 1
    /// When the node started empty, if the log is still complete from then on. Never set for a restored directory.
    public var beganEmptyUnixMilliseconds: Int64?

    init() {}

    /// The position from which the log must be kept. 0 if there is no snapshot, or the history starts from an empty
    /// node.
    public var logNeededFrom: UInt64 { beganEmptyUnixMilliseconds == nil ? snapshots.first?.start ?? 0 : 0 }

    /// The log position at which the oldest of the newest `count` snapshots began; 0 if there is no snapshot. Only an
    /// undo reads the log before it.
    public func logStart(ofNewest count: Int) -> UInt64 { snapshots.suffix(count).first?.start ?? 0 }

    /// An undo can restore any time after this one. Nil if there is neither a snapshot nor a log from an empty start.
    public var undoReachUnixMilliseconds: Int64? {
        beganEmptyUnixMilliseconds ?? snapshots.first?.createdUnixMilliseconds
    }

    /// The manifest without its oldest starting point for a replay: the empty state, or else the oldest snapshot. Nil
    /// if that is one of the newest `count` snapshots, or if an undo needs it to reach back to `unixMilliseconds`.
    public func withoutOldest(keeping count: Int, reaching unixMilliseconds: Int64) -> Manifest? {
        var shorter = self
        if shorter.beganEmptyUnixMilliseconds.take() == nil {
            guard snapshots.count > count else { return nil }
            shorter.snapshots.removeFirst()
        }
        guard let reach = shorter.undoReachUnixMilliseconds, reach <= unixMilliseconds else { return nil }
        return shorter
    }

    /// Adds a finished snapshot, and removes and returns all but the newest `count`. The log must be durable up to the
    /// snapshot's end; before that, the snapshot holds writes that the log may still lose.
    public mutating func add(
        _ snapshot: SnapshotFacts, keeping count: Int, durablePosition durable: UInt64
    ) -> [SnapshotFacts] {
        precondition(durable >= snapshot.end, "a snapshot up to \(snapshot.end) with the log durable to \(durable)")
        precondition(snapshot.start <= snapshot.end && count > 0, "a snapshot from \(snapshot.start), keeping \(count)")
        precondition(snapshot.number >= nextNumber, "snapshot \(snapshot.number) after \(nextNumber)")
        durablePosition = max(durablePosition, durable)
        nextNumber = snapshot.number + 1
        snapshots.append(snapshot)
        let removed = Array(snapshots.dropLast(count))
        snapshots.removeFirst(removed.count)
        return removed
    }

    func encode() -> [UInt8] {
        var out = ByteBuffer(capacity: 256)
        Preamble.append(Self.magic, version: Self.version, to: &out)
        out.append(littleEndian: durablePosition)
        out.append(littleEndian: nextNumber)
        out.append(littleEndian: beganEmptyUnixMilliseconds ?? 0)
        out.append(littleEndian: UInt32(snapshots.count))
        for snapshot in snapshots {
            out.append(littleEndian: snapshot.number)
            out.append(littleEndian: snapshot.start)
            out.append(littleEndian: snapshot.end)
            out.append(littleEndian: snapshot.createdUnixMilliseconds)
            out.append(littleEndian: snapshot.bytes)
            out.append(littleEndian: snapshot.keys)
        }
        if snapshots.contains(where: { $0.uncompressedBytes != $0.bytes }) {
            for snapshot in snapshots { out.append(littleEndian: snapshot.uncompressedBytes) }
        }
        out.append(littleEndian: checksum(out.view))
        return out.array
    }

    static func decode(_ bytes: ByteView, path: String) throws(StorageError) -> Manifest {
        try Preamble.check(
            bytes, magic, version: version, what: "a manifest", path: path, advice: Advice.wholeDirectory)
        let bodyBytes = bytes.count - 4
        guard bodyBytes >= Preamble.byteCount,
            checksum(bytes.slice(0, bodyBytes)) == bytes.word32(at: bodyBytes).littleEndian
        else {
            throw StorageError(
                .damaged, path, at: 0, "manifest checksum mismatch", advice: Advice.wholeDirectory)
        }
        var reader = ByteReader(bytes.slice(Preamble.byteCount, bodyBytes - Preamble.byteCount))
        var manifest = Manifest()
        manifest.durablePosition = reader.littleEndian(UInt64.self)
        manifest.nextNumber = reader.littleEndian(UInt64.self)
        let began = reader.littleEndian(Int64.self)
        manifest.beganEmptyUnixMilliseconds = began == 0 ? nil : began
        let count = Int(reader.littleEndian(UInt32.self))
        let hasSizes = count * (factBytes + 8) == reader.remaining
        if reader.isValid, hasSizes || count * factBytes == reader.remaining {
            for _ in 0..<count {
                let number = reader.littleEndian(UInt64.self)
                let start = reader.littleEndian(UInt64.self)
                let end = reader.littleEndian(UInt64.self)
                let created = reader.littleEndian(Int64.self)
                let size = reader.littleEndian(UInt64.self)
                manifest.snapshots.append(
                    SnapshotFacts(
                        number: number, start: start, end: end, createdUnixMilliseconds: created, bytes: size,
                        keys: reader.littleEndian(UInt64.self)))
            }
            for index in 0..<count where hasSizes {
                manifest.snapshots[index].uncompressedBytes = reader.littleEndian(UInt64.self)
            }
        }
        guard reader.isValid, reader.isAtEnd else {
            throw StorageError(
                .damaged, path, at: 0, "wrong length for a manifest of \(count) snapshots",
                advice: Advice.wholeDirectory)
        }
        return manifest
    }

    public static func read(from directory: borrowing DataDirectory) throws(StorageError) -> Manifest {
        let contents: FileContents
        do throws(StorageError) {
            contents = try directory.disk.contents(of: directory.manifestPath)
        } catch {
            guard error.errno == StorageError.noEntry else { throw error }
            throw StorageError(.missing, directory.manifestPath, "missing", advice: Advice.wholeDirectory)
        }
        return try decode(contents.view, path: directory.manifestPath)
    }

    /// Replaces the manifest on disk, durably.
    public func write(to directory: borrowing DataDirectory) throws(StorageError) {
        try write(directory.manifestPath, in: directory.path, on: directory.disk)
    }

    func write(_ path: String, in directory: String, on disk: any Disk) throws(StorageError) {
        try encode().withView { (bytes) throws(StorageError) in
            try disk.replace(path, in: directory, with: bytes)
        }
    }
}
