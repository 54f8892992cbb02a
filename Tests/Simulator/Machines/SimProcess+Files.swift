/// The file calls of a simulated process, on its machine's `SimDisk`. Only a sync takes time.
import A2Base
import A2OS
import A2Storage
import Glibc

extension SimProcess {
    private func store(of path: String) -> SimStore? { path.hasPrefix(SimStore.path) ? machine.store : nil }

    func disk(of path: String) -> SimDisk { store(of: path)?.disk ?? machine.disk }

    private func disk(of descriptor: Int32) -> SimDisk { disk(of: files[descriptor]?.path ?? "") }

    /// Returns the disk that has `path`. If that is the backup store, its trouble may delay the call or make it fail.
    private func reach(_ path: String) throws -> SimDisk {
        guard let store = store(of: path) else { return machine.disk }
        if store.has(.slow, on: machine) { sleep(microseconds: 1000 * scheduler.random.below(400)) }
        if store.has(.away, on: machine) { throw StorageError.system("reach", path, errno: EIO) }
        return store.disk
    }

    /// The kernel ignores a slash that is doubled or ends a path.
    private func plain(_ path: String) -> String { "/" + path.split(separator: "/").joined(separator: "/") }

    private func file(_ descriptor: Int32) -> DiskFile { files[descriptor]?.file ?? DiskFile(number: -1) }

    private func result(of call: () throws -> Int) -> Int {
        inKernel {
            do { return try call() } catch { return -Int((error as? StorageError)?.errno ?? EIO) }
        }
    }

    private func status(of call: () throws -> Void) -> Int32 {
        Int32(
            result {
                try call()
                return 0
            })
    }

    private func awaitSync(of path: String) {
        scheduler.wait(nanoseconds: scheduler.duration(typicalMicroseconds: machine.syncMicroseconds))
        if let slow = machine.slowSync, path.hasPrefix(slow.path) { sleep(microseconds: slow.microseconds) }
        while let stalled = machine.stalledPath, path.hasPrefix(stalled) { sleep(microseconds: 10_000) }
    }

    public func open(_ path: String, for opening: RawFile.Opening) -> Int32 {
        if machine.lacksDescriptors { return -EMFILE }
        let mode: DiskOpening =
            switch opening {
            case .reading: .reading
            case .writing: .writing
            case .creating: .creating
            case .replacing: .replacing
            case .writingOrCreating: .writingOrCreating
            }
        let descriptor = Int32(scheduler.nextNumber())
        let status = status { files[descriptor] = (try reach(path).open(plain(path), for: mode, permissions: 0), path) }
        return status < 0 ? status : descriptor
    }

    public func length(_ descriptor: Int32) -> Int {
        result { try disk(of: descriptor).length(file(descriptor), path: "") }
    }

    public func home(_ descriptor: Int32) -> UInt64 { disk(of: descriptor).home(file(descriptor)) }

    public func read(_ descriptor: Int32, at offset: Int?, into bytes: UnsafeMutablePointer<UInt8>, count: Int) -> Int {
        let start = offset ?? readPositions[descriptor] ?? 0
        let count = result {
            try disk(of: descriptor).read(file(descriptor), at: start, into: bytes, count: count, path: "")
        }
        if offset == nil { readPositions[descriptor] = start + max(count, 0) }
        return count
    }

    public func write(_ descriptor: Int32, _ bytes: ByteView, at offset: Int?) -> Int {
        scheduler.record(bytes)
        guard descriptor > STDERR_FILENO else {
            onOutput(String(decoding: bytes.array, as: UTF8.self))
            return bytes.count
        }
        scheduler.preemptSometimes()
        return result {
            try disk(of: descriptor).write(bytes, to: file(descriptor), at: offset ?? length(descriptor), path: "")
        }
    }

    public func resize(_ descriptor: Int32, to length: Int, mayShrink: Bool) -> Int32 {
        if mayShrink { return status { try disk(of: descriptor).truncate(file(descriptor), to: length, path: "") } }
        return status { try disk(of: descriptor).allocate(file(descriptor), length: length, path: "") }
    }

    public func sync(_ descriptor: Int32) -> Int32 {
        if let path = files[descriptor]?.path, disk(of: path).isDirectory(plain(path)) { return sync(directory: path) }
        awaitSync(of: files[descriptor]?.path ?? "")
        return status { try disk(of: descriptor).sync(file(descriptor), path: "") }
    }

    public func lock(_ descriptor: Int32, exclusively: Bool) -> Int32 {
        (try? disk(of: descriptor).lock(file(descriptor), exclusively ? .exclusive : .shared, path: "")) == true
            ? 0 : -EWOULDBLOCK
    }

    public func map(_ descriptor: Int32, length: Int) -> UnsafeMutableRawPointer {
        let base = mmap(nil, length, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0)
        guard let base, base != MAP_FAILED else { preconditionFailure("no memory for a file of \(length) bytes") }
        noteMapping(at: base, bytes: length)
        _ = read(descriptor, at: 0, into: base.assumingMemoryBound(to: UInt8.self), count: length)
        return base
    }

    public func rename(_ old: String, to new: String) -> Int32 {
        guard let store = store(of: old), store.has(.late, on: machine) else {
            return status { try reach(old).rename(plain(old), to: plain(new)) }
        }
        store.postpone(plain(old), as: plain(new))
        return -ETIMEDOUT
    }

    public func remove(_ path: String) -> Int32 {
        if (try? disk(of: path).list(plain(path)))?.isEmpty == false { return -ENOTEMPTY }
        if store(of: path)?.keepsObjects == true, !path.hasSuffix(".tmp") { return -EACCES }
        return status { try reach(path).remove(plain(path)) }
    }

    public func makeDirectory(_ path: String) -> Int32 {
        status { try reach(path).makeDirectory(plain(path), permissions: 0) }
    }

    public func syncDirectory(_ path: String) -> Int32 { machine.lacksDescriptors ? -EMFILE : sync(directory: path) }

    private func sync(directory path: String) -> Int32 {
        awaitSync(of: path)
        return status { try reach(path).syncDirectory(plain(path)) }
    }

    public func list(_ path: String, error: inout Int32) -> [String]? {
        if machine.lacksDescriptors {
            error = -EMFILE
            return nil
        }
        var names: [String]?
        error = status { names = try reach(path).list(plain(path)).sorted() }
        return names
    }

    public var diskSpace: (freeBytes: Int, totalBytes: Int) {
        let disk = machine.disk
        let total = min(max(disk.capacityBytes, 1), 1 << 36)
        return (max(total - disk.usedBytes, 0), total)
    }
}
