/// Monitors a cluster from the caller's loop without blocking, for `:top` and the prompt.
///
/// Each node has separate connections for health and digests, because a digest can be slow. To bound the cost, the
/// pause between comparisons is at least 50 times the duration of the last one, or 5 times if `Events` have changed
/// since. Under load the digests always differ, and parsing those of all partitions is the console's largest cost, so
/// that lengthens the pause further.
import A2Base
import A2Health
import A2OS
import A2RESPClient

final class ClusterWatch {
    /// The result of the last comparison. A partition counts as diverged only if the comparison before agrees with it.
    struct Digests {
        /// The indices of the compared nodes.
        var places: [Int] = []
        var agreements: [Agreement] = []
        var looks: PartitionLooks?
        var monotonicTime: MonotonicTime = .zero

        func count(_ agreement: Agreement) -> Int { agreements.count { $0 == agreement } }

        /// By compared node: the number of partitions in which it differs from the majority.
        var differing: [Int: (inFlight: Int, diverged: Int)] {
            var counts = Dictionary(uniqueKeysWithValues: places.map { ($0, (inFlight: 0, diverged: 0)) })
            for (agreement, look) in zip(agreements, looks?.looks ?? []) where agreement != .equal {
                for place in look.outliers.map({ places[$0] }) {
                    if agreement == .diverged { counts[place]?.diverged += 1 } else { counts[place]?.inFlight += 1 }
                }
            }
            return counts
        }
    }

    private enum DigestPhase {
        case idle
        case roots([Int])
        case partitions([Int])
    }

    let gatherer: ClusterGatherer
    private var refresh: ClusterGatherer.Refresh?
    private(set) var reading: ClusterReading?
    /// Incremented with every completed reading.
    private(set) var readingNumber = 0
    private(set) var readAt: MonotonicTime = .zero
    var refreshMilliseconds: Int64
    private var nextRefresh: MonotonicTime = .zero

    private(set) var digests: Digests?
    private var phase = DigestPhase.idle
    private var digestLinks: [String: ClusterLink] = [:]
    private var digestStarted: MonotonicTime = .zero
    private var nextDigest: MonotonicTime = .zero
    /// The user is waiting, so resample differences after one lag interval regardless of cost.
    var isHurried = false
    private var digestRounds = 0
    /// Whether the next comparison of digests comes early. That never happens twice in a row, so it at most doubles the
    /// cost.
    private var looksAgainSoon = false
    private static let digestShare: Int64 = 50
    private static let digestShareAfterEvents: Int64 = 5
    private static let parsingShare: Int64 = 300
    private static let parsingPauseMillisecondsMax: Int64 = 30_000
    private var digestEnded: MonotonicTime = .zero
    private var digestTook: Int64 = 0
    /// The value of `Events` at the end of the last comparison.
    private var comparedEvents: Events?

    /// The parts of a reading whose change can alter the nodes' agreement: repair counts, answering nodes and link
    /// state.
    private struct Events: Equatable {
        let keysRepaired: [Int64]
        let answering: [Int]
        let areAllLinksUp: Bool

        init(_ reading: ClusterReading) {
            keysRepaired = reading.nodes.map(\.keysRepaired)
            answering = reading.answering
            areAllLinksUp = !reading.nodes.contains { $0.peers.contains { $0.isPresent && $0.incoming != .up } }
        }
    }

    init(_ gatherer: ClusterGatherer, refreshMilliseconds: Int64 = 1000) {
        self.gatherer = gatherer
        self.refreshMilliseconds = refreshMilliseconds
    }

    /// The links to poll.
    var links: [ClusterLink] { (refresh?.links ?? []) + (isComparing ? Array(digestLinks.values) : []) }

    private var isComparing: Bool { if case .idle = phase { false } else { true } }

    /// The next timer, in monotonic milliseconds.
    var due: MonotonicTime {
        let soon = SystemClock.monotonicTime + 50
        if links.contains(where: \.isBusy) { return soon }
        return reading == nil ? nextRefresh : min(nextRefresh, nextDigest)
    }

    /// The number of commands that this watch has sent to a node.
    func commandsSent(_ place: Int) -> Int64 {
        let link = gatherer.link(place)
        return link.commandsSent + (digestLinks[link.address]?.commandsSent ?? 0)
    }

    /// Whether there is a reading and the digests have been compared, twice if they differed. A single node needs no
    /// comparison.
    var isComplete: Bool {
        guard let reading else { return false }
        guard reading.answering.count > 1 else { return true }
        if isComparing { return false }
        return digestRounds > 1 || digestRounds == 1 && (digests?.agreements.allSatisfy { $0 == .equal } ?? true)
    }

    func refreshNow() { nextRefresh = .zero }

    /// Makes progress without blocking. Returns whether there is new data.
    @discardableResult
    func turn(_ now: MonotonicTime) -> Bool {
        let isRead = turnReading(now)
        return turnDigests(now) || isRead
    }

    func close() {
        gatherer.close()
        for link in digestLinks.values { link.close() }
    }

