/// Nodes that a tool starts on this machine, so that it can kill and pause them. Use it from the main thread.
import A2Base
import A2OS
import A2Options

public final class NodeProcesses {
    /// For the nodes' data directories and logs.
    public let path: String
    private let program: String
    /// Nil if the files are kept.
    private let scratch: ScratchDirectory?
    /// By node id.
    private var processes: [Int: Subprocess] = [:]

    /// `keptPath` is a directory to create and to leave behind.
    public init(tool: String, program: String? = nil, keptPath: String? = nil) throws(ToolFailure) {
        self.program = program ?? ProcessFacts.executablePath
        if let keptPath {
            let result = RawFile.makeDirectory(keptPath, permissions: 0o700)
            guard result >= 0 else {
                throw .usage(SystemError(operation: "create \(keptPath)", errno: -result).description)
            }
            path = keptPath
            scratch = nil
        } else {
            let made: ScratchDirectory
            do { made = try ScratchDirectory(prefix: "a2-" + tool) } catch { throw .refused(error.description) }
            path = made.path
            scratch = made
        }
    }

    deinit { end() }

    /// The environment without the user's A2 variables and REDISCLI_AUTH, which are meant for other nodes.
    public static var environment: [String: String] {
        Environment.all.filter { !$0.key.hasPrefix("A2") && $0.key != "REDISCLI_AUTH" }
    }

    public static func freePorts(_ count: Int) throws(ToolFailure) -> [UInt16] {
        do { return try Socket.freePorts(count) } catch { throw .refused(error.description) }
    }

    public func start(_ id: Int, region: String, peerPort: UInt16, peers: [UInt16], _ options: [String])
        throws(ToolFailure)
    {
        let common = [
            "serve", "--config", "/dev/null", "--node-id", "\(id)", "--region", region,
            "--peer-port", "\(peerPort)", "--peer", peers.map { "127.0.0.1:\($0)" }.joined(separator: ","),
            "--data-dir", "\(path)/\(id)", "--threads", "1", "--enable-debug-command", "local",
        ]
        processes[id] = try spawn(common + options, log: "\(id)")
    }

    /// Runs another subcommand of a2 to its end.
    public func runTool(_ arguments: [String]) throws(ToolFailure) {
        let status = try spawn(arguments, log: "tools").wait()
        if status != 0 { throw failure(of: "a2 \(arguments[0])", status: status, log: "tools") }
    }

    public func isRunning(_ id: Int) -> Bool { processes[id].map { $0.exitStatus == nil } ?? false }

    public func kill(_ id: Int) { processes.removeValue(forKey: id)?.kill() }

    public func awaitExit(_ id: Int) { _ = processes.removeValue(forKey: id)?.wait() }

    public func pause(_ id: Int) { processes[id]?.pause() }

    public func resume(_ id: Int) { processes[id]?.resume() }

    /// Kills the nodes, and removes the files unless they are kept.
    public func end() {
        for id in processes.keys { kill(id) }
        scratch?.remove()
    }

    /// Throws if a node has exited by itself. Each such node is reported only once.
    public func checkRunning() throws(ToolFailure) {
        for (id, process) in processes.sorted(by: { $0.key < $1.key }) {
            guard let status = process.exitStatus else { continue }
            processes[id] = nil
            throw failure(of: "node \(id)", status: status, log: "\(id)")
        }
    }

    private func spawn(_ arguments: [String], log name: String) throws(ToolFailure) -> Subprocess {
        do {
            let log = try Files.open("\(path)/\(name).log", for: .append)
            return try Subprocess(
                program, arguments, environment: Self.environment, output: log.number, keeping: scratch?.lease)
        } catch { throw .refused(error.description) }
    }

    public func logLines(of name: String) -> [Substring] {
        String(decoding: (try? Files.read("\(path)/\(name).log")) ?? [], as: UTF8.self).split(separator: "\n")
    }

    private func failure(of process: String, status: Int32, log name: String) -> ToolFailure {
        .refused(
            "\(process) ended with status \(status). The end of its log:\n"
                + logLines(of: name).suffix(40).joined(separator: "\n"))
    }
}
