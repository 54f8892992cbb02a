/// Node processes that the benchmark starts on this machine, so that it can kill and pause them. Use it from the main
/// thread.
import A2LoadGenerator
import A2OS

final class NodeProcesses {
    /// For the nodes' data directories and logs.
    let path: String
    private let program: String
    /// Nil if the files are kept.
    private let scratch: ScratchDirectory?
    /// By node id.
    private var processes: [Int: Subprocess] = [:]

    /// `keptPath` is a directory to create and to leave behind.
    init(program: String? = nil, keptPath: String? = nil) throws(BenchFailure) {
        self.program = program ?? ProcessFacts.executablePath
        if let keptPath {
            let result = RawFile.makeDirectory(keptPath, permissions: 0o700)
            guard result >= 0 else {
                throw BenchOptions.usage(SystemError(operation: "create \(keptPath)", errno: -result).description)
            }
            path = keptPath
            scratch = nil
        } else {
            let made: ScratchDirectory
            do { made = try ScratchDirectory(prefix: "a2-bench") } catch { throw BenchFailure(failed: error) }
            path = made.path
            scratch = made
        }
    }

    deinit {
        for process in processes.values { process.kill() }
        scratch?.remove()
    }

    static func freePorts(_ count: Int) throws(BenchFailure) -> [UInt16] {
        do { return try Socket.freePorts(count) } catch { throw BenchFailure(failed: error) }
    }

    func start(_ id: Int, region: Int, peerPort: UInt16, peers: [UInt16], _ options: [String]) throws(BenchFailure) {
        let common = [
            "serve", "--config", "/dev/null", "--node-id", "\(id)", "--region", "region-\(region + 1)",
            "--peer-port", "\(peerPort)", "--peer", peers.map { "127.0.0.1:\($0)" }.joined(separator: ","),
            "--data-dir", "\(path)/\(id)", "--threads", "1", "--enable-debug-command", "local",
        ]
        processes[id] = try spawn(common + options, log: "\(id)")
    }

    /// Runs another subcommand of a2 to its end.
    func runTool(_ arguments: [String]) throws(BenchFailure) {
        let status = try spawn(arguments, log: "tools").wait()
        if status != 0 { throw failure(of: "a2 \(arguments[0])", status: status, log: "tools") }
    }

    func kill(_ id: Int) { processes.removeValue(forKey: id)?.kill() }

    func awaitExit(_ id: Int) { _ = processes.removeValue(forKey: id)?.wait() }

    func pause(_ id: Int) { processes[id]?.pause() }

    func resume(_ id: Int) { processes[id]?.resume() }

    /// Fails if a node has ended by itself.
    func checkRunning() throws(BenchFailure) {
        for (id, process) in processes.sorted(by: { $0.key < $1.key }) {
            if let status = process.exitStatus { throw failure(of: "node \(id)", status: status, log: "\(id)") }
        }
    }

    private func spawn(_ arguments: [String], log name: String) throws(BenchFailure) -> Subprocess {
        do {
            let log = try Files.open("\(path)/\(name).log", for: .append)
            return try Subprocess(
                program, arguments, environment: Environment.all.filter { !$0.key.hasPrefix("A2") },
                output: log.number, keeping: scratch?.lease)
        } catch { throw BenchFailure(failed: error) }
    }

    func logLines(of name: String) -> [Substring] {
        String(decoding: (try? Files.read("\(path)/\(name).log")) ?? [], as: UTF8.self).split(separator: "\n")
    }

    private func failure(of process: String, status: Int32, log name: String) -> BenchFailure {
        BenchFailure(
            description: "\(process) ended with status \(status). The end of its log:\n"
                + logLines(of: name).suffix(40).joined(separator: "\n"), exitStatus: 1)
    }
}

extension BenchFailure {
    init(failed error: SystemError) { self.init(description: error.description, exitStatus: 1) }
}
