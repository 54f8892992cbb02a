/// One node's replication against a scripted peer that may send anything: which messages the node must not believe, and
/// when it must not accept writes.
import A2Base
import A2CRDT
import A2Commands
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP
import Testing

@testable import A2Execution
@testable import A2Replication
@testable import A2Simulator

/// A member of a cluster with one seed, and a scripted peer at that seed's address.
final class Desk {
    static let clusterID = ClusterID(rawValue: 0xC1)

    let node: ClusterNode
    var now: Int64 = 1_750_000_000_000
    var monotonic: Int64 = 1000
    var lines: [String] = []
    var dials: [Int] = []
    /// The node has asked for its member table to be saved.
    var hasKeptMembers = false
    /// The node has marked its directory as no longer a copy.
    var isAtHome = false
    /// Each value of the flag "loading" that the node has asked to save on its disk, in order.
    var loading: [Bool] = []
    /// The replica ids that the node has asked to save as its own, in order.
    var names: [(replica: Replica, isUnsure: Bool)] = []
    private var links = 0
    /// For each channel of a link, the bytes of the incomplete message.
    private var pieces: [Int: [LinkChannel: [UInt8]]] = [:]
    let peer: PeerIdentity

    /// With `recovered`, the node starts from a log. It runs `commands` as writes from before it had a peer to ask.
    init(
        recovered: RecoveredState? = nil, writing commands: [String] = [], seeds: [PeerAddress]? = nil,
        gate: WriteGate? = nil
    ) throws {
        var random = SeededRandom(seed: 7)
        let seed = try PeerAddress("peer:1")
        let settings = ReplicationSettings(
            nodeNumber: 1, name: "one", region: "", cluster: "c", incarnation: 11,
            advertise: try PeerAddress("one:1"), seeds: seeds ?? [seed])
        peer = PeerIdentity(
            cluster: "c", replica: Replica(node: 2), incarnation: 22, name: "two", region: "",
            address: seed)
        var past = recovered ?? RecoveredState()
        past.cluster.id = Self.clusterID
        if recovered != nil {
            let core = SimNode(
                replica: settings.replica, counted: [settings.replica], seed: 7, backlogBytes: 1 << 16, keepsLog: true)
            core.setClock(now)
            for command in commands { _ = core.run(command.split(separator: " ").map { Array($0.utf8) }) }
            node = ClusterNode(settings: settings, life: 1, core: core, recovered: past, random: &random)
        } else {
            node = ClusterNode(settings: settings, life: 1, backlogBytes: 1 << 16, recovered: past, random: &random)
        }
        if let gate { node.core.node[gate: .starting] = gate }
        node.stack.start(moment)
        turn()
    }

    var moment: Moment { Moment(unixMilliseconds: now, monotonicMilliseconds: monotonic) }
    var replicator: Replicator { stack.replicator }
    var stack: PeerStack { node.stack }
    var network: PeerNetwork { node.network }

    func pass(_ milliseconds: Int64) {
        now += milliseconds
        monotonic += milliseconds
        turn()
    }

    func turn() {
        _ = stack.turn(moment)
        while true {
            let actions = network.takeActions()
            if actions.isEmpty { return }
            for action in actions {
                switch action {
                case .dial(let target, _): dials.append(target)
                case .keepMembers: hasKeptMembers = true
                case .keepReplica(let own, let isUnsure): names.append((own.replica, isUnsure))
                case .keepHome: isAtHome = true
                case .syncLog, .noteMetersBooked, .exitForRestart, .direct, .writeFormatLevel: break
                case .keepCluster(let cluster): loading.append(cluster.isLoading)
                case .noteResumePoints, .readLog, .endLogRead, .noteMemberAway, .keepRuns, .noteRuns, .enterTunnel,
                    .serveTunnel:
                    break
                case .log(_, let text): lines.append(text)
                case .close(let link): network.closed(link: link, reason: "", moment)
                }
            }
        }
    }

    func say(_ message: LinkMessage, _ link: Int) {
        var bytes = ByteBuffer()
        bytes.append(message)
        network.receive(link: link, &bytes, moment)
    }

    /// Answers the node's latest question with an empty version report.
    func reportNothing(_ link: Int) {
        var report = VersionsReport(applied: [], partitions: [])
        report.holdingNumber = network.link(link)?.receiving.question.sentNumber ?? 0
        say(.versions(report), link)
    }

