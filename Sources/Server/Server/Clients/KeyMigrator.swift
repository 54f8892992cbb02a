/// Talks to the targets of MIGRATE, on a thread for each call, and keeps a few idle connections for the next calls.
import A2Base
import A2Migration
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import Synchronization

final class KeyMigrator: Sendable {
    /// Only the thread that has removed it from `idle` uses the connection.
    private struct Idle: @unchecked Sendable {
        let connection: Connection
        let since: MonotonicTime
    }

    private let idle = Guarded<[Idle]>([])
    private let running = Atomic<Int>(0)

    /// These connections count toward the node's share of the `DescriptorBudget`.
    private static let runningMax = 64
    private static let idleMax = 16
    private static let idleMillisecondsMax: Int64 = 10_000
    /// The timeout of MIGRATE limits silence, not transfer time. It is extended by a millisecond per this many bytes
    /// sent.
    private static let bytesPerMillisecond = 10_000

    var idleCount: Int { idle.withLock { $0.count } }

    func closeIdle(now: MonotonicTime) {
        idle.withLock { $0.removeAll { now - $0.since > Self.idleMillisecondsMax } }
    }

    func start(
        _ request: KeyMigrationRequest, for session: borrowing Session, on node: Node, _ mailbox: Mailbox<LoopMessage>
    ) {
        let client = session.place
        let database = session.database
        let ownLines =
            ["run_id:\(node.identity.runID)"]
            + node.cluster.withLock { $0.clusterID.map { ["a2_cluster_id:\($0)"] } ?? [] }
        let hasRoom = running.add(1, ordering: .relaxed).newValue <= Self.runningMax
        let thread =
            !hasRoom
            ? nil
            : try? Thread.start(name: "a2-migrate") { [self] in
                let outcome = transfer(request, from: database, ownLines: ownLines, node.settings)
                running.subtract(1, ordering: .relaxed)
                mailbox.post(.migrated(client, outcome))
            }
        if thread != nil { return }
        running.subtract(1, ordering: .relaxed)
        var outcome = KeyMigrationOutcome(of: request)
        outcome.failure = "TRYAGAIN too many MIGRATE commands are in progress on this node"
        mailbox.post(.migrated(client, outcome))
    }

    /// `ownLines` are the lines of INFO by which a target shows that it has the same data as this node.
    private func transfer(_ request: KeyMigrationRequest, from database: Int, ownLines: [String], _ settings: Settings)
        -> KeyMigrationOutcome
    {
        var outcome = KeyMigrationOutcome(of: request)
        func note(_ failure: String) { outcome.failure = outcome.failure ?? failure }
        do throws(ClientError) {
            let connection = try connect(request, settings)
            // Refuse a target that has this node's data, because MIGRATE's deletion of the local key would remove the
            // only copy.
            if request.selection.last == String(database), request.round == 1,
                try connection.reportsAny(of: ownLines, timeoutMilliseconds: request.timeoutMilliseconds)
            {
                note("ERR The target is this node, or another of its cluster, and has these keys already")
                return outcome
            }
            let bytes = request.keys.reduce(0) { $1.command.reduce($0) { $0 + $1.count } }
            for key in request.keys { connection.append(key.command) }
            try connection.flush()
            for var key in request.keys {
                let patience = Int64(request.timeoutMilliseconds + bytes / Self.bytesPerMillisecond)
                if let error = try connection.next(before: SystemClock.monotonicTime + patience).errorText {
                    note("ERR Target instance replied with error: \(error)")
                } else {
                    key.command = []
                    outcome.keys.append(key)
                }
            }
            let kept = Idle(connection: connection, since: SystemClock.monotonicTime)
            idle.withLock { $0 = $0.suffix(Self.idleMax - 1) + [kept] }
        } catch {
            switch error {
            case .authentication(let text), .refused(let text): note("ERR Target instance replied with error: \(text)")
            default: note("IOERR error or timeout talking to target instance: \(error)")
            }
        }
        return outcome
    }

    /// Connects to the target and selects the database. An idle connection is reused only if it still answers, and its
    /// password is still valid.
    private func connect(_ request: KeyMigrationRequest, _ settings: Settings) throws(ClientError)
        -> Connection
    {
        let credentials = request.credentials
        var endpoint = Endpoint(
            host: request.host, port: request.port, user: credentials.count == 2 ? credentials[0] : nil,
            password: credentials.last)
        if settings.flag(.tlsCluster) { endpoint.encrypt(as: settings) } else { endpoint.scheme = .plain }
        let wanted = endpoint
        let kept = idle.withLock { idle in
            idle.lastIndex { $0.connection.endpoint == wanted }.map { idle.remove(at: $0) }
        }
        func prepare(_ connection: Connection, _ commands: [[String]]) throws(ClientError)
            -> Connection
        {
            let replies = try connection.pipeline(
                commands.map { $0.map { Array($0.utf8) } }, timeoutMilliseconds: request.timeoutMilliseconds)
            if let error = replies.compactMap(\.errorText).first { throw .refused(error) }
            return connection
        }
        let select = request.selection
        if let kept, let connection = try? prepare(kept.connection, [endpoint.authCommand, select].compactMap { $0 }) {
            return connection
        }
        let connection = try Connection(
            endpoint, protocolVersion: .two, timeoutMilliseconds: request.timeoutMilliseconds, replyBytesMax: 1 << 16,
            heldBytesMax: 1 << 20)
        return try prepare(connection, [select])
    }
}
