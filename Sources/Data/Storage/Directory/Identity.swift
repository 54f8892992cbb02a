/// The identity file: a node's ids, clock lease and member table. It is overwritten in place about once a second.
///
///     preamble(16) capacity(8) crc(4), zeros to 4096; then two copies, each `capacity` bytes apart
///     copy      sequence(8) length(4) crc(4), then `length` bytes of payload, then the annex if there is one
///     payload   node(4) replica(4) incarnation(16) lease(8) ending(1) logPosition(8)
///               clusterLength(4) cluster blobLength(4) blob
///     annex     length(4) crc(4), then `length` bytes of `KeptRuns`; the checksum continues that of the copy
///
/// Release 0.11 neither reads nor writes the annex. Its writes change the copy's checksum, which invalidates an annex
/// that was written before.
///
/// A renewal writes one copy, syncs, writes the other, and syncs. So a crash tears at most one copy, and at rest both
/// are equal: later corruption of one never restores an earlier lease. The copy with the higher sequence wins. When the
/// payload outgrows the capacity, or the format level changes, the whole file is replaced.
import A2Base
import A2PeerWire

public struct Identity: Equatable, Sendable {
    /// How the next start must interpret the end of this process.
    public enum Ending: UInt8, Sendable {
        /// A crash that may have lost writes that peers or clients had seen.
        case mayHaveLost = 0
        /// A clean stop, with the log ending at `logPosition`.
        case clean = 1
        /// A crash that lost nothing that peers had seen.
        case lostNothing = 2
    }

    public var owner: LogOwner
    public var clusterName: String
    /// The clock lease: this node may have issued stamps up to this time, but none later.
    public var leaseUnixMilliseconds: UInt64 = 0
    public var ending = Ending.mayHaveLost
    /// The log is on disk up to here.
    public var logPosition: UInt64 = 0
    /// The member table, in its own encoding.
    public var members: [UInt8] = []
    /// The runs of this node and of its peers, in their own encoding.
    public var runs: [UInt8] = []
    /// No file of the directory has a higher format level.
    public var formatLevel = FormatLevel.base

    public init(owner: LogOwner, clusterName: String) {
        self.owner = owner
        self.clusterName = clusterName
    }

    fileprivate func encode(to out: inout ByteBuffer) {
        owner.encode(to: &out)
        out.append(littleEndian: leaseUnixMilliseconds)
        out.append(ending.rawValue)
        out.append(littleEndian: logPosition)
        out.append(littleEndian: UInt32(clusterName.utf8.count))
        out.append(clusterName)
        out.append(littleEndian: UInt32(members.count))
        out.append(members)
    }

    fileprivate init?(_ payload: ByteView) {
        var reader = ByteReader(payload)
        owner = LogOwner(&reader)
        leaseUnixMilliseconds = reader.littleEndian(UInt64.self)
        let ending = Ending(rawValue: reader.byte())
        self.ending = ending ?? .mayHaveLost
        logPosition = reader.littleEndian(UInt64.self)
        clusterName = reader.view(Int(reader.littleEndian(UInt32.self))).string
        members = reader.view(Int(reader.littleEndian(UInt32.self))).array
        guard reader.isValid, reader.isAtEnd, ending != nil else { return nil }
    }
}

public struct IdentityFile: ~Copyable {
    /// The caller may substitute another `Disk` that accesses the same files.
    public var disk: any Disk
    private let path: String
    private let directory: String
    private var file: DiskFile
    private var capacity: Int
    private var sequence: UInt64
    private var isStopped = false
    private var isSpaceReserved = false
    private var scratch = ByteBuffer(capacity: 1024)
    public private(set) var identity: Identity

    /// Gives a new directory its identity, which completes it.
    public init(creating identity: Identity, in directory: borrowing DataDirectory) throws(StorageError) {
        let capacity = IdentityFormat.capacity(for: identity)
        try IdentityFormat.replace(
            directory.identityPath, in: directory.path, identity, sequence: 1, capacity: capacity, on: directory.disk)
        try self.init(directory, identity, sequence: 1, capacity: capacity)
    }

    public init(opening directory: borrowing DataDirectory) throws(StorageError) {
        let read = try IdentityFormat.read(directory.identityPath, on: directory.disk)
        try self.init(directory, read.identity, sequence: read.sequence, capacity: read.capacity)
    }

    private init(
        _ directory: borrowing DataDirectory, _ identity: Identity, sequence: UInt64, capacity: Int
    ) throws(StorageError) {
        file = try directory.disk.open(
            directory.identityPath, for: .writing, permissions: FileNames.filePermissions)
        disk = directory.disk
        path = directory.identityPath
        self.directory = directory.path
        self.identity = identity
        self.sequence = sequence
        self.capacity = capacity
    }

