/// Commands that inspect and control peers, and A2.DEBUG, which injects faults into this node.
///
/// A2.PEERS shows the replicator's latest report. The commands that control peers send a request to the peer thread.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire
import A2RESP
import Synchronization

private let steeringFlags: CommandFlags = [.admin, .noScript, .noMulti, .loading, .stale]

let peerCommands: [Command] = [
    Command(
        name: "A2.ADMIT", arity: 2, impact: .administers, flags: steeringFlags, arguments: "name",
        summary: "Lets a node with a retired name join the cluster again. a2 cluster add does this.",
        since: "0.10.0", group: "a2", conflict: "the members learn of it as they are reached", handler: admit),
    Command(
        name: "A2.EXPEL", arity: -2, impact: .endangers("ends a node's membership for good"), flags: steeringFlags,
        arguments: "node-id [FORCE] [DEAD]",
        summary:
            "Permanently removes a node from the cluster. Do not expel a node that will return. FORCE does not wait for the other members; DEAD declares the node stopped, which releases its quota shares at once.",
        since: "0.9.0", group: "a2",
        conflict: "expelling a node twice is harmless; its writes that reached no other member are lost",
        handler: expel),
    Command(
        name: "A2.INIT", arity: 1, impact: .administers, flags: steeringFlags.union(.servesJoin),
        summary:
            "Founds a new, empty cluster on a node that waits for its peers, unless one of them answers as a member.",
        since: "0.9.0", group: "a2", conflict: "on two nodes that cannot reach each other it founds two clusters",
        handler: initialize),
    Command(
        name: "A2.LEAVE", arity: 1, impact: .endangers("ends this node's membership for good"), flags: steeringFlags,
        summary:
            "Permanently removes this node from the cluster, after the other members have received its writes. In a spread cluster it first serves on until they have taken its partitions; a new weight cancels that, but a restart does not.",
        since: "0.9.0",
        group: "a2", conflict: "the other nodes keep this node's earlier writes", handler: leave),
    Command(
        name: "A2.LINK", arity: -3, impact: .endangers("cuts or delays links, for tests", unless: ["up"]),
        flags: steeringFlags.union(.protected),
        arguments: "node-id <UP | DOWN | BLOCK | DELAY milliseconds>",
        summary:
            "Disturbs the links with a peer, for tests. DOWN cuts the direct path, so that they are tunnelled through a third member; BLOCK forbids that too; DELAY holds incoming messages back; UP ends all three.",
        since: "0.9.0", group: "a2", conflict: "affects only this node's end of the links", handler: link),
    Command(
        name: "A2.PEERS", arity: 1, flags: [.admin, .loading, .stale, .fast, .informative, .relayable, .servesJoin],
        summary: "Shows each peer's identity, membership, link state, replication lag and unacknowledged writes.",
        since: "0.9.0", group: "a2", complexity: "O(N) for N peers.",
        conflict: "shows the cluster as this node sees it", tips: "nondeterministic_output", handler: peers),
    Command(
        name: "A2.RETIRE", arity: 2, impact: .administers, flags: steeringFlags, arguments: "node-id",
        summary:
            "Retires a member's name: once it has left or was expelled, no node with that name can join until A2.ADMIT. a2 cluster remove does this.",
        since: "0.10.0", group: "a2", conflict: "the members learn of it as they are reached", handler: retire),
    Command(
        name: "A2.SYNC", arity: -1, impact: .administers, flags: steeringFlags, arguments: "[node-id]",
        summary: "Starts anti-entropy with one peer or with all: compares checksums and repairs the keys that differ.",
        since: "0.9.0", group: "a2",
        complexity:
            "O(1) for the reply. The comparison runs in the background, in O(N) for N keys and elements in the partitions that changed since the last one.",
        conflict: "if a key differs, the later write wins, or else the value that a majority of the holders has",
        handler: sync),
    Command(
        name: "A2.DEBUG", arity: -2, flags: .protected,
        summary: "Groups the subcommands that inject faults, for tests.",
        since: "0.9.0", group: "a2", complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "CLOCK", arity: 3, impact: .endangers("injects a fault, for tests"),
                flags: steeringFlags.union(.protected), arguments: "milliseconds",
                summary: "Shifts the time of day that this process sees, by up to an hour. 0 ends the shift.",
                since: "0.9.0", group: "a2", conflict: "affects only this node, until it restarts", handler: shiftClock),
            Command(
                name: "CORRUPT", arity: 3, impact: .endangers("injects a fault, for tests"),
                flags: [.admin, .noScript, .protected], reach: .crdtKeys, spread: .copy,
                keys: [.one("RW UPDATE", at: 2)], arguments: "key",
                summary: "Alters a value on this node without replicating the change, to test anti-entropy.",
                since: "0.9.0", group: "a2",
                conflict: "affects only this node, until anti-entropy makes the nodes equal again",
                handler: corrupt),
            Command(
                name: "DISK", arity: 3, impact: .endangers("injects a fault, for tests"),
                flags: steeringFlags.union(.protected), arguments: "<FULL | FREE>",
                summary: "Makes the data directory behave as on a full disk, where no file can grow, or ends that.",
                since: "0.9.0", group: "a2", conflict: "affects only this node, until it restarts",
                handler: simulateDisk),
            Command(
                name: "HANG", arity: 3, impact: .endangers("injects a fault, for tests"),
                flags: steeringFlags.union(.protected), arguments: "milliseconds",
                summary: "Makes the syncs of the data directory hang for that long, up to an hour.",
                since: "0.11.0", group: "a2", conflict: "affects only this node, until it restarts", handler: hangDisk),
            Command(
                name: "PEERPORT", arity: 3, impact: .endangers("injects a fault, for tests"),
                flags: steeringFlags.union(.protected), arguments: "<CLOSED | OPEN>",
                summary: "Makes the peer port refuse new connections, as a firewall would, or ends that.",
                since: "0.11.0", group: "a2", conflict: "affects only this node, until it restarts",
                handler: closePeerPort),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "0.9.0", group: "a2",
                handler: debugHelp),
        ]),
]

