/// The nodes of `a2 bench chaos`, and their membership. Use it from the main thread.
import A2Base
import A2LoadGenerator
import A2OS
import A2RESP
import A2RESPClient
import A2ToolSupport

/// The ports of a node, which a later node may use again. Each region has one slot more than it has nodes at the start.
struct ChaosSlot: Sendable {
    let index: Int
    let region: Int
    let peerPort: UInt16
    /// The default user.
    let administrator: Endpoint

    static let user = "application"

    var application: Endpoint {
        var endpoint = administrator
        endpoint.user = Self.user
        return endpoint
    }
}

final class ChaosCluster {
    struct Member: Equatable {
        let id: Int
        let slot: Int

        var hasTier: Bool { id % 2 == 1 }
    }

    enum Change {
        case joining(Member)
        /// `rejoinCount` is how often the member had rejoined the cluster before it was asked to leave.
        case leaving(Member, rejoinCount: Int)
    }

    let layout: LocalCluster.Layout
    let slots: [ChaosSlot]
    let processes: NodeProcesses
    /// The current members, including a node that is joining or leaving.
    private(set) var members: [Member] = [] {
        didSet { board.occupiedSlots.withLock { [members] in if $0 != nil { $0 = Set(members.map(\.slot)) } } }
    }
    /// The join or leave in progress, if any. There is at most one, and it continues during later faults.
    private(set) var change: Change?
    /// The last node id that each slot had.
    private(set) var nodeIDs: [Int]
    private var hasLostMember = false
    private let board: ChaosBoard
    private let copies: Int
    private let patienceMilliseconds: Int64
    private let interruption: StopSignals?
    private var sessions: [Int: ChaosSession] = [:]

    /// Multiplies the timeout for a join or a leave. The placement plan changes ten seconds after the membership, and
    /// the partitions move only after that.
    private static let changePatienceFactor: Int64 = 3
    private static let replaceAfterSeconds = "5"
    static let tierNodeMemory = "256mb"
    /// A silent node is passed over after three seconds, and a command that was sent to it may wait for five more.
    private static let unavailableMillisecondsMax: Int64 = 15_000

    init(layout: LocalCluster.Layout, options: BenchOptions, board: ChaosBoard, interruption: StopSignals?)
        throws(ToolFailure)
    {
        self.layout = layout
        self.board = board
        self.interruption = interruption
        copies = options.chaos.copies
        patienceMilliseconds = Int64(options.drainSeconds * 1000)
        let processes = try NodeProcesses(
            tool: "bench", program: options.chaos.program, keptPath: options.chaos.keptPath)
        let password = try Self.createSecrets(processes)
        let regionSlots = layout.nodesPerRegion + 1
        let ports = try NodeProcesses.freePorts(2 * layout.regions * regionSlots)
        slots = (0..<layout.regions * regionSlots).map { index in
            var endpoint = Endpoint(port: ports[2 * index], password: password)
            endpoint.scheme = .encrypted
            endpoint.security = ClientSecurity.Settings(authorityFile: processes.path + "/ca.crt")
            return ChaosSlot(
                index: index, region: index / regionSlots, peerPort: ports[2 * index + 1], administrator: endpoint)
        }
        self.processes = processes
        nodeIDs = slots.map { _ in 0 }
        for slot in slots where slot.index % regionSlots < layout.nodesPerRegion { admit(slot) }
        for member in members { try start(member) }
    }

    /// Creates the cluster's certificates, password and peer secret, and returns the password.
    private static func createSecrets(_ processes: NodeProcesses) throws(ToolFailure) -> String {
        try processes.runTool(["certificates", "authority", "--dir", processes.path])
        try processes.runTool(["certificates", "server", "--dir", processes.path, "localhost", "127.0.0.1"])
        let secrets = (0..<2).map { _ in Entropy.bytes(24).map { String($0, radix: 16) }.joined() }
        do {
            try Files.create(processes.path + "/password", Array(secrets[0].utf8), permissions: 0o600)
            try Files.create(processes.path + "/peer-secret", Array(secrets[1].utf8), permissions: 0o600)
        } catch { throw .refused(error.description) }
        return secrets[0]
    }

    @discardableResult
    private func admit(_ slot: ChaosSlot) -> Member {
        let member = Member(id: (nodeIDs.max() ?? 0) + 1, slot: slot.index)
        nodeIDs[slot.index] = member.id
        members.append(member)
        return member
    }

