/// Low-level file operations: open, positional I/O, preallocation, locking, sync, directories and memory mapping.
///
/// All use raw descriptors, which the caller must close. Negative results are negated errnos; the caller turns them
/// into errors that name the file.
import A2Base
import A2CLinux
import Glibc

public enum RawFile {
    public enum Opening: Int32, Sendable {
        case reading = 0
        /// The file must exist.
        case writing = 1
        /// The file must not exist.
        case creating = 2
        /// Truncates an existing file.
        case replacing = 3
        case writingOrCreating = 4
    }

    public static func open(_ path: String, for opening: Opening, permissions: UInt32) -> Int32 {
        simulated?.open(path, for: opening) ?? a2_file_open(path, opening.rawValue, permissions)
    }

    public static func close(_ file: Int32) { _ = simulated?.close(file) ?? a2_close(file) }

    public static func length(_ file: Int32) -> Int { simulated?.length(file) ?? Int(a2_file_length(file)) }

    /// Identifies the file by inode and creation time, so a copy differs. 0 if unknown.
    public static func home(_ file: Int32) -> UInt64 { simulated?.home(file) ?? a2_file_home(file) }

    /// Bytes read, 0 at the end of the file.
    public static func read(
        _ file: Int32, at offset: Int, into bytes: UnsafeMutablePointer<UInt8>, count: Int
    ) -> Int {
        simulated?.read(file, at: offset, into: bytes, count: count) ?? a2_read_at(file, bytes, count, Int64(offset))
    }

    /// Bytes written, which may be fewer than asked.
    public static func write(_ file: Int32, _ bytes: ByteView, at offset: Int) -> Int {
        simulated?.write(file, bytes, at: offset) ?? a2_write_at(file, bytes.start, bytes.count, Int64(offset))
    }

    /// Allocates disk space for the first `length` bytes; new bytes read as zero.
    public static func allocate(_ file: Int32, length: Int) -> Int32 {
        simulated?.resize(file, to: length, mayShrink: false) ?? a2_file_allocate(file, Int64(length))
    }

    public static func truncate(_ file: Int32, to length: Int) -> Int32 {
        simulated?.resize(file, to: length, mayShrink: true) ?? a2_file_truncate(file, Int64(length))
    }

    public static func sync(_ file: Int32) -> Int32 { simulated?.sync(file) ?? a2_data_sync(file) }

    /// Drops the clean pages of a range from the page cache, so that the next read comes from the device.
    public static func dropCache(_ file: Int32, _ range: Range<Int>) {
        if simulated == nil { _ = posix_fadvise(file, range.lowerBound, range.count, POSIX_FADV_DONTNEED) }
    }

    /// Turns on direct I/O where the file system has it. Offsets, lengths and buffers must then be aligned to pages.
    public static func bypassCache(_ file: Int32) { if simulated == nil { _ = a2_file_bypass_cache(file) } }

    /// Non-blocking: EWOULDBLOCK if the lock is held.
    public static func lock(_ file: Int32, exclusively: Bool) -> Int32 {
        simulated?.lock(file, exclusively: exclusively) ?? a2_file_lock(file, exclusively ? 1 : 0)
    }

    public static func unlock(_ file: Int32) { a2_file_unlock(file) }

    public static func rename(_ old: String, to new: String) -> Int32 {
        simulated?.rename(old, to: new) ?? a2_rename(old, new)
    }

    public static func remove(_ path: String) -> Int32 { simulated?.remove(path) ?? a2_remove_file(path) }

    public static func makeDirectory(_ path: String, permissions: UInt32) -> Int32 {
        simulated?.makeDirectory(path) ?? a2_make_directory(path, permissions)
    }

    public static func syncDirectory(_ path: String) -> Int32 {
        simulated?.syncDirectory(path) ?? a2_sync_directory(path)
    }

    /// The names in a directory, in no order; nil with the negated errno in `error`.
    public static func list(_ path: String, error: inout Int32) -> [String]? {
        if let simulated { return simulated.list(path, error: &error) }
        var names: UnsafeMutablePointer<CChar>?
        let count = a2_list_directory(path, &names)
        defer { a2_free_names(names) }
        guard count >= 0 else {
            error = Int32(count)
            return nil
        }
        var found: [String] = []
        var at = 0
        while let names, at < count {
            let name = String(cString: names + at)
            found.append(name)
            at += name.utf8.count + 1
        }
        return found
    }

