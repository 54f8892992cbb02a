/// Every node's part in a move: it finds the source's primaries for the event loops, passes the source's messages to
/// local subscribers, and votes for each phase. The node that follows the source also runs `MigrationDriver`.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2OS
import A2PeerWire
import A2RESP
import A2RESPClient
import A2Strong

final class MigrationMember {
    private let host: MigrationHost
    private let node: Node
    private let order: SourceOrder
    private let login: SourceLogin
    private let client: DirectClient
    private let dialler: SourceDialler
    private let faults = MigrationFaults.injected
    private var subscription: Connection?
    private var nextSubscription: MonotonicTime = .zero
    private var lastPing: MonotonicTime = .zero
    private var stored = MigrationVote()
    /// The pledge that this node is preparing for its next vote, and the migration step that it belongs to.
    private var pledge: (step: UInt64, pledge: Pledge)?

    private static let retryMilliseconds = 200
    private static let lookupMilliseconds: Int64 = 1000
    private static let silenceMillisecondsMax: Int64 = 5000

    init(_ host: MigrationHost, _ order: SourceOrder, _ login: SourceLogin) {
        self.host = host
        self.order = order
        self.login = login
        node = host.node
        client = host.client(replaysPrimary: false)
        dialler = SourceDialler(node: node, order: order) { !host.node.cluster.source.isCurrent(order) }
    }

    /// Returns when the order has ended.
    func run(_ wakeUp: WakeUp) {
        var locator: Thread?
        var coordinator: Thread?
        while true {
            wakeUp.clear()
            let report = node.cluster.source.report
            guard report.order == order, let migration = report.migration else { break }
            locator =
                locator ?? (try? Thread.start(name: "a2-locator") { [host, dialler] in Self.locate(host, dialler) })
            // Check in each round, because a node learns its id only when it joins.
            if coordinator == nil, host.isWritable, order.node == node.id {
                coordinator = try? Thread.start(name: "a2-move") { [host, dialler, login] in
                    MigrationDriver(host, dialler, login).run()
                }
            }
            subscribe(to: report.progress.primaries)
            deliverMessages()
            if host.isWritable { vote(on: migration, report.progress) }
            var interests = [Readiness(wakeUp.descriptor)] + (subscription.map { [Readiness($0.descriptor)] } ?? [])
            let pause =
                stored.step == migration.step ? Self.retryMilliseconds : migration.phase.stance == .holds ? 1 : 10
            _ = Readiness.wait(&interests, timeoutMilliseconds: pause)
        }
        subscription = nil
        coordinator?.join()
        locator?.join()
    }

    /// Keeps looking up the source's primaries, and publishes them. It runs on its own thread, because asking a server
    /// that is down takes seconds.
    private static func locate(_ host: MigrationHost, _ dialler: SourceDialler) {
        let source = host.node.cluster.source
        while !dialler.isGivenUp() {
            var pause = lookupMilliseconds
            do {
                let shards = try dialler.currentShards()
                source.publish(
                    shards.map { SourcePrimary(host: $0.endpoint.host, port: $0.endpoint.port, slots: $0.slots) },
                    of: dialler.order)
                host.node.process.onSourceChange()
            } catch {
                pause = Int64(retryMilliseconds)
                source.update(dialler.order) { if $0.progress.primaries.isEmpty { $0.progress.linkError = "\(error)" } }
            }
            let end = SystemClock.monotonicTime + pause
            while SystemClock.monotonicTime < end, !dialler.isGivenUp() {
                MigrationHost.sleep(milliseconds: 50)
            }
        }
    }

    // MARK: Messages

    /// Keeps a Pub/Sub subscription to the source. The replication stream cannot replace it: that stalls during a full
    /// transfer, and has no messages in a Redis Cluster.
    private func subscribe(to primaries: [SourcePrimary]) {
        let now = SystemClock.monotonicTime
        guard now >= nextSubscription else { return }
        login.save(for: order)
        guard let primary = primaries.first else { return }
        nextSubscription = now + Int64(Self.retryMilliseconds)
        if let known = subscription, known.endpoint.host == primary.host, known.endpoint.port == primary.port {
            return ping(known, now: now)
        }
        subscription = nil
        var linkError = ""
        do {
            let connection = try dialler.connect(to: Endpoint(host: primary.host, port: primary.port))
            _ = try connection.reply(to: .init(words: "PSUBSCRIBE", "*"))
            Socket.setKeepAlive(connection.descriptor, seconds: SourceLink.keepAliveSeconds)
            subscription = connection
        } catch { linkError = "\(error)" }
        node.cluster.source.update(order) { $0.progress.linkError = linkError }
    }

