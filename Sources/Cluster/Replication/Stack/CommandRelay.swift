/// A2.RELAY between nodes: sends a client's inspection commands to a peer, and runs those that peers send.
///
/// The asking node has checked the user's permissions. Nothing is forwarded a second time or resent: a request fails
/// when its link closes. Scans run in slices, one request after the other in turn, so that a digest delays neither
/// replication nor another console.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP

/// Requests that a node awaits or serves at a time. With the limits of `RelayRequest` this bounds the memory.
private let requestsMax = 64
/// Commands or slices of a scan in one turn: about 3 ms.
private let stepsPerTurn = 32

/// A peer's request, and how far it has been answered.
private final class RelayJob {
    let link: PeerLink
    let number: UInt64
    let client = ScratchClient()
    var commands: ArraySlice<[[UInt8]]>
    var scan: (walk: Walk, call: Transaction)?

    init(_ request: RelayRequest, number: UInt64, link: PeerLink) {
        self.link = link
        self.number = number
        commands = request.commands[...]
        client.session.pointee.database = Int(request.database)
        client.session.pointee.isNoTouch = true
        client.reply.pointee.protocolVersion = request.protocolVersion
        client.reply.pointee.admits = { $0.outputBytes <= RelayRequest.replyBytesMax }
        client.reply.pointee.array(commands.count)
    }

    var isDone: Bool { commands.isEmpty && scan == nil || client.reply.pointee.hasOverflowed }
}

final class CommandRelay<Locking: PartitionLocking>: PeerProtocol {
    private struct Awaited {
        let number: UInt64
        let link: Int
        let deliver: ([UInt8]) -> Void
    }

    let network: PeerNetwork
    let kinds: [MessageKind] = [.relayRequest, .relayReply]
    private let replicator: Replicator<Locking>
    private var awaited: [Awaited] = []
    private var jobs: [RelayJob] = []

    init(_ replicator: Replicator<Locking>) {
        network = replicator.network
        self.replicator = replicator
    }

    // MARK: Asking

    /// `deliver` is called exactly once, with one RESP value.
    func ask(node: UInt8, _ request: RelayRequest, deliver: @escaping ([UInt8]) -> Void) {
        let links = network.links.filter { $0.isEstablished && $0.peer?.replica.node == node }
        // On this node's own link the reply does not wait for the peer's frames.
        guard let link = links.last(where: \.isUpstream) ?? links.last else {
            return deliver(Self.error("ERR this node has no link with node \(node)"))
        }
        guard awaited.count < requestsMax else { return deliver(Self.busy) }
        network.counters.relayedRequests += 1
        awaited.append(Awaited(number: network.counters.relayedRequests, link: link.number, deliver: deliver))
        link.send(.relayRequest(request: network.counters.relayedRequests, request))
    }

    private static func error(_ text: String) -> [UInt8] { Array("-\(text)\r\n".utf8) }
    private static var busy: [UInt8] { error("TRYAGAIN too many relayed commands are in progress") }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        switch message {
        case .relayRequest(let number, let request):
            guard jobs.count < requestsMax else { return answer(number, on: link, with: Self.busy) }
            guard Int(request.database) < node.clientDatabaseCount else {
                return answer(number, on: link, with: Self.error("ERR DB index is out of range"))
            }
            jobs.append(RelayJob(request, number: number, link: link))
        case .relayReply(let number, let body):
            guard let index = awaited.firstIndex(where: { $0.number == number && $0.link == link.number }) else {
                return network.reject(message, link)
            }
            awaited.remove(at: index).deliver(body.array)
        default: network.reject(message, link)
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        guard case .linkClosed(let link, _) = event else { return }
        jobs.removeAll { $0.link === link }
        for request in awaited where request.link == link.number {
            request.deliver(
                Self.error("ERR the link with node \(link.peer?.replica.node ?? 0) closed before it answered"))
        }
        awaited.removeAll { $0.link == link.number }
    }

    // MARK: Answering

    func nextTickMilliseconds(_ now: Moment) -> Int64 { jobs.isEmpty ? .max : now.monotonicMilliseconds }

    func tick(_ now: Moment) {
        guard !jobs.isEmpty else { return }
        let job = jobs.removeFirst()
        for _ in 0..<stepsPerTurn where !job.isDone { step(job) }
        guard job.isDone else { return jobs.append(job) }
        let isWhole = !job.client.reply.pointee.hasOverflowed
        // Taking the output copies it, which must not count against the limit.
        job.client.reply.pointee.admits = nil
        // The buffer asks only when it grows, so its contents may still be beyond the limit.
        guard isWhole, case let reply = job.client.reply.pointee.takeAll(), reply.count <= RelayRequest.replyBytesMax
        else {
            return answer(
                job.number, on: job.link, with: Self.error("ERR the reply is too large to relay: connect to that node"))
        }
        answer(job.number, on: job.link, with: reply)
    }

    private func answer(_ number: UInt64, on link: PeerLink, with reply: [UInt8]) {
        reply.withView { link.send(.relayReply(request: number, body: $0)) }
    }

    private func step(_ job: RelayJob) {
        let reply = job.client.reply
        let session = job.client.session
        if let (walk, call) = job.scan {
            guard replicator.executor.stepWalk(walk, bucketsMax: Executor<Locking>.walkBucketsMax) else { return }
            call.forEach { replicator.executor.finishWalk(walk, $0, $1, reply: reply, session: session) }
            job.scan = nil
            return
        }
        let call: Transaction
        do { call = try RelayedCommand(job.commands.removeFirst()).call } catch {
            return replicator.executor.refuse(error, reply)
        }
        call.forEach { command, arguments in
            replicator.executor.startTiming()
            let route = replicator.executor.route(
                command, arguments, session, from: .client(protocolVersion: reply.pointee.protocolVersion, nil))
            let before = reply.pointee.mark
            let effect = replicator.executor.follow(route, command, arguments, reply: reply, session: session)
            if case .walk(let walk) = effect { return job.scan = (walk, call) }
            // A command that the node would run elsewhere must not leave a gap in the array.
            if reply.pointee.mark == before {
                replicator.executor.refuse(.fixed("ERR this key cannot be read through another node"), reply)
            }
        }
    }
}
