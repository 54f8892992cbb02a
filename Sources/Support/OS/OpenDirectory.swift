/// An open directory, for safe access where other users can write, and for a sync at the limit of open files.
///
/// Each call takes one name without a slash, and follows no symbolic link. A check of a path would not be enough,
/// because a link can take the place of a folder between the check and the use. A simulated disk has no links, and gets
/// paths.
import A2Base
import Glibc

public final class OpenDirectory: Sendable {
    public let path: String
    /// Negative in a simulation for a directory that `folder` has returned.
    private let descriptor: Int32

    private static let directoryFlags = O_RDONLY | O_DIRECTORY | O_CLOEXEC

    /// `path` itself is trusted, and may lead through links.
    public convenience init(_ path: String) throws(SystemError) {
        let opened = simulated?.open(path, for: .reading) ?? Self.retrying { open(path, Self.directoryFlags) }
        self.init(path, descriptor: try check(opened, "open \(path)"))
    }

    private init(_ path: String, descriptor: Int32) {
        self.path = path
        self.descriptor = descriptor
    }

    deinit { if descriptor >= 0 { RawFile.close(descriptor) } }

    /// A negative result is a negated errno.
    private static func retrying(_ call: () -> Int32) -> Int32 {
        while true {
            let result = call()
            if result >= 0 { return result }
            if errno != EINTR { return -errno }
        }
    }

    /// Opening a link fails with one of the first three, and opening a socket with the last.
    private static func isAbsence(_ result: Int32) -> Bool { [ENOENT, ENOTDIR, ELOOP, ENXIO].contains(-result) }

    public func path(of name: String) -> String {
        precondition(!name.utf8.contains(UInt8(ascii: "/")) && name != "..", "a name leaves its directory")
        return path + "/" + name
    }

    // MARK: Folders

    /// Nil if the name is missing, or is anything but a folder.
    public func folder(_ name: String) throws(SystemError) -> OpenDirectory? {
        let path = path(of: name)
        if simulated != nil { return OpenDirectory(path, descriptor: -1) }
        let opened = Self.retrying { openat(descriptor, name, Self.directoryFlags | O_NOFOLLOW) }
        return Self.isAbsence(opened) ? nil : OpenDirectory(path, descriptor: try check(opened, "open \(path)"))
    }

    /// Succeeds if the name exists. A new name is durable.
    public func makeFolder(_ name: String, permissions: UInt32) throws(SystemError) {
        let path = path(of: name)
        let result = simulated?.makeDirectory(path) ?? Self.retrying { mkdirat(descriptor, name, permissions) }
        if result == -EEXIST { return }
        try check(result, "make the directory \(path)")
        try sync()
    }

    public func removeFolderIfEmpty(_ name: String) {
        let path = path(of: name)
        _ = simulated?.remove(path) ?? unlinkat(descriptor, name, AT_REMOVEDIR)
    }

    /// In no order.
    public func list() throws(SystemError) -> [String] {
        if let simulated {
            var error: Int32 = 0
            let names = simulated.list(path, error: &error)
            if error != -ENOENT { try check(error, "list \(path)") }
            return names ?? []
        }
        // The stream takes over the descriptor that it gets.
        let own = try check(Self.retrying { openat(descriptor, ".", Self.directoryFlags) }, "list \(path)")
        guard let stream = fdopendir(own) else {
            defer { close(own) }
            throw SystemError(operation: "list \(path)", errno: ENOMEM)
        }
        defer { closedir(stream) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(stream) else { break }
            let start = UnsafeRawPointer(entry) + (MemoryLayout<dirent>.offset(of: \.d_name) ?? 0)
            names.append(String(cString: start.assumingMemoryBound(to: CChar.self)))
        }
        try check(-errno, "list \(path)")
        return names.filter { $0 != "." && $0 != ".." }
    }

    public func sync() throws(SystemError) {
        let result = descriptor < 0 ? RawFile.syncDirectory(path) : simulated?.sync(descriptor)
        try check(result ?? Self.retrying { fsync(descriptor) }, "sync the directory \(path)")
    }

    // MARK: Files

    /// For reading; the caller closes it. Nil if the name is missing, or is anything but a regular file.
    public func openFile(_ name: String) throws(SystemError) -> Int32? {
        let path = path(of: name)
        // Without O_NONBLOCK, a named pipe would wait for a writer.
        let flags = O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC
        let file = simulated?.open(path, for: .reading) ?? Self.retrying { openat(descriptor, name, flags) }
        if Self.isAbsence(file) { return nil }
        try check(file, "open \(path)")
        var facts = stat()
        if simulated != nil || fstat(file, &facts) != 0 || facts.st_mode & S_IFMT == S_IFREG { return file }
        close(file)
        return nil
    }

    /// Always a new file. Whatever had the name is removed, because it may be a link to another file.
    public func createFile(_ name: String, permissions: UInt32) throws(SystemError) -> Descriptor {
        let path = path(of: name)
        func create() -> Int32 {
            simulated?.open(path, for: .creating)
                ?? Self.retrying { openat(descriptor, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, permissions) }
        }
        var file = create()
        if file == -EEXIST {
            try removeFile(name)
            file = create()
        }
        return Descriptor(owning: try check(file, "create \(path)"))
    }

    public func rename(_ old: String, to new: String) throws(SystemError) {
        let paths = (old: path(of: old), new: path(of: new))
        try check(
            simulated?.rename(paths.old, to: paths.new) ?? Self.retrying { renameat(descriptor, old, descriptor, new) },
            "rename \(paths.old)")
    }

    /// Succeeds if the name is missing.
    public func removeFile(_ name: String) throws(SystemError) {
        let path = path(of: name)
        let result = simulated?.remove(path) ?? Self.retrying { unlinkat(descriptor, name, 0) }
        if result != -ENOENT { try check(result, "remove \(path)") }
    }
}
