/// The nodes of `a2 bench linearizable --local`. Use it from the main thread.
import A2LoadGenerator
import A2RESPClient
import A2ToolSupport

final class LocalCluster {
    struct Layout: Equatable, Sendable {
        static let spelling = "REGIONSxNODES, as in 3x1 or 3x3, with at most 25 nodes"

        let regions: Int
        let nodesPerRegion: Int

        var nodeCount: Int { regions * nodesPerRegion }

        init(regions: Int, nodesPerRegion: Int) {
            self.regions = regions
            self.nodesPerRegion = nodesPerRegion
        }

        init?(_ text: String) {
            let parts = text.split(separator: "x", omittingEmptySubsequences: false).map { UInt8($0).map(Int.init) }
            guard parts.count == 2, let regions = parts[0], let nodes = parts[1], 1...25 ~= regions * nodes else {
                return nil
            }
            self.regions = regions
            nodesPerRegion = nodes
        }
    }

    let layout: Layout
    private let processes: NodeProcesses
    /// The client ports, then the peer ports.
    private let ports: [UInt16]

    /// Node `index` has the id `index + 1`.
    var targets: [LoadTarget] { ports.prefix(layout.nodeCount).map { LoadTarget(Endpoint(port: $0)) } }

    init(_ layout: Layout) throws(ToolFailure) {
        self.layout = layout
        processes = try NodeProcesses(tool: "bench")
        ports = try NodeProcesses.freePorts(layout.nodeCount * 2)
        for index in 0..<layout.nodeCount { try start(index) }
    }

    func start(_ index: Int) throws(ToolFailure) {
        try processes.start(
            index + 1, region: "region-\(index / layout.nodesPerRegion + 1)", peerPort: ports[layout.nodeCount + index],
            peers: ports.suffix(layout.nodeCount), ["--port", "\(ports[index])"])
    }

    func kill(_ index: Int) { processes.kill(index + 1) }

    func pause(_ index: Int) { processes.pause(index + 1) }

    func resume(_ index: Int) { processes.resume(index + 1) }

    func checkRunning() throws(ToolFailure) { try processes.checkRunning() }
}
