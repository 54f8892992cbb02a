/// A node that has peers and starts with nothing, because its data directory was lost or it never had one.
///
/// Its peers may have all the data. Until it has that from them it says LOADING to clients that ask for a key, as Redis
/// does while it reads its own: "there is no such key" would be false, and SET NX would take a lock that another holds.
/// Where no peer can be reached it serves what it has, so that the first node of a cluster can start before the others.
/// Should it end before it has everything, its disk remembers that, and it starts in the same way.
import Base
import Commands
import Engine
import Replication

enum Loading: Equatable {
    /// The process before this one ended while it was loading.
    case cutOff
    /// No peer has told all it has. The node waits until then for peers that it cannot reach.
    case untold(deadlineMilliseconds: Int64)
    /// One peer has told all it has: the deadline moves no more.
    case told(deadlineMilliseconds: Int64)
    /// Clients are served. The disk has what was loaded once the log is durable up to here.
    case syncing(endPosition: UInt64)
    case done

    mutating func noteTold() {
        if case .untold(let deadline) = self { self = .told(deadlineMilliseconds: deadline) }
    }

    mutating func wait(until deadline: Int64) {
        if case .untold = self { self = .untold(deadlineMilliseconds: deadline) }
    }

    func isLate(_ now: Moment) -> Bool {
        switch self {
        case .untold(let deadline), .told(let deadline): now.monotonicMilliseconds >= deadline
        case .cutOff, .syncing, .done: true
        }
    }
}

extension Replicator {
    func startLoading(_ now: Moment) {
        node.isLoading =
            loading == .cutOff || (0..<Slots.partitionCount).allSatisfy { executor.versions($0).stamps.isEmpty }
        guard node.isLoading else { return }
        loading = .untold(deadlineMilliseconds: now.monotonicMilliseconds + settings.timing.ownPastMilliseconds)
        actions.append(.noteLoading(true))
    }

    /// Ends it when every peer that can be reached has told all it has, and one did or none can.
    func checkLoading(_ now: Moment) {
        noteWhatWasLoaded()
        guard node.isLoading else { return }
        let others = targets.filter { !$0.isSelf && !isDeserted($0) }
        let silent = others.filter { target in !(telling(target).map { hasShownAll($0) } ?? false) }
        // A peer that is about to tell is waited for, and so is one that still takes this node for its former self.
        let isBeingTold = silent.contains { $0.refusesAsDuplicate || telling($0) != nil }
        if silent.count < others.count { loading.noteTold() }
        // Should the link break off, it has time to come back.
        if isBeingTold { loading.wait(until: now.monotonicMilliseconds + settings.timing.ownPastMilliseconds) }
        guard silent.isEmpty || !isBeingTold && loading.isLate(now) else { return }
        node.isLoading = false
        loading = .syncing(endPosition: node.window.end)
        if silent.isEmpty { return }
        let names = silent.map { "\($0.address)" }.joined(separator: ", ")
        log(.warning, "serves clients without having heard what these peers have: \(names)")
    }

    private func noteWhatWasLoaded() {
        guard case .syncing(let end) = loading, node.window.log.map({ $0.durablePosition >= end }) ?? true else {
            return
        }
        loading = .done
        actions.append(.noteLoading(false))
    }

    private func telling(_ target: DialTarget) -> PeerLink? { target.replica.flatMap { telling($0) } }
}
