/// The owner's changes of the configuration: joint consensus for the voters, and the operator's settings.
///
/// New voters first catch up as learners. A joint entry then names the old and the new voters, and once it is committed
/// a second entry names the new ones alone. Silence never removes a voter.
import A2Base

final class VoterChanges {
    private struct Application {
        let applicant: Applicant
        let isLeaving: Bool
        let milliseconds: Int64
    }

    private let log: VoterLog
    private let ownership: Ownership
    private var context: ProtocolContext { log.context }
    private var applications: [UInt8: Application] = [:]
    /// The operator's voters that are not in the log yet. The requesting node repeats them until they are.
    private var request: (namedNodes: [UInt8]?, untilMilliseconds: Int64)?
    /// The commit index at the previous tick. A node that has reached it is keeping up.
    private(set) var earlierCommit = Int.max

    init(_ log: VoterLog, _ ownership: Ownership) {
        self.log = log
        self.ownership = ownership
    }

    func note(_ applicant: Applicant, isLeaving: Bool) {
        applications[applicant.voter.node] = Application(
            applicant: applicant, isLeaving: isLeaving, milliseconds: context.now)
    }

    /// Returns the reason for a refusal.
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
            // A new owner has not heard from the other nodes yet.
            guard !context.isRecent(ownership.sinceMilliseconds, from: context.node) || hasHeardAll else { return nil }
            do {
                _ = try choice(scope: configuration.scope).voters(named: nodes)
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

    func tick() {
        defer { earlierCommit = log.commit }
        if let until = request?.untilMilliseconds, context.now > until { request = nil }
        guard mayChange, !context.members.isEmpty else { return }
        var configuration = log.configuration
        if let request { configuration.namedNodes = request.namedNodes }
        guard let wanted = wanted(configuration), wanted != configuration.current else {
            ownership.replicate(toLearners: [])
            if configuration != log.configuration { append(configuration) }
            return
        }
        ownership.replicate(toLearners: wanted.voters.map(\.node))
        // A joint configuration that cannot commit would stop the keyspace.
        guard wanted.voters.allSatisfy({ configuration.contains($0.id) || isKeepingUp($0) }),
            wanted.isCommitQuorum(isKeepingUp)
        else { return }
        probe("a change of voters begins")
        configuration.next = wanted
        append(context.faults.contains(.changesVotersAtOnce) ? finished(configuration, with: wanted) : configuration)
    }

    func isKeepingUp(_ voter: Voter) -> Bool {
        voter.id == log.id
            || ownership.isResponsive(voter) && ownership.follower(of: voter)?.matched ?? 0 >= earlierCommit
    }

    private func append(_ configuration: Configuration) {
        invariant(ownership.isEstablished, "the configuration changes before the owner's barrier is committed")
        invariant(log.configurationIndex <= log.commit, "the configuration changes before the last one is committed")
        invariant(configuration.mayFollow(log.configuration), "the voters change without a joint configuration")
        if configuration.namedNodes == request?.namedNodes { request = nil }
        log.append(LogItem(ballot: ownership.ballot, .configuration(configuration)))
        ownership.replicate(toLearners: [])
    }

    /// Nil to keep the present voters.
    private func wanted(_ configuration: Configuration) -> VoterSet? {
        let choice = choice(scope: configuration.scope)
        let available = choice.applicants.map(\.voter)
        // A named node that has left is left out. Under LOCAL or GLOBAL, too few nodes may remain for that layout.
        func choose(_ choice: VoterChoice) -> VoterSet? {
            let nodes = configuration.namedNodes?.filter { node in available.contains { $0.node == node } } ?? []
            return try? choice.voters(named: nodes.isEmpty ? nil : nodes)
        }
        if let set = choose(choice) { return set }
        guard let fallback = choose(self.choice(scope: .automatic)) else { return nil }
        probe("too few nodes remain for a commit scope")
        if !configuration.voters.allSatisfy(available.contains) { return fallback }
        // More voters are better, unless they would end the commits in two regions that GLOBAL has promised.
        if configuration.scope == .global, configuration.current.commitsAcrossRegions { return nil }
        return fallback.voters.count > configuration.voters.count ? fallback : nil
    }

    private func choice(scope: CommitScope) -> VoterChoice {
        let voters = log.configuration.voters
        let applicants = context.members.compactMap { member -> Applicant? in
            if member.node == context.node { return member.isLeaving ? nil : context.applicant(log.id) }
            let voter = voters.first { $0.node == member.node }
            guard let application = applications[member.node] else {
                return voter.map { Applicant(voter: $0, isDurable: true) }
            }
            let isPresent = voter != nil || context.isRecent(application.milliseconds, from: member.node)
            return isPresent && !application.isLeaving ? application.applicant : nil
        }
        let nodes = voters.map(\.node)
        let first = [log.configuration.pinnedOwner ?? context.node].filter(nodes.contains)
        return VoterChoice(applicants: applicants, scope: scope, preferred: first + nodes)
    }
}