    // MARK: Readings

    private func turnReading(_ now: MonotonicTime) -> Bool {
        if refresh == nil, now >= nextRefresh {
            nextRefresh = now + refreshMilliseconds
            refresh = gatherer.beginReading()
        }
        guard let current = refresh else { return false }
        ClusterPoll.step(current.links)
        guard let reading = gatherer.finish(current) else { return false }
        refresh = nil
        // A comparison refers to nodes by index, which changes when a node is removed.
        if let former = self.reading, !reading.nodes.map(\.address).starts(with: former.nodes.map(\.address)) {
            phase = .idle
            digests = nil
            digestLinks = [:]
            nextDigest = now
        }
        self.reading = reading
        readingNumber += 1
        readAt = now
        if let comparedEvents, comparedEvents != Events(reading) {
            nextDigest = min(nextDigest, digestEnded + digestTook * Self.digestShareAfterEvents)
        }
        return true
    }

    // MARK: Digests

    private func turnDigests(_ now: MonotonicTime) -> Bool {
        if case .idle = phase {
            guard now >= nextDigest, let reading else { return false }
            let places = reading.answering
            guard places.count > 1 else {
                nextDigest = now + refreshMilliseconds
                digests = nil
                return false
            }
            digestStarted = now
            phase = .roots(places)
            ask(places, [ClusterComparison.request()], now)
        }
        // A silent node would delay the comparison for the whole digest timeout.
        for node in reading?.nodes ?? [] where node.condition.isSilent { digestLinks[node.address]?.cancel() }
        ClusterPoll.step(Array(digestLinks.values))
        guard !digestLinks.values.contains(where: \.isBusy) else { return false }
        switch phase {
        case .idle: return false
        case .roots(let places): return rootsCame(places, now)
        case .partitions(let places): return partitionsCame(places, now)
        }
    }

    private func link(_ place: Int) -> ClusterLink {
        let own = gatherer.link(place)
        if let link = digestLinks[own.address], link.route == own.route { return link }
        let link = ClusterLink(own.route)
        digestLinks[own.address] = link
        return link
    }

    private func ask(_ places: [Int], _ requests: [[[UInt8]]], _ now: MonotonicTime) {
        for place in places {
            link(place).ask(
                requests, connectMilliseconds: gatherer.limits.connectMilliseconds,
                silenceMilliseconds: gatherer.limits.scanMilliseconds, now: now)
        }
    }

    private func replies(_ places: [Int]) -> [(place: Int, replies: [ClusterReply])] {
        places.compactMap { place in
            guard case .replies(let replies) = link(place).outcome, replies.allSatisfy({ $0.error == nil }) else {
                return nil
            }
            return (place, replies)
        }
    }

    private func rootsCame(_ places: [Int], _ now: MonotonicTime) -> Bool {
        let answers = replies(places)
        let roots = Set(answers.map { $0.replies[0].text })
        if answers.count > 1, roots.count > 1 {
            phase = .partitions(answers.map(\.place))
            ask(answers.map(\.place), [ClusterComparison.partitionsRequest], now)
            return false
        }
        end(now)
        digests = answers.count > 1 ? Digests(places: answers.map(\.place), monotonicTime: now) : nil
        return true
    }

    private func partitionsCame(_ places: [Int], _ now: MonotonicTime) -> Bool {
        let answers = replies(places)
        end(now)
        guard answers.count > 1 else {
            digests = nil
            return true
        }
        let looks = ClusterComparison.partitionLooks(answers.map { $0.replies[0] })
        // Divergence can be established only with an earlier sample of the same nodes.
        let former = digests.flatMap { $0.places == answers.map(\.place) ? $0.looks : nil }
        let agreements =
            former.map { looks.agreements(after: $0) } ?? looks.looks.map { $0.isEqual ? .equal : .inFlight }
        digests = Digests(
            places: answers.map(\.place), agreements: agreements, looks: looks, monotonicTime: now)
        // A partition is suspect if it differs although its version vectors are equal. Writes in flight cannot explain
        // that, so a second sample is taken soon.
        let isSuspect = zip(agreements, looks.looks).contains { agreement, look in
            agreement == .inFlight && look.hasEqualVersions
        }
        looksAgainSoon = isSuspect && !looksAgainSoon
        if !isHurried {
            let parsing = SystemClock.monotonicTime - now
            nextDigest = max(nextDigest, now + min(parsing * Self.parsingShare, Self.parsingPauseMillisecondsMax))
        }
        if looksAgainSoon { nextDigest = min(nextDigest, now + refreshMilliseconds) }
        return true
    }

    private func end(_ now: MonotonicTime) {
        phase = .idle
        digestRounds += 1
        let pause = isHurried ? reading.map { ClusterComparison.lagInterval($0) } ?? 0 : refreshMilliseconds
        digestEnded = now
        digestTook = now - digestStarted
        comparedEvents = reading.map { Events($0) }
        nextDigest = now + max(isHurried ? 0 : digestTook * Self.digestShare, pause)
    }
}
