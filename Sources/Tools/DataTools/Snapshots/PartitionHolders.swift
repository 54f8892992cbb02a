/// Reads each partition of a spread cluster from its home, or from another holder if that fails.
import A2Base
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

final class PartitionHolders {
    private let first: Connection
    private let clusterID: String?
    private var placement: PlacementReading
    private var connections: [Int: Connection] = [:]
    /// Nodes that could not be reached are not tried again for every partition.
    private var failures: [Int: String] = [:]

    init(_ first: Connection, clusterID: String?) throws(ToolFailure) {
        self.first = first
        self.clusterID = clusterID
        placement = try first.placement()
        connections[placement.node] = first
    }

    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        var reasons: [String] = []
        if let state = read(partition, &reasons) { return state }
        // The partition may have moved since the placement was read.
        placement = try first.placement()
        failures = [:]
        reasons = []
        if let state = read(partition, &reasons) { return state }
        throw .unreachable(
            "no copy of partition \(partition) can be read, so the result would be incomplete: "
                + (reasons.isEmpty ? "no known node holds it" : reasons.joined(separator: "; ")))
    }

    private func read(_ partition: Int, _ reasons: inout [String]) -> [UInt8]? {
        for holder in placement.holders(of: partition) {
            do { return try connection(to: holder).export("\(partition)") } catch {
                reasons.append("\(holder.name): \(error)")
                if holder.id != placement.node { connections[holder.id] = nil }
            }
        }
        return nil
    }

    private func connection(to member: PlacementReading.Member) throws -> Connection {
        if let known = connections[member.id] { return known }
        if let failure = failures[member.id] { throw ToolFailure.unreachable(failure) }
        do {
            guard let endpoint = first.endpoint.sibling(member.clientAddress) else {
                throw ToolFailure.unreachable("its client address is unknown")
            }
            let connection = try NodeAccess.connect(endpoint, tool: "snapshot")
            let info = try connection.info("a2")
            guard info.integer("a2_node_id") == Int64(member.id), info["a2_cluster_id"] == clusterID else {
                throw ToolFailure.unreachable("another server answers at \(endpoint)")
            }
            connections[member.id] = connection
            return connection
        } catch {
            failures[member.id] = "\(error)"
            throw error
        }
    }
}

extension Connection {
    public func placement() throws(ToolFailure) -> PlacementReading {
        guard let placement = PlacementReading(try toolReply(["A2.PLACEMENT"])) else {
            throw .refused("\(endpoint) sent an unexpected reply to A2.PLACEMENT")
        }
        return placement
    }

    func export(_ words: String...) throws(ToolFailure) -> [UInt8] {
        guard case .bulk(let bytes) = try toolReply(["A2.EXPORT"] + words) else {
            throw .refused("\(endpoint) sent an unexpected reply to A2.EXPORT")
        }
        return bytes
    }

    func toolReply(_ words: [String]) throws(ToolFailure) -> ReplyValue {
        do { return try ask(words.map { Array($0.utf8) }, timeoutMilliseconds: 600_000) } catch let failure
            as ToolFailure
        {
            throw failure
        } catch let failure as ClientError {
            throw ToolFailure(failure.exitStatus, failure.description)
        } catch { preconditionFailure("\(error)") }
    }
}