extension CommandError {
    fileprivate static let noPeers = CommandError.fixed("ERR this node has no peers")
    fileprivate static let noSuchPeer = CommandError.fixed("ERR no such peer")
}

extension Invocation {
    /// The id of the node that the argument at `index` names, by id or by name. A number is not checked.
    func nodeNumber(_ index: Int) throws(CommandError) -> Int64 {
        if let number = try? arguments.integer(index) { return number }
        let name = arguments[index].string
        if name == node.name { return Int64(node.id) }
        let named = node.cluster.withLock { $0.peers.filter { $0.name == name } }
        guard let peer = named.first(where: \.isPresent) ?? named.first else { throw .noSuchPeer }
        return Int64(peer.node)
    }

    /// The id of the peer that the argument at `index` names. Throws unless that peer is a current member.
    func peer(_ index: Int) throws(CommandError) -> UInt8 {
        let number = try nodeNumber(index)
        guard let node = UInt8(exactly: number), hasPeer({ $0.node == node }) else { throw .noSuchPeer }
        return node
    }

    fileprivate func hasPeer(_ matches: (ClusterReport.Peer) -> Bool) -> Bool {
        node.cluster.withLock { report in report.peers.contains { $0.isPresent && matches($0) } }
    }
}

// MARK: A2.PEERS

@Sendable
private func peers(_ call: inout Invocation) throws(CommandError) {
    let report = call.node.clusterReport
    call.reply.array(report.peers.count)
    for peer in report.peers {
        call.reply.peer(
            peer, pendingBytes: call.node.cluster.pendingBytes(of: peer, backlogEnd: call.node.backlog.end),
            isEncrypted: call.session.isEncrypted)
    }
}

extension ClusterReport.Peer {
    /// This peer's address for clients: its TLS port if `isEncrypted` and that is known, otherwise its usual client
    /// address.
    func clientAddress(isEncrypted: Bool) -> String {
        guard isEncrypted, let entrance,
            let address = try? PeerAddress(host: entrance.host, port: Int(entrance.tlsPort))
        else { return clientAddress }
        return address.description
    }
}

