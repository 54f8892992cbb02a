/// The format of a full backup and of a shipment of log: parts of the files of a data directory.
///
///     object    [header of the cipher], then blocks: length(4) and sealed content
///     content   kind(1), then for a part offset(8) pathLength(1) path bytes, and for the end unixMilliseconds(8)
///
/// A block is sealed by encryption, or without a key by a checksum. Both cover the object's name and the block's number,
/// so no block can be changed, moved or left out.
import A2Base
import A2OS
import A2Storage
import A2Zstd

private enum BlockKind: UInt8 {
    case end, part, compressedPart
}

private let filePartBytes = 1 << 20
private let transferBytes = 8 << 20

private struct BlockSeal {
    let name: String
    let cipher: Cipher?
    var number: UInt64 = 0

    mutating func seal(_ content: [UInt8]) -> [UInt8] {
        defer { number += 1 }
        return cipher?.encrypt(content, number: number) ?? content + checksum(content)
    }

    mutating func open(_ block: [UInt8]) -> [UInt8]? {
        defer { number += 1 }
        if let cipher { return cipher.decrypt(block, number: number) }
        let content = Array(block.dropLast(32))
        return Array(block.suffix(32)) == checksum(content) ? content : nil
    }

    private func checksum(_ content: [UInt8]) -> [UInt8] {
        content.withView { HMAC.code(key: Array("\(name) \(number)".utf8), message: $0) }
    }
}

/// Reads the files only as fast as the store takes the object.
final class ObjectEncoder {
    private(set) var byteCount = 0
    private let directory: LiveDirectory
    private var files: ArraySlice<LiveDirectory.File>
    /// Of the first file.
    private var doneBytes = 0
    /// When the files were listed; nil once the end has been encoded.
    private var unixMilliseconds: Int64?
    private var seal: BlockSeal
    private var output = ByteBuffer()
    private let uploadPartBytes: Int
    private let zstd = Zstd()

    init(_ name: String, files: [LiveDirectory.File], in directory: LiveDirectory, key: PublicKey?) throws {
        let encryption = key?.cipher(context: name, entropy: Entropy.bytes(32))
        guard key == nil || encryption != nil else {
            throw BackupFailure.refused("backup-public-key is not a valid key")
        }
        self.directory = directory
        self.files = files[...]
        unixMilliseconds = SystemClock.wallMilliseconds
        seal = BlockSeal(name: name, cipher: encryption?.cipher)
        // S3 allows 10,000 parts.
        uploadPartBytes = max(transferBytes, files.reduce(0) { $0 + $1.range.count } / 9000)
        output.append(encryption?.header ?? [])
    }

    /// Some stores require that all parts but the last have the same size.
    func next() throws -> [UInt8]? {
        while output.count < uploadPartBytes, let content = try nextContent() {
            let block = seal.seal(content)
            output.append(littleEndian: UInt32(block.count))
            output.append(block)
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
            guard let time = unixMilliseconds.take() else { return nil }
            content.append(BlockKind.end.rawValue)
            content.append(littleEndian: time)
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
    private let store: any ObjectStore
    private var input = ByteBuffer()
    private var fetchedBytes = 0

    init(_ name: String, in store: any ObjectStore) {
        self.name = name
        self.store = store
    }

    private var damage: BackupFailure {
        .damaged("the object \(name) is damaged before byte \(fetchedBytes - input.count + 1)")
    }

    /// Passes on verified parts only. Returns when the files were listed.
    func read(key: KeyPair?, _ body: (_ path: String, _ offset: Int, ByteView) throws -> Void) throws -> Int64 {
        let cipher = try key?.cipher(context: name, header: take(KeyPair.headerBytes))
        guard key == nil || cipher != nil else { throw damage }
        var seal = BlockSeal(name: name, cipher: cipher)
        let zstd = Zstd()
        while true {
            let length = try take(4).withView { Int($0.word32(at: 0).littleEndian) }
            guard length <= 2 * filePartBytes, let content = seal.open(try take(length)) else { throw damage }
            let end: Int64? = try content.withView { content in
                var reader = ByteReader(content)
                let kind = BlockKind(rawValue: reader.byte())
                let number = reader.littleEndian(Int64.self)
                if kind == .end { return number }
                let path = reader.view(Int(reader.byte())).string
                let bytes = reader.view(reader.remaining)
                var expanded = ByteBuffer()
                guard reader.isValid, kind == .part || zstd.decompress(bytes, bytesMax: filePartBytes, into: &expanded)
                else { throw damage }
                try body(path, Int(number), kind == .part ? bytes : expanded.view)
                return nil
            }
            if let end { return end }
        }
    }

    private func take(_ count: Int) throws -> [UInt8] {
        if input.count < count, fetchedBytes % transferBytes == 0 {
            guard let more = try store.read(name, fetchedBytes..<fetchedBytes + transferBytes) else {
                throw BackupFailure.damaged("the object \(name) is missing")
            }
            input.append(more)
            fetchedBytes += more.count
        }
        guard input.count >= count else {
            throw BackupFailure.damaged("the object \(name) is damaged: it ends too early")
        }
        defer { input.consume(count) }
        return input.view.slice(0, count).array
    }
}
