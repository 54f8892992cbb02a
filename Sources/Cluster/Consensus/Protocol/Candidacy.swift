/// Phase 1 of W-Paxos: a voter collects promises for a new ballot, and copies the best log among them.
///
/// A candidate takes one log as a whole, because each entry builds on the state that the previous one left. Fetching
/// that log, where Raft would refuse a candidate that is behind, lets any region take a keyspace over.
import A2Base

final class Candidacy {
    private struct Source {
        let node: UInt8
        let promise: LogPromise
        let arrival: RawTime
    }

    let ballot: Ballot
    private let log: VoterLog
    private var context: ProtocolContext { log.context }
    private var promises: [Source] = []
    /// The nodes that are sent Prepare: those of the voters in every configuration seen so far.
    private var invited: [UInt8] = []
    /// The voter whose log this candidate adopts. Nil until the promises form a quorum.
    private var best: Source?
    private var fetchedAt: MonotonicTime = .zero
    /// When the election last made progress. Its timeout runs from then.
    private(set) var lastProgress: MonotonicTime

    /// The caller must already have promised the new ballot in `log`; the candidacy runs under `log.promised`.
    init(_ log: VoterLog) {
        self.log = log
        ballot = log.promised
        lastProgress = log.context.now
        invariant(ballot.voter == log.id && ballot > log.last.ballot, "a candidate's ballot is foreign or used")
    }

    var hasWon: Bool { best.map { log.agrees(through: $0.promise.last) } ?? false }

    /// Sends Prepare once the ballot is durable, so that no restart can use it a second time.
    func startIfDurable() {
        guard promises.isEmpty, log.isSynced else { return }
        lastProgress = context.now
        take(LogPromise(voter: log.id, last: log.last, configuration: log.configuration), from: context.node)
    }

    /// Sends Prepare and an overdue fetch again, in case they were lost. Prepare also keeps the voters from starting
    /// another election.
    func tick() {
        for node in invited { log.send(.prepare(ballot), to: node) }
        if let best, context.now - fetchedAt > context.patienceMilliseconds(best.node) / 2 { fetch() }
    }

    func take(_ promise: LogPromise, from node: UInt8) {
        guard best == nil, node == context.node || !promises.isEmpty,
            !promises.contains(where: { $0.promise.voter == promise.voter })
        else { return }
        promises.append(Source(node: node, promise: promise, arrival: context.raw))
        for voter in promise.configuration.voters where voter.node != context.node && !invited.contains(voter.node) {
            invited.append(voter.node)
            log.send(.prepare(ballot), to: voter.node)
        }
        best = choose()
        guard let best else { return }
        invariant(best.promise.last >= promises[0].promise.last, "a candidate chooses a log that is worse than its own")
        if promises.contains(where: { $0.promise.last > best.promise.last }) {
            probe("a candidate passes over a better log")
        }
        lastProgress = context.now
        fetch()
        if context.faults.contains(.fillsSlots) { keepSlotsOfOlderLog() }
    }

    /// Chooses the log to adopt; nil if none qualifies yet. A log qualifies if the promises whose logs are no better
    /// form a Q1 of the voters that it names. Ignoring a better log is the same as losing its message, and lets the
    /// election get past an unfinished change whose new voters are gone.
    private func choose() -> Source? {
        let faults = context.faults
        func isNoBetter(_ one: Source, than other: Source) -> Bool {
            if faults.contains(.takesLongestLog) { return one.promise.last.index <= other.promise.last.index }
            return faults.contains(.keepsOwnLog) || one.promise.last <= other.promise.last
        }
        return promises.first { source in
            guard isNoBetter(promises[0], than: source) else { return false }
            // The candidate's own log may lack a change of voters, after which others have committed without the voters
            // that it knows.
            let voters = faults.contains(.countsOwnVoters) ? log.configuration : source.promise.configuration
            return voters.isTakeoverQuorum(needsMajority: !faults.contains(.takeoverWithoutMajority)) { voter in
                promises.contains { $0.promise.voter == voter.id && isNoBetter($0, than: source) }
            }
        }
    }

    /// Call after winning. The candidate may have restarted, or have fetched the last entry only now.
    func adoptAgeOfLastEntry() {
        for source in promises where source.promise.last == log.last {
            log.noteLastEntry(ageMilliseconds: source.promise.ageMilliseconds, at: source.arrival)
        }
    }

    func isFetching(from node: UInt8) -> Bool { best?.node == node }

    func fetch() {
        guard let best, !hasWon,
            let previous = log.outline.position(at: min(log.last.index, best.promise.last.index))
        else { return }
        fetchedAt = context.now
        log.send(.fetch(ballot, previous: previous, commit: log.commit), to: best.node)
    }

    func take(_ items: [LogItem], after previous: LogPosition, from node: UInt8) {
        guard isFetching(from: node), !hasWon, log.agrees(through: previous) else { return }
        let before = log.last
        log.merge(items, after: previous.index)
        guard log.last != before else { return }
        probe("a candidate fetches entries")
        noteProgress()
        fetch()
    }

    /// Restarts the timeouts. Call when entries, part of a large message, or a piece of a snapshot have come from the
    /// voter with the best log.
    func noteProgress() {
        lastProgress = context.now
        fetchedAt = context.now
    }

    private func keepSlotsOfOlderLog() {
        guard let best, best.promise.last.index < log.last.index else { return }
        // The candidate's own log is the older one. Its entries after the best log's end survive the fetch.
        let rest = log.outline.cached(from: best.promise.last.index + 1, through: log.last.index, bytesMax: .max)
        olderSlots = rest.filter { $0.payload != nil }.map { LogItem(ballot: ballot, $0.content) }
    }

    /// The entries of this node's own log beyond the end of the best log, which the new owner appends again. Empty,
    /// except under the injected fault `fillsSlots`.
    private(set) var olderSlots: [LogItem] = []
}