extension ReplyWriter {
    fileprivate mutating func peer(_ peer: ClusterReport.Peer, pendingBytes: UInt64, isEncrypted: Bool) {
        map(22)
        field("id", Int64(peer.node))
        field("replica", Int64(peer.replica.rawValue))
        field("name", peer.name)
        field("region", peer.region)
        field("address", peer.address)
        field("client-address", peer.clientAddress(isEncrypted: isEncrypted))
        field("membership", peer.membership)
        field("health", peer.health)
        field("outgoing", peer.outgoing.rawValue)
        field("incoming", peer.incoming.rawValue)
        field("reason", peer.reason)
        field("lag-ms", peer.lagMilliseconds)
        field("rtt-ms", peer.roundTripMilliseconds)
        field("silent-ms", peer.silentMilliseconds)
        field("pending-frames", Int64(clamping: peer.pendingFrames))
        field("pending-bytes", Int64(clamping: pendingBytes))
        field("frames-sent", Int64(clamping: peer.framesSent))
        field("frames-received", Int64(clamping: peer.framesReceived))
        field("bytes-sent", Int64(clamping: peer.bytesSent))
        field("bytes-received", Int64(clamping: peer.bytesReceived))
        field("keys-repaired", Int64(clamping: peer.keysRepaired))
        field("partitions-missing", Int64(peer.partitionsMissing))
    }
}

// MARK: Requests

extension Invocation {
    /// Sends the request to the peer thread. The client gets its reply at once, or with `PeerRequest.repliesWhenDone`
    /// when the request is done.
    fileprivate mutating func ask(_ request: PeerRequest) { effect = .host(.peers(request)) }
}

@Sendable
private func sync(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 2 else { throw .syntax }
    if call.arguments.count == 2 { return call.ask(.sync(node: try call.peer(1))) }
    guard call.hasPeer({ _ in true }) else { throw .noPeers }
    call.ask(.sync(node: nil))
}

@Sendable
private func expel(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    let options = 2..<call.arguments.count
    let isForced = options.contains { arguments.isWord($0, "force") }
    let isDead = options.contains { arguments.isWord($0, "dead") }
    guard options.count == (isForced ? 1 : 0) + (isDead ? 1 : 0) else { throw .syntax }
    let number = try call.nodeNumber(1)
    if number == Int64(call.node.id) {
        throw .fixed("ERR a node cannot expel itself: A2.LEAVE ends its own membership")
    }
    // An expelled node keeps its quota shares until it has a `retirement` in the roster. Until then DEAD accepts that
    // node too, although it is no longer a peer.
    let holder =
        isDead ? call.node.quotas.roster.members.first { $0.owner.node == number && $0.retirement == nil } : nil
    if holder?.isReachable == true { throw .fixed("ERR this node has links with that one: it is not dead") }
    let node = if let holder { holder.owner.node } else { try call.peer(1) }
    let holdings = call.node.cluster.holdings
    if holdings.isSpread, !isForced, call.node.memberNodes.contains(node),
        case let count = holdings.view.partitionsHeldOnly(by: node).count, count > 0
    {
        throw .built(
            "ERR node \(node) may have the only copy of \(count) partitions: start it and run A2.LEAVE there, or add "
                + "FORCE to give up their keys")
    }
    call.ask(.expel(node: node, isForced: isForced, isDead: isDead))
}

@Sendable
private func retire(_ call: inout Invocation) throws(CommandError) {
    call.ask(.retire(node: try call.nodeNumber(1) == call.node.id ? call.node.id : call.peer(1)))
}

@Sendable
private func admit(_ call: inout Invocation) throws(CommandError) {
    let name = call.arguments[1].string
    guard call.node.cluster.withLock({ $0.retiredNames.contains(name) }) else {
        throw .fixed("ERR no such retired name")
    }
    call.ask(.admit(name: name))
}

@Sendable
private func initialize(_ call: inout Invocation) throws(CommandError) {
    let report = call.node.cluster.withLock { $0 }
    if report.isMember, !call.node.isLoading { throw .fixed("ERR this node is a member of a cluster already") }
    if report.reachesMember { throw .built("ERR a cluster exists, and this node is joining it: \(report.obstacle)") }
    // Refuse a remote client whose login is unverified, because it would administer the new cluster. That cluster may
    // still yield to an existing one, which may have revoked the client's login.
    if call.session.isOnProbation, !call.session.isLocal {
        throw .fixed(
            "NOPERM this node cannot verify logins yet: run 'a2 cluster init' on its own machine, at localhost")
    }
    call.ask(.initialize)
}

