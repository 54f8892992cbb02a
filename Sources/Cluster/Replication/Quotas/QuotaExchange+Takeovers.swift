/// Finds the time from which no node can spend a rate without knowing of this node's takeovers; see `QuotaTakeover`.
///
/// The node puts a `TakeoverNotice` into its row of the member table, which precedes every acknowledgement. The notice
/// lists all other nodes as unaware, and each renews no lease until it has the frames. So once a majority has the
/// notice, only the leases that have already begun are left, and they end within `quota-isolation`.
import A2Backlog
import A2Base
import A2CRDT
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

/// The progress of this replica's notices. Each covers the announcements up to its tick.
struct OwnNotices {
    fileprivate enum Step {
        case idle
        /// The frames have to reach a majority first. If the notice came before them and this node died, the members
        /// would lose their leases. The pause limits how often the member table changes.
        case pausing(tick: UInt64, untilMilliseconds: Int64)
        case awaitingMajority(tick: UInt64)
    }

    fileprivate var step = Step.idle
    /// The notices that a majority has, each with the end of the last lease that began before. Ascending by tick.
    fileprivate var awaitingLeases: [(tick: UInt64, untilMilliseconds: Int64)] = []
    /// Every node with a lease has this replica's frames up to here.
    fileprivate(set) var known: Stamp

    fileprivate static let noticesPerLeaseMax: Int64 = 64

    fileprivate init(of replica: Replica) { known = Stamp(tick: 0, replica: replica) }
}

extension QuotaExchange {
    // MARK: The heir

    func advanceOwnNotices(_ now: Moment) {
        var notices = shares.ownNotices.take().flatMap { $0.known.replica == replica ? $0 : nil } ?? .init(of: replica)
        guard node.backlog.formatLevel >= .third else { return }
        defer { shares.ownNotices = notices }
        while let first = notices.awaitingLeases.first, now.rawMilliseconds > first.untilMilliseconds {
            notices.known = Stamp(tick: notices.awaitingLeases.removeFirst().tick, replica: replica)
        }
        switch notices.step {
        case .idle:
            let announced = node.quotas.announcedTakeoverTick.load(ordering: .relaxed)
            let covered = notices.awaitingLeases.last?.tick ?? notices.known.tick
            guard announced > covered, replicator.fences[replica].tick >= announced else { return }
            let pause = settings.timing.quotaIsolationMilliseconds / OwnNotices.noticesPerLeaseMax
            notices.step = .pausing(tick: announced, untilMilliseconds: now.rawMilliseconds + pause)
        case .pausing(let tick, let until):
            guard now.rawMilliseconds >= until,
                isMajority(with: { replicator.stability.applied(by: $0)[replica].tick >= tick })
            else { return }
            let notice = TakeoverNotice(tick: tick, unaware: otherHolders.map(\.node))
            raiseOwnRecord { $0.takeovers = notice }
            notices.step = .awaitingMajority(tick: tick)
        case .awaitingMajority(let tick):
            guard let notice = network.members.entry(of: replica, incarnation: network.incarnation)?.shares.takeovers,
                notice.tick >= tick,
                holders.hasMajority(of: holders.map(\.node).filter { !notice.unaware.contains($0) })
            else { return }
            let wait = Int64(Double(longestLeaseMilliseconds) * QuotaRule.driftFactor)
            if notices.awaitingLeases.isEmpty {
                log(
                    .notice,
                    "a rate limit denies requests while a dead member holds its tokens: this node takes them over after "
                        + "at least \(String(roughMilliseconds: wait)) and one window, unless the member returns or this "
                        + "node restarts")
            }
            notices.awaitingLeases.append((tick, now.rawMilliseconds + wait))
            notices.step = .idle
        }
    }

    /// Whether this node and the members whose replicas pass the test are a majority.
    func isMajority(with isIncluded: (Replica) -> Bool) -> Bool {
        holders.hasMajority(of: otherHolders.filter { $0.replica.map(isIncluded) == true }.map(\.node) + [nodeID])
    }

    /// False while a node has been away since format level 2. Its lease may be longer than any that is granted now.
    var areAllLeasesStated: Bool { otherHolders.allSatisfy { !$0.isAdmitted || $0.record.lease != LeaseStatement() } }

    /// The longest `quota-isolation` of any node.
    private var longestLeaseMilliseconds: Int64 {
        let lengths =
            otherHolders.map(\.record.lease.lengthMilliseconds) + shares.reports.values.map(\.isolationMilliseconds)
        return lengths.reduce(settings.timing.quotaIsolationMilliseconds, max)
    }

    // MARK: The other nodes

    /// A row whose announcements this node may lack; nil if there is none.
    var missedNotice: MemberEntry? {
        followTable()
        return shares.roster.faults.contains(.missesTakeovers) ? nil : shares.unawareRows.first { !hasFrames(of: $0) }
    }

    private func hasFrames(of row: MemberEntry) -> Bool {
        if replicator.fences[row.replica].tick >= row.shares.takeovers.tick { return true }
        // A departed replica sends no more fences, but the members have all that is left of its frames. So has its node
        // alone, if that is admitted: an announcement is synced before it is sent, and a loss ends the admission.
        guard network.members.current(row.replica)?.status.isGone == true else { return false }
        return hasCaughtUpWithAll
            || otherHolders.contains { $0.node == row.node && $0.isAdmitted && toldLink($0) != nil }
    }

    /// Removes this node from the notices whose frames are on its disk. It then needs no fence for them after a
    /// restart.
    func confirmNotices() {
        followTable()
        if shares.learned == nil, case let rows = shares.unawareRows.filter(hasFrames), !rows.isEmpty {
            shares.learned = (rows, node.backlog.end)
            if node.backlog.log != nil { network.actions.append(.syncLog) }
        }
        guard let (rows, position) = shares.learned, replicator.isDurable(position) else { return }
        shares.learned = nil
        let own = nodeID
        let confirmed = rows.map { row in
            var row = row
            row.shares.takeovers.unaware.removeAll { $0 == own }
            return row
        }
        if network.members.merge(confirmed) { network.broadcastMembers() }
    }
}
