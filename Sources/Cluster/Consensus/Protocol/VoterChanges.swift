/// The owner's changes of the configuration: joint consensus for the voters, and the operator's settings.
///
/// New voters first catch up as learners. A joint entry then names the old and the new voters, and once it is committed
/// a second entry names the new ones alone. Silence never leaves fewer voters: the vote of an overdue member moves to
/// another node, in its region if possible. Each region without a voter gets a permanent learner.
import A2Base

final class VoterChanges {
    private let log: VoterLog
    private let ownership: Ownership
    private var context: ProtocolContext { log.context }
    private var applications: [UInt8: (application: Application, time: MonotonicTime)] = [:]
    /// A pending move of a vote: to a node that votes in fewer keyspaces, or away from an overdue member.
    private var move: (from: UInt8, to: UInt8)?
    /// The current voters are the wanted ones, so no change is needed.
    private(set) var isSettled = false
    /// The voters that the operator has requested (nil for AUTO) and that are not in the log yet, and when the request
    /// expires. The requesting node repeats it until it is in the log.
    private var request: (namedNodes: [UInt8]?, until: MonotonicTime)?
    /// The commit index at the last ticks, the oldest first.
    private var earlierCommits: [(time: MonotonicTime, index: Int)] = []

    /// This many entries of `earlierCommits` span more than the longest round trip.
    private static let earlierCommitsMax = 16

    init(_ log: VoterLog, _ ownership: Ownership) {
        self.log = log
        self.ownership = ownership
    }

    /// Records a node's application. Returns whether it has changed, or the node had no recent one.
    func note(_ application: Application) -> Bool {
        let node = application.applicant.voter.node
        let wasPresent = isPresent(node)
        return applications.updateValue((application, now), forKey: node)?.application != application || !wasPresent
    }

    /// The clock by which applications age. It stops while the owner is idle, because applications answer the owner's
    /// reports, and an idle owner rarely reports.
    private var now: MonotonicTime { ownership.idleSince ?? context.now }

    func discount(idleMilliseconds: Int64) {
        for index in applications.values.indices { applications.values[index].time += idleMilliseconds }
    }

    private func isPresent(_ node: UInt8) -> Bool {
        applications[node].map { context.isRecent($0.time + (context.now - now), from: node) } ?? false
    }

    /// The other nodes that could take a copy now.
    private var candidates: [Application] {
        context.members.compactMap { isPresent($0.node) && !$0.isOverdue ? applications[$0.node]?.application : nil }
            .filter { !$0.isLeaving }
    }

    /// Whether a reachable node that is not leaving could take over this node's vote.
    var hasHeir: Bool {
        context.linkedNodes.contains { context.isReachable($0) && applications[$0]?.application.isLeaving != true }
    }

    /// Begins a change that the operator has requested. Returns the reason if it is refused, and nil otherwise.
    func take(_ change: KeyspaceChange) -> String? {
        var configuration = log.configuration
        switch change {
        case .owner(let node):
            if let node, !configuration.voters.contains(where: { $0.node == node }) {
                return "node \(node) is not a voter of this keyspace"
            }
            guard node != configuration.pinnedOwner, mayChange else { return nil }
            configuration.pinnedOwner = node
            append(configuration)
        case .voters(let nodes):
            // A new owner ignores the request until it has heard from the other nodes. The requesting node repeats it.
            guard !context.isRecent(ownership.since, from: context.node) || hasHeardAll else { return nil }
            do {
                _ = try choice(scope: configuration.scope, home: nil).voters(named: nodes)
            } catch { return error.message }
            request = (nodes.map { Set($0).sorted() }, context.now + 4 * context.settings.reportMilliseconds)
        }
        return nil
    }

    private var hasHeardAll: Bool {
        context.members.allSatisfy { $0.node == context.node || applications[$0.node] != nil }
    }

    private var mayChange: Bool { ownership.isEstablished && log.isConfigurationFinal }

    /// Ends the joint configuration as soon as it is committed.
    func advance() {
        // A configuration takes effect when it is appended. Until the joint one is committed, the old voters can still
        // elect an owner without the new ones.
        guard let next = log.configuration.next, ownership.isEstablished,
            log.configurationIndex <= log.commit || context.faults.contains(.leavesJointEarly)
        else { return }
        append(finished(log.configuration, with: next))
    }

    private func finished(_ joint: Configuration, with voters: VoterSet) -> Configuration {
        var configuration = joint
        configuration.current = voters
        configuration.next = nil
        let nodes = voters.voters.map(\.node).sorted()
        if let pinned = configuration.pinnedOwner, !nodes.contains(pinned) { configuration.pinnedOwner = nil }
        context.notice(log.keyspace, "the voters are now the nodes \(nodes.map(String.init).joined(separator: ", "))")
        if configuration.scope == .global, !voters.commitsAcrossRegions {
            context.warn(
                log.keyspace,
                "too few regions remain for COMMIT GLOBAL, so the loss of one region can lose acknowledged writes: "
                    + "add a node in another region")
        }
        return configuration
    }

