/// The nodes send backups to a store that fails now and then. Every time that `a2 backup list` offers must restore each
/// write that was acknowledged by then, and none that began later.
///
/// The store is copied at some moments, as if all machines had been lost then. The audit restores from these copies.
import A2Admin
import A2Base
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator

final class BackupWorkload: ClientWorkload {
    private enum Kind: Equatable {
        /// A transaction adds its number to a set and a counter under this prefix.
        case number(Service, prefix: String)
        case token, user
    }

    private struct Write {
        let kind: Kind
        let startMilliseconds: Int64
        var acknowledged: Request?
    }

    let cluster: SimulatedCluster
    private var writes: [Write] = []
    private var kinds: [Kind] = [.token, .user]
    private var copies: [SimStore] = []
    /// When the DROP of each short-lived keyspace began, by its prefix.
    private var dropMilliseconds: [String: Int64] = [:]
    private var isOperating = false
    /// The shares of the budget that were lost with a node, by the end of the run.
    private var writtenOffTokens = 0
    private let keyFlag: String
    /// When every node had sent its first backup.

    private static let budget = 1_000_000
    private static let key = Array(String(repeating: "5", count: 64).utf8)
    /// The ordinary difference of clocks, which no restore reports.
    private static let slackMilliseconds: Int64 = 80

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        let layout = cluster.layout
        let services =
            [layout.crdtService] + (layout.hasKeyspace ? [.strong] : []) + (cluster.hasConversions ? [.converted] : [])
        kinds += (services + services).map { .number($0, prefix: $0.prefix) }
        keyFlag = cluster.pick(["", "--key-file /backup.key"])
        cluster.ask(cluster[1], "QUOTASET backed-up \(Self.budget) 0")
        cluster.pass(milliseconds: Int(Guarantees.unsyncedMillisecondsMax))
        cluster[1].machine.disk.setBytes(Self.key, of: "/backup.key")
        cluster.scheduleBackups(
            "--every \(cluster.pick(["9s", "1h"])) --keep \(cluster.pick(["12s", "1h"])) "
                + (keyFlag.isEmpty ? "--unencrypted" : keyFlag))
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = cluster.client(node.id)
        let services = [cluster.layout.crdtService, .strong, .converted]
        let judge = JudgedClient(services, at: node, of: name, on: cluster)
        return [{ self.write(client, judge) }, { self.operate(at: node) }]
    }

    private func write(_ client: SimulatedClient, _ judge: JudgedClient) {
        let kind = cluster.pick(kinds)
        if kind == .user, cluster.random(below: 10) > 0 { return }
        let number = writes.count
        let start = cluster.nowMilliseconds
        writes.append(Write(kind: kind, startMilliseconds: start))
        let lines: [String]
        switch kind {
        case .token: lines = ["QUOTATAKE 1 backed-up"]
        case .user: lines = ["ACL SETUSER user\(number)"]
        case .number(_, let prefix):
            let tag = "\(prefix){saved\(number % 4)}"
            lines = ["MULTI", "SADD \(tag)set \(number)", "INCRBY \(tag)sum \(number)", "EXEC"]
        }
        let reply = client.run(lines.map(\.words))[lines.count - 1]
        guard !([reply] + (reply.elements ?? [])).contains(where: \.isError),
            kind != .token || reply.elements?.first?.integer == 0
        else { return }
        var request = judge.request(lines.map(\.words), since: start)
        // The judge does not know the voters of the short-lived keyspaces, so their writes are judged like those of
        // converted keys.
        if case .number(.strong, let prefix) = kind, prefix != Layout.strongPrefix { request.services = [.converted] }
        writes[number].acknowledged = request
    }

    private func operate(at node: SimulatedNode) {
        guard !isOperating else { return cluster.pass(milliseconds: 500) }
        isOperating = true
        defer { isOperating = false }
        cluster.pass(milliseconds: cluster.random(below: 4000))
        switch cluster.random(below: 5) {
        case 0, 1:
            cluster.store.trouble = (cluster.pick(SimStore.Trouble.allCases), cluster.pick([nil, node.id]))
            cluster.note("the store is \(cluster.store.trouble.map { "\($0)" } ?? "")")
            if cluster.layout.hasKeyspace, cluster.pick([false, true]) { useKeyspace(at: node) }
            cluster.pass(milliseconds: cluster.pick([500, 3000, 7000]))
            cluster.store.trouble = nil
            cluster.pass(milliseconds: cluster.random(below: 4000))
            cluster.store.completeLateUploads()
        case 2: copies.append(cluster.store.copy())
        case 3: cluster.client(node.id).call("A2.RECORDS SET backup-request \(cluster.nowMilliseconds)")
        default: if cluster.layout.hasKeyspace { useKeyspace(at: node) }
        }
    }

    /// Creates a keyspace, lets the clients write to it for up to three seconds, and drops it.
    private func useKeyspace(at node: SimulatedNode) {
        let name = "d\(cluster.nowMilliseconds)"
        let client = cluster.client(node.id)
        if !client.call("A2.KEYSPACE CREATE \(name) PREFIX \(name):").isError {
            kinds.append(.number(.strong, prefix: name + ":"))
            cluster.pass(milliseconds: cluster.pick([300, 3000]))
            kinds.removeLast()
        }
        dropMilliseconds[name + ":"] = cluster.nowMilliseconds
        client.call("A2.KEYSPACE DROP \(name)")
    }

    // MARK: The audit

    func audit() {
        cluster.awaitBackup()
        auditWriteOffs()
        for node in cluster.nodes {
            cluster.expect(!node.hasLogged("of this node is damaged"), "node \(node.id) has a damaged backup")
        }
        let present = cluster.store.copy()
        for store in copies.suffix(1) + [present] {
            let periods = cluster.restorablePeriods(in: store).filter { $0.upperBound < cluster.unixMilliseconds }
            cluster.expect(
                !periods.isEmpty || store !== present,
                "the store offers no time")
            guard let last = periods.last else { continue }
            let drops = dropMilliseconds.values.sorted().map {
                $0 + cluster.unixMilliseconds - cluster.nowMilliseconds - 100
            }
            let period = cluster.pick(periods)
            let edges =
                [period.lowerBound, period.upperBound, last.upperBound]
                + drops.filter { time in periods.contains { $0 ~= time } }
            for time in [cluster.pick(edges), period.lowerBound + Int64(cluster.random(below: period.count))] {
                let target = cluster.addSpareNode(mounting: store)
                target.machine.disk.setBytes(Self.key, of: "/backup.key")
                let report = cluster.restore(
                    "--until \(time) \(keyFlag)", on: target, isIntoRunningNode: cluster.pick([false, true]))
                compare(target, with: report, at: time - (cluster.unixMilliseconds - cluster.nowMilliseconds))
                cluster.discard(target)
            }
        }
    }

    /// Checks that a restore of the latest backup has all the tokens that were written off. A restore to an earlier
    /// time may have only some of them.
    private func auditWriteOffs() {
        let node = cluster.members[0]
        writtenOffTokens = Int(cluster.ask(node, "QUOTAGET backed-up DETAILS")["written-off"]?.integer ?? 0)
        guard writtenOffTokens > 0 else { return }
        cluster.pass(milliseconds: 5000)
        cluster.awaitBackup()
        let target = cluster.addSpareNode(mounting: cluster.store.copy())
        target.machine.disk.setBytes(Self.key, of: "/backup.key")
        cluster.restore(keyFlag, on: target)
        cluster.expect("GET backed-up", at: target.id, gives: cluster.ask(node, "GET backed-up").text ?? "")
        cluster.discard(target)
    }

    private func compare(_ target: SimulatedNode, with report: JSONValue, at time: Int64) {
        let reported = Self.slackMilliseconds + (report["uncertainty-ms"]?.int64 ?? 0)
        let slack = reported + cluster.guarantees.unreportedClockErrorMilliseconds(at: time)
        let lacking = (report["lacks"]?.listItems ?? []).map { Int($0["node-id"]?.int64 ?? 0) }
        /// Whether the restore must contain this write, unless `excuse(forMissing:)` gives a reason.
        func isDue(_ write: Write) -> Bool {
            if case .number(_, let prefix) = write.kind, (dropMilliseconds[prefix] ?? .max) < time + slack {
                return false
            }
            return write.acknowledged.map { $0.time.upperBound < time - reported } ?? false
        }
        func excuse(forMissing write: Write) -> Excuse? {
            guard let request = write.acknowledged else { return nil }
            if request.time.upperBound >= time - slack { return .inexactTime }
            let isStrong = if case .number(.strong, _) = write.kind { true } else { false }
            return (isStrong ? nil : cluster.guarantees.excuse(forLossOf: request))
                ?? cluster.guarantees.excuse(forRestoreWithout: request, at: time, lacking: lacking)
        }
        let name = "the restore of \(time) ms"
        var present = Set(cluster.ask(target, "ACL USERS").leaves.compactMap { Int($0.dropFirst("user".count)) })
        let prefixes = Set(writes.compactMap { if case .number(_, let prefix) = $0.kind { prefix } else { nil } })
        for tag in prefixes.sorted().flatMap({ prefix in (0..<4).map { "\(prefix){saved\($0)}" } }) {
            let replies = cluster.ask(target, [["SMEMBERS", tag + "set"], ["GET", tag + "sum"]])
            let numbers = replies[0].leaves.compactMap { Int($0) }
            let sum = Int(replies[1].text ?? "") ?? 0
            cluster.expect(sum == numbers.reduce(0, +), "\(name) has \(sum) in \(tag), with the numbers \(numbers)")
            present.formUnion(numbers)
        }
        for (number, write) in writes.enumerated() where write.kind != .token {
            if !present.contains(number), isDue(write) {
                cluster.require(excuse(forMissing: write), for: "\(name) lacks \(number): \(write)")
            } else if present.contains(number), write.startMilliseconds >= time + reported {
                cluster.require(
                    write.startMilliseconds < time + slack ? .inexactTime : nil,
                    for: "\(name) has the later \(number): \(write)")
            }
        }
        let tokens = writes.filter { $0.kind == .token }
        let taken = Self.budget - (Int(cluster.ask(target, "QUOTAGET backed-up").leaves.last ?? "") ?? 0)
        let requested = tokens.count { $0.startMilliseconds < time + slack }
        let possible = tokens.count { isDue($0) && excuse(forMissing: $0) == nil }...(requested + writtenOffTokens)
        cluster.expect(possible ~= taken, "\(name) has given out \(taken) tokens, not \(possible)")
    }
}

