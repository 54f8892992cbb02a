/// The promises of a2-guarantees(7) as rules: which `Excuse`, if any, the faults of a run give a bad reply.
///
/// Every workload asks here as soon as it has such a reply, so a run fails during a fault, and not only after it. A call
/// is judged at its end. An excuse holds only for the nodes, the partitions and the period of its fault.
import A2Base

struct Guarantees {
    static let takeoverMilliseconds: Int64 = 15_000
    static let halfFailureMilliseconds: Int64 = 5000
    static let hungDiskDuringMovesMilliseconds: Int64 = 7000
    static let tunnelMilliseconds: Int64 = 3000
    /// How long a broken link may take to return: the longest pause between two dials, plus a handshake.
    static let redialMilliseconds: Int64 = 6000
    static let recoveryMilliseconds: Int64 = 15_000
    static let remoteCommandMillisecondsMax: Int64 = 20_000
    static let evictionMillisecondsMax: Int64 = 5000
    static let unsyncedMillisecondsMax: Int64 = 2000
    /// A reply that takes longer than this counts as a failure.
    static let replyMillisecondsMax: Int64 = 2000
    /// Without a fault, a write has reached every peer after this long.
    static let replicationMillisecondsMax: Int64 = 500

    let layout: Layout
    var disturbances: [Disturbance] = []
    var placements: [Placement] = []
    var losses: [Loss] = []
    /// The periods in which a conversion or a migration may have been switching.
    var switches: [(service: Service, period: ClosedRange<Int64>)] = []
    var clockErrors: [(node: Int, period: ClosedRange<Int64>, milliseconds: Int64)] = []
    /// The periods in which a node wrote more than its backlog and its retained log hold, so that peers need its states.
    var bursts: [(node: Int, period: ClosedRange<Int64>)] = []
    /// The periods from a node's start on an older state of its disk until it was ready.
    var olderStates: [(node: Int, period: ClosedRange<Int64>)] = []
    /// Whether a node has loaded its data in a hurried replacement or leave, in which the operator takes each step as
    /// soon as a2 allows it.
    var hasReplacedInHurry = false
    /// Whether all running members have been replaced since another one died, whose backups know none of their keys.
    var hasReplacedAllSurvivors = false

    init(_ layout: Layout) { self.layout = layout }

    private func disturbances(during time: ClosedRange<Int64>) -> [Disturbance] {
        disturbances.filter { time.overlaps($0.startMilliseconds...$0.endMilliseconds + Self.recoveryMilliseconds) }
    }

    private func placements(during time: ClosedRange<Int64>) -> ArraySlice<Placement> {
        let first = placements.lastIndex { $0.sinceMilliseconds <= time.lowerBound } ?? 0
        return placements[first...].prefix { $0.sinceMilliseconds <= time.upperBound }
    }

    /// The placements under which the request or the disturbances have begun, and all later ones.
    private func placements(of request: Request, _ recent: [Disturbance]) -> ArraySlice<Placement> {
        let start = recent.reduce(request.time.lowerBound) { min($0, $1.startMilliseconds) }
        return placements(during: start...request.time.upperBound)
    }

    // MARK: Errors and delays

    mutating func noteOnset(ofOutageOf node: Int, at time: Int64) {
        for (index, outage) in disturbances.enumerated()
        where outage.kind == .outage && outage.nodes == [node] && outage.period.contains(time) {
            disturbances[index].onsetMilliseconds = outage.onsetMilliseconds ?? time
        }
    }

    /// Whether the client's own node was unable to serve at some moment.
    func hasFailed(_ node: Int, during time: ClosedRange<Int64>) -> Bool {
        disturbances.contains { $0.nodes.contains(node) && $0.period.overlaps(time) }
    }

    func excuse(forFailureOf request: Request) -> Excuse? {
        let recent = disturbances(during: request.time)
        if recent.isEmpty, placements.last?.lostNodes.isEmpty != false { return nil }
        if hasFailed(request.node, during: request.time) { return .failedNode }
        let now = request.time.upperBound
        // A node that says that it is ready after a crash serves its own keys.
        let isRecovering = recent.contains {
            $0.nodes.contains(request.node) && $0.impairment.contains(now)
                && ($0.kind != .crash || request.services != [.local])
        }
        if isRecovering { return .recovery }
        return request.services.lazy.compactMap { excuse(forFailureOf: $0, request, recent) }.first
    }