    /// Starts the member's process. Small segments and frequent snapshots let a short run fill a disk, and restart from
    /// a snapshot.
    func start(_ member: Member) throws(ToolFailure) {
        let slot = slots[member.slot]
        let path = processes.path
        let options: KeyValuePairs = [
            "bind": "127.0.0.1", "port": "0", "tls-port": "\(slot.administrator.port)",
            "tls-cert-file": path + "/localhost.crt", "tls-key-file": path + "/localhost.key",
            "password-file": path + "/password", "peer-secret-file": path + "/peer-secret", "copies": "\(copies)",
            "fsync": "always", "window-bytes": "4mb", "log-segment-bytes": "1mb", "snapshot-after-bytes": "1mb",
            "snapshot-keep-hours": "0", "maxclients": "256",
            "replace-after": hasLostMember ? Self.replaceAfterSeconds : "0",
        ]
        let tier: KeyValuePairs = [
            "tier-dir": "\(path)/tier-\(member.id)", "tier-size": "256mb", "maxmemory": Self.tierNodeMemory,
        ]
        sessions[member.id] = nil
        try processes.start(
            member.id, region: "region-\(slot.region + 1)", peerPort: slot.peerPort,
            peers: members.map { slots[$0.slot].peerPort },
            (Array(options) + (member.hasTier ? Array(tier) : [])).map { "--\($0)=\($1)" })
    }

    func members(inRegion region: Int) -> [Member] { members.filter { slots[$0.slot].region == region } }

    /// The members, except a node that is joining or leaving.
    var steadyMembers: [Member] {
        switch change {
        case .joining(let member), .leaving(let member, _): members.filter { $0 != member }
        case nil: members
        }
    }

    // MARK: Asking

    func session(_ member: Member) -> ChaosSession {
        let session = sessions[member.id] ?? ChaosSession(slots[member.slot].administrator)
        sessions[member.id] = session
        return session
    }

    /// Repeats the commands until they succeed.
    @discardableResult
    func ask(_ member: Member, _ commands: [[String]]) throws(ToolFailure) -> [ReplyValue] {
        var replies: [ReplyValue] = []
        try wait { () throws(ToolFailure) in
            let outcome = session(member).run(commands)
            if case .replied(let values) = outcome { replies = values }
            return outcome.problem.map {
                "node \(member.id) fails \(commands[0].prefix(2).joined(separator: " ")): \($0)"
            }
        }
        return replies
    }

    func ask(node id: Int, _ commands: [[String]]) throws(ToolFailure) -> [ReplyValue] {
        guard let member = members.first(where: { $0.id == id }) else { preconditionFailure("node \(id) is no member") }
        return try ask(member, commands)
    }

    func readInfo(of member: Member) throws(ToolFailure) -> InfoText {
        InfoText(try ask(member, [["INFO", "everything"]])[0].text ?? "")
    }

    /// Polls until `obstacle` returns nil.
    func wait(patienceFactor: Int64 = 1, _ obstacle: () throws(ToolFailure) -> String?) throws(ToolFailure) {
        let end = SystemClock.monotonicTime + patienceMilliseconds * patienceFactor
        while let text = try obstacle() {
            guard SystemClock.monotonicTime < end else {
                throw ToolFailure(1, "no recovery within --drain-timeout: \(text)")
            }
            try pause(milliseconds: 200)
        }
    }

    /// Fails if a node crashes, or a signal arrives.
    func pause(milliseconds: Int) throws(ToolFailure) {
        let end = SystemClock.monotonicTime + Int64(milliseconds)
        repeat {
            if let signal = interruption?.next(), signal != 0 {
                throw ToolFailure(128 + signal, "interrupted")
            }
            try processes.checkRunning()
            MachineFacts.pause(milliseconds: 50)
        } while SystemClock.monotonicTime < end
    }

    func waitUntilReady() throws(ToolFailure) {
        for member in steadyMembers { try ask(member, [["A2.READY"]]) }
    }

    /// Waits until every node follows the placement plan that includes all founders, and has finished its moves.
    func waitUntilPlaced() throws(ToolFailure) {
        for member in members {
            try wait(patienceFactor: Self.changePatienceFactor) { () throws(ToolFailure) in
                let info = try readInfo(of: member)
                let isPlaced =
                    info.integer("a2_peers_up") == Int64(members.count - 1) && info["a2_plan_pending"] == "0"
                    && info["a2_moves"] == "0"
                return isPlaced ? nil : "node \(member.id) does not hold its planned partitions"
            }
        }
    }

    /// Reports a violation if the member has counted diverged keys or forks. Anti-entropy repairs the data, so only the
    /// counters show them. Call before a kill, which resets the counters.
    func checkCounters(of member: Member) throws(ToolFailure) {
        let info = try readInfo(of: member)
        for name in ["a2_keys_diverged", "a2_forks"] where (info.integer(name) ?? 0) > 0 {
            board.noteViolation("divergence: node \(member.id) reports \(name):\(info[name] ?? "")")
        }
    }

    /// Whether the others can serve every key without the member.
    func isRedundant(_ member: Member) -> Bool {
        copies > 1 && steadyMembers.count > 2
            && steadyMembers.count { slots[$0.slot].region == slots[member.slot].region } > 1
    }

