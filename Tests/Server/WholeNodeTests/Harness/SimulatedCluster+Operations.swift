/// What an operator does while clients work and nodes fail.
///
/// An operation may fail beside a fault, and is then repeated in the quiet end of the run. One that reports success must
/// have had its effect.
import A2Admin
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator

extension SimulatedCluster {
    /// `operation` returns its error, or nil if it succeeds.
    private func attempt(at node: SimulatedNode, _ operation: @escaping (SimulatedNode) -> String?) {
        let start = nowMilliseconds
        guard let error = operation(node) else { return }
        let time = start...nowMilliseconds
        var excuse = guarantees.excuse(forFailedOperationDuring: time)
        if error.contains("OOM") { excuse = excuse ?? guarantees.excuse(forOutOfMemoryDuring: start...start) }
        require(excuse, for: "an operation fails without a fault: \(error)")
        finalSteps.append { [self] in
            if lostNodes.isEmpty { awaitInQuietEnd { operation(node.isMember ? node : members[0]) } }
        }
    }

    private func operatorClient(at node: SimulatedNode) -> JudgedClient {
        JudgedClient([layout.crdtService], at: node, of: "operator", on: self)
    }

    private func runTool(
        _ subcommand: Subcommand, _ line: String, on node: SimulatedNode, main: @escaping (ParsedArguments) -> Int32
    ) -> String? {
        let (isSuccess, output) = run(subcommand, line, on: node, main: main)
        return isSuccess ? nil : output
    }

    func takeSnapshot(at node: SimulatedNode) {
        attempt(at: node) { [self] node in
            let error = client(node.id).call("BGSAVE").errorText
            return error?.contains("in progress") == true ? nil : error
        }
    }

    func changeOwner(to node: SimulatedNode) {
        guard layout.hasKeyspace else { return }
        attempt(at: node) { [self] node in
            let start = nowMilliseconds
            let error = client(node.id).call("A2.KEYSPACE OWNER s \(node.id)").errorText
            if let error {
                // The node is known to be a voter only while no votes move, because the placement lists every member
                // meanwhile. The refusal of any other node is no failure.
                let isVoter =
                    guarantees.placements.last.map { $0.voters.count == $0.voterCount && $0.voters.contains(node.id) }
                    ?? false
                return !isVoter && error.contains("voter") ? nil : error
            }
            wait(milliseconds: 5000) {
                let isOwner = client(node.id).call("A2.KEYSPACE INFO s")["owner"]?.integer == Int64(node.id)
                let isDisturbed = guarantees.excuse(forFailedOperationDuring: start...nowMilliseconds) != nil
                return isOwner || isDisturbed ? nil : "node \(node.id) is not the owner that it was made"
            }
            return nil
        }
    }

    func raiseFormatLevel(at node: SimulatedNode) {
        attempt(at: node) { [self] node in
            if let error = client(node.id).call("A2.UPGRADE 5").errorText { return error }
            finalSteps.append { [self] in
                awaitInQuietEnd {
                    members.first { figure("a2_format_level", at: $0.id) != 5 }.map {
                        "node \($0.id) has the old level"
                    }
                }
            }
            return nil
        }
    }

    /// Fills a database that no workload uses, and empties it.
    func flush(at node: SimulatedNode) {
        attempt(at: node) { [self] node in
            let client = operatorClient(at: node)
            client.connection.setup = [["SELECT", "7"]]
            let start = nowMilliseconds
            let roundCount = layout.hasSmallLimits && layout.evictionPolicy == nil ? 40 : 1
            let rounds = (0..<roundCount).map { round in (0..<500).map { "f:\(start):\(round).\($0)" } }
            let isFilled = rounds.allSatisfy { client.run([["MSET"] + $0.flatMap { [$0, "v"] }]).replies != nil }
            if roundCount > 1 { guarantees.bursts.append((node.id, start...nowMilliseconds)) }
            pass(milliseconds: pick([0, 1000]))
            if let error = client.connection.call(pick(["FLUSHDB", "FLUSHDB ASYNC"])).errorText { return error }
            let check = [["EXISTS"] + rounds[roundCount - 1]]
            guard isFilled, let count = client.run(check).replies?[0].integer, count > 0 else { return nil }
            client.requireExcuse(forStaleAnswerTo: client.request(check, since: start), "FLUSHDB leaves \(count) keys")
            return nil
        }
    }

    /// Deletes keys by mistake, and restores them from the node's own directory.
    func undoDeletion(at node: SimulatedNode) {
        guard layout.evictionPolicy?.hasPrefix("allkeys") != true else { return }
        attempt(at: node) { [self] node in
            let start = nowMilliseconds
            let prefix = "undone:\(start):"
            let keys = (0..<8).map { prefix + "\($0)" }
            let client = operatorClient(at: node)
            guard client.run(keys.map { ["HSET", $0, "name", $0] }).replies != nil else {
                return "OOM or no keys to undo"
            }
            // After a crash or beside a fast clock, stamps lead the clock by seconds.
            let isExact = guarantees.disturbances.isEmpty && guarantees.clockErrors.isEmpty
            pass(milliseconds: isExact ? pick([50, 4000]) : 4000)
            let time = nowMilliseconds
            let moment = node.machine.unixMilliseconds
            pass(milliseconds: 20)
            if let error = client.connection.run([["DEL"] + keys, "WAITAOF 1 0 0".words]).compactMap(\.errorText).first
            {
                return error
            }
            // With spread data, the tool fetches the history of the other nodes.
            let selection = "\(moment) --key \(prefix)* --overwrite" + (layout.evictionPolicy == nil ? "" : " --force")
            let address = "\(node.machine.host):6379"
            let error =
                layout.copies == nil
                ? runTool(
                    .snapshot, "restore /data --until \(selection) --into \(address)", on: node, main: SnapshotMain.run)
                : runTool(.undo, "\(selection) --node \(address) --yes", on: node, main: SnapshotMain.undo)
            if let error { return error }
            let reads = keys.map { ["HGET", $0, "name"] }
            let writes = client.request(reads, since: start)
            finalChecks.append { [self] in
                let names = ask(members[0], reads)
                guard names.map(\.text) != keys else { return }
                let isMisdated = guarantees.unreportedClockErrorMilliseconds(at: time) > 0
                require(
                    isMisdated ? .inexactTime : guarantees.excuse(forLossOf: writes),
                    for: "undo has restored \(names.map(\.leaves))")
            }
            return nil
        }
    }

    func changeSetting(at node: SimulatedNode) {
        let setting = pick([
            "snapshot-keep 1", "scrub-interval 2", "snapshot-compression no", "notify-keyspace-events KEA", "hz 50",
        ])
        attempt(at: node) { [self] node in
            runTool(.cluster, "config set \(setting) --node \(node.machine.host):6379", on: node, main: ClusterMain.run)
        }
    }

    /// Rotates the peer secret, if the layout has one. The former secret stays valid for a day, so new machines can
    /// still join with it, and the refusal of a second rotation is no failure.
    func rotateSecret(at node: SimulatedNode) {
        guard layout.hasSecret else { return }
        attempt(at: node) { [self] node in
            let line = "rotate peer-secret --node \(node.machine.host):6379"
            let error = runTool(.cluster, line, on: node, main: ClusterMain.run)
            return error?.contains("the overlap of the last rotation") == true ? nil : error
        }
    }
}
