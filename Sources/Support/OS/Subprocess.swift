/// Another program that this process has started. It has its own session, so Ctrl-C on the terminal does not reach it.
import A2CLinux
import Glibc

public final class Subprocess {
    public enum Lifetime {
        /// The child is killed when the thread that started it ends, even if SIGKILL has ended this process. Start it
        /// from the main thread.
        case endsWithParent
        case independent
    }

    public let id: Int32
    private var status: Int32?

    /// A name without a slash is looked up in PATH. `input` and `output` default to /dev/null; standard error goes to
    /// `output` too. `keeping` is one more descriptor that the child inherits.
    public init(
        _ program: String, _ arguments: [String], environment: [String: String] = Environment.all,
        input: Int32? = nil, output: Int32? = nil, keeping kept: Int32? = nil, lifetime: Lifetime = .endsWithParent
    ) throws(SystemError) {
        let words = ([program] + arguments).map { strdup($0) } + [nil]
        let variables = environment.map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for text in words + variables { free(text) } }
        var setup = a2_child_setup(
            input: input ?? -1, output: output ?? -1, kept: kept ?? -1,
            ends_with_parent: lifetime == .endsWithParent ? 1 : 0)
        id = try check(a2_start_child(program, words, variables, &setup), "run \(program)")
    }

    /// The exit status, or 128 plus the signal's number if a signal ended the program. Nil while it runs or is stopped.
    public var exitStatus: Int32? { reap(waits: false) }

    @discardableResult
    public func wait() -> Int32 { reap(waits: true) ?? -1 }

    /// Sends a signal, unless the exit has been seen, because the id may belong to another process by then.
    private func signal(_ number: Int32) { if status == nil { _ = Glibc.kill(id, number) } }

    public func pause() { signal(SIGSTOP) }

    public func resume() { signal(SIGCONT) }

    /// Sends SIGKILL and waits for the end.
    public func kill() {
        signal(SIGKILL)
        wait()
    }

    private func reap(waits: Bool) -> Int32? {
        if status == nil, case let result = a2_reap_child(id, waits ? 1 : 0), result != -EAGAIN { status = result }
        return status
    }
}

/// A private temporary directory that is removed even if this process gets SIGKILL.
///
/// A shell waits for the end of a pipe and then removes the directory. Children that write into the directory keep the
/// pipe open with `lease`, so the removal starts only after the last of them has ended.
public final class ScratchDirectory {
    public let path: String
    /// The write end of the pipe. Pass it as `keeping` to a `Subprocess`, so that the directory outlasts that child.
    public private(set) var lease: Int32 = -1
    private var remover: Subprocess?

    public init(prefix: String) throws(SystemError) {
        let parent = Environment.all["TMPDIR"].flatMap { $0.hasPrefix("/") ? $0 : nil } ?? "/tmp"
        path = "\(parent)/\(prefix)-\(String(Entropy.seed, radix: 36))"
        // A simulated process has no children, and its disk ends with the run.
        if simulated == nil { try startRemover() }
        try check(RawFile.makeDirectory(path, permissions: 0o700), "create \(path)")
    }

    private func startRemover() throws(SystemError) {
        let (readEnd, writeEnd) = try StreamFile.pipe()
        defer { _ = a2_close(readEnd) }
        lease = writeEnd
        // A service manager or a closing terminal may send a signal to every process at once.
        let script = "trap '' HUP INT TERM; read -r line; exec rm -rf -- \"$0\""
        remover = try Subprocess(
            "/bin/sh", ["-c", script, path], environment: ["PATH": "/usr/bin:/bin"], input: readEnd,
            lifetime: .independent)
    }

    /// Makes `file` a symbolic link to a new file without a name, so that not even a loss of power leaves its contents
    /// behind. If the process is short of descriptors, this does nothing.
    public static func conceal(_ file: String) {
        guard simulated == nil, Files.permissions(file) == nil else { return }
        let descriptor = RawFile.open(file, for: .creating, permissions: 0o600)
        guard descriptor >= 0 else { return }
        let isAffordable = a2_raise_descriptor_limit(Int64(descriptor) + 512) > Int64(descriptor) + 256
        if RawFile.remove(file) == 0, isAffordable, symlink("/proc/self/fd/\(descriptor)", file) == 0 {
            if Files.permissions(file) != nil { return }
            // The link does not resolve, because /proc is not mounted.
            _ = RawFile.remove(file)
        }
        RawFile.close(descriptor)
    }

    /// Waits for the removal. Every child that has the lease must have ended.
    public func remove() {
        guard let remover else { return }
        self.remover = nil
        _ = a2_close(lease)
        remover.wait()
    }
}

extension Socket {
    /// Loopback ports for the servers of this process. They lie below the range that the system gives to outgoing
    /// connections, and no other caller gets them until this process ends, so a server that restarts finds its port free.
    public static func freePorts(_ count: Int) throws(SystemError) -> [UInt16] {
        var ports: Set<UInt16> = []
        for _ in 0..<1000 + count where ports.count < count {
            let port = UInt16(20_000 + Entropy.seed % 12_000)
            if try reserve(port) { ports.insert(port) }
        }
        guard ports.count == count else { throw SystemError(operation: "find a free port", errno: EADDRINUSE) }
        return ports.sorted()
    }

    /// Binds a socket that stays open and never listens. SO_REUSEADDR is set afterwards, so that the bind fails on a
    /// reserved port, while a server can still listen on this one.
    private static func reserve(_ port: UInt16) throws(SystemError) -> Bool {
        let holder = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard holder >= 0 else { throw SystemError(operation: "socket", errno: errno) }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        let result = withUnsafePointer(to: address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(holder, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        var isOn: Int32 = 1
        if result == 0, setsockopt(holder, SOL_SOCKET, SO_REUSEADDR, &isOn, 4) == 0 { return true }
        let failure = errno
        _ = Glibc.close(holder)
        guard failure == EADDRINUSE else { throw SystemError(operation: "reserve port \(port)", errno: failure) }
        return false
    }
}