    /// Reports a violation unless each steady member except `failed` soon accepts writes to many partitions, with each
    /// consistency that its region can keep.
    func checkAvailability(without failed: Member? = nil) throws(ToolFailure) {
        let end = SystemClock.monotonicTime + Self.unavailableMillisecondsMax
        let writes = (0..<32).map { ["SET", "availability:\($0)", "1"] }
        for member in steadyMembers where member != failed {
            let liveCopies = min(copies, members(inRegion: slots[member.slot].region).count)
            let hasQuorum =
                change == nil && (failed == nil ? !hasLostMember || liveCopies > 2 : !hasLostMember && liveCopies > 2)
            for level in ["LOCAL", "REACHABLE"] + (hasQuorum ? ["QUORUM"] : []) {
                let session = ChaosSession(slots[member.slot].administrator, setup: [["A2.CONSISTENCY", level]])
                while let problem = session.run(writes).problem {
                    guard SystemClock.monotonicTime < end else {
                        let time = failed.map { "while node \($0.id) is away" } ?? "after the faults of a round"
                        return board.noteViolation(
                            "unavailable: node \(member.id) fails \(level) writes \(time): \(problem)")
                    }
                    try pause(milliseconds: 200)
                }
            }
        }
    }

    // MARK: Membership

    /// Stops a member for good, and checks that the others remain available. It gets an orderly shutdown, because
    /// writes that only a lost disk has could not be accounted for.
    func lose(_ member: Member) throws(ToolFailure) {
        try checkCounters(of: member)
        members.removeAll { $0 == member }
        _ = session(member).run("SHUTDOWN")
        processes.awaitExit(member.id)
        hasLostMember = true
        for other in members { try ask(other, [["CONFIG", "SET", "replace-after", Self.replaceAfterSeconds]]) }
        try checkAvailability()
        for other in members where members(inRegion: slots[other.slot].region).count >= copies {
            try wait { () throws(ToolFailure) in
                try readInfo(of: other)["a2_partitions_short"] == "0"
                    ? nil : "node \(other.id) sees partitions without a substitute"
            }
        }
    }

    var vacantSlots: [ChaosSlot] {
        nodeIDs.contains(255) ? [] : slots.filter { slot in !members.contains { $0.slot == slot.index } }
    }

    /// The members that may leave: a region may shrink to one node less than it had at the start, but never to none.
    var dispensableMembers: [Member] {
        members.filter { members(inRegion: slots[$0.slot].region).count >= max(layout.nodesPerRegion, 2) }
    }

    func join(_ slot: ChaosSlot) throws(ToolFailure) -> Member {
        precondition(change == nil, "two changes of membership at once")
        let member = admit(slot)
        change = .joining(member)
        try start(member)
        return member
    }

    func leave(_ member: Member) throws(ToolFailure) {
        precondition(change == nil, "two changes of membership at once")
        change = .leaving(member, rejoinCount: rejoinCount(of: member))
        try ask(member, [["A2.LEAVE"]])
    }

    /// Counts the rejoins in the node's log. Its replica id does not show them, because it can get its former id again.
    private func rejoinCount(of member: Member) -> Int {
        processes.logLines(of: "\(member.id)").count { $0.contains("it had left the cluster and rejoins") }
    }

    func finishChange() throws(ToolFailure) {
        try wait(patienceFactor: Self.changePatienceFactor) { () throws(ToolFailure) in try advanceChange() }
    }

    /// Returns what the join or leave still waits for; nil if none is in progress any more. Stops a node that has left.
    @discardableResult
    func advanceChange() throws(ToolFailure) -> String? {
        switch change {
        case nil: return nil
        case .joining(let member):
            if let problem = session(member).run("A2.READY").problem { return "node \(member.id) joins: \(problem)" }
        case .leaving(let member, let formerCount):
            // A node that was killed just after it had left rejoins when it is restarted.
            let info = try readInfo(of: member)
            if info["loading"] == "1" { return "node \(member.id) leaves, but is loading" }
            if rejoinCount(of: member) != formerCount {
                change = nil
                try leave(member)
                return "node \(member.id) leaves, but has rejoined"
            }
            for other in steadyMembers {
                if let role = try role(of: member, at: other) {
                    return "node \(member.id) leaves, but is still \(role)"
                }
            }
            try checkCounters(of: member)
            members.removeAll { $0 == member }
            processes.kill(member.id)
        }
        change = nil
        return nil
    }

    private func role(of member: Member, at other: Member) throws(ToolFailure) -> String? {
        let replies = try ask(other, [[PeerReading.command], ["A2.KEYSPACE", "LIST"]])
        let id = Int64(member.id)
        if PeerReading.all(in: replies[0]).contains(where: { $0.id == id && $0.isPresent }) { return "a member" }
        let voters = (replies[1].elements ?? []).flatMap { $0["voters"]?.elements ?? [] }
        return voters.contains { $0["node"]?.integer == id } ? "a voter" : nil
    }
}
