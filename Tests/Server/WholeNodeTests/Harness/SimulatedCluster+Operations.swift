/// What an operator does while clients work and nodes fail. An operation may fail beside a fault, but must not do harm.
import A2Admin
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator

extension SimulatedCluster {
    /// Fails the run unless a fault explains why an operation that began at `start` has failed.
    private func excuse(_ output: String, since start: Int64) {
        expect(
            lostCount > 0 || layout.evictionPolicy != nil || hasConversions && output.contains("is being converted")
                || guarantees.allowsFailure(of: .converted, at: 0, during: start...nowMilliseconds),
            "an operation fails without a fault: \(output)")
    }

    /// Fills a database that no workload uses, and empties it.
    func flush(at node: SimulatedNode) {
        let client = client(node.id)
        client.setup = [["SELECT", "7"]]
        for round in 0..<(layout.hasSmallLimits && layout.evictionPolicy == nil ? 40 : 1) {
            client.run([["MSET"] + (0..<500).flatMap { ["flushed:\(round).\($0)", "v"] }])
        }
        pass(milliseconds: pick([0, 1000]))
        client.call(pick(["FLUSHDB", "FLUSHDB ASYNC"]))
    }

    /// Deletes keys by mistake, and restores them from the node's own directory.
    func undoDeletion(at node: SimulatedNode) {
        guard layout.evictionPolicy?.hasPrefix("allkeys") != true else { return }
        let start = nowMilliseconds
        let prefix = "undone:\(start):"
        let keys = (0..<8).map { prefix + "\($0)" }
        let client = client(node.id)
        guard !client.run(keys.map { ["HSET", $0, "name", $0] }).contains(where: \.isError) else { return }
        // After a crash, stamps lead the clock by up to a lease.
        pass(milliseconds: 4000)
        let moment = node.machine.unixMilliseconds
        pass(milliseconds: 20)
        guard !client.run([["DEL"] + keys, "WAITAOF 1 0 0".words]).contains(where: \.isError) else { return }
        // With spread data, the tool fetches the history of the other nodes.
        let selection = "\(moment) --key \(prefix)* --overwrite"
        let address = "\(node.machine.host):6379"
        let (isSuccess, output) =
            layout.copies == nil
            ? run(.snapshot, "restore /data --until \(selection) --into \(address)", on: node, main: SnapshotMain.run)
            : run(.undo, "\(selection) --node \(address) --yes", on: node, main: SnapshotMain.undo)
        guard isSuccess else { return excuse(output, since: start) }
        let names = client.run(keys.map { ["HGET", $0, "name"] })
        if names.map(\.text) != keys { excuse("undo has restored \(names.map(\.leaves))", since: start) }
    }

    func changeSetting(at node: SimulatedNode) {
        let start = nowMilliseconds
        let setting = pick([
            "snapshot-keep 1", "scrub-interval 2", "snapshot-compression no", "notify-keyspace-events KEA", "hz 50",
        ])
        let line = "config set \(setting) --node \(node.machine.host):6379"
        let (isSuccess, output) = run(.cluster, line, on: node, main: ClusterMain.run)
        if !isSuccess { excuse(output, since: start) }
    }

    /// The former secret stays valid for a day, so a later rotation is refused, and new machines can join.
    func rotateSecret(at node: SimulatedNode) {
        guard layout.hasSecret else { return }
        let start = nowMilliseconds
        let line = "rotate peer-secret --node \(node.machine.host):6379"
        let (isSuccess, output) = run(.cluster, line, on: node, main: ClusterMain.run)
        if !isSuccess, !output.contains("the overlap of the last rotation") { excuse(output, since: start) }
    }
}
