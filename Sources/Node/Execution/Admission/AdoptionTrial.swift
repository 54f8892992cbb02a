/// Looks for commands that would get CROSSKEYSPACE once a keyspace has adopted its keys.
import A2Base
import A2Commands
import A2Consensus
import A2NodeState

struct AdoptionTrial {
    private let id: KeyspaceID
    private let topology: Topology
    /// The places that the running command and its scripts have used.
    private var router: Router

    init(_ keyspace: Keyspace) {
        id = keyspace.id
        // Use an epoch that no session has, so that watches are ignored: a session does not know its watched keys.
        topology = Topology(keyspaces: KeyspaceMap([keyspace], epoch: -1))
        router = Router(topology, database: 0)
    }

    @inline(never)
    mutating func examine(
        _ command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>, on node: Node
    ) {
        router = Router(topology, database: session.pointee.database)
        guard session.pointee.isAuthenticated, session.pointee.strong.gathered == nil,
            command.pointee.accepts(argumentCount: arguments.count)
        else { return }
        router.add(command, arguments)
        guard case .refused = Router.destination(of: command, arguments, session.pointee, in: topology) else { return }
        var names = [command.pointee.fullName]
        if command.pointee.flags.contains(.runsTransaction) {
            names = (session.pointee.transaction?.queue.prefix(8) ?? []).map(\.command.pointee.fullName) + names
        }
        note(names.joined(separator: ", ").uppercased(), session, on: node)
    }

    @inline(never)
    mutating func examineScriptCall(
        _ command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>, on node: Node
    ) {
        router.add(command, arguments)
        guard case .refused = router.keyspaceDestination else { return }
        note(command.pointee.fullName.uppercased() + " in a script", session, on: node)
    }

    private func note(_ commands: String, _ session: UnsafeMutablePointer<Session>, on node: Node) {
        let text = "\(commands) from \(session.pointee.address.text)"
        node.cluster.keyspaces.obstacles.withLock { $0[id] = $0[id] ?? text }
    }
}
