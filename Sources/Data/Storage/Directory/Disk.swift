/// The file system interface of Storage. The server uses `SystemDisk`; the simulator uses a disk that tears, loses and
/// reorders unsynced writes. The code above it holds `any Disk` and is compiled once: a dynamic call costs nothing
/// beside a system call.
///
/// Names are durable only after `syncDirectory`, contents only after `sync`. A failure of either is final: after a
/// failed sync the kernel marks the pages clean, so a retry would falsely report success.
import A2Base
import A2OS
import Synchronization

/// An open file. The code that opened it must close it, once.
public struct DiskFile: Equatable, Sendable {
    public let number: Int32
    public init(number: Int32) { self.number = number }
}

public enum DiskOpening: Sendable {
    case reading
    /// The file must exist.
    case writing
    /// The file must not exist.
    case creating
    /// Truncates an existing file.
    case replacing
    case writingOrCreating
}

public enum DiskLock: Sendable {
    case shared
    case exclusive
}

public protocol Disk {
    /// Fails with EEXIST if it exists.
    func makeDirectory(_ path: String, permissions: UInt32) throws(StorageError)
    /// The names in a directory, in no order.
    func list(_ path: String) throws(StorageError) -> [String]
    func syncDirectory(_ path: String) throws(StorageError)

    func open(_ path: String, for opening: DiskOpening, permissions: UInt32) throws(StorageError) -> DiskFile
    func close(_ file: DiskFile)
    /// `rename` and `remove` also apply to directories. A directory must be empty to be removed.
    func rename(_ old: String, to new: String) throws(StorageError)
    func remove(_ path: String) throws(StorageError)

    // Here and below, `path` is only for error messages.
    func length(_ file: DiskFile, path: String) throws(StorageError) -> Int
    /// Identifies the file within its file system, including its creation time, so a copy differs. 0 if unknown.
    func home(_ file: DiskFile) -> UInt64
    /// Bytes read, 0 at the end of the file.
    func read(
        _ file: DiskFile, at offset: Int, into bytes: UnsafeMutablePointer<UInt8>, count: Int, path: String
    ) throws(StorageError) -> Int
    /// Returns the number of bytes written: at least one, possibly fewer than given.
    func write(_ bytes: ByteView, to file: DiskFile, at offset: Int, path: String) throws(StorageError) -> Int
    /// Allocates the first `length` bytes, zero-filling new ones. A full disk is an expected error.
    func allocate(_ file: DiskFile, length: Int, path: String) throws(StorageError)
    func truncate(_ file: DiskFile, to length: Int, path: String) throws(StorageError)
    func sync(_ file: DiskFile, path: String) throws(StorageError)
    /// Returns whether the lock was acquired. Closing the file releases it.
    func lock(_ file: DiskFile, _ lock: DiskLock, path: String) throws(StorageError) -> Bool

    /// Makes the next read of a range test the device rather than the page cache.
    func dropCache(_ file: DiskFile, _ range: Range<Int>)

    /// The whole file, as it is now.
    func contents(of path: String) throws(StorageError) -> FileContents
}

extension Disk {
    public func dropCache(_ file: DiskFile, _ range: Range<Int>) {}

    /// Writes all of `bytes`, retrying after short writes.
    @inline(__always)
    public func writeAll(_ bytes: ByteView, to file: DiskFile, at offset: Int, path: String) throws(StorageError) {
        var written = try write(bytes, to: file, at: offset, path: path)
        while written < bytes.count {
            written += try write(bytes.dropFirst(written), to: file, at: offset + written, path: path)
        }
    }

    func writeZeros(_ count: Int, to file: DiskFile, at offset: Int, path: String) throws(StorageError) {
        let zeros = [UInt8](repeating: 0, count: min(count, 1 << 20))
        try zeros.withView { (view) throws(StorageError) in
            var done = 0
            while done < count {
                let length = min(view.count, count - done)
                try writeAll(view.slice(0, length), to: file, at: offset + done, path: path)
                done += length
            }
        }
    }