    deinit { disk.close(file) }

    /// Identifies the file on disk, so that a copy can be detected. 0 if unknown.
    public var home: UInt64 { disk.home(file) }

    /// Whether `new` can be written in place, without replacing the file. Also leaves the encoding of `new` in
    /// `scratch`.
    public mutating func hasRoom(for new: Identity) -> Bool {
        scratch.removeAll()
        IdentityFormat.encodeCopy(new, sequence: sequence + 1, to: &scratch)
        return scratch.count <= capacity && new.formatLevel == identity.formatLevel
    }

    /// Allocates the temporary file of the next replacement, so that the member table can grow and the format level can
    /// rise while the disk is full. If there is no space now, a later call tries again.
    public mutating func reserveSpace() {
        let beside = path + FileNames.besideSuffix
        guard !isSpaceReserved,
            let spare = try? disk.open(beside, for: .writingOrCreating, permissions: FileNames.filePermissions)
        else { return }
        defer { disk.close(spare) }
        // Reserve two copies of four times the current capacity: a payload that has just outgrown its copy gets a
        // little more than twice the capacity.
        let length = IdentityFormat.headerBytes + 2 * (4 * capacity)
        isSpaceReserved = (try? disk.allocate(spare, length: length, path: beside)) != nil
    }

    /// Writes `new`, durably. A failure is final.
    public mutating func write(_ new: Identity) throws(StorageError) {
        if isStopped { throw StorageError(.stopped, path, "closed after a failure") }
        precondition(
            new.logPosition >= identity.logPosition, "a log back from \(identity.logPosition) to \(new.logPosition)")
        isStopped = true
        if !hasRoom(for: new) {
            capacity = IdentityFormat.capacity(for: new)
            try IdentityFormat.replace(path, in: directory, new, sequence: sequence + 1, capacity: capacity, on: disk)
            let replaced = try disk.open(path, for: .writing, permissions: FileNames.filePermissions)
            disk.close(file)
            file = replaced
            isSpaceReserved = false
        } else {
            for copy in 0..<2 {
                let offset = IdentityFormat.headerBytes + copy * capacity
                try disk.writeAll(scratch.view, to: file, at: offset, path: path)
                try disk.sync(file, path: path)
            }
        }
        isStopped = false
        sequence += 1
        identity = new
    }

    /// Writes a new lease and the log's durable position. Also resets `ending` to `mayHaveLost`.
    public mutating func renew(leaseUnixMilliseconds: UInt64, logPosition: UInt64) throws(StorageError) {
        var new = identity
        new.leaseUnixMilliseconds = leaseUnixMilliseconds
        new.logPosition = logPosition
        new.ending = .mayHaveLost
        try write(new)
    }

    /// Records a clean stop, with the log ending at `logPosition`.
    public mutating func markClean(logPosition: UInt64) throws(StorageError) {
        var new = identity
        new.logPosition = logPosition
        new.ending = .clean
        try write(new)
    }

    /// Reads the identity of `directory`, without opening it for writing.
    public static func read(from directory: borrowing DataDirectory, upTo level: FormatLevel = .newest)
        throws(StorageError) -> Identity
    {
        try IdentityFormat.read(directory.identityPath, on: directory.disk, upTo: level).identity
    }
}

enum IdentityFormat {
    static let version: UInt32 = 2
    static let headerBytes = 4096
    private static let magic: StaticString = "a2 ident"
    private static let copyHeadBytes = 16
    private static let usedHeaderBytes = Preamble.byteCount + 12
    private static let capacityMax = 1 << 30

    /// Room for a payload twice as large, in whole pages, so that no write touches both copies.
    static func capacity(for identity: Identity) -> Int {
        let bytes = (256 + identity.clusterName.utf8.count + identity.members.count + identity.runs.count) * 2
        return (bytes + 4095) & ~4095
    }

    static func encodeCopy(_ identity: Identity, sequence: UInt64, to out: inout ByteBuffer) {
        let start = out.count
        out.append(littleEndian: sequence)
        out.append(littleEndian: UInt32(0))
        out.append(littleEndian: UInt32(0))
        identity.encode(to: &out)
        out.patch(littleEndian: UInt32(out.count - start - copyHeadBytes), at: start + 8)
        // The checksum's own field counts as zero.
        let crc = checksum(out.view.dropFirst(start))
        out.patch(littleEndian: crc, at: start + 12)
        guard !identity.runs.isEmpty else { return }
        out.append(littleEndian: UInt32(identity.runs.count))
        out.append(littleEndian: identity.runs.withView { checksum($0, continuing: crc) })
        out.append(identity.runs)
    }

