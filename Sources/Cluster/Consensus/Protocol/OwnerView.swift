/// Any node's view of a keyspace's owner: the route for requests, and the operator's pending changes.
import A2Base

final class OwnerView {
    private struct PendingChange {
        let change: KeyspaceChange
        let ticket: UInt64
        let since: MonotonicTime
        var hasReachedOwner = false
    }

    /// Identifies one period in which an owner serves over one link. When it changes, earlier requests may have been
    /// dropped.
    private struct Service: Equatable {
        let link: LinkEnd
        let ballot: Ballot
        let number: Int
    }

    private let log: VoterLog
    private var context: ProtocolContext { log.context }
    /// The latest report of the highest ballot, which may be this node's own.
    private(set) var latest: (report: OwnerReport, node: UInt8, time: MonotonicTime)?
    /// The link on which an idle owner has last reported, and when.
    private var idleReport: (link: LinkEnd, time: MonotonicTime)?
    private(set) var route: VoterRoute
    private var service: Service?
    private var pending: [PendingChange] = []

    /// `route` is the last one that the node has announced for this keyspace.
    init(_ log: VoterLog, route: VoterRoute) {
        self.log = log
        self.route = route
    }

    /// The latest report and its sender. Nil if that owner is not presumed to be alive, or this node has promised a
    /// higher ballot.
    var current: (report: OwnerReport, node: UInt8)? {
        guard let latest, latest.report.ballot >= log.promised else { return nil }
        let isAlive = context.isLinked(latest.node) && context.isRecent(latest.time, from: latest.node)
        return isAlive || hasIdleOwner || latest.node == context.node ? (latest.report, latest.node) : nil
    }

    /// Whether the owner has reported that it is idle, and so sends no heartbeats, and is still alive. The link must be
    /// the one that carried that report, because a restart of the owner would have replaced it.
    var hasIdleOwner: Bool {
        guard let (link, time) = idleReport, let latest, latest.report.ballot >= log.promised else {
            return false
        }
        return context.links[Int(link.node)]?.end == link && context.isReachable(link.node)
            && context.now - time < 3 * context.settings.idleTickMilliseconds
    }

    /// If an idle owner is no longer known to be alive, forgets that it was idle and returns its node. Otherwise
    /// returns nil.
    func takeLapsedOwner() -> UInt8? { hasIdleOwner ? nil : idleReport.take()?.link.node }

    /// The latest known configuration. This node's log alone is not enough: a forwarder's is empty, and a former
    /// voter's is out of date.
    var configuration: Configuration {
        guard let report = latest?.report,
            report.configurationIndex >= log.configurationIndex || report.ballot > log.last.ballot
        else { return log.configuration }
        return report.configuration
    }

    var hasPendingChanges: Bool { !pending.isEmpty }

    /// Stores the report as `latest` and returns true, unless a report of a higher ballot is already known.
    func take(_ report: OwnerReport, from node: UInt8) -> Bool {
        // A deposed owner that is isolated from the voters may still reach this node.
        if let latest, report.ballot < latest.report.ballot { return false }
        latest = (report, node, context.now)
        idleReport = report.isIdle ? context.links[Int(node)].map { ($0.end, context.now) } : nil
        return true
    }

    func noteProgress(from node: UInt8) { if latest?.node == node { latest?.time = context.now } }

    func forgetOwnReport() { if latest?.node == context.node { latest = nil } }

    // MARK: The route

    func updateRoute(_ feed: RunnerFeed) {
        var found: Service?
        if let (report, node) = current, let number = report.service {
            found = Service(
                link: context.links[Int(node)]?.end ?? LinkEnd(node: node), ballot: report.ballot, number: number)
        }
        let copies = configuration.voters + (latest?.report.learners ?? []).filter(\.isResponsive).map(\.voter)
        var readers = copies.filter {
            $0.node == context.node
                ? $0.id == log.id && feed.allowsReads && !log.lacksMemory : context.isReachable($0.node)
        }
        // If no copy can serve reads, route them to this node's own: a read makes a former owner reload its state.
        if readers.isEmpty { readers = copies.filter { $0.id == log.id } }
        var next = route
        next.owner = found?.link.node
        next.nearest = nearest(of: readers, was: route.nearest)
        next.local = nearest(of: readers.filter { $0.region == context.region }, was: route.local) ?? next.nearest
        guard next != route || found != service else { return }
        if found != service { next.epoch += 1 }
        route = next
        service = found
        context.output.events.append(.route(log.keyspace, route))
    }

    /// The node with the lowest round trip. `previous` stays unless another is clearly nearer, because each change
    /// makes the loops send their pending reads again.
    private func nearest(of voters: [Voter], was previous: UInt8?) -> UInt8? {
        func distance(_ node: UInt8) -> Int64 {
            if node == context.node { return -1 }
            let roundTrip = context.links[Int(node)]?.roundTripMilliseconds ?? context.settings.electionMilliseconds
            return node == previous ? roundTrip * 3 / 4 : roundTrip + 2
        }
        return voters.map(\.node).min { distance($0) < distance($1) }
    }

    // MARK: The operator's changes

    func add(_ change: KeyspaceChange, ticket: UInt64) {
        pending.append(PendingChange(change: change, ticket: ticket, since: context.now))
    }

    func finish(ticket: UInt64, failure: String?) {
        guard let index = pending.firstIndex(where: { $0.ticket == ticket }) else { return }
        pending.remove(at: index)
        context.output.events.append(.changed(ticket: ticket, failure: failure))
    }

    func failAll(_ failure: String) { for change in pending { finish(ticket: change.ticket, failure: failure) } }

    /// Finishes the changes that have taken effect or timed out, and returns the requests to repeat for the others.
    func reviewChanges() -> [(message: VotingMessage, node: UInt8)] {
        var requests: [(message: VotingMessage, node: UInt8)] = []
        for change in pending {
            let age = context.now - change.since
            if isInEffect(change.change) {
                finish(ticket: change.ticket, failure: nil)
            } else if age >= context.settings.changeTimeoutMilliseconds {
                let failure =
                    "UNCERTAIN the change is not complete yet: check that the named nodes are up and not lagging"
                finish(ticket: change.ticket, failure: failure)
            } else if let (report, node) = current {
                requests.append(
                    (.change(change.change, configurationIndex: report.configurationIndex, ticket: change.ticket), node)
                )
            } else if !change.hasReachedOwner, age >= context.settings.quorumLossMilliseconds {
                finish(
                    ticket: change.ticket, failure: "NOQUORUM the keyspace has no owner: too few voters are reachable")
            }
        }
        if !requests.isEmpty { for index in pending.indices { pending[index].hasReachedOwner = true } }
        return requests
    }

    private func isInEffect(_ change: KeyspaceChange) -> Bool {
        guard let (report, node) = current, report.isConfigurationFinal, report.service != nil else { return false }
        let configuration = report.configuration
        switch change {
        case .owner(let pinned): return configuration.pinnedOwner == pinned && (pinned ?? node) == node
        case .voters(nil): return configuration.namedNodes == nil
        case .voters(let nodes?):
            let sorted = Set(nodes).sorted()
            return configuration.namedNodes == sorted && configuration.voters.map(\.node).sorted() == sorted
                && sorted.contains(node)
        }
    }
}