    /// The messages that the node has sent on a link since the last call.
    func heard<Found>(_ link: Int, _ look: (LinkMessage) -> Found?) throws -> [Found] {
        guard let output = network.output(link: link) else { return [] }
        var found: [Found] = []
        while let (message, count, _) = try LinkMessage.decode(
            output.pointee.view, bytesMax: MessageEnvelope.bytesMax)
        {
            if case .piece(let channel, let bytes) = message {
                found += try heard(bytes, of: channel, link, look)
            } else if let wanted = look(message) {
                found.append(wanted)
            }
            output.pointee.consume(count)
        }
        return found
    }

    private func heard<Found>(
        _ bytes: ByteView, of channel: LinkChannel, _ link: Int, _ look: (LinkMessage) -> Found?
    ) throws -> [Found] {
        var buffer = ByteBuffer()
        var found: [Found] = []
        buffer.append(pieces[link]?[channel] ?? [])
        buffer.append(bytes)
        while let (message, count, _) = try LinkMessage.decode(buffer.view, bytesMax: MessageEnvelope.bytesMax) {
            if let wanted = look(message) { found.append(wanted) }
            buffer.consume(count)
        }
        pieces[link, default: [:]][channel] = buffer.array
        return found
    }

    func takeDial() throws -> Int {
        let target = dials.popLast()
        return try #require(target)
    }

    func accept() -> Int {
        links += 1
        network.accepted(link: links, from: "", moment)
        return links
    }

    /// Lets the peer dial the node, and returns that link, on which the peer's frames arrive.
    func linkFrom(_ identity: PeerIdentity? = nil, horizon: Stamp = .zero) throws -> Int {
        let link = accept()
        let hello = Hello(
            lowestProtocol: Handshake.lowestProtocol, highestProtocol: Handshake.highestProtocol,
            identity: identity ?? peer, nonce: 1,
            profile: HandshakeProfile(clusterID: Self.clusterID, horizon: horizon))
        say(.hello(hello), link)
        say(.consent, link)
        return link
    }

    /// Completes the node's dial with the peer's handshake, and returns that link, on which the node's frames leave.
    func linkTo(horizon: Stamp = .zero) throws -> Int {
        _ = try heard(dialled()) { $0 }
        say(challenge(horizon: horizon), links)
        say(.welcome(resume: nil), links)
        return links
    }

    /// The handshake message in which the peer identifies itself.
    func challenge(horizon: Stamp = .zero) -> LinkMessage {
        .challenge(
            Challenge(
                protocolVersion: Handshake.highestProtocol, identity: peer,
                profile: HandshakeProfile(clusterID: Self.clusterID, horizon: horizon)))
    }

    /// Completes the node's dial as if the peer had accepted the connection, and returns the link.
    func dialled() throws -> Int {
        links += 1
        network.dialled(target: try takeDial(), link: links, moment)
        return links
    }

    /// The stamp of a cut that lags by this many milliseconds.
    func now(minus milliseconds: Int64) -> Stamp {
        let sinceEpoch = UInt64(now - milliseconds - Stamp.epochMilliseconds)
        return Stamp(tick: sinceEpoch << Stamp.counterBits, replica: node.replica).asCut
    }

    /// Lets the peer refuse the node's dial: after it has identified itself if `isProved`, otherwise before.
    func refuseDial(_ code: RefusalCode, isProved: Bool) throws {
        let link = try dialled()
        if isProved { say(challenge(), link) }
        say(.refuse(Refusal(code, "no")), link)
        turn()
    }

    /// Opens both links, reports that no write is missing, and counts both nodes as members, so that the node accepts
    /// writes.
    func becomeWritable() throws -> (from: Int, to: Int) {
        let from = try linkFrom()
        let to = try linkTo()
        reportNothing(from)
        var heartbeat = Heartbeat(unixMilliseconds: now)
        heartbeat.counted = [node.replica, peer.replica]
        say(.heartbeat(heartbeat), from)
        turn()
        // The node asks for the peer's versions a second time.
        reportNothing(from)
        turn()
        return (from, to)
    }

    func fences(_ link: Int) throws -> [UInt64] {
        try heard(link) { message in
            if case .heartbeat(let heartbeat) = message { heartbeat.fenceTick } else { nil }
        }
    }
}

