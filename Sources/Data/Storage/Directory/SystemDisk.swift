/// The `Disk` that uses the real file system.
import A2Base
import A2OS
import Synchronization

public struct SystemDisk: Disk, Sendable {
    /// A2.DEBUG HANG: no sync of this process ends before this monotonic time.
    public static let hangEndMilliseconds = Atomic<Int64>(0)

    /// The behaviour at the limit of open files.
    private enum DescriptorPolicy {
        case fails
        case awaits
        /// Opening a file fails as with `fails`, but this directory is kept open, so it can still be synced.
        case keeps(OpenDirectory)
    }

    private var descriptors = DescriptorPolicy.fails

    public init() {}

    /// A disk that keeps `directory` open, so that it can be synced even at the limit of open files. The main log needs
    /// that to begin a segment that it has already allocated.
    public init(keepingOpen directory: String) throws(StorageError) {
        do { descriptors = .keeps(try OpenDirectory(directory)) } catch {
            throw StorageError.system("open", directory, errno: error.errno)
        }
    }

    /// A disk whose calls wait for a free descriptor instead of failing. For files whose I/O errors would end the node.
    public static var awaitingDescriptors: SystemDisk {
        var disk = SystemDisk()
        disk.descriptors = .awaits
        return disk
    }

    public func makeDirectory(_ path: String, permissions: UInt32) throws(StorageError) {
        try check(RawFile.makeDirectory(path, permissions: permissions), "make the directory", path)
    }

    public func list(_ path: String) throws(StorageError) -> [String] {
        var names: [String]?
        let result = withDescriptor {
            var error: Int32 = 0
            names = RawFile.list(path, error: &error)
            return error
        }
        guard let names else { throw StorageError.system("list", path, errno: -result) }
        return names
    }

    public func syncDirectory(_ path: String) throws(StorageError) {
        if case .keeps(let directory) = descriptors, directory.path == path {
            do { try directory.sync() } catch { try check(-error.errno, "sync the directory", path) }
        } else {
            try check(withDescriptor { RawFile.syncDirectory(path) }, "sync the directory", path)
        }
    }

    public func open(_ path: String, for opening: DiskOpening, permissions: UInt32) throws(StorageError) -> DiskFile {
        let raw: RawFile.Opening
        switch opening {
        case .reading: raw = .reading
        case .writing: raw = .writing
        case .creating: raw = .creating
        case .replacing: raw = .replacing
        case .writingOrCreating: raw = .writingOrCreating
        }
        let operation = opening == .reading ? "open" : opening == .writing ? "open for writing" : "create"
        let result = withDescriptor { RawFile.open(path, for: raw, permissions: permissions) }
        return DiskFile(number: try check(result, operation, path))
    }

    public func close(_ file: DiskFile) {
        // Unlock explicitly: a child process that is being spawned shares the open file, and would keep the lock for a
        // moment.
        RawFile.unlock(file.number)
        RawFile.close(file.number)
    }

    public func rename(_ old: String, to new: String) throws(StorageError) {
        try check(RawFile.rename(old, to: new), "rename", old)
    }

    public func remove(_ path: String) throws(StorageError) { try check(RawFile.remove(path), "remove", path) }

    public func length(_ file: DiskFile, path: String) throws(StorageError) -> Int {
        try check(RawFile.length(file.number), "look at", path)
    }

    public func home(_ file: DiskFile) -> UInt64 { RawFile.home(file.number) }

    @inline(__always)
    public func read(
        _ file: DiskFile, at offset: Int, into bytes: UnsafeMutablePointer<UInt8>, count: Int, path: String
    ) throws(StorageError) -> Int {
        try check(RawFile.read(file.number, at: offset, into: bytes, count: count), "read", path)
    }

    @inline(__always)
    public func write(
        _ bytes: ByteView, to file: DiskFile, at offset: Int, path: String
    ) throws(StorageError) -> Int {
        let written = try check(RawFile.write(file.number, bytes, at: offset), "write", path)
        // Linux never writes 0 bytes to a regular file, but if it did, a retry loop would not terminate.
        if written == 0, bytes.count > 0 { throw StorageError.system("write", path, errno: StorageError.inputOutput) }
        return written
    }

    public func allocate(_ file: DiskFile, length: Int, path: String) throws(StorageError) {
        try check(RawFile.allocate(file.number, length: length), "allocate \(length) bytes for", path)
    }

    public func truncate(_ file: DiskFile, to length: Int, path: String) throws(StorageError) {
        try check(RawFile.truncate(file.number, to: length), "truncate", path)
    }

    @inline(__always)
    public func sync(_ file: DiskFile, path: String) throws(StorageError) {
        while case let end = Self.hangEndMilliseconds.load(ordering: .relaxed), end > 0,
            SystemClock.monotonicTime < MonotonicTime(milliseconds: end)
        {
            MachineFacts.pause(milliseconds: 20)
        }
        try check(RawFile.sync(file.number), "sync", path)
    }

    public func lock(_ file: DiskFile, _ lock: DiskLock, path: String) throws(StorageError) -> Bool {
        let result = RawFile.lock(file.number, exclusively: lock == .exclusive)
        if result == Int32(Errno.wouldBlock) { return false }
        try check(result, "lock", path)
        return true
    }

    public func dropCache(_ file: DiskFile, _ range: Range<Int>) { RawFile.dropCache(file.number, range) }

    public func contents(of path: String) throws(StorageError) -> FileContents {
        let file = try open(path, for: .reading, permissions: 0)
        defer { close(file) }
        let length = try length(file, path: path)
        if length == 0 { return FileContents(copying: .empty) }
        var error: Int32 = 0
        guard let base = RawFile.map(file.number, length: length, error: &error) else {
            throw StorageError.system("map", path, errno: -error)
        }
        return FileContents(mapped: base, count: length)
    }

    /// Makes a call that needs a new descriptor, and returns its result. With the policy `awaits`, the call is repeated
    /// until a descriptor is free.
    private func withDescriptor(_ call: () -> Int32) -> Int32 {
        while true {
            let result = call()
            guard result < 0, case .awaits = descriptors else { return result }
            do { try SystemError(operation: "open", errno: -result).awaitDescriptor() } catch { return result }
        }
    }

    @discardableResult
    @inline(__always)
    private func check<Number: BinaryInteger>(
        _ result: Number, _ operation: @autoclosure () -> String, _ path: String
    ) throws(StorageError) -> Number {
        if result < 0 { throw StorageError.system(operation(), path, errno: Int32(-Int(result))) }
        return result
    }
}
