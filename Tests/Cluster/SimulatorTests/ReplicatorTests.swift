/// One node's replication against a peer that says what it wants: what must not be believed, and who must not write.
import A2Base
import A2CRDT
import A2Commands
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
    /// The table was given to be kept.
    var hasKeptMembers = false
    /// The node has marked its directory as no longer a copy.
    var isAtHome = false
    /// Whether the node is loading, as recorded on the disk.
    var loading: [Bool] = []
    /// The names it gave to be kept.
    var names: [(replica: Replica, isUnsure: Bool)] = []
    private var links = 0
    /// For each channel of a link, the bytes of the incomplete message.
    private var pieces: [Int: [LinkChannel: [UInt8]]] = [:]
    let peer: PeerIdentity

    /// With `recovered`, the node has a log, and writes from before it had a peer to ask.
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
            cluster: "c", replica: Replica(node: 2, generation: 0), incarnation: 22, name: "two", region: "",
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
    var replicator: Replicator<PlainLending> { stack.replicator }
    var stack: PeerStack<PlainLending> { node.stack }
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
                case .keepReplica(let replica, _, let isUnsure): names.append((replica, isUnsure))
                case .keepHome: isAtHome = true
                case .syncLog, .noteMetersBooked, .direct, .writeFormatLevel: break
                case .keepCluster(let cluster): loading.append(cluster.isLoading)
                case .noteResumePoints, .readLog, .endLogRead: break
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

    /// The peer dials: its frames come over this link.
    func linkFrom(_ identity: PeerIdentity? = nil, horizon: Stamp = .zero) throws -> Int {
        let link = accept()
        let hello = Hello(
            lowestProtocol: Handshake.lowestProtocol, highestProtocol: Handshake.highestProtocol,
            identity: identity ?? peer, nonce: 1,
            claims: HandshakeClaims(clusterID: Self.clusterID, horizon: horizon))
        say(.hello(hello), link)
        say(.consent, link)
        return link
    }

    /// We dial, and the peer answers.
    func linkTo(horizon: Stamp = .zero) throws -> Int {
        _ = try heard(dialled()) { $0 }
        say(challenge(horizon: horizon), links)
        say(.welcome(resume: nil), links)
        return links
    }

    /// The peer says who it is.
    func challenge(horizon: Stamp = .zero) -> LinkMessage {
        .challenge(
            Challenge(
                protocolVersion: Handshake.highestProtocol, identity: peer,
                claims: HandshakeClaims(clusterID: Self.clusterID, horizon: horizon)))
    }

    /// The link of a dial that a peer accepts.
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

    /// The other end refuses, before it has said who it is or after that.
    func refuseDial(_ code: RefusalCode, isProved: Bool) throws {
        let link = try dialled()
        if isProved { say(challenge(), link) }
        say(.refuse(Refusal(code, "no")), link)
        turn()
    }

    /// Both links, nothing missing, both count each other: the node takes writes.
    func becomeWritable() throws -> (from: Int, to: Int) {
        let from = try linkFrom()
        let to = try linkTo()
        reportNothing(from)
        var heartbeat = Heartbeat(unixMilliseconds: now)
        heartbeat.counted = [node.replica, peer.replica]
        say(.heartbeat(heartbeat), from)
        turn()
        // Once more, because it is asked once more.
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