    /// A read-only mapping of the first `length` bytes, to be given to `unmap`; nil with the negated errno in `error`.
    public static func map(_ file: Int32, length: Int, error: inout Int32) -> UnsafePointer<UInt8>? {
        guard let base = simulated?.map(file, length: length) ?? a2_file_map(file, length, &error) else { return nil }
        if simulated == nil { mappedLengths.withLock { $0[UInt(bitPattern: base)] = length } }
        return UnsafePointer(base.assumingMemoryBound(to: UInt8.self))
    }

    private static let mappedLengths = Guarded<[UInt: Int]>([:])

    /// Releases the pages of all mapped files. A reader in the middle of one long record or state would not release
    /// them soon enough itself.
    public static func releaseAllPages() {
        mappedLengths.withLock { lengths in
            for case (let base?, let length) in lengths.map({ (UnsafePointer<UInt8>(bitPattern: $0.key), $0.value) }) {
                releasePages(base, length: length)
            }
        }
    }

    /// Removes the pages of a mapped file from resident memory. The mapping stays valid, and a read brings them back.
    public static func releasePages(_ base: UnsafePointer<UInt8>, length: Int) {
        // A simulated mapping is the only copy of its bytes.
        if simulated == nil { _ = a2_advise_unneeded(UnsafeMutableRawPointer(mutating: base), length) }
    }

    public static func unmap(_ base: UnsafePointer<UInt8>, length: Int) {
        simulated?.noteMapping(at: UnsafeMutableRawPointer(mutating: base), bytes: nil)
        if simulated == nil { mappedLengths.withLock { $0[UInt(bitPattern: base)] = nil } }
        _ = a2_unmap(UnsafeMutableRawPointer(mutating: base), length)
    }

    /// The strerror text: "No space left on device".
    public static func reason(_ errno: Int32) -> String { SystemError(operation: "", errno: errno).reason }
}

extension Files {
    public static func directory(of path: String) -> String {
        path.lastIndex(of: "/").map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
    }

    /// The first line of a file, without its line end. For a file that holds a password.
    public static func firstLine(of path: String) throws(SystemError) -> String {
        let line = try read(path).prefix { $0 != 0x0A }
        return String(decoding: line.last == 0x0D ? line.dropLast() : line, as: UTF8.self)
    }

    /// Creates a file, which must not exist, and its parent directories.
    public static func create(_ path: String, _ contents: [UInt8], permissions: UInt32) throws(SystemError) {
        for slash in path.indices where path[slash] == "/" {
            _ = RawFile.makeDirectory(String(path[..<slash]), permissions: 0o755)
        }
        let file = RawFile.open(path, for: .creating, permissions: permissions)
        guard file >= 0 else { throw SystemError(operation: "create \(path)", errno: -file) }
        defer { RawFile.close(file) }
        try write(contents, to: file, named: path)
    }

    public static func isPipe(_ path: String) -> Bool {
        var facts = stat()
        return stat(path, &facts) == 0 && facts.st_mode & S_IFMT == S_IFIFO
    }

    /// Runs `body` with a locked descriptor that appends to a file which only its owner can read. Does nothing on
    /// failure. If another process renames a new file to the path between opening and locking, this opens and locks the
    /// new file instead.
    public static func withAppendLock(_ path: String, _ body: (Int32) -> Void) {
        for _ in 0..<10 {
            let file = Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
            guard file >= 0 else { return }
            defer { close(file) }
            guard flock(file, LOCK_EX) == 0 else { return }
            var opened = stat()
            var named = stat()
            guard fstat(file, &opened) == 0, stat(path, &named) == 0 else { return }
            guard opened.st_ino == named.st_ino, opened.st_dev == named.st_dev else { continue }
            if opened.st_mode & 0o077 != 0 { fchmod(file, 0o600) }
            return body(file)
        }
    }
}