    private func excuse(forFailureOf service: Service, _ request: Request, _ recent: [Disturbance]) -> Excuse? {
        if service == .local { return nil }
        let now = request.time.upperBound
        let isUndecided = switches.contains { switching in
            switching.service == service && recent.contains { $0.impairment.overlaps(switching.period) }
        }
        if isUndecided { return service == .migrated ? .stuckMigration : .undecidedSwitch }
        let places = placements(of: request, recent)
        if service == .migrated { return hasMissedSwitch(request.node, recent, places) ? .stuckMigration : nil }
        let impairing = recent.filter { $0.impairment.contains(now) }
        let used = nodes(usedFor: service, by: request, places, impairing)
        for disturbance in impairing {
            let standIns = standIns(for: service, request, struckBy: disturbance, places, impairing)
            guard disturbance.involves(used.union(standIns)) else { continue }
            if let excuse = excuse(whileAdaptingTo: disturbance, during: request.time, places, impairing) {
                return excuse
            }
        }
        func lacks(_ faults: [Disturbance]) -> Bool {
            places.contains { !$0.serves(service, to: request, layout, despite: faults) }
        }
        if lacks(impairing) {
            let lasting = impairing.filter { $0.period.overlaps(request.time) }
            if !lacks(lasting) { return .recovery }
            if !lasting.isEmpty, lasting.allSatisfy({ $0.kind == .shutdown }) { return .onlyCopyOrVote }
            return service == .spread || service == .reachable ? .noCopy : .noQuorum
        }
        let returns = recent.filter { $0.kind == .shutdown }.map(\.endMilliseconds)
        let hasLacked = returns.contains { end in
            (end...end + Self.recoveryMilliseconds).contains(now)
                && lacks(disturbances.filter { $0.impairment.contains(end) })
        }
        if hasLacked { return .recovery }
        guard service == .quorum else { return nil }
        let absences = impairing.filter { fault in
            [.crash, .outage, .halfFailure].contains(fault.kind)
                || fault.kind == .cutLinks && !places.allSatisfy { $0.bridges(fault) }
        }
        if lacks(impairing + crashes(beforeNoticing: absences)) { return .unnoticedFailure }
        return hasLostSecondCopy(request) ? .secondLostCopy : nil
    }

    /// Whether the node failed during a switch from or to Redis, and these faults cut it off from all others
    /// before it could link again and learn the outcome.
    private func hasMissedSwitch(_ node: Int, _ faults: [Disturbance], _ places: ArraySlice<Placement>) -> Bool {
        disturbances.contains { absence in
            let redialling = absence.startMilliseconds...absence.endMilliseconds + Self.redialMilliseconds
            let early = faults.filter { redialling ~= $0.startMilliseconds }
            let others = early.filter { !$0.nodes.contains(node) }
            return absence.nodes.contains(node) && !others.isEmpty
                && places.contains { $0.reach(of: node, others).isSubset(of: [node]) }
                && switches.contains { $0.service == .migrated && $0.period.overlaps(absence.period) }
        }
    }

    /// The crashes that may have lost acknowledged writes, because the node had not yet noticed one of these failures
    /// of another member and begun to sync first. Such a node regains its vote only from a quorum.
    private func crashes(beforeNoticing faults: [Disturbance]) -> [Disturbance] {
        disturbances.filter { crash in
            crash.kind == .crash && layout.fsync != "always"
                && faults.contains { fault in
                    let hasLostContact =
                        fault.kind == .cutLinks
                        ? fault.links.contains { !$0.ends.isDisjoint(with: crash.nodes) }
                        : !Set(fault.nodes).isSubset(of: crash.nodes)
                    return hasLostContact
                        && (0...Self.redialMilliseconds).contains(crash.startMilliseconds - fault.startMilliseconds)
                }
        }
    }

