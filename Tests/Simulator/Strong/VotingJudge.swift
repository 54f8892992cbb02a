/// Watches the logs of all simulated nodes: committed entries agree, and every later owner has them.
import A2Base
import A2Consensus

public final class VotingJudge {
    private final class History {
        /// Every entry that any node has written, by index.
        var written: [Int: [LogItem]] = [:]
        /// The committed entries from index 1 on, each with the ballot under which it was first seen committed.
        var chosen: [(item: LogItem, by: Ballot)] = []
        /// For each takeover, the owner's ballot, and the ballots of the entries in its log from index `first` on.
        var takeovers: [(ballot: Ballot, first: Int, ballots: [Ballot?])] = []
        var seen: [UInt8: Seen] = [:]
    }

    private struct Seen {
        let life: Int
        let voter: VoterID
        var commit = 0
        var owned: Ballot?
        var isJoint = false
    }

    public struct Counts {
        public var commits = 0
        public var takeovers = 0
        public var reloads = 0
        public var snapshots = 0
        public var transfers = 0
        public var changesOfVoters = 0

        public init() {}

        public static func += (sum: inout Counts, other: Counts) {
            sum.commits += other.commits
            sum.takeovers += other.takeovers
            sum.reloads += other.reloads
            sum.snapshots += other.snapshots
            sum.transfers += other.transfers
            sum.changesOfVoters += other.changesOfVoters
        }
    }

    private unowned let world: VotingWorld
    private var histories: [KeyspaceID: History] = [:]
    public private(set) var counts = Counts()

    init(_ world: VotingWorld) { self.world = world }

    private func history(_ keyspace: KeyspaceID) -> History {
        if let history = histories[keyspace] { return history }
        let history = History()
        histories[keyspace] = history
        return history
    }

    /// Called at the end of each turn, before its messages are sent.
    func observe(_ machine: VotingMachine, _ output: ConsensusOutput) {
        for request in output.diskRequests {
            switch request.operation {
            case .write(let changes): for change in changes { note(change, history(request.keyspace)) }
            case .copy(let new, _, let changes):
                let old = history(request.keyspace)
                let commit = machine.consensus?.inspect(request.keyspace)?.commit ?? 0
                history(new).written = old.written
                history(new).chosen = Array(old.chosen.prefix(commit))
                for payload in history(new).chosen.compactMap(\.item.payload) {
                    world.application?.noteCommitted(payload, ballot: .zero, in: new)
                }
                for change in changes { note(change, history(new)) }
            default: break
            }
        }
        for case .runner(_, .reset) in output.events { counts.reloads += 1 }
        for keyspace in machine.keyspaces {
            if let log = machine.consensus?.inspect(keyspace) { observe(log, of: keyspace, at: machine) }
        }
        for case (.voting(_, let message), let node) in output.messages {
            if case .handOver = message { world.faults.tempt(.handedOver, world.machine(node)) }
            if case .promise = message { world.faults.tempt(.promised, machine) }
            if case .accepted = message { world.faults.tempt(.acknowledged, machine, oneIn: 30) }
        }
    }

    private func note(_ change: LogChange, _ history: History) {
        if case .snapshot(_, let keepsLog) = change {
            if keepsLog { counts.snapshots += 1 } else { counts.transfers += 1 }
        }
        guard case .entry(let item, let index) = change else { return }
        guard let other = history.written[index]?.first(where: { $0.ballot == item.ballot }) else {
            return history.written[index, default: []].append(item)
        }
        if other != item { world.fail("ballot \(item.ballot) has written two entries at index \(index)") }
    }

    private func observe(_ log: LogInspection, of keyspace: KeyspaceID, at machine: VotingMachine) {
        let history = history(keyspace)
        var seen = Seen(life: machine.life, voter: log.voter)
        if let old = history.seen[machine.node], old.life == seen.life, old.voter == seen.voter { seen = old }
        if log.isOwner, seen.owned != log.promised {
            seen.owned = log.promised
            noteTakeover(log, history)
            world.faults.tempt(.tookOver, machine)
        }
        if log.commit > seen.commit {
            let isFirst = log.position(at: seen.commit)?.ballot != log.promised
            for index in seen.commit + 1...log.commit {
                noteCommit(index, log: log, keyspace: keyspace, history: history)
            }
            seen.commit = log.commit
            if log.isOwner { world.faults.tempt(.committed, machine, oneIn: isFirst ? 1 : 10) }
        }
        if log.isOwner, seen.isJoint != (log.configuration.next != nil) {
            seen.isJoint.toggle()
            world.faults.tempt(.changedVoters, machine)
        }
        history.seen[machine.node] = seen
    }

    private func noteTakeover(_ log: LogInspection, _ history: History) {
        counts.takeovers += 1
        if let last = history.chosen.lastIndex(where: { $0.by < log.promised }), last + 1 > log.commit,
            log.position(at: last + 1)?.ballot != history.chosen[last].item.ballot
        {
            world.fail("the owner with ballot \(log.promised) lacks the committed entry \(last + 1)")
        }
        let first = history.chosen.count + 1
        let ballots = stride(from: first, through: log.last.index, by: 1).map { log.position(at: $0)?.ballot }
        history.takeovers.append((log.promised, first, ballots))
    }

    private func noteCommit(_ index: Int, log: LogInspection, keyspace: KeyspaceID, history: History) {
        guard let ballot = log.position(at: index)?.ballot else { return }
        if index <= history.chosen.count {
            if history.chosen[index - 1].item.ballot != ballot {
                world.fail("two entries are committed at index \(index)")
            }
            return
        }
        guard index == history.chosen.count + 1,
            let item = history.written[index]?.first(where: { $0.ballot == ballot })
        else { return }
        history.chosen.append((item, log.promised))
        counts.commits += 1
        for later in history.takeovers where later.ballot > log.promised {
            guard later.ballots.dropFirst(index - later.first).first != ballot else { continue }
            world.fail("entry \(index) is committed, but the owner with the later ballot \(later.ballot) lacks it")
        }
        if case .configuration(let configuration) = item.content, configuration.next != nil {
            counts.changesOfVoters += 1
        }
        if let payload = item.payload { world.application?.noteCommitted(payload, ballot: ballot, in: keyspace) }
    }
}