extension SimulatedCluster {
    @discardableResult
    func backup(_ line: String, on node: SimulatedNode) -> (isSuccess: Bool, output: String) {
        run(.backup, line, on: node, main: BackupMain.run)
    }

    func scheduleBackups(_ flags: String = "--unencrypted") {
        let (isSuccess, output) = backup(
            "schedule \(SimStore.path) \(flags) --node \(self[1].machine.host):6379", on: self[1])
        expect(isSuccess, "the schedule fails: \(output)")
        expect(backup("list " + SimStore.path, on: self[1]).isSuccess, "the first backup restores nothing")
    }

    /// Parses the JSON document in a tool's output, skipping its warnings; null if there is none.
    private func document(in output: String) -> JSONValue {
        let lines = output.split(separator: "\n").filter { !$0.hasPrefix("a2") && !$0.hasPrefix("warning") }
        return (try? JSONReader.read(lines.joined())) ?? .null
    }

    func restorablePeriods(in store: SimStore) -> [ClosedRange<Int64>] {
        let node = addSpareNode(mounting: store)
        let output = backup("list \(SimStore.path) --json", on: node).output
        expect(!output.contains("two machines"), "the backups fork: \(output)")
        return (document(in: output)["restorable"]?.listItems ?? [])
            .map {
                ($0["from-ms"]?.int64 ?? 0)...($0["until-ms"]?.int64 ?? 0)
            }
    }