@Sendable
private func leave(_ call: inout Invocation) throws(CommandError) {
    guard call.hasPeer({ _ in true }) else { throw .noPeers }
    let region = call.node.settings.text(.region)
    if call.node.cluster.holdings.isSpread, call.hasPeer({ $0.region == region }),
        !call.hasPeer({ $0.region == region && $0.placement.weight > 0 })
    {
        throw .fixed("ERR no other node of this region can take the partitions: give one of them a weight above 0")
    }
    if call.node.cluster.holdings.isSpread, call.node.cluster.source.report.order?.node == call.node.id {
        throw .fixed("ERR This node follows a Redis server for the cluster: finish a2 migrate, or run REPLICAOF NO ONE")
    }
    if call.node.runsSwitch {
        throw .fixed("TRYAGAIN This node runs a switch of a2 migrate: wait until that has ended")
    }
    call.ask(.leave)
}

/// An hour: longer than any test, and far from overflowing.
private let delayMillisecondsMax: Int64 = 3_600_000

@Sendable
private func link(_ call: inout Invocation) throws(CommandError) {
    let policy: LinkPolicy
    if call.arguments.isWord(2, "up"), call.arguments.count == 3 {
        policy = .up
    } else if call.arguments.isWord(2, "down"), call.arguments.count == 3 {
        policy = .down
    } else if call.arguments.isWord(2, "block"), call.arguments.count == 3 {
        policy = .block
    } else if call.arguments.isWord(2, "delay"), call.arguments.count == 4 {
        let milliseconds = try call.arguments.integer(3)
        guard 0...delayMillisecondsMax ~= milliseconds else {
            throw .fixed("ERR delay must be between 0 and 3600000 milliseconds")
        }
        policy = .delay(milliseconds: Int(milliseconds))
    } else {
        throw .syntax
    }
    // UP also accepts a former member: a link that was taken down stays down after an expulsion, and would keep the
    // node from joining again.
    let number = try call.nodeNumber(1)
    let isKnown = call.node.cluster.withLock { $0.peers.contains { $0.node == number } }
    call.ask(.link(node: policy == .up && isKnown ? UInt8(number) : try call.peer(1), policy))
}

// MARK: A2.DEBUG

@Sendable
private func corrupt(_ call: inout Invocation) throws(CommandError) {
    guard call.key(2).corrupt() else { throw .noSuchKey }
    call.reply.ok()
}

@Sendable
private func shiftClock(_ call: inout Invocation) throws(CommandError) {
    let milliseconds = try call.arguments.integer(2)
    guard -delayMillisecondsMax...delayMillisecondsMax ~= milliseconds else {
        throw .fixed("ERR the shift must be between -3600000 and 3600000 milliseconds")
    }
    call.node.process.shiftWallClock(Int32(milliseconds))
    call.reply.ok()
}

@Sendable
private func simulateDisk(_ call: inout Invocation) throws(CommandError) {
    let isFull = call.arguments.isWord(2, "full")
    guard isFull || call.arguments.isWord(2, "free") else { throw .syntax }
    call.node.process.simulateDisk(isFull)
    call.reply.ok()
}

@Sendable
private func hangDisk(_ call: inout Invocation) throws(CommandError) {
    let milliseconds = try call.arguments.integer(2)
    guard 0...delayMillisecondsMax ~= milliseconds else {
        throw .fixed("ERR the time must be between 0 and 3600000 milliseconds")
    }
    call.node.process.hangDisk(milliseconds)
    call.reply.ok()
}

@Sendable
private func closePeerPort(_ call: inout Invocation) throws(CommandError) {
    let isClosed = call.arguments.isWord(2, "closed")
    guard isClosed || call.arguments.isWord(2, "open") else { throw .syntax }
    call.node.cluster.refusesPeers.store(isClosed, ordering: .relaxed)
    call.reply.ok()
}

@Sendable
private func debugHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "CLOCK milliseconds",
        "    Shifts the time of day that this process sees. 0 ends the shift.",
        "CORRUPT key",
        "    Alters the key's value on this node without replicating the change.",
        "    The next round of anti-entropy finds the difference; A2.SYNC starts one.",
        "DISK <FULL | FREE>",
        "    Makes the data directory behave as on a full disk, or ends that.",
        "HANG milliseconds",
        "    Makes the syncs of the data directory hang for that long.",
        "PEERPORT <CLOSED | OPEN>",
        "    Makes the peer port refuse new connections, or ends that.",
    ])
}
