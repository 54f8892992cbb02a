/// The format of a full backup and of a shipment of log: parts of the files of a data directory.
///
///     object    [header of the cipher], blocks, seal(64)
///     block     length(4), and the protected content
///     content   kind(1), then for a part offset(8) pathLength(1) path bytes, and for the end `ObjectTimes`
///
/// A block is protected by encryption, or without a key by a checksum. Both cover the object's name and the block's number,
/// so no block can be changed, moved or left out. The seal covers the whole object, and can be checked without the key.
import A2Base
import A2OS
import A2Storage
import A2Zstd

private enum BlockKind: UInt8 {
    case end, part, compressedPart
}

private let filePartBytes = 1 << 20
private let transferBytes = 8 << 20

/// In the cluster's time, as Unix milliseconds.
struct ObjectTimes {
    /// When the files were listed.
    let listed: Int64
    /// The files have all writes before this time.
    let until: Int64
}

/// The node's signature of the object's digest. A node without a key writes the digest twice instead.
private struct ObjectSeal {
    private var digest: [UInt8]

    static let byteCount = 64

    init(_ name: String) { digest = name.withBytes(SHA256.digest) }

    mutating func add(_ bytes: [UInt8]) { digest = (digest + bytes.withView(SHA256.digest)).withView(SHA256.digest) }

    func bytes(signedWith key: KeyPair?) -> [UInt8] { key?.sign(digest) ?? digest + digest }

    func matches(_ bytes: [UInt8], signer: PublicKey?) -> Bool {
        signer?.verifies(bytes, of: digest) ?? (bytes == digest + digest)
    }
}

private struct BlockProtection {
    let name: String
    let cipher: Cipher?
    var number: UInt64 = 0

    mutating func protect(_ content: [UInt8]) -> [UInt8] {
        defer { number += 1 }
        return cipher?.encrypt(content, number: number) ?? content + checksum(content)
    }

    func open(_ block: [UInt8], verifiesChecksum: Bool = true) -> [UInt8]? {
        if let cipher { return cipher.decrypt(block, number: number) }
        let content = Array(block.dropLast(32))
        return !verifiesChecksum || Array(block.suffix(32)) == checksum(content) ? content : nil
    }

    private func checksum(_ content: [UInt8]) -> [UInt8] {
        content.withView { HMAC.code(key: Array("\(name) \(number)".utf8), message: $0) }
    }
}

/// Compresses, protects and seals files as one object. It reads them only as fast as the object is uploaded.
final class ObjectEncoder {
    private(set) var byteCount = 0
    private let directory: LiveDirectory
    private var files: ArraySlice<LiveDirectory.File>
    /// The bytes of `files.first` that have been encoded.
    private var doneBytes = 0
    /// Nil once the end has been encoded.
    private var times: ObjectTimes?
    private var protection: BlockProtection
    private var seal: ObjectSeal
    private let signingKey: KeyPair?
    private var output = ByteBuffer()
    private let uploadPartBytes: Int
    private let zstd = Zstd()

    init(_ name: String, files: [LiveDirectory.File], in directory: LiveDirectory, times: ObjectTimes, keys: BackupKeys)
        throws
    {
        let key = keys.encryption
        let encryption = key?.cipher(context: name, entropy: Entropy.bytes(32))
        guard key == nil || encryption != nil else {
            throw BackupFailure.refused("backup-public-key is not a valid key")
        }
        self.directory = directory
        self.files = files[...]
        self.times = times
        protection = BlockProtection(name: name, cipher: encryption?.cipher)
        seal = ObjectSeal(name)
        signingKey = keys.signing
        // Use larger parts for large backups, because S3 allows only 10,000 parts.
        uploadPartBytes = max(transferBytes, files.reduce(0) { $0 + $1.range.count } / 9000)
        output.append(encryption?.header ?? [])
        seal.add(encryption?.header ?? [])
    }

    /// The next part to upload; nil at the end. All parts but the last have the same size, because some stores require
    /// that.
    func next() throws -> [UInt8]? {
        while output.count < uploadPartBytes, let content = try nextContent() {
            let block = protection.protect(content)
            output.append(littleEndian: UInt32(block.count))
            output.append(block)
            seal.add(block)
            if times == nil { output.append(seal.bytes(signedWith: signingKey)) }
        }
        if output.isEmpty { return nil }
        let part = output.view.slice(0, min(output.count, uploadPartBytes)).array
        output.consume(part.count)
        byteCount += part.count
        return part
    }