    private func ping(_ connection: Connection, now: MonotonicTime) {
        if connection.repliesAwaited == 0, now - lastPing >= Self.lookupMilliseconds {
            lastPing = now
            try? connection.send(.init(words: "PING"))
        }
        let isSilent = now - lastPing > Self.silenceMillisecondsMax
        node.cluster.source.update(order) { $0.progress.linkError = isSilent ? "it does not answer" : "" }
    }

    /// The channel on which a message of the source is published here. Nil for Sentinel channels, and for keyspace
    /// notifications of databases that are not forwarded to the source.
    private func localChannel(for channel: [UInt8]) -> [UInt8]? {
        if channel.starts(with: "__sentinel__:".utf8) { return nil }
        guard let start = ["__keyspace@", "__keyevent@"].first(where: { channel.starts(with: $0.utf8) }) else {
            return channel
        }
        let digits = channel.dropFirst(start.count).prefix { 48...57 ~= $0 }
        guard let database = Int(Array(digits).text).flatMap(order.databases.target),
            ![.returning, .draining, .drained].contains(node.cluster.source.phase(of: database))
        else { return nil }
        return Array("\(start)\(database)".utf8) + channel[digits.endIndex...]
    }

    private func deliverMessages() {
        guard let connection = subscription else { return }
        do { while try connection.receive() != nil {} } catch { subscription = nil }
        guard connection.hasPushes else { return }
        for push in connection.takePushes() {
            guard let parts = push.elements?.compactMap(\.bytes), parts.count == 4,
                let channel = localChannel(for: parts[2])
            else { continue }
            node.listeners.channels.deliver(Publication(Topic(.channel, channel), parts[3], position: 0))
        }
        host.announceWrites()
    }

    // MARK: Voting

    /// Stores this member's vote for the current phase, once it has done its part. A vote follows a sync of the log, so
    /// that no crash takes this node back to an earlier phase.
    private func vote(on migration: MigrationState, _ progress: MigrationProgress) {
        var vote = stored
        vote.linkError = progress.linkError
        if stored.step != migration.step {
            var next =
                pledge.flatMap { $0.step == migration.step ? $0.pledge : nil }
                ?? Pledge(awaitsDisk: !faults.contains(.votesBeforeSync))
            let isLast = migration.phase == .drained
            let versions = host.advance(
                &next, of: isLast ? node.cluster.holdings.view.own.held : PartitionSet(), client,
                isPrepared: { isReady(for: migration, progress) }, writeRecord: { store(vote) })
            pledge = (migration.step, next)
            if let versions {
                vote.step = migration.step
                vote.versions = isLast ? versions : []
                vote.members = node.memberNodes
            }
        }
        if vote != stored { store(vote) }
    }

    private func isReady(for migration: MigrationState, _ progress: MigrationProgress) -> Bool {
        let generation = node.cluster.source.generation
        guard host.adoptedMigrationGeneration() >= generation || faults.contains(.votesBeforeDrain),
            migration.barrier.isEmpty
                || client.hasPassed(migration.barrier, in: node.cluster.holdings.view.own.takingClients)
        else { return false }
        switch migration.phase {
        case .forwarding, .returning: return subscription != nil
        case .preparing:
            let copied = node.cluster.keyspaces.contents.adopting.filter { progress.copiedKeyspaces.contains($0.id) }
            return migration.keyspaces.allSatisfy { wanted in copied.contains { $0.definition.covers(wanted) } }
        case .closed:
            // The reply to PING arrives after the last message that a member has published at the source.
            _ = try? subscription?.call("PING", timeoutMilliseconds: 1000)
            deliverMessages()
            return true
        case .freezing, .draining, .drained: return true
        case .switched, .returned: return false
        }
    }

    private func store(_ vote: MigrationVote) {
        stored = vote
        client.setClock(SystemClock.wallMilliseconds)
        client.visit(StoredSource.partition) { $0.storedSource.store(vote, of: node.id) }
        host.announceWrites()
    }
}
