/// An owned file descriptor, closed when it is destroyed.
import A2Base
import A2CLinux
import Glibc

public struct Descriptor: ~Copyable {
    /// For system calls. Only the owner closes it.
    public let number: Int32

    /// Takes ownership of an open descriptor.
    public init(owning number: Int32) {
        precondition(number >= 0, "descriptor \(number)")
        self.number = number
    }

    deinit { _ = simulated?.close(number) ?? a2_close(number) }

    /// Releases ownership without closing the descriptor.
    public consuming func release() -> Int32 {
        let number = number
        discard self
        return number
    }

    public var isTerminal: Bool { a2_is_terminal(number) != 0 }
}

/// Reads and writes whole files, such as configuration, secrets and reports. Not for the hot path.
public enum Files {
    public enum Mode: Sendable {
        case append
        case replace

        fileprivate var how: Int32 {
            switch self {
            case .append: Int32(A2_OPEN_APPEND)
            case .replace: Int32(A2_OPEN_REPLACE)
            }
        }
    }

    /// Opens for writing, creating the file with `permissions` if needed.
    public static func open(
        _ path: String, for mode: Mode, permissions: UInt32 = 0o644
    ) throws(SystemError) -> Descriptor {
        Descriptor(
            owning: try check(
                simulated?.open(path, for: mode == .append ? .writingOrCreating : .replacing)
                    ?? a2_open(path, mode.how, permissions), "open \(path)"))
    }

    public static func read(_ path: String) throws(SystemError) -> [UInt8] {
        let opened = try check(
            simulated?.open(path, for: .reading) ?? a2_open(path, Int32(A2_OPEN_READ), 0), "read \(path)")
        let file = Descriptor(owning: opened)
        var contents = ByteBuffer(capacity: 4096)
        while true {
            contents.reserve(4096)
            let count =
                simulated?.read(file.number, at: contents.count, into: contents.writable, count: contents.writableCount)
                ?? a2_read(file.number, contents.writable, contents.writableCount)
            try check(Int32(clamping: count), "read \(path)")
            if count == 0 { return contents.array }
            contents.commit(count)
        }
    }

    /// Whether the file exists, and belongs to another user than that of this process.
    public static func isOfOtherUser(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_uid != geteuid()
    }

    /// The permission bits of a file; nil if stat fails.
    public static func permissions(_ path: String) -> UInt32? {
        let present = a2_file_permissions(path)
        return present < 0 ? nil : UInt32(present)
    }

    /// Replaces a file atomically: writes a temporary file, syncs it and renames it. An existing file keeps its
    /// permissions, unless they would let every user read contents that are secret.
    public static func replace(
        _ path: String, with contents: [UInt8], permissions: UInt32 = 0o644, isSecret: Bool = false
    ) throws(SystemError) {
        let beside = path + ".new"
        var permissions = Self.permissions(path) ?? permissions
        if isSecret, permissions & 0o007 != 0 { permissions &= 0o700 }
        // A temporary file that a crash has left would keep its own permissions.
        _ = RawFile.remove(beside)
        let file = try open(beside, for: .replace, permissions: permissions)
        try write(contents, to: file.number, named: beside)
        try check(simulated?.sync(file.number) ?? a2_sync(file.number), "sync \(beside)")
        try check(RawFile.rename(beside, to: path), "rename \(beside) to \(path)")
    }

    /// Writes all of `contents`, retrying after short writes.
    public static func write(_ contents: [UInt8], to descriptor: Int32, named name: String) throws(SystemError) {
        var written = 0
        while written < contents.count {
            let count = contents.withView {
                simulated?.write(descriptor, $0.dropFirst(written), at: nil)
                    ?? a2_write(descriptor, $0.start + written, $0.count - written)
            }
            try check(Int32(clamping: count), "write \(name)")
            written += count
        }
    }
}