    /// Compares the voters with the wanted ones, and begins a change once the new voters have caught up.
    /// `dominantRegion` is the region that sends most of the requests, if there is one.
    func tick(dominantRegion: String?) {
        defer { earlierCommits = earlierCommits.suffix(Self.earlierCommitsMax - 1) + [(context.now, log.commit)] }
        if let until = request?.until, context.now > until { request = nil }
        if let (from, to) = move, !isPresent(to) || !log.configuration.voters.contains(where: { $0.node == from }) {
            move = nil
        }
        isSettled = context.members.isEmpty
        guard mayChange, !context.members.isEmpty else { return }
        if move == nil { replaceOverdueVoter() }
        var configuration = log.configuration
        if let request { configuration.namedNodes = request.namedNodes }
        let home = homeRegion(dominantRegion: dominantRegion)
        // Another node may have fallen silent since the move began.
        if move != nil, request == nil, let set = wanted(configuration, home: home), !isAsTolerant(set) { move = nil }
        guard let wanted = wanted(configuration, home: home), wanted != configuration.current else {
            move = nil
            isSettled = true
            ownership.replicate(toLearners: learners(beside: configuration.current))
            if configuration != log.configuration { append(configuration) }
            return
        }
        configuration.homeNode = (wanted.voters.first { $0.region == home } ?? wanted.voters[0]).node
        ownership.replicate(toLearners: wanted.voters.map(\.node) + learners(beside: wanted))
        // A joint configuration that cannot commit would stop the keyspace.
        guard wanted.voters.allSatisfy({ configuration.contains($0.id) || isKeepingUp($0) }),
            wanted.isCommitQuorum(isKeepingUp)
        else { return }
        probe("a change of voters begins")
        configuration.next = wanted
        append(context.faults.contains(.changesVotersAtOnce) ? finished(configuration, with: wanted) : configuration)
    }

    private func replaceOverdueVoter() {
        let voters = log.configuration.voters
        guard log.configuration.namedNodes == nil, request == nil else { return }
        for voter in voters where context.members.contains(where: { $0.node == voter.node && $0.isOverdue }) {
            func rank(_ heir: Voter) -> (Int, Int) {
                (heir.region == voter.region ? 0 : 1, context.load[heir.node].votes)
            }
            let heirs = candidates.map(\.applicant).filter(\.isDurable).map(\.voter).filter { heir in
                !voters.contains { $0.node == heir.node }
                    && (heir.region == voter.region || mayCross(from: voter, to: heir))
            }
            guard let heir = heirs.min(by: { rank($0) < rank($1) }) else { continue }
            probe("an overdue voter is replaced")
            context.warn(
                log.keyspace,
                "node \(voter.node) has been unreachable or stalled for replace-after, so node \(heir.node) takes its "
                    + "vote. If it will not return, see a2 help replace")
            context.load[heir.node].votes += 1
            move = (voter.node, heir.node)
            return
        }
    }

    /// Whether the vote may move to `heir` in another region: the keyspace must keep its number of voters, and still
    /// survive each loss of a region that it survives now with all voters alive.
    private func mayCross(from voter: Voter, to heir: Voter) -> Bool {
        move = (voter.node, heir.node)
        defer { move = nil }
        guard
            let set = try? choice(scope: log.configuration.scope, home: homeRegion(dominantRegion: nil)).voters(
                named: nil)
        else { return false }
        return set.voters.contains(heir) && isAsTolerant(set)
    }

    private func isAsTolerant(_ set: VoterSet) -> Bool {
        let present = log.configuration
        let changed = Configuration(set, scope: present.scope, founder: context.node)
        return set.voters.count >= present.voters.count
            && (present.voters + set.voters).map(\.region).allSatisfy {
                !present.survivesLoss(ofRegion: $0) || changed.survivesLoss(ofRegion: $0)
            }
    }

    private func homeRegion(dominantRegion: String?) -> String? {
        let configuration = log.configuration
        let node = configuration.pinnedOwner ?? configuration.homeNode
        let present = configuration.voters.first { $0.node == node }?.region
        return configuration.pinnedOwner == nil ? dominantRegion ?? present : present
    }