@Suite struct ReplicatorTests {
    @Test("A peer of release 0.10 loses both links and is told to upgrade", arguments: ["0.10.0", "0.11.0"])
    func unsupportedRelease(_ version: String) throws {
        let desk = try Desk()
        let links = try desk.becomeWritable()
        var health = NodeHealth(name: "two")
        health.settings["version"] = version
        health.encoded.withView { desk.say(.health($0), links.from) }
        let refusals = try desk.heard(links.from) { message in
            if case .refuse(let refusal) = message { refusal.text } else { nil }
        }
        desk.turn()
        let isRefused = version == "0.10.0"
        #expect(refusals.contains { $0.contains("upgrade to 0.11 first") } == isRefused)
        #expect(desk.lines.contains { $0.contains("upgrade to 0.11 first") } == isRefused)
        #expect(desk.network.links.count == (isRefused ? 0 : 2))
    }

    @Test("A node that is refused because its node id is taken does not write under it, however long it waits")
    func takenName() throws {
        let desk = try Desk()
        for _ in 0..<20 {
            if !desk.dials.isEmpty { try desk.refuseDial(.duplicateNode, isProved: true) }
            desk.pass(700)
        }
        #expect(desk.node.core.node.writeGate != nil)
        // The peer that refused the node is gone, so its node id is no longer contested.
        desk.pass(6000)
        desk.network.dialFailed(target: try desk.takeDial(), reason: "gone", desk.moment)
        desk.pass(6000)
        #expect(desk.node.core.node.writeGate == nil)
    }

    @Test(
        "A message of an unauthenticated peer is a reason to dial again, and nothing more",
        arguments: [RefusalCode.oneself, .duplicateNode, .expelled, .otherHistory])
    func refusedByStranger(_ code: RefusalCode) throws {
        let desk = try Desk()
        for _ in 0..<20 {
            if !desk.dials.isEmpty { try desk.refuseDial(code, isProved: false) }
            desk.pass(700)
        }
        #expect(desk.node.core.node.writeGate == nil)
        desk.pass(6000)
        _ = try desk.linkTo()
        desk.turn()
        #expect(desk.lines.contains { $0.hasPrefix("linked to") }, "\(desk.lines)")
    }

    @Test("A node that dials itself knows it by its own hello: it waits for no answer there, and looks again later")
    func oneself() throws {
        let desk = try Desk()
        for _ in 0..<2 {
            let dialled = try desk.dialled()
            let accepted = desk.accept()
            for hello in try desk.heard(dialled, { $0 }) { desk.say(hello, accepted) }
            for refusal in try desk.heard(accepted, { $0 }) { desk.say(refusal, dialled) }
            for _ in 0..<3 { desk.turn() }
            #expect(desk.node.core.node.writeGate == nil)
            desk.pass(6000)
        }
        #expect(!desk.dials.isEmpty)
    }

    @Test(
        "A node whose clock has leapt raises no fence to that time, and is where it was when the clock is right again")
    func leap() throws {
        let desk = try Desk()
        let (_, to) = try desk.becomeWritable()
        #expect(desk.node.core.node.writeGate == nil)
        desk.pass(600)
        let before = try desk.fences(to).max() ?? 0
        #expect(before > 0)
        let hour: Int64 = 3_600_000
        desk.now += hour
        for _ in 0..<3 { desk.pass(600) }
        #expect(desk.node.core.node.writeGate != nil)
        let limit = before + (60_000 << Stamp.counterBits)
        #expect(try desk.fences(to).allSatisfy { $0 < limit })
        #expect(desk.node.core.partition(0).pointee.momentMilliseconds < desk.now - hour / 2)
        desk.now -= hour
        for _ in 0..<3 { desk.pass(600) }
        #expect(desk.node.core.node.writeGate == nil)
        #expect(try (desk.fences(to).max() ?? 0) > before)
    }

    @Test("Refusals of unauthenticated peers are logged at intervals, not one by one")
    func strangers() throws {
        let desk = try Desk()
        for _ in 0..<500 {
            let link = desk.accept()
            desk.say(.versionsRequest, link)
            desk.turn()
        }
        #expect(desk.lines.count { $0.contains("refused") } == 1)
        desk.pass(11_000)
        desk.say(.versionsRequest, desk.accept())
        desk.turn()
        #expect(desk.lines.last { $0.contains("refused") }?.contains("499 similar") == true)
    }