    /// Appends up to `count` bytes from `offset` to `buffer`, stopping at the end of the file.
    public func readAll(
        _ file: DiskFile, at offset: Int, count: Int, into buffer: inout ByteBuffer, path: String
    ) throws(StorageError) {
        buffer.reserve(count)
        var done = 0
        while done < count {
            let length = try read(file, at: offset + done, into: buffer.writable, count: count - done, path: path)
            if length == 0 { return }
            buffer.commit(length)
            done += length
        }
    }

    /// Replaces a file atomically and durably: writes a temporary file, syncs it, renames it and syncs the directory.
    /// A temporary file that exists is overwritten, so that space allocated for it in advance is used.
    @inline(never)  // Swift 6.3 crashes when it propagates a constant view into the closure.
    func replace(_ path: String, in directory: String, with bytes: ByteView) throws(StorageError) {
        try replace(path) { _ in bytes }
        try syncDirectory(directory)
    }

    /// Replaces a file atomically, but does not sync its directory. `contents` receives the new file's identifier (see
    /// `home`) and returns the bytes to write.
    func replace(_ path: String, with contents: (UInt64) -> ByteView) throws(StorageError) {
        let beside = path + FileNames.besideSuffix
        let file = try open(beside, for: .writingOrCreating, permissions: FileNames.filePermissions)
        do {
            defer { close(file) }
            let bytes = contents(home(file))
            if !bytes.isEmpty { try writeAll(bytes, to: file, at: 0, path: beside) }
            if try length(file, path: beside) > bytes.count { try truncate(file, to: bytes.count, path: beside) }
            try sync(file, path: beside)
        }
        try rename(beside, to: path)
    }

    func copy(of path: String) throws(StorageError) -> FileContents {
        let file = try open(path, for: .reading, permissions: 0)
        defer { close(file) }
        var bytes = ByteBuffer()
        try readAll(file, at: 0, count: try length(file, path: path), into: &bytes, path: path)
        return FileContents(copying: bytes.view)
    }

    /// `path` itself, or with a number appended if that name is taken.
    func unusedPath(like path: String) throws(StorageError) -> String {
        let names = try Set(list(FileNames.parent(of: path)))
        let name = path.split(separator: "/").last.map(String.init) ?? path
        var suffix = ""
        var count = 1
        while names.contains(name + suffix) {
            count += 1
            suffix = ".\(count)"
        }
        return path + suffix
    }

    func exists(_ name: String, in directory: String) throws(StorageError) -> Bool {
        try list(directory).contains(name)
    }
}

/// A whole file in memory, mapped or copied; its bytes are valid as long as this lives and never change.
public final class FileContents: @unchecked Sendable {
    public let view: ByteView
    private let isMapped: Bool
    private let residentBytes = Atomic<Int>(0)

    private static let residentBytesMax = 8 << 20

    /// Takes ownership of a mapping.
    init(mapped base: UnsafePointer<UInt8>, count: Int) {
        view = ByteView(start: base, count: count)
        isMapped = true
    }

    public init(copying bytes: ByteView) {
        let copy = UnsafeMutablePointer<UInt8>.allocate(capacity: max(bytes.count, 1))
        copy.update(from: bytes.start, count: bytes.count)
        view = ByteView(start: copy, count: bytes.count)
        isMapped = false
    }

    /// Counts bytes that were read, and releases the mapped pages after every 8 MB. Otherwise a node that loads its
    /// files would keep all of them resident beside its data.
    func noteRead(byteCount: Int) {
        if residentBytes.add(byteCount, ordering: .relaxed).newValue > Self.residentBytesMax { releasePages() }
    }

    func releasePages() {
        residentBytes.store(0, ordering: .relaxed)
        if isMapped { RawFile.releasePages(view.start, length: view.count) }
    }

    deinit {
        if isMapped { RawFile.unmap(view.start, length: view.count) } else { view.start.deallocate() }
    }
}