    /// The holders in all regions, if `fault` may delay the request on its way to one that stands in for the client's
    /// node; otherwise none. A node needs a stand-in while it catches up after a network partition.
    private func standIns(
        for service: Service, _ request: Request, struckBy fault: Disturbance, _ places: ArraySlice<Placement>,
        _ faults: [Disturbance]
    ) -> [Int] {
        let isCatchingUp = faults.contains { cut in
            cut.kind == .cutLinks && cut.endMilliseconds < request.time.lowerBound
                && cut.links.contains { $0.ends.contains(request.node) } && !places.allSatisfy { $0.bridges(cut) }
        }
        guard service == .spread, fault.period.overlaps(request.time) else { return [] }
        let holders = places.flatMap { $0.holders(of: request.partitions, inRegion: nil) }
        // A node that cannot be dialled has lost all its links for a moment, and one that loses packets is left out.
        // That affects its own keys only if another fault strikes one of their other holders, or its link to one.
        let others = faults.filter { $0.withdrawnNode != request.node }
        let lacksStandIn = others.count < faults.count && others.contains { $0.involves(Set(holders + [request.node])) }
        // The excuse is that of the other fault, and ends with its takeover, however long the packets are lost.
        let isOwnLoss = fault.kind == .slowness && fault.withdrawnNode == request.node
        return isCatchingUp || lacksStandIn && !isOwnLoss ? holders : []
    }

    /// The excuse for a call made while the other nodes are still noticing a fault and routing around it; nil if there
    /// is none. They never route around slowness or full memory.
    private func excuse(
        whileAdaptingTo disturbance: Disturbance, during time: ClosedRange<Int64>, _ places: ArraySlice<Placement>,
        _ all: [Disturbance]
    ) -> Excuse? {
        let start = disturbance.startMilliseconds
        let end = disturbance.endMilliseconds
        let now = time.upperBound
        let isBridged = disturbance.kind == .cutLinks && places.allSatisfy { $0.bridges(disturbance) }
        // Links that went through a tunnel are replaced by direct ones when the fault ends. That includes the links of
        // a node that could not be dialled.
        let isReplaced = isBridged || disturbance.kind == .halfFailure && !disturbance.links.isEmpty
        if isReplaced, (end...end + Self.redialMilliseconds).contains(now) { return .returningLink }
        switch disturbance.kind {
        case .shutdown: return nil
        case .slowness: return .slowness
        case .memoryLimit: return .memoryLimit
        case .halfFailure where all.count == 1:
            if now - start <= Self.halfFailureMilliseconds { return .halfFailure }
            let isDuringMoves = disturbance.links.isEmpty && places.contains(where: \.held.isEmpty)
            return isDuringMoves && now - start <= Self.hungDiskDuringMovesMilliseconds ? .hungDiskDuringMoves : nil
        case .cutLinks where isBridged && all.count == 1:
            // A call that was on its way ends when the silence has closed its link.
            let hasBegunInTime = time.lowerBound - start <= Self.tunnelMilliseconds
            return hasBegunInTime && now - start <= Self.takeoverMilliseconds ? .brokenLink : nil
        case .crash, .outage, .halfFailure, .cutLinks:
            // Each further failure can undo a takeover.
            let latest = all.map { $0.onsetMilliseconds ?? $0.startMilliseconds }.max() ?? 0
            return now - latest <= Self.takeoverMilliseconds ? .takeover : nil
        }
    }

    /// Whether the client's region has a member that stays dead, and another that has crashed at some time. With full
    /// copies, a region of up to three has no substitute for the dead member, and no vote to spare.
    private func hasLostSecondCopy(_ request: Request) -> Bool {
        guard layout.copies == nil, let place = placements.last, place.copies(inRegionOf: request.node, layout) <= 3
        else { return false }
        let neighbours = place.holders(of: .all, inRegion: place.regions[request.node])
        return !neighbours.isDisjoint(with: place.lostNodes)
            && disturbances.contains { $0.kind == .crash && $0.involves(neighbours.subtracting(place.lostNodes)) }
    }