    @Test("A peer that links with this node is dialled at once, whatever the backoff")
    func dialsBack() throws {
        let desk = try Desk()
        for _ in 0..<12 {
            if let target = desk.dials.popLast() {
                desk.network.dialFailed(target: target, reason: "away", desk.moment)
            }
            desk.pass(5001)
        }
        if let target = desk.dials.popLast() {
            desk.network.dialFailed(target: target, reason: "away", desk.moment)
        }
        desk.turn()
        #expect(desk.dials.isEmpty)
        _ = try desk.linkFrom()
        desk.turn()
        #expect(desk.dials.count == 1)
    }

    @Test("A link that breaks as soon as it is up is dialled less and less often")
    func backsOff() throws {
        let desk = try Desk()
        var dials = 0
        let end = desk.monotonic + 60_000
        while desk.monotonic < end {
            if !desk.dials.isEmpty {
                dials += 1
                let link = try desk.linkTo()
                desk.say(.jumped(position: 1), link)
            }
            desk.pass(20)
        }
        #expect(2...60 ~= dials, "\(dials) dials")
    }

    @Test("A message that no correct peer sends ends the link", arguments: 0..<3)
    func refusesLies(_ number: Int) throws {
        let desk = try Desk()
        let (from, to) = try desk.becomeWritable()
        switch number {
        case 0: desk.say(.state(request: 99, partition: 0, isLast: false, body: ByteView("x")), from)
        case 1:
            // A frame of another origin.
            let stamp = Stamp(tick: 1 << 30, replica: Replica(node: 3))
            var header = ByteBuffer()
            FrameCodec.encodeHeader(
                partition: 0, stamp: stamp, prev: .zero, cut: .zero, dependencies: [], hasAllDependencies: true,
                isGrouped: false, records: ByteView(""), into: &header)
            desk.say(.frames(position: 100, frames: header.view), from)
        default:
            for request in 0..<100 {
                var body = ByteBuffer()
                desk.node.core.partition(0).pointee.stateRequest().encode(to: &body)
                desk.say(.stateRequest(request: UInt64(request), partition: 0, body: body.view), to)
            }
        }
        desk.turn()
        #expect(desk.lines.contains { $0.contains("closing the link") }, "\(desk.lines)")
    }

    @Test("Held frames of a process that has lost its memory are dropped when the next one of its name comes")
    func heldOfFormer() throws {
        let desk = try Desk()
        let (from, to) = try desk.becomeWritable()
        var frame = ByteBuffer()
        FrameCodec.encodeHeader(
            partition: 0, stamp: Stamp(tick: 9 << 40, replica: desk.peer.replica),
            prev: Stamp(tick: 8 << 40, replica: desk.peer.replica), cut: .zero, dependencies: [],
            hasAllDependencies: true, isGrouped: false, records: ByteView(""), into: &frame)
        desk.say(.frames(position: 100, frames: frame.view), from)
        desk.pass(200)
        #expect(desk.node.report.framesHeldBytes > 0)
        for link in [from, to] { desk.network.closed(link: link, reason: "it crashed", desk.moment) }
        desk.pass(3000)
        var next = desk.peer
        next.incarnation += 1
        let link = try desk.linkFrom(next)
        desk.reportNothing(link)
        desk.pass(200)
        #expect(desk.node.report.framesHeldBytes == 0)
    }

    @Test("Held frames of a life that ended in a crash are dropped when its next one begins its stream anew")
    func heldOfCrashed() throws {
        let desk = try Desk()
        let (from, _) = try desk.becomeWritable()
        var frame = ByteBuffer()
        FrameCodec.encodeHeader(
            partition: 0, stamp: Self.stamp(9 << 40), prev: Self.stamp(8 << 40), cut: .zero, dependencies: [],
            hasAllDependencies: true, isGrouped: false, records: ByteView(""), into: &frame)
        desk.say(.frames(position: 100, frames: frame.view), from)
        desk.pass(200)
        #expect(desk.node.report.framesHeldBytes > 0)
        desk.network.closed(link: from, reason: "it crashed", desk.moment)
        desk.pass(3000)
        // The peer links again with the same directory, and so the same incarnation. The frames that it had not synced
        // are lost.
        let link = try desk.linkFrom()
        desk.say(.jumped(position: 50), link)
        desk.reportNothing(link)
        desk.pass(200)
        #expect(desk.node.report.framesHeldBytes == 0)
    }

