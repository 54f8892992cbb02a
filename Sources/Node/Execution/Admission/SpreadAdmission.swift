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
    private var isQueued: Bool { session.pointee.transaction != nil && !flags.contains(.notQueued) }

    /// Nil if the command runs or is queued here.
    var route: Route? {
        // MIGRATE has run at the owner of its strong keys.
        if session.pointee.strong.gathered != nil, command.pointee.reach == .migrate { return nil }
        let slotRoute = SlotRoute(command, arguments, session.pointee)
        if case .refused(let error) = slotRoute { return .reject(error) }
        if isQueued { return nil }
        if session.pointee.spread.isBatchOpen { return joinBatch(slotRoute) }
        switch slotRoute {
        case .nodeAsked, .refused: return runHere(PartitionSet(StoredCode.partition), confinement: .noKey)
        case .shared(let slot): return keepsStateAtHome ? .forward(slotRoute) : runHere(slot: slot)
        case .slot(let slot): return route(slot: slot)
        case .split(_, let step):
            var partitions = PartitionSet()
            for index in stride(from: 1, to: arguments.count - command.pointee.sharedArgumentCount, by: step) {
                partitions.insert(Slots.partition(of: arguments[index]))
            }
            if partitions.intersects(routes.down) { return .reject(.clusterDown) }
            return partitions.isSubset(of: local) ? runHere(partitions, confinement: .noKey) : .forward(slotRoute)
        // A script on this node has to be killable whatever has happened to the others.
        case .everyHome(.anySucceeds) where node.scripts.isAnyLong || !routes.down.isEmpty: return nil
        case .everyHome, .scan:
            if mayRedirect, node.cluster.routing.listsOwnSlots, SlotRoute.isSentToEveryNode(command) { return nil }
            if case .everyHome = slotRoute, !routes.down.isEmpty { return .reject(.clusterDown) }
            return .forward(slotRoute)
        case .writtenHomes, .token: return .forward(slotRoute)
        }
    }

    /// Counts a rejection that the client is about to get.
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

    /// Commands for this node's own partitions join too, so that the parts of a pipeline run side by side.
    private func joinBatch(_ slotRoute: SlotRoute) -> Route? {
        if command.pointee.reach == .multi { return nil }
        let hasOtherRoutes = Self.hasOtherRoutes(session, node, routes) || SlotRoute.describesCopy(command)
        switch slotRoute {
        case .slot, .shared, .split:
            return hasOtherRoutes || CommandReach.mayBlock(command, arguments)
                ? .wait(.earlierReplies) : .forward(slotRoute)
        default: return .wait(.earlierReplies)
        }
    }

    private func route(slot: Int) -> Route? {
        let partition = slot / Slots.perPartition
        if local.contains(partition) { return keepsStateAtHome ? .forward(.slot(slot)) : runHere(slot: slot) }
        if routes.down.contains(partition) { return .reject(.clusterDown) }
        // The client would not repeat its WATCH at the other node.
        guard mayRedirect, node.cluster.routing.redirects, session.pointee.spread.watch == nil,
            let home = routes.steadyHome(of: partition),
            let moved = node.redirection(ofSlot: slot, to: home, for: session.pointee)
        else { return .forward(.slot(slot)) }
        return .reject(moved)
    }

    private var local: PartitionSet {
        let readsAnywhere = session.pointee.spread.readsAtAnyHolder && flags.contains(.readOnly)
        return readsAnywhere || SlotRoute.describesCopy(command) ? routes.served : routes.atHome
    }

    /// WATCH, MIGRATE and blocking commands go through the loopback, so that a change of home finds them all there.
    private var keepsStateAtHome: Bool {
        if flags.contains(.runsTransaction) { return session.pointee.spread.watch != nil }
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