    private func nextContent() throws -> [UInt8]? {
        var content = ByteBuffer()
        guard let file = files.first else {
            guard let times = times.take() else { return nil }
            content.append(BlockKind.end.rawValue)
            content.append(littleEndian: times.listed)
            content.append(littleEndian: times.until)
            return content.array
        }
        let range = file.range.dropFirst(doneBytes).prefix(filePartBytes)
        let bytes = try file.contents.map { Array($0[range]) } ?? directory.read(file.path, range)
        guard bytes.count == range.count else { throw StorageError(.missing, file.path, "shorter than it was") }
        doneBytes += range.count
        if doneBytes == file.range.count {
            files.removeFirst()
            doneBytes = 0
        }
        var compressed = ByteBuffer()
        let isCompressed = bytes.withView { zstd.compress($0, into: &compressed) }
        content.append((isCompressed ? BlockKind.compressedPart : .part).rawValue)
        content.append(littleEndian: UInt64(range.lowerBound))
        content.append(UInt8(file.path.utf8.count))
        content.append(file.path)
        if isCompressed { content.append(compressed.view) } else { content.append(bytes) }
        return content.array
    }
}

final class ObjectDecoder {
    private let name: String
    private let backup: BackupIndex
    private let store: any ObjectStore
    private var seal: ObjectSeal
    private var input = ByteBuffer()
    private var fetchedBytes = 0
    private var isFetched = false

    /// Release 0.10 records only when it listed the files, which is at most this long after their last write.
    private static let listingDelayMilliseconds: Int64 = 60_000

    init(_ number: Int, of backup: BackupIndex, in store: any ObjectStore) {
        name = backup.objectName(number)
        seal = ObjectSeal(name)
        self.backup = backup
        self.store = store
    }

    private var damage: BackupFailure {
        .damaged("the object \(name) is damaged before byte \(fetchedBytes - input.count + 1)")
    }

    /// Passes the parts of the object's files to `body`. They can be trusted only once this call has returned, because
    /// the seal at the end covers them. Verifying each block's checksum as well would take a sixth of a restore's time.
    func read(key: KeyPair?, _ body: (_ path: String, _ offset: Int, ByteView) throws -> Void) throws -> ObjectTimes {
        let header = try takeHeader()
        let cipher = key?.cipher(context: name, header: header)
        guard key == nil || cipher != nil else { throw damage }
        var protection = BlockProtection(name: name, cipher: cipher)
        let zstd = Zstd()
        while true {
            defer { protection.number += 1 }
            let block = try takeBlock()
            guard let content = protection.open(block, verifiesChecksum: backup.sequence == 0) else { throw damage }
            let end: ObjectTimes? = try content.withView { content in
                var reader = ByteReader(content)
                let kind = BlockKind(rawValue: reader.byte())
                let number = reader.littleEndian(Int64.self)
                guard number >= 0 else { throw damage }
                if kind == .end {
                    let until =
                        reader.isAtEnd ? number - Self.listingDelayMilliseconds : reader.littleEndian(Int64.self)
                    return ObjectTimes(listed: number, until: until)
                }
                let path = reader.view(Int(reader.byte())).string
                let bytes = reader.view(reader.remaining)
                var expanded = ByteBuffer()
                guard reader.isValid, kind == .part || zstd.decompress(bytes, bytesMax: filePartBytes, into: &expanded)
                else { throw damage }
                do { try body(path, Int(number), kind == .part ? bytes : expanded.view) } catch {
                    throw protection.open(block) == nil ? damage : error
                }
                return nil
            }
            guard let end else { continue }
            if backup.sequence > 0 { try takeSeal() }
            return end
        }
    }

    func check(progress: () throws -> Void) throws {
        _ = try takeHeader()
        while try has(ObjectSeal.byteCount + 1) {
            _ = try takeBlock()
            try progress()
        }
        try takeSeal()
    }

    private func takeHeader() throws -> [UInt8] {
        let header = try take(backup.keyID.isEmpty ? 0 : KeyPair.headerBytes)
        seal.add(header)
        return header
    }

    private func takeBlock() throws -> [UInt8] {
        let length = try take(4).withView { Int($0.word32(at: 0).littleEndian) }
        guard length <= 2 * filePartBytes else { throw damage }
        let block = try take(length)
        seal.add(block)
        return block
    }

    private func takeSeal() throws {
        guard seal.matches(try take(ObjectSeal.byteCount), signer: backup.signer) else { throw damage }
    }

    private func has(_ count: Int) throws -> Bool {
        if input.count < count, !isFetched {
            guard let more = try store.read(name, fetchedBytes..<fetchedBytes + transferBytes) else {
                throw BackupFailure.damaged("the object \(name) is missing")
            }
            input.append(more)
            fetchedBytes += more.count
            isFetched = more.count < transferBytes
        }
        return input.count >= count
    }

    private func take(_ count: Int) throws -> [UInt8] {
        guard try has(count) else { throw BackupFailure.damaged("the object \(name) is damaged: it ends too early") }
        defer { input.consume(count) }
        return input.view.slice(0, count).array
    }
}
