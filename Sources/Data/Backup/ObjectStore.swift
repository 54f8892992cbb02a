/// A place for named objects: a directory or an S3 bucket. An object appears whole or not at all.
import A2Base
import A2OS
import A2Storage

public enum BackupFailure: Error, CustomStringConvertible {
    /// The store does not answer, or refuses.
    case unavailable(String)
    case damaged(String)
    case refused(String)

    public var description: String {
        switch self {
        case .unavailable(let text), .damaged(let text), .refused(let text): text
        }
    }
}

public protocol ObjectStore {
    /// Stores the parts that `next` returns until it returns nil. All but the last have at least 5 MB.
    func write(_ name: String, next: () throws -> [UInt8]?) throws
    /// Fewer bytes at the end of the object, and nil if it does not exist.
    func read(_ name: String, _ range: Range<Int>) throws -> [UInt8]?
    /// The names within a folder that has no other folders.
    func list(_ folder: String) throws -> [String]
    /// Succeeds if the object does not exist.
    func remove(_ name: String) throws
}

extension ObjectStore {
    func write(_ name: String, contents: [UInt8]) throws {
        var rest: [UInt8]? = contents
        try write(name) { rest.take() }
    }
}

extension BackupLocation {
    public func open() throws -> any ObjectStore {
        switch self {
        case .directory(let path): DirectoryStore(root: path)
        case .bucket(let bucket, let prefix): S3Store(client: try S3Client(bucket: bucket), prefix: prefix)
        }
    }
}

/// The root is never created, because a missing one may be a volume that is not mounted.
private struct DirectoryStore: ObjectStore {
    let root: String
    let disk = SystemDisk()

    func write(_ name: String, next: () throws -> [UInt8]?) throws {
        for slash in name.indices where name[slash] == "/" {
            let folder = "\(root)/\(name[..<slash])"
            if RawFile.makeDirectory(folder, permissions: 0o700) == 0 {
                try disk.syncDirectory(Files.directory(of: folder))
            }
        }
        let path = "\(root)/\(name)"
        let unfinished = path + ".tmp"
        let file = try Files.open(unfinished, for: .replace, permissions: 0o600)
        defer { _ = RawFile.remove(unfinished) }
        while let part = try next() { try Files.write(part, to: file.number, named: unfinished) }
        try StreamFile.sync(file.number, named: unfinished)
        try disk.rename(unfinished, to: path)
        try disk.syncDirectory(Files.directory(of: path))
    }

    func read(_ name: String, _ range: Range<Int>) throws -> [UInt8]? {
        let path = "\(root)/\(name)"
        guard let file = try unlessMissing({ try disk.open(path, for: .reading, permissions: 0) }) else {
            // This fails if the whole store is away.
            _ = try disk.list(root)
            return nil
        }
        defer { disk.close(file) }
        let part = range.clamped(to: 0..<(try disk.length(file, path: path)))
        var bytes = ByteBuffer()
        try disk.readAll(file, at: part.lowerBound, count: part.count, into: &bytes, path: path)
        return bytes.array
    }

    func list(_ folder: String) throws -> [String] {
        _ = try disk.list(root)
        return try unlessMissing { try disk.list("\(root)/\(folder)") }?.sorted() ?? []
    }

    func remove(_ name: String) throws {
        try unlessMissing { try disk.remove("\(root)/\(name)") }
        // This fails until the folder is empty.
        try? disk.remove(Files.directory(of: "\(root)/\(name)"))
    }

    private func unlessMissing<Result>(_ body: () throws -> Result) throws -> Result? {
        do { return try body() } catch let error as StorageError where error.errno == StorageError.noEntry {
            return nil
        }
    }
}
