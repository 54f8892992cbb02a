/// Commands on cold keys. The client waits while the tier's threads read its values, and the loop serves others.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState

/// A connection's reads from the tier.
struct ColdReads {
    /// The keys to fetch: those of the command that has to wait, and of the commands that follow it in the batch.
    var wanted: ColdRequest?
    var fetch: ColdFetch? { didSet { bytes = fetch?.request.bytes ?? 0 } }
    private(set) var bytes = 0
    /// The next command has waited, and runs now even if its keys have been spilled again.
    var hasWaited = false

    /// The values that one wait may bring into memory. A command that needs more loads the rest while it runs.
    static var bytesMax: Int { RequestMemory.bytesMin }
}

extension EventLoop {
    /// Suspends the client if its command, already routed to run here, needs values from the tier that have not been
    /// fetched. Returns whether it did.
    @inline(never)
    func awaitsColdValues(
        of command: Command.Reference?, _ arguments: Arguments, _ connection: UnsafeMutablePointer<ClientConnection>
    ) -> Bool {
        guard let command, !connection.pointee.coldReads.hasWaited, !scheduler.isStopping else { return false }
        var request = ColdRequest(bytesMax: ColdReads.bytesMax)
        var database = connection.session.pointee.database
        executor.addColdKeys(of: command, arguments, database: database, to: &request)
        if command.pointee.flags.contains(.runsTransaction) {
            connection.session.pointee.transaction?.forEach { command, arguments in
                executor.addColdKeys(of: command, arguments, database: database, to: &request)
                if command.pointee.reach == .select, let selected = arguments[1].canonicalInteger {
                    database = Int(clamping: max(selected, 0))
                }
            }
        }
        if request.isEmpty || connection.pointee.coldReads.fetch.map({ request.isCovered(by: $0.request) }) == true {
            return false
        }
        connection.pointee.coldReads.wanted = request
        scheduler.suspend(connection, for: .coldValues)
        return true
    }

    /// Adds the keys of a later command of the pipeline to the pending request, so that the client waits only once.
    func addColdKeys(
        of command: Command.Reference, _ arguments: Arguments, _ connection: UnsafeMutablePointer<ClientConnection>
    ) {
        let session = connection.session
        guard command.pointee.accepts(argumentCount: arguments.count),
            session.pointee.access?.denial(command, arguments) == nil,
            var request = connection.pointee.coldReads.wanted.take()
        else { return }
        executor.addColdKeys(of: command, arguments, database: session.pointee.database, to: &request)
        connection.pointee.coldReads.wanted = request
    }

    /// Starts the fetch that the client's next command waits for, or releases the fetch of commands that have run. Call
    /// when a connection has run all that it can for now.
    @inline(never)
    func updateColdReads(of connection: UnsafeMutablePointer<ClientConnection>) {
        if let request = connection.pointee.coldReads.wanted.take() {
            connection.pointee.coldReads.fetch = beginFetch(request, for: connection)
            connection.pointee.coldReads.hasWaited = true
            // Spill other values if memory is short, because values that are read repeatedly stay in memory.
            return executor.spillIfPressed()
        }
        // Keep the fetch while its command has not run: the command may still be waiting for something else.
        if !connection.pointee.coldReads.hasWaited { connection.pointee.coldReads.fetch = nil }
    }

    func beginFetch(_ request: ColdRequest, for connection: UnsafeMutablePointer<ClientConnection>) -> ColdFetch? {
        let client = connection.session.pointee.place
        let mailbox = shared.mailboxes[index]
        return node.memory.tier?.beginFetch(request) { mailbox.post(.fetched(client)) }
    }

    func resumeAfterFetch(_ client: ClientAddress) {
        guard let connection = connections[client] else { return }
        switch connection.pointee.suspension {
        case .coldValues: resume(connection)
        case .walk: scheduler.areWalksHeld = false
        default: break
        }
    }
}
