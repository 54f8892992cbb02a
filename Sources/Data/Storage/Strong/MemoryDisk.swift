/// A `Disk` in memory. It holds the logs of strong keyspaces on a node without a data directory.
import A2Base

public final class MemoryDisk: Disk {
    private final class File {
        var bytes: [UInt8] = []

        func grow(to length: Int) { bytes += [UInt8](repeating: 0, count: max(length - bytes.count, 0)) }
    }

    /// A directory is an empty file.
    private var files: [String: File] = ["/": File()]
    private var handles: [Int32: File] = [:]

    public init() {}

    private func file(_ path: String) throws(StorageError) -> File {
        guard let file = files[path] else { throw .system("find", path, errno: StorageError.noEntry) }
        return file
    }

    private func file(_ handle: DiskFile) -> File {
        guard let file = handles[handle.number] else { preconditionFailure("a closed file") }
        return file
    }

    public func makeDirectory(_ path: String, permissions: UInt32) throws(StorageError) {
        close(try open(path, for: .creating, permissions: permissions))
    }

    public func list(_ path: String) throws(StorageError) -> [String] {
        _ = try file(path)
        return files.keys.filter { FileNames.parent(of: $0) == path }.sorted().compactMap {
            $0.split(separator: "/").last.map(String.init)
        }
    }

    public func open(_ path: String, for opening: DiskOpening, permissions: UInt32) throws(StorageError) -> DiskFile {
        switch opening {
        case .reading, .writing: break
        case .creating where files[path] != nil: throw .system("create", path, errno: StorageError.exists)
        case .creating, .replacing: files[path] = File()
        case .writingOrCreating: files[path] = files[path] ?? File()
        }
        var number: Int32 = 0
        while handles[number] != nil { number += 1 }
        handles[number] = try file(path)
        return DiskFile(number: number)
    }

    public func close(_ file: DiskFile) { handles[file.number] = nil }

    public func rename(_ old: String, to new: String) throws(StorageError) {
        _ = try file(old)
        for path in Array(files.keys) where path == old || path.hasPrefix(old + "/") {
            files[new + path.dropFirst(old.count)] = files.removeValue(forKey: path)
        }
    }

    public func remove(_ path: String) throws(StorageError) {
        _ = try file(path)
        files[path] = nil
    }

    public func length(_ file: DiskFile, path: String) -> Int { self.file(file).bytes.count }

    public func home(_ file: DiskFile) -> UInt64 { 0 }

    public func read(
        _ file: DiskFile, at offset: Int, into bytes: UnsafeMutablePointer<UInt8>, count: Int, path: String
    ) -> Int {
        self.file(file).bytes.withView { contents in
            let length = max(min(count, contents.count - offset), 0)
            if length > 0 { bytes.update(from: contents.start + offset, count: length) }
            return length
        }
    }

    public func write(_ bytes: ByteView, to file: DiskFile, at offset: Int, path: String) -> Int {
        let file = self.file(file)
        file.grow(to: offset + bytes.count)
        file.bytes.withUnsafeMutableBytes {
            UnsafeMutableRawBufferPointer(rebasing: $0[offset...]).copyMemory(from: bytes.raw)
        }
        return bytes.count
    }

    public func allocate(_ file: DiskFile, length: Int, path: String) { self.file(file).grow(to: length) }

    public func truncate(_ file: DiskFile, to length: Int, path: String) {
        let file = self.file(file)
        file.grow(to: length)
        file.bytes.removeLast(file.bytes.count - length)
    }

    public func sync(_ file: DiskFile, path: String) {}

    public func syncDirectory(_ path: String) {}

    public func lock(_ file: DiskFile, _ lock: DiskLock, path: String) -> Bool { true }

    public func contents(of path: String) throws(StorageError) -> FileContents {
        try file(path).bytes.withView { FileContents(copying: $0) }
    }
}
