/// The node queries of `converge`: identity, equality with others, and writes not yet replicated.
import A2Base
import A2LoadGenerator
import A2OS
import A2RESP
import A2RESPClient
import A2ToolSupport

struct ConvergeNode: Sendable {
    let target: LoadTarget
    /// The a2 node id or, for another server, its position in the list.
    let id: Int
    /// The name of an a2 node, or else that of the target.
    let name: String
    /// Speaks A2.DIGEST.
    let hasDigest: Bool
    /// The node holds only some partitions.
    let isSpread: Bool

    init(_ target: LoadTarget, number: Int) throws(ToolFailure) {
        self.target = target
        let connection = try ControlConnection(target)
        let info = try connection.call("INFO", "everything")
        id = InfoText(info.text ?? "")["a2_node_id"].flatMap { Int($0) } ?? number + 1
        name = InfoText(info.text ?? "")["a2_name"] ?? target.name
        isSpread = InfoText(info.text ?? "")["a2_spread"] == "1"
        if case .error = try connection.call("A2.DIGEST") { hasDigest = false } else { hasDigest = true }
    }

    /// A single target stands for all members of its cluster. Several are taken as they are.
    static func members(named targets: [LoadTarget]) throws(ToolFailure) -> [LoadTarget] {
        guard targets.count == 1, let first = targets.first, first.grpcPort == nil else { return targets }
        let peers = PeerReading.current(
            among: PeerReading.all(in: try ControlConnection(first).call(PeerReading.command)))
        return try targets
            + peers.filter(\.isPresent).map { peer throws(ToolFailure) in
                guard var endpoint = first.endpoint.sibling(peer.clientAddress) else {
                    throw .refused("the client address of \(peer.name) is not known: name all nodes with --node")
                }
                endpoint.database = first.endpoint.database
                return LoadTarget(endpoint, usesRESP3: first.usesRESP3)
            }
    }
}

/// One thread's connections to every node.
struct ConvergeConnections {
    let all: [ControlConnection]

    init(_ nodes: [ConvergeNode], timeoutMilliseconds: Int = 10_000) throws(ToolFailure) {
        all = try nodes.map { node throws(ToolFailure) in
            try ControlConnection(node.target, timeoutMilliseconds: timeoutMilliseconds)
        }
    }

    /// A node's values of the numbered keys with a prefix; nil for non-numbers.
    static func values(
        _ connection: ControlConnection, prefix: String, count: Int
    ) throws(ToolFailure) -> [Int64?] {
        var values: [Int64?] = []
        values.reserveCapacity(count)
        for start in stride(from: 0, to: count, by: 500) {
            var words = [Array("MGET".utf8)]
            for key in start..<min(start + 500, count) { words.append(Array(keyName(prefix, key).utf8)) }
            let reply = try connection.call(words)
            guard let elements = reply.elements, elements.count == words.count - 1 else {
                throw ToolFailure(1, "\(connection.target.name): MGET: \(reply.text ?? "an unexpected reply")")
            }
            values += elements.map(\.integer)
        }
        return values
    }

    /// Whether all nodes are equal, by digest or, if a node has none, by the values of the keys. In a spread cluster,
    /// only the holders of each partition are compared.
    func areEqual(_ nodes: [ConvergeNode], prefix: String, count: Int) throws(ToolFailure) -> Bool {
        if nodes.allSatisfy(\.hasDigest), nodes.contains(where: \.isSpread) { return try areCopiesEqual() }
        if nodes.allSatisfy(\.hasDigest) {
            var first: String?
            for connection in all {
                let digest = try connection.call("A2.DIGEST").text ?? ""
                if let first, first != digest { return false }
                first = digest
            }
            return true
        }
        var first: [Int64?]?
        for connection in all {
            let values = try Self.values(connection, prefix: prefix, count: count)
            if let first, first != values { return false }
            first = values
        }
        return true
    }

    /// Compares each partition among the nodes that hold it.
    private func areCopiesEqual() throws(ToolFailure) -> Bool {
        var first: [Int: String] = [:]
        for connection in all {
            guard let digests = try connection.call("A2.DIGEST", "PARTITIONS").elements else { return false }
            for case (let partition, let digest?) in digests.map(\.text).enumerated() {
                if (first.updateValue(digest, forKey: partition) ?? digest) != digest { return false }
            }
        }
        return true
    }

    struct Backlog: Sendable {
        var frames: Int64 = 0
        var bytes: Int64 = 0
        var lagMilliseconds: Int64 = 0
    }

    /// The most pending frames, pending bytes and lag that any node reports for a peer. Each is a separate maximum.
    func backlog() throws(ToolFailure) -> Backlog {
        var most = Backlog()
        for peer in try peers() {
            most.frames = max(most.frames, peer.pendingFrames)
            most.bytes = max(most.bytes, peer.pendingBytes)
            most.lagMilliseconds = max(most.lagMilliseconds, peer.lagMilliseconds ?? 0)
        }
        return most
    }

    /// Bytes all nodes have sent each other so far.
    func bytesSent() throws(ToolFailure) -> Int64 { try peers().reduce(0) { $0 + $1.bytesSent } }

    private func peers() throws(ToolFailure) -> [PeerReading] {
        var peers: [PeerReading] = []
        for connection in all { peers += PeerReading.all(in: try connection.call(PeerReading.command)) }
        return peers
    }
}

enum Pause {
    /// Blocks the thread, so an event loop must not call it.
    static func seconds(_ seconds: Double) {
        guard let poller = try? Poller(capacity: 1) else { return }
        _ = poller.wait(timeoutNanoseconds: Int64(seconds * 1e9))
    }
}