    /// Waits until the present moment can be restored.
    func awaitBackup() {
        let now = unixMilliseconds
        let node = addSpareNode(mounting: store)
        wait {
            pass(milliseconds: 1000)
            let output = backup("list \(SimStore.path) --json", on: node).output
            let isOffered = document(in: output)["restorable"]?.listItems.contains {
                ($0["until-ms"]?.int64 ?? 0) > now
            }
            return isOffered == true ? nil : "the backups do not reach the present: \(output)"
        }
    }

    /// Adds a node that is no member and has no peers, with `store` mounted, as a target for restores. It is not
    /// started.
    func addSpareNode(mounting store: SimStore) -> SimulatedNode {
        let node = addNode(inRegion: 0)
        node.isMember = false
        node.hasSeeds = false
        node.options = ["maxmemory=1gb"]
        node.machine.store = store
        node.machine.environment["TMPDIR"] = "/tmp"
        return node
    }

    func discard(_ node: SimulatedNode) {
        node.process?.kill()
        replaceDisk(of: node)
    }

    /// Starts the node with the data of a backup, and returns the report of the restore.
    @discardableResult
    func restore(_ flags: String, on node: SimulatedNode, isIntoRunningNode: Bool = true) -> JSONValue {
        if isIntoRunningNode {
            start(node)
            awaitReady([node])
        }
        let destination = isIntoRunningNode ? "--into \(node.machine.host):6379" : "-o /tmp/restored.a2s"
        let line = "restore \(SimStore.path) \(flags) \(destination) --json"
        var (isSuccess, output) = backup(line, on: node)
        if !isSuccess, output.contains("has never known") {
            require(guarantees.excuseForUnknownSigner, for: output)
            (isSuccess, output) = backup(line + " --force", on: node)
        }
        expect(isSuccess, "restore \(flags) fails: \(output)")
        if !isIntoRunningNode {
            let line = "restore /tmp/restored.a2s --as-new-writes --data-dir /data --node-id \(node.id)"
            let (isSuccess, output) = run(.snapshot, line, on: node, main: SnapshotMain.run)
            expect(isSuccess, "the restored snapshot is refused: \(output)")
            start(node)
            awaitReady([node])
        }
        return document(in: output)
    }
}