    @Test("A new node does not link with a cluster whose clock is an hour ahead, and keeps its own")
    func clusterAhead() throws {
        let desk = try Desk()
        let lead: Int64 = 3_600_000
        let ahead = Stamp(
            tick: UInt64(desk.now + lead - Stamp.epochMilliseconds) << Stamp.counterBits, replica: desk.peer.replica)
        _ = try desk.linkFrom(horizon: ahead)
        _ = try desk.linkTo(horizon: ahead)
        desk.turn()
        #expect(desk.lines.contains { $0.contains("3600 seconds ahead of this node's") }, "\(desk.lines)")
        #expect(desk.node.core.partition(0).pointee.momentMilliseconds <= desk.now)
        desk.pass(3000)
        let near = Stamp(
            tick: UInt64(desk.now + 30_000 - Stamp.epochMilliseconds) << Stamp.counterBits, replica: desk.peer.replica)
        _ = try desk.linkFrom(horizon: near)
        desk.turn()
        #expect(desk.lines.contains { $0.hasPrefix("linked from") })
    }

    @Test("A joiner writes later than every fence of the member that has let it in")
    func writesAboveFences() throws {
        let desk = try Desk(recovered: RecoveredState(cluster: KeptCluster(isLoading: true)))
        let fence = AppliedFence(desk.peer.replica, tick: desk.now(minus: -30_000).tick)
        desk.say(.versions(VersionsReport(applied: [fence], partitions: [])), try desk.linkFrom())
        #expect(desk.node.core.partition(0).pointee.momentMilliseconds >= desk.now + 30_000)
    }

    @Test("A node whose name a peer knows from a former run takes no writes and is not ready")
    func usedName() throws {
        let desk = try Desk()
        desk.pass(6000)
        try #require(desk.node.takesWrites)
        try desk.refuseDial(.nameUsed, isProved: true)
        for command in [["A2.READY"], ["SET", "k", "v"]] {
            #expect(desk.node.core.run(command.map { Array($0.utf8) }) == .error(Array("READONLY no".utf8)))
        }
    }

    @Test("A cut beyond all fences of ours is of before we were counted, and we write later than it")
    func countedLate() throws {
        let desk = try Desk()
        let from = try desk.linkFrom()
        desk.reportNothing(from)
        var heartbeat = Heartbeat(unixMilliseconds: desk.now)
        heartbeat.counted = [desk.peer.replica]
        heartbeat.cut =
            Stamp(
                tick: UInt64(desk.now + 5000 - Stamp.epochMilliseconds) << Stamp.counterBits, replica: desk.peer.replica
            ).asCut
        heartbeat.fenceTick = heartbeat.cut.tick + 1000 << Stamp.counterBits
        desk.say(.heartbeat(heartbeat), from)
        desk.turn()
        #expect(desk.node.core.partition(200).pointee.momentMilliseconds >= desk.now + 6000)
    }

    @Test("A node that its only peer calls expelled rejects writes; a non-member's claim is ignored")
    func shutOut() throws {
        let refusal = Refusal(.expelled, "node 1 was expelled from the cluster")
        func isShut(_ desk: Desk) -> Bool { desk.node.core.node.writeGate?.text.contains("was expelled") == true }
        let running = try Desk()
        let (from, _) = try running.becomeWritable()
        running.say(.refuse(refusal), from)
        running.turn()
        #expect(isShut(running))

        let stranger = try Desk()
        stranger.network.dialled(target: try stranger.takeDial(), link: 70, stranger.moment)
        stranger.say(.refuse(refusal), 70)
        stranger.turn()
        #expect(!isShut(stranger))

        let dialling = try Desk()
        dialling.network.dialled(target: try dialling.takeDial(), link: 70, dialling.moment)
        dialling.say(dialling.challenge(), 70)
        dialling.say(.refuse(refusal), 70)
        dialling.turn()
        #expect(isShut(dialling))
        dialling.pass(20_000)
        #expect(isShut(dialling) && !dialling.node.replica.isPooled)
    }

    @Test("A node reports to its clients that a peer refuses its writes for a conflict of names")
    func forkedName() throws {
        let desk = try Desk()
        let (_, to) = try desk.becomeWritable()
        #expect(desk.node.core.node.writeGate == nil)
        desk.say(.refuse(Refusal(.otherHistory, "two nodes write as replica 1")), to)
        desk.turn()
        #expect(desk.node.core.node.writeGate?.text.hasPrefix("READONLY two nodes write as replica 1") == true)
    }

    private static func stamp(_ tick: UInt64, _ node: UInt8 = 2) -> Stamp {
        Stamp(tick: tick, replica: Replica(node: node))
    }
}