    /// Chooses a learner for each region that has no voter. Nodes with a disk or a copy are preferred, and otherwise
    /// the choice varies by keyspace.
    private func learners(beside set: VoterSet) -> [UInt8] {
        func rank(_ application: Application) -> (Int, Int, Int, UInt64) {
            let node = application.applicant.voter.node
            var order = SeededRandom(seed: log.keyspace.rawValue ^ UInt64(node))
            return (
                application.applicant.isDurable ? 0 : 1, application.hasCopy ? 0 : 1,
                ownership.follower(node) != nil ? 0 : 1, order.next()
            )
        }
        var regions = Set(set.voters.map(\.region))
        return candidates.filter { !regions.contains($0.applicant.voter.region) }.sorted { rank($0) < rank($1) }
            .map(\.applicant.voter).filter { regions.insert($0.region).inserted }.map(\.node)
    }

    var isBalancing: Bool { move != nil }

    /// Begins to move a vote within its region, if a node there votes in at least two keyspaces fewer. Returns whether
    /// it has.
    func balance() -> Bool {
        let configuration = log.configuration
        let voters = configuration.voters
        guard configuration.namedNodes == nil, voters.count < context.members.count else { return false }
        let others = candidates.map(\.applicant).filter { $0.isDurable == context.isDurable }.map(\.voter)
        var largestGap = 1
        for voter in voters where voter.node != configuration.pinnedOwner {
            for other in others where other.region == voter.region && !configuration.contains(other.id) {
                let gap = context.load[voter.node].votes - context.load[other.node].votes
                if gap > largestGap { move = (voter.node, other.node) }
                largestGap = max(largestGap, gap)
            }
        }
        guard let (from, to) = move else { return false }
        probe("a vote moves for balance")
        context.load[from].votes -= 1
        context.load[to].votes += 1
        return true
    }

    /// Whether the voter has acknowledged the entries that were committed a round trip ago. Under steady writes, a
    /// distant voter can never be more current than that if the nearer voters commit without it.
    func isKeepingUp(_ voter: Voter) -> Bool {
        if voter.id == log.id { return true }
        let roundTrip = context.faults.contains(.ignoresRoundTrip) ? 0 : context.roundTripMilliseconds(voter.node)
        let sentAt = context.now - roundTrip
        guard let awaited = earlierCommits.last(where: { $0.time <= sentAt }) ?? earlierCommits.first
        else { return false }
        return ownership.isResponsive(voter) && (ownership.follower(of: voter)?.matched ?? 0) >= awaited.index
    }

    private func append(_ configuration: Configuration) {
        invariant(ownership.isEstablished, "the configuration changes before the owner's barrier is committed")
        invariant(log.configurationIndex <= log.commit, "the configuration changes before the last one is committed")
        invariant(configuration.mayFollow(log.configuration), "the voters change without a joint configuration")
        if configuration.namedNodes == request?.namedNodes { request = nil }
        log.append(LogItem(ballot: ownership.ballot, .configuration(configuration)))
        ownership.replicate(toLearners: learners(beside: configuration.next ?? configuration.current))
    }

    /// The voters that the keyspace should have, given the available nodes and the home region. Nil to keep the present
    /// voters.
    private func wanted(_ configuration: Configuration, home: String?) -> VoterSet? {
        let choice = choice(scope: configuration.scope, home: home)
        let available = choice.applicants.map(\.voter)
        // A named node that has left is left out. Under LOCAL or GLOBAL, too few nodes may remain for that layout.
        func choose(_ choice: VoterChoice) -> VoterSet? {
            let nodes = configuration.namedNodes?.filter { node in available.contains { $0.node == node } } ?? []
            return try? choice.voters(named: nodes.isEmpty ? nil : nodes)
        }
        if let set = choose(choice) { return set }
        guard let fallback = choose(self.choice(scope: .automatic, home: home)) else { return nil }
        probe("too few nodes remain for a commit scope")
        if !configuration.voters.allSatisfy(available.contains) { return fallback }
        // Switch to the fallback if it has more voters, unless that would break GLOBAL's promise to commit in two
        // regions.
        if configuration.scope == .global, configuration.current.commitsAcrossRegions { return nil }
        return fallback.voters.count > configuration.voters.count ? fallback : nil
    }

    private func choice(scope: CommitScope, home: String?) -> VoterChoice {
        let voters = log.configuration.voters
        let applicants = context.members.compactMap { member -> Applicant? in
            if member.node == context.node { return context.isLeaving ? nil : context.applicant(log.id) }
            if member.isOverdue, member.node == move?.from { return nil }
            let voter = voters.first { $0.node == member.node }
            guard let application = applications[member.node]?.application else {
                return voter.map { Applicant(voter: $0, isDurable: true) }
            }
            return (voter != nil || isPresent(member.node)) && !application.isLeaving ? application.applicant : nil
        }
        let nodes = voters.map { $0.node == move?.from ? move?.to ?? $0.node : $0.node }
        let first = [log.configuration.pinnedOwner ?? context.node].filter(nodes.contains)
        return VoterChoice(
            applicants: applicants, scope: scope, preferred: first + nodes, homeRegion: home, load: context.load)
    }
}