    /// The client's node, and those that may run or acknowledge its commands.
    private func nodes(
        usedFor service: Service, by request: Request, _ places: ArraySlice<Placement>, _ faults: [Disturbance]
    ) -> Set<Int> {
        places.reduce(into: [request.node]) { used, place in
            switch service {
            case .local, .migrated: break
            case .strong: used.formUnion(place.voters)
            case .converted: used.formUnion(place.regions.keys)
            case .spread:
                let hasOwnCopy = place.copiesInReach(of: request, layout, faults).own > 0
                used.formUnion(
                    place.holders(of: request.partitions, inRegion: hasOwnCopy ? place.regions[request.node] : nil))
            case .quorum, .reachable:
                // The node first fetches the writes of other regions that its neighbours have. One clean cut leaves none.
                let fetches = faults.count > 1 || faults.contains { $0.kind == .slowness }
                used.formUnion(
                    place.holders(of: request.partitions, inRegion: fetches ? nil : place.regions[request.node]))
            }
        }
    }

    /// The excuse for a failed operation that needs all members, such as an undo or a conversion. Nil if during `time`
    /// there was no fault, no lost member and no move.
    func excuse(forFailedOperationDuring time: ClosedRange<Int64>) -> Excuse? {
        let isSettled = placements(during: time).allSatisfy { !$0.held.isEmpty && $0.lostNodes.isEmpty }
        return isSettled && !disturbances.contains { $0.impairment.overlaps(time) } ? nil : .everyMember
    }

    /// `spell` is the period in which the client has got only OOM errors.
    func excuse(forOutOfMemoryDuring spell: ClosedRange<Int64>) -> Excuse? {
        guard layout.evictionPolicy != nil else { return nil }
        // An eviction frees its memory only once every member has received it.
        let start = disturbances(during: spell).reduce(spell.lowerBound) { max($0, $1.impairment.upperBound) }
        return spell.upperBound - start <= Self.evictionMillisecondsMax ? .eviction : nil
    }

    // MARK: Stale answers

    /// The excuse, if any, for an answer from an earlier state, which lacks writes that the client made within
    /// `request.time`.
    func excuse(forStaleAnswerTo request: Request) -> Excuse? {
        if readsOlderState(request) { return .olderState }
        guard request.services.contains(.spread) else { return excuse(forLossOf: request) }
        let recent = disturbances.filter { $0.impairment.overlaps(request.time) }
        guard !recent.isEmpty else { return nil }
        let places = placements(of: request, recent)
        let keepsCopyCount = Set(places.map { $0.copies(inRegionOf: request.node, layout) }).count == 1
        if request.services.contains(.quorum), layout.fsync == "always", keepsCopyCount {
            return excuse(forLossOf: request)
        }
        let used = nodes(usedFor: .spread, by: request, places, recent)
        guard let failure = recent.first(where: { $0.kind != .shutdown && $0.involves(used) }) else { return nil }
        return failure.links.isEmpty ? .failedHolder : .twoHomes
    }

    /// Whether the request reads CRDT keys on a node that is not ready after a rollback, and consults no other node.
    private func readsOlderState(_ request: Request) -> Bool {
        let end = request.time.upperBound
        guard request.isReadOnly, olderStates.contains(where: { $0.node == request.node && $0.period ~= end }) else {
            return false
        }
        let isAlone = placements(during: end...end).allSatisfy { place in
            place.regions.values.count { $0 == place.regions[request.node] } == 1
        }
        return request.services.allSatisfy { $0 == .local || isAlone && [.spread, .quorum, .reachable].contains($0) }
    }