    static func replace(
        _ path: String, in directory: String, _ identity: Identity, sequence: UInt64, capacity: Int, on disk: any Disk
    ) throws(StorageError) {
        var out = ByteBuffer(capacity: headerBytes + 2 * capacity)
        Preamble.append(magic, version: version, at: identity.formatLevel, to: &out)
        out.append(littleEndian: UInt64(capacity))
        out.append(littleEndian: checksum(out.view))
        out.append([UInt8](repeating: 0, count: headerBytes - usedHeaderBytes))
        for _ in 0..<2 {
            let start = out.count
            encodeCopy(identity, sequence: sequence, to: &out)
            out.append([UInt8](repeating: 0, count: start + capacity - out.count))
        }
        try disk.replace(path, in: directory, with: out.view)
    }

    static func read(
        _ path: String, on disk: any Disk, upTo level: FormatLevel = .newest
    ) throws(StorageError) -> (identity: Identity, sequence: UInt64, capacity: Int) {
        let contents: FileContents
        do throws(StorageError) {
            contents = try disk.contents(of: path)
        } catch {
            guard error.errno == StorageError.noEntry else { throw error }
            throw StorageError(.missing, path, "missing", advice: Advice.wholeDirectory)
        }
        return try decode(contents.view, path: path, upTo: level)
    }

    static func decode(
        _ bytes: ByteView, path: String, upTo readable: FormatLevel = .newest
    ) throws(StorageError) -> (identity: Identity, sequence: UInt64, capacity: Int) {
        let level = try Preamble.level(
            bytes, magic, version: version, upTo: readable, what: "an identity file", path: path,
            advice: Advice.wholeDirectory)
        guard bytes.count >= headerBytes,
            checksum(bytes.slice(0, usedHeaderBytes - 4)) == bytes.word32(at: usedHeaderBytes - 4).littleEndian
        else {
            throw StorageError(
                .damaged, path, at: 0, "header checksum mismatch", advice: Advice.wholeDirectory)
        }
        guard level >= .base else {
            let kind = StorageError.Kind.unknownVersion(found: version, known: version + UInt32(readable.rawValue) - 1)
            throw StorageError(
                kind, path,
                "at format level \(level), that of release 0.9: upgrade to 0.11 first, which converts the directory "
                    + "when it starts")
        }
        let capacity = Int(clamping: bytes.word64(at: Preamble.byteCount).littleEndian)
        guard capacity >= 4096, capacity <= capacityMax, bytes.count == headerBytes + 2 * capacity else {
            throw StorageError(
                .damaged, path, at: bytes.count,
                "\(bytes.count) bytes long, which does not fit two copies of \(capacity) bytes",
                advice: Advice.wholeDirectory)
        }
        let first = copy(bytes.slice(headerBytes, capacity))
        let second = copy(bytes.slice(headerBytes + capacity, capacity))
        guard var newest = (first?.sequence ?? 0) >= (second?.sequence ?? 0) ? first : second else {
            throw StorageError(
                .damaged, path, at: headerBytes, "neither of its two copies can be read", advice: Advice.wholeDirectory)
        }
        newest.identity.formatLevel = level
        // Fall back to the other copy's runs, because a crash can tear the annex of a copy whose payload is whole.
        if newest.identity.runs.isEmpty {
            newest.identity.runs = [first, second].compactMap { $0?.identity.runs }.first { !$0.isEmpty } ?? []
        }
        return (newest.identity, newest.sequence, capacity)
    }

    private static func copy(_ bytes: ByteView) -> (identity: Identity, sequence: UInt64)? {
        let sequence = bytes.word64(at: 0).littleEndian
        let length = Int(bytes.word32(at: 8).littleEndian)
        guard length <= bytes.count - copyHeadBytes else { return nil }
        let zero: UInt32 = 0
        var crc = checksum(bytes.slice(0, 12))
        crc = withUnsafeBytes(of: zero) { raw in
            guard let start = raw.baseAddress else { return crc }
            return checksum(ByteView(start: start.assumingMemoryBound(to: UInt8.self), count: 4), continuing: crc)
        }
        let payload = bytes.slice(copyHeadBytes, length)
        guard checksum(payload, continuing: crc) == bytes.word32(at: 12).littleEndian,
            var identity = Identity(payload)
        else { return nil }
        var annex = ByteReader(bytes.dropFirst(copyHeadBytes + length))
        let annexLength = Int(annex.littleEndian(UInt32.self))
        let annexCRC = annex.littleEndian(UInt32.self)
        let runs = annex.view(annexLength)
        if annex.isValid, checksum(runs, continuing: bytes.word32(at: 12).littleEndian) == annexCRC {
            identity.runs = runs.array
        }
        return (identity, sequence)
    }
}
