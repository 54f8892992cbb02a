/// The thread that drives `ConsensusNode` and owns the links for votes.
///
/// The thread runs no command and touches no file, so neither a long script nor a slow disk delays its heartbeats.
import A2Base
import A2Consensus
import A2NodeState
import A2OS
import A2PeerWire
import A2Replication
import Synchronization

final class VotingThread {
    private let control: VotingControl
    private let listener: VotingControl.Listener
    private let consensus: ConsensusNode
    private let poller: Poller
    private let links: DirectLinkTable
    private var now = SystemClock.monotonicTime
    private var statusDue = MonotonicTime.distantPast
    private var keyspaceCount = 0
    private var holdsVotes = false
    private var isRetiring = false
    private var memoryGauge = VoterMemoryGauge()

    private static let wakeUpToken = UInt64.max
    private static let statusMilliseconds: Int64 = 100

    init(_ control: VotingControl) throws(SystemError) {
        self.control = control
        listener = control.listener
        let (node, region) = control.host.identity()
        var settings = ConsensusSettings()
        settings.uncommittedBytes = control.host.uncommittedBytesMax()
        settings.windowBytes = min(settings.windowBytes, settings.uncommittedBytes / 4)
        let isDurable = control.host.directory != nil
        // Without a disk, the log is in memory.
        if !isDurable {
            settings.snapshotAfterBytes = 8 << 20
            settings.cacheBytes = 1 << 20
        }
        consensus = ConsensusNode(
            node: node, region: region, isDurable: isDurable, settings: settings,
            random: SeededRandom(seed: Entropy.seed))
        consensus.take(.votingRight(.withheld))
        links = DirectLinkTable(for: .votes, peerThread: control.host.peers, logger: control.host.logger)
        poller = try Poller(capacity: 64)
        try poller.add(control.mailbox.wakeUp.descriptor, token: Self.wakeUpToken, for: .read)
    }

    func run() -> Never {
        links.requestLinks()
        var timeout: Int64 = 0
        while true {
            let count = poller.wait(timeoutMilliseconds: Int(timeout))
            now = SystemClock.monotonicTime
            consensus.begin(now: now, unixMilliseconds: SystemClock.wallMilliseconds)
            consensus.reportsEntryAge = control.host.reportsEntryAge()
            consensus.setElectionTimeout(milliseconds: control.host.electionMilliseconds())
            consensus.take(.memory(control.host.memory(&memoryGauge)))
            for position in 0..<count { take(poller[position]) }
            receive()
            let (output, deadline) = consensus.finish()
            carryOut(output)
            timeout = max(min(deadline, links.nextDue) - now, 0)
        }
    }

    private func take(_ event: PollEvent) {
        if event.token == Self.wakeUpToken { readMailbox() } else { links.note(event) }
    }

    private func receive() {
        let events = links.receive(now: now)
        consensus.noteArrival(at: SystemClock.rawTime)
        for (link, event) in events {
            switch event {
            case .opened: consensus.linkOpened(link.end)
            case .received(let message): consensus.receive(message, from: link.end.node)
            case .progressed: consensus.noteProgress(from: link.end.node)
            case .closed: consensus.linkClosed(link.end.node)
            }
        }
    }

    private func readMailbox() {
        let messages = control.mailbox.takeAll()
        consensus.noteArrival(at: SystemClock.rawTime)
        for message in messages {
            switch message {
            case .input(let input):
                if case .retire = input { isRetiring = true }
                consensus.take(input)
            case .disk(let replies): for reply in replies { consensus.take(reply) }
            case .link(let link): links.adopt(link, poller, now: now)
            case .peers(let peers):
                consensus.take(.members(peers.members))
                consensus.take(.votingRight(peers.votingRight))
                links.follow(peers)
            }
        }
    }

    /// Sends the messages, disk requests and events of a step. The followers get the entries before this node's disk
    /// does, so that all syncs overlap.
    private func carryOut(_ output: ConsensusOutput) {
        for end in output.abandonedLinks { links.fail(end, reason: "it is silent or faulty") }
        for (message, node) in output.messages { links.queue(message, to: node) }
        links.send()
        if !output.diskRequests.isEmpty { control.diskMailbox.post(.requests(output.diskRequests)) }
        for event in output.events {
            switch event {
            case .changed: statusDue = now
            // Delay the statuses by the number of keyspaces: a failover changes all their routes, and publishing after
            // each would take quadratic time.
            case .route: statusDue = min(statusDue, now + Int64(keyspaceCount / 16))
            case .notice(let text): control.host.logger.notice(text)
            case .warning(let text): control.host.logger.warning(text)
            default: break
            }
        }
        if now >= statusDue { publishStatus() }
        if !output.events.isEmpty { listener(output.events) }
        if isRetiring { control.hasRetired.store(consensus.hasRetired, ordering: .releasing) }
    }

    private func publishStatus() {
        statusDue = now + Self.statusMilliseconds
        let statuses = consensus.statuses
        control.statuses = statuses
        keyspaceCount = statuses.count
        guard consensus.holdsVotes != holdsVotes else { return }
        holdsVotes.toggle()
        control.host.peers.mailbox.post(.direct(.holdsVotes(holdsVotes)))
    }

}
