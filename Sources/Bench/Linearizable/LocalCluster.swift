/// Nodes that the benchmark starts on this machine, so that it can kill and pause them. Use it from the main thread.
import Client
import Glibc
import OS

final class LocalCluster {
    struct Layout: Equatable, Sendable {
        static let spelling = "REGIONSxNODES, as in 3x1 or 3x3, with at most 25 nodes"

        let regions: Int
        let nodesPerRegion: Int

        var nodeCount: Int { regions * nodesPerRegion }

        init?(_ text: String) {
            let parts = text.split(separator: "x", omittingEmptySubsequences: false).map { UInt8($0).map(Int.init) }
            guard parts.count == 2, let regions = parts[0], let nodes = parts[1], 1...25 ~= regions * nodes else {
                return nil
            }
            (self.regions, nodesPerRegion) = (regions, nodes)
        }
    }

    let layout: Layout
    private let directory: ScratchDirectory
    /// The client ports, then the peer ports.
    private let ports: [UInt16]
    private var processes: [Int: Subprocess] = [:]

    /// Node `index` has the id `index + 1`.
    var targets: [LoadTarget] { ports.prefix(layout.nodeCount).map { LoadTarget(Endpoint(port: $0)) } }

    init(_ layout: Layout) throws(BenchFailure) {
        self.layout = layout
        do {
            directory = try ScratchDirectory(prefix: "a2-bench")
            ports = try Socket.freePorts(layout.nodeCount * 2)
        } catch { throw BenchFailure(description: error.description, exitStatus: 1) }
        for index in 0..<layout.nodeCount { try start(index) }
    }

    deinit {
        for process in processes.values { process.kill() }
        directory.remove()
    }

    func start(_ index: Int) throws(BenchFailure) {
        let peers = ports.suffix(layout.nodeCount).map { "127.0.0.1:\($0)" }.joined(separator: ",")
        let arguments = [
            "serve", "--node-id", "\(index + 1)", "--region", "region-\(index / layout.nodesPerRegion + 1)",
            "--port", "\(ports[index])", "--peer-port", "\(ports[layout.nodeCount + index])", "--peer", peers,
            "--data-dir", "\(directory.path)/\(index + 1)", "--threads", "1", "--enable-debug-command", "local",
        ]
        do {
            let log = try Files.open(logPath(index), for: .append)
            processes[index] = try Subprocess(
                ProcessFacts.executablePath, arguments, environment: Environment.all.filter { !$0.key.hasPrefix("A2") },
                output: log.number, keeping: directory.lease)
        } catch { throw BenchFailure(description: error.description, exitStatus: 1) }
    }

    func kill(_ index: Int) { processes.removeValue(forKey: index)?.kill() }

    func pause(_ index: Int) { processes[index]?.signal(SIGSTOP) }

    func resume(_ index: Int) { processes[index]?.signal(SIGCONT) }

    /// Fails if a node has ended by itself.
    func checkRunning() throws(BenchFailure) {
        for (index, process) in processes.sorted(by: { $0.key < $1.key }) {
            guard let status = process.exitStatus else { continue }
            let log = String(decoding: (try? Files.read(logPath(index))) ?? [], as: UTF8.self)
            throw BenchFailure(
                description: "node \(index + 1) ended with status \(status). The end of its log:\n"
                    + log.split(separator: "\n").suffix(40).joined(separator: "\n"), exitStatus: 1)
        }
    }

    private func logPath(_ index: Int) -> String { "\(directory.path)/\(index + 1).log" }
}