    /// The excuse, if any, for a read that misses another client's write that is older than
    /// `replicationMillisecondsMax`.
    func excuse(forMissing write: Request, in read: Request) -> Excuse? {
        if let excuse = excuse(forLossOf: write) { return excuse }
        let recent = disturbances(during: read.time)
        let places = placements(of: read, recent)
        let service: Service = read.services.contains(.spread) ? .spread : .local
        let used = nodes(usedFor: service, by: write, places, recent)
            .union(nodes(usedFor: service, by: read, places, recent))
        // Any other node may have been a relay or the helper of a tunnel.
        let isDisturbed = recent.contains {
            $0.involves(used) || read.time.lowerBound - $0.startMilliseconds <= Self.takeoverMilliseconds
        }
        // A frame waits for the writes below its cut. A reader that lacks some, because one of its links is disturbed,
        // first has to fetch them from the frame's author.
        let waitsForCut =
            read.time.lowerBound - write.time.upperBound <= Self.replyMillisecondsMax
            && recent.contains { $0.links.contains { $0.ends.contains(read.node) } }
        let waitsForState = bursts.contains { burst in
            let resync = burst.period.lowerBound...burst.period.upperBound + Self.replyMillisecondsMax
            return burst.node == write.node && resync.overlaps(write.time) && resync.overlaps(read.time)
        }
        return isDisturbed || waitsForCut || waitsForState ? .recentWrite : nil
    }

    /// The excuse, if any, for two workers getting the same job.
    func excuse(forRepetitionOf first: Request, by second: Request) -> Excuse? {
        if second.services == [.strong] { return nil }
        if let excuse = excuse(forLossOf: first) { return excuse }
        var both = second
        both.time = min(first.time.lowerBound, second.time.lowerBound)...second.time.upperBound
        let regions = placements(during: both.time).flatMap { [$0.regions[first.node], $0.regions[second.node]] }
        let hasOneHome =
            second.services.contains(.spread) ? Set(regions.compactMap(\.self)).count == 1 : first.node == second.node
        if hasOneHome {
            // Either of the two nodes may have used another home than the usual one.
            let ofFirst = Request(
                node: first.node, services: both.services, partitions: both.partitions, time: both.time)
            guard second.services.contains(.spread) else { return nil }
            return excuse(forStaleAnswerTo: both) ?? excuse(forStaleAnswerTo: ofFirst)
        }
        let isRecent = second.time.lowerBound - first.time.upperBound <= Self.replicationMillisecondsMax
        return isRecent || disturbances.contains { $0.impairment.overlaps(both.time) } ? .recentWrite : nil
    }

    // MARK: Losses

    /// The times of the writes that a crash may lose with everysec: the node's last two seconds of writes.
    static func unsyncedPeriod(
        crash: Int64, lastKnownWrite: Int64, stalls: [ClosedRange<Int64>], slowSyncMilliseconds: Int64
    ) -> ClosedRange<Int64> {
        // These seconds end where a recent stall began, because the node could not sync during the stall.
        let stall = stalls.filter { $0.upperBound > crash - unsyncedMillisecondsMax }.map(\.lowerBound).min()
        // A slow disk makes writes wait for a few syncs, so that the last ones can be older than the crash.
        let lastWrite = max(lastKnownWrite, crash - 3 * slowSyncMilliseconds)
        return (stall ?? lastWrite) - unsyncedMillisecondsMax...crash
    }

    /// The excuse, if any, for the loss of this acknowledged write in a crash or with a lost machine.
    func excuse(forLossOf write: Request) -> Excuse? {
        guard write.services != [.strong], case let near = losses.filter({ $0.period.overlaps(write.time) }),
            !near.isEmpty
        else { return nil }
        let recent = disturbances.filter { $0.impairment.overlaps(write.time) }
        let places = placements(of: write, recent)
        let hasSecondCopy =
            write.services.contains(.quorum) && places.allSatisfy { $0.copies(inRegionOf: write.node, layout) > 1 }
        let authors = write.services.contains(.spread) ? nodes(usedFor: .spread, by: write, places, recent) : []
        return near.first { loss in
            (loss.node == write.node || authors.contains(loss.node)) && !(hasSecondCopy && loss.excuse == .unsentWrites)
        }?.excuse
    }

    // MARK: Restores

    var excuseForUnknownSigner: Excuse? {
        layout.hasSecret && (hasReplacedInHurry || hasReplacedAllSurvivors) ? .unknownSigner : nil
    }

