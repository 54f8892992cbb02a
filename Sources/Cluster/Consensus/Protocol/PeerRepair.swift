/// Completes a log while no owner sends one: after damage, and before a recovery.
///
/// As in protocol-aware recovery (Alagappan et al., FAST 2018), an entry is identified by its index and ballot, so any
/// good copy can replace a damaged one. The node copies from the best log in reach, and appends its own readable
/// entries from beyond the damage as soon as the gap before them is filled. So voters that are damaged in different
/// places complete each other's logs. No committed entry is replaced, because a log with a better last position has
/// them all.
import A2Base

final class PeerRepair {
    private struct Source {
        let node: UInt8
        let last: LogPosition
        /// The two logs agree up to here.
        var matched: Int
    }

    private let log: VoterLog
    private var context: ProtocolContext { log.context }
    private var salvaged: [LogFragment]
    private var source: Source?
    /// The best log that another node has offered. `copiedNode` is the last node whose entries were taken.
    private var best: (node: UInt8, last: LogPosition)?
    private(set) var copiedNode: UInt8?
    /// The voters that have answered with an undamaged log, and follow no owner.
    private(set) var intactVoters: Set<VoterID> = []
    private var nextSurvey = MonotonicTime.distantPast
    private var lastProgress: MonotonicTime

    init(_ log: VoterLog, salvaged: [LogFragment]) {
        self.log = log
        self.salvaged = salvaged
        lastProgress = log.context.now
        attachSalvaged()
    }

    /// Whether the repair can get no further: no node is linked, or there has been no progress for an election timeout.
    var isExhausted: Bool {
        context.linkedNodes.isEmpty
            || context.now - lastProgress > context.patienceMilliseconds(log.configuration)
    }

    var uncopiedLog: (node: UInt8, last: LogPosition)? { best.flatMap { $0.last > log.last ? $0 : nil } }

    func noteProgress(from node: UInt8) {
        guard source?.node == node else { return }
        lastProgress = context.now
        copiedNode = node
    }

    func noteIntactLog(of voter: VoterID) { intactVoters.insert(voter) }

    /// Surveys the other nodes' logs and continues fetching. A recovery sets `asksForVoters` to probe for the voters
    /// too, so that it can report whose logs it lacks.
    func tick(asksForVoters: Bool) {
        attachSalvaged()
        guard context.now >= nextSurvey else { return }
        nextSurvey = context.now + context.settings.reportMilliseconds
        if isExhausted { source = nil }
        for node in context.linkedNodes {
            log.send(.survey, to: node)
            if asksForVoters { log.send(.probe, to: node) }
        }
        fetch()
    }

    func noteLog(endingAt last: LogPosition, on node: UInt8) {
        if last > (best?.last ?? .start) { best = (node, last) }
        guard last > log.last, last > (source?.last ?? .start) else { return }
        source = Source(node: node, last: last, matched: log.commit)
        fetch()
    }

    func fetch() {
        guard let source, source.last > log.last,
            let previous = log.outline.position(at: min(log.last.index, source.last.index))
        else {
            self.source = nil
            return
        }
        log.send(.repair(log.promised, previous: previous, matched: max(source.matched, log.commit)), to: source.node)
    }

    func take(_ fragment: LogFragment, from node: UInt8) {
        guard let source, source.node == node, source.last > log.last else { return }
        if log.attach(fragment) { probe("a voter repairs its log from another") }
        guard log.outline.contains(fragment.last), fragment.last.index > source.matched else { return }
        self.source?.matched = fragment.last.index
        noteProgress(from: node)
        attachSalvaged()
        fetch()
    }

    private func attachSalvaged() {
        for fragment in salvaged where fragment.last > log.last && log.attach(fragment) {
            probe("a voter continues its log with entries beyond the damage")
        }
    }
}
