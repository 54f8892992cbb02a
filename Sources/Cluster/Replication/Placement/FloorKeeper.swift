/// Maintains the *floor* of each copy: the stamp up to which it has every write.
///
/// While a member is away no new copy is confirmed. A serving copy is nevertheless a base for the next one if its floor
/// reaches that node's cut. The node's fences may cover writes that such a copy lacks, so the copy instead inherits the
/// floor of its base, and of each holder that it later catches up with.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

final class FloorKeeper: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = [.floors]
    private let replicator: Replicator
    /// By partition, a higher floor that holds here once the copy has these versions.
    private var pendingFloors: [Int: (floor: Stamp, versions: VersionVector)] = [:]
    private var announced: [Int: Stamp] = [:]
    /// When changed floors may next be persisted. This is limited because the floor of complete copies keeps rising if
    /// only one direction of a link is broken.
    private var nextWrite = MonotonicTime.distantPast
    private var durable: DurableProgress<Floors>

    init(_ replicator: Replicator) {
        self.replicator = replicator
        network = replicator.network
        network.holdings.floors = network.holdings.durableFloors
        durable = DurableProgress(network.holdings.floors)
    }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard case .floors(let floors) = message, !link.isUpstream else { return network.reject(message, link) }
        link.receiving.question.floors = floors
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .heartbeatDue where network.holdings.isAnnouncing:
            raise()
            announce()
            persist(now)
        case .versionsReported(let report, let link) where !faults.contains(.keepsFloorOfBase):
            notePendingFloors(report, link)
        case .rolledBack:
            network.holdings.floors = Floors()
            network.holdings.durableFloors = Floors()
            network.keepCluster()
            fallthrough
        case .startedOver:
            pendingFloors = [:]
            durable = DurableProgress(Floors())
        default: break
        }
    }

    private func notePendingFloors(_ report: VersionsReport, _ link: PeerLink) {
        guard link.receiving.comparison.coversHolding, let theirs = link.receiving.question.theirs else { return }
        network.holdings.own.partitions(in: .serving).forEach { partition in
            let floor = link.receiving.question.floors[partition, theirs[partition]]
            guard floor > network.holdings.floors[partition, .serving] else { return }
            pendingFloors[partition] = (
                floor, report.partitions.first { $0.partition == partition }?.versions ?? VersionVector()
            )
        }
    }

    private func raise() {
        let stability = replicator.stability
        guard !stability.counted.isEmpty else { return }
        var floors = network.holdings.floors
        // The members' cuts stop at different stamps when one of them dies, so this node's own cut would be too low.
        let reached = max(stability.lowest(of: replicator.fences), stability.highestAnnouncedCut)
        floors.complete = max(floors.complete, faults.contains(.takesCutForFloor) ? stability.cut : reached)
        let serving = network.holdings.own.partitions(in: .serving)
        pendingFloors = pendingFloors.filter { serving.contains($0.key) }
        for (partition, pending) in pendingFloors.sorted(by: { $0.key < $1.key })
        where replicator.executor.versions(partition).covers(pending.versions) {
            floors.raise(partition, to: pending.floor)
            pendingFloors[partition] = nil
        }
        if faults.contains(.givesServingCopiesOwnFloor) { serving.forEach { floors.raise($0, to: floors.complete) } }
        floors.serving = floors.serving.filter { serving.contains($0.key) || network.holdings.based.contains($0.key) }
        network.holdings.floors = floors
    }

    private func announce() {
        let floors = network.holdings.floors
        guard exchange(&announced, with: floors.serving) != floors.serving else { return }
        for link in network.upstreams { link.send(.floors(floors)) }
    }

    /// Persists the floors, but only while a member is away: only then do they matter, and then they rarely change. An
    /// outdated, lower floor is always safe.
    private func persist(_ now: Moment) {
        guard let log = node.backlog.log, network.health.isMemberAway == true else { return }
        durable.note(network.holdings.floors, at: node.backlog.end)
        durable.advance(to: log.durablePosition)
        let stored = network.holdings.durableFloors
        guard stored != durable.latest,
            stored.serving != durable.latest.serving || now.monotonic >= nextWrite
        else { return }
        nextWrite = now.monotonic + 10_000
        network.holdings.durableFloors = durable.latest
        network.keepCluster()
    }
}
