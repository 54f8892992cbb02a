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

/// Ends the name of an object in a directory while it is written.
let unfinishedSuffix = ".tmp"

public protocol ObjectStore {
    /// Stores the parts that `next` returns until it returns nil. All but the last have at least 5 MB.
    func write(_ name: String, next: () throws -> [UInt8]?) throws
    /// Reads a range of the object. Returns fewer bytes at its end, and nil if the object does not exist.
    func read(_ name: String, _ range: Range<Int>) throws -> [UInt8]?
    /// The names in a folder that has no subfolders. They are untrusted, since anyone may have stored them; see
    /// `listOwn`.
    func list(_ folder: String) throws -> [String]
    /// Deletes the object. A missing object is no error.
    func remove(_ name: String) throws
}

extension ObjectStore {
    /// Writes the object, and fails unless the store then has it with its size. A store may acknowledge an upload and
    /// still drop or cut it.
    func upload(_ name: String, next: () throws -> [UInt8]?) throws {
        var byteCount = 0
        try write(name) {
            let part = try next()
            byteCount += part?.count ?? 0
            return part
        }
        // A range that begins at the last byte yields exactly one byte if the size is right. No object is empty.
        guard let end = try read(name, byteCount - 1..<byteCount + 1) else {
            throw BackupFailure.unavailable("the store has acknowledged the object \(name), but does not have it")
        }
        guard end.count == 1 else {
            throw BackupFailure.unavailable("the store has acknowledged the object \(name), but has another size")
        }
    }

    func upload(_ name: String, contents: [UInt8]) throws {
        var rest: [UInt8]? = contents
        try upload(name) { rest.take() }
    }

    /// Lists only the names that a2 itself gives, including those of unfinished uploads. Any other name may be a path,
    /// or part of a URL, that leads out of the store.
    func listOwn(_ folder: String, where isOwn: (String) -> Bool) throws -> [String] {
        try list(folder).filter {
            isOwn($0.hasSuffix(unfinishedSuffix) ? String($0.dropLast(unfinishedSuffix.count)) : $0)
        }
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

/// An object store in a local directory. The root is never created, because a missing one may be a volume that is not
/// mounted. Below it, only folders and regular files are used: a user who can write there could plant a link to the
/// node's own files.
private struct DirectoryStore: ObjectStore {
    let root: String

    func write(_ name: String, next: () throws -> [UInt8]?) throws {
        let (path, last) = split(name)
        var folder = try OpenDirectory(root)
        for step in path {
            try folder.makeFolder(step, permissions: 0o700)
            guard let inner = try folder.folder(step) else {
                throw BackupFailure.refused(
                    "\(folder.path(of: step)) is not a folder, and a2 follows no link in a store: remove it, and check "
                        + "who can write there")
            }
            folder = inner
        }
        let unfinished = last + unfinishedSuffix
        let file = try folder.createFile(unfinished, permissions: 0o600)
        defer { try? folder.removeFile(unfinished) }
        while let part = try next() { try Files.write(part, to: file.number, named: folder.path(of: unfinished)) }
        try StreamFile.sync(file.number, named: folder.path(of: unfinished))
        try folder.rename(unfinished, to: last)
        try folder.sync()
    }

    func read(_ name: String, _ range: Range<Int>) throws -> [UInt8]? {
        let (path, last) = split(name)
        guard let file = try open(path)?.openFile(last).map(DiskFile.init) else { return nil }
        let disk = SystemDisk()
        defer { disk.close(file) }
        let part = range.clamped(to: 0..<(try disk.length(file, path: "\(root)/\(name)")))
        var bytes = ByteBuffer()
        try disk.readAll(file, at: part.lowerBound, count: part.count, into: &bytes, path: "\(root)/\(name)")
        return bytes.array
    }

    func list(_ folder: String) throws -> [String] {
        let (path, last) = split(folder)
        return try open(path + [last])?.list().sorted() ?? []
    }

    func remove(_ name: String) throws {
        let (path, last) = split(name)
        guard let folder = path.last, let outer = try open(path.dropLast()) else { return }
        try outer.folder(folder)?.removeFile(last)
        outer.removeFolderIfEmpty(folder)
    }

    private func split(_ name: String) -> (path: [String], last: String) {
        var path = name.split(separator: "/").map(String.init)
        let last = path.removeLast()
        return (path, last)
    }

    /// Opens a folder below the root; nil if it does not exist. Throws if the root itself is missing.
    private func open(_ path: [String]) throws -> OpenDirectory? {
        var folder: OpenDirectory? = try OpenDirectory(root)
        for step in path { folder = try folder?.folder(step) }
        return folder
    }
}