    /// How far a restore to `time` may be off because of wrong clocks, beyond what it reports.
    func unreportedClockErrorMilliseconds(at time: Int64) -> Int64 {
        clockErrors.map { error in
            let reach = abs(error.milliseconds)
            return (error.period.lowerBound - reach...error.period.upperBound + reach).contains(time) ? reach : 0
        }.max() ?? 0
    }

    /// The excuse, if any, for a restore to `time` that misses a write. `lacking` lists the nodes whose backups are
    /// missing.
    func excuse(forRestoreWithout write: Request, at time: Int64, lacking: [Int]) -> Excuse? {
        guard !lacking.isEmpty else { return nil }
        let period = write.time.lowerBound...max(time, write.time.upperBound)
        let recent = disturbances.filter { $0.impairment.overlaps(period) }
        let places = placements(of: write, recent)
        let authors = write.services.flatMap { nodes(usedFor: $0, by: write, places, recent) }
        let hasReachedPeer = recent.isEmpty && time - write.time.upperBound > Self.replicationMillisecondsMax
        return lacking.contains(where: authors.contains) && !hasReachedPeer ? .lackingBackup : nil
    }
}

extension Placement {
    func copies(inRegionOf node: Int, _ layout: Layout) -> Int { copies(inRegion: regions[node], layout) }

    private func copies(inRegion region: Int?, _ layout: Layout) -> Int {
        min(layout.copies ?? .max, regions.values.count { $0 == region })
    }

    /// The running members that a node reaches, directly or through one other that can be dialled.
    fileprivate func reach(of node: Int, _ faults: [Disturbance]) -> Set<Int> {
        let running = Set(regions.keys).subtracting(lostNodes).subtracting(faults.flatMap(\.nodes))
        let cut = Set(faults.filter { $0.kind == .cutLinks }.flatMap(\.links))
        let neighbours = running.filter { !cut.contains(Link(node, $0)) }
        let helpers = neighbours.subtracting(faults.compactMap(\.undialableNode))
        return running.filter { other in
            neighbours.contains(other) || helpers.contains { !cut.contains(Link($0, other)) }
        }
    }

    fileprivate func bridges(_ cut: Disturbance) -> Bool {
        cut.links.allSatisfy { link in link.ends.allSatisfy { reach(of: $0, [cut]).isSuperset(of: link.ends) } }
    }

    /// The fewest reachable copies of any partition of the request: `own` in the client's region, and `all` in all
    /// regions.
    fileprivate func copiesInReach(of request: Request, _ layout: Layout, _ faults: [Disturbance])
        -> (own: Int, all: Int)
    {
        let reached = reach(of: request.node, faults)
        // Substitutes have replaced the copies of a lost member.
        let missing = regions.filter {
            !reached.contains($0.key) && (layout.copies == nil || !lostNodes.contains($0.key))
        }
        var fewest = (own: Int.max, all: Int.max)
        for partition in held.isEmpty || layout.copies == nil ? [0] : request.partitions.array {
            var all = 0
            for region in Set(regions.values) {
                let gone = missing.count { $1 == region && (held[$0] ?? .all).contains(partition) }
                let live = regions.count { $1 == region && reached.contains($0) }
                let left = min(live, max(copies(inRegion: region, layout) - gone, 0))
                if region == regions[request.node] { fewest.own = min(fewest.own, left) }
                all += left
            }
            fewest.all = min(fewest.all, all)
        }
        return fewest
    }

    /// Whether the node reaches the copies or the voters that the service needs.
    fileprivate func serves(_ service: Service, to request: Request, _ layout: Layout, despite faults: [Disturbance])
        -> Bool
    {
        guard regions[request.node] != nil else { return true }
        switch service {
        case .local, .migrated: return true
        case .spread, .reachable: return copiesInReach(of: request, layout, faults).all > 0
        case .quorum:
            return 2 * copiesInReach(of: request, layout, faults).own > copies(inRegionOf: request.node, layout)
        case .strong: return 2 * voters.subtracting(reach(of: request.node, faults)).count < voterCount
        case .converted:
            return 2 * (regions.count - reach(of: request.node, faults).count) < min(regions.count, 3)
        }
    }
}
