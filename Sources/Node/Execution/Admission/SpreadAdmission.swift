/// The part of `Admission` that applies while the data is spread: whether a client's command runs on this node.
import A2Base
import A2Commands
import A2NodeState
import Synchronization

public struct SpreadAdmission {
    /// The command has a valid arity.
    let command: Command.Reference
    let arguments: Arguments
    let session: UnsafeMutablePointer<Session>
    let node: Node
    let routes: RouteTable

    private var flags: CommandFlags { command.pointee.flags }
    private var mayRedirect: Bool { !session.pointee.spread.seesWholeKeyspace }

    /// The route that forwards, redirects or rejects the command; nil if the command runs here.
    func route(to destination: Destination) -> Route? {
        // Even commands for this node's partitions join an open batch, so that the parts of a pipeline run in parallel.
        if session.pointee.openBatch != nil { return command.pointee.reach == .multi ? nil : .forward(destination) }
        switch destination {
        case .thisNode: return runHere(PartitionSet(StoredCode.partition), confinement: .noKey)
        case .keyspace, .keyspaces, .source, .refused: preconditionFailure("a destination is not of spread data")
        case .shared(let slot): return keepsStateAtHome ? .forward(destination) : runHere(slot: slot)
        case .slot(let slot): return route(slot: slot)
        case .parts(let split):
            var partitions = PartitionSet()
            for index in stride(from: 1, to: arguments.count - command.pointee.sharedArgumentCount, by: split.step) {
                partitions.insert(Slots.partition(of: arguments[index]))
            }
            if partitions.intersects(routes.down) { return .reject(.clusterDown) }
            return partitions.isSubset(of: local) ? runHere(partitions, confinement: .noKey) : .forward(destination)
        // SCRIPT KILL must reach a script on this node even if other nodes are down.
        case .everyHome(.anySucceeds) where node.scripts.isAnyLong || !routes.down.isEmpty: return nil
        case .everyHome, .scan:
            if mayRedirect, node.cluster.routing.listsOwnSlots, command.pointee.spread.isSentToEveryNode { return nil }
            if case .everyHome = destination, !routes.down.isEmpty { return .reject(.clusterDown) }
            return .forward(destination)
        case .writtenHomes, .token: return .forward(destination)
        }
    }

    /// Counts the rejection that the client is about to get, if it is MOVED or CLUSTERDOWN.
    static func count(_ error: CommandError, on node: Node) {
        let text = error.text
        if text.starts(with: "MOVED ".utf8) { node.cluster.routing.redirections.add(1, ordering: .relaxed) }
        if text == CommandError.clusterDown.text { node.cluster.routing.clusterDownErrors.add(1, ordering: .relaxed) }
    }

    /// Whether the session's commands may get MOVED or CLUSTERDOWN, or run elsewhere than at their home.
    @inline(__always)
    public static func hasOtherRoutes(_ session: UnsafeMutablePointer<Session>, _ node: Node, _ routes: RouteTable)
        -> Bool
    {
        !session.pointee.spread.seesWholeKeyspace && node.cluster.routing.redirects
            || session.pointee.spread.readsAtAnyHolder || !routes.down.isEmpty
    }

    private func route(slot: Int) -> Route? {
        let partition = slot / Slots.perPartition
        if local.contains(partition) { return keepsStateAtHome ? .forward(.slot(slot)) : runHere(slot: slot) }
        if routes.down.contains(partition) { return .reject(.clusterDown) }
        // Do not redirect a client that has a WATCH, because it would not repeat the WATCH at the other node.
        guard mayRedirect, node.cluster.routing.redirects, session.pointee.watch == nil,
            let home = routes.steadyHome(of: partition),
            let moved = node.redirection(ofSlot: slot, to: home, for: session.pointee)
        else { return .forward(.slot(slot)) }
        return .reject(moved)
    }

    private var local: PartitionSet {
        let readsAnywhere = session.pointee.spread.readsAtAnyHolder && flags.contains(.readOnly)
        return readsAnywhere || command.pointee.spread.describesCopy ? routes.served : routes.atHome
    }

    /// Whether the command leaves state at its home, as WATCH, MIGRATE and blocking commands do. These go through the
    /// loopback link even on this node, so that a change of home finds all of them on links.
    private var keepsStateAtHome: Bool {
        if flags.contains(.runsTransaction) { return session.pointee.watch != nil }
        return !flags.isDisjoint(with: [.notQueued, .noMulti]) || CommandReach.mayBlock(command, arguments)
    }

    private func runHere(slot: Int) -> Route? {
        runHere(PartitionSet(slot / Slots.perPartition), confinement: .slot(slot))
    }

    private func runHere(_ partitions: PartitionSet, confinement: SpreadSession.Confinement) -> Route? {
        session.pointee.spread.confinement = confinement
        let executed = flags.contains(.runsTransaction) ? session.pointee.transaction?.flags ?? [] : flags
        // Without keys, only the commands that store users, code and index definitions write.
        let writes =
            confinement == .noKey && !command.pointee.hasKeys
            ? !executed.isDisjoint(with: .managesSystemKeys) : executed.mayWrite
        if writes { session.pointee.spread.written.formUnion(partitions) }
        return nil
    }
}
