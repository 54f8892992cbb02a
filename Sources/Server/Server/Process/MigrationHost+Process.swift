/// Connects the threads that follow a Redis server, or serve a Redis replica, to the process.
import A2Base
import A2Commands
import A2Migration
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2TLS
import Synchronization

extension MigrationHost {
    init(_ shared: ProcessState) {
        let node = shared.node
        let locks = shared.locks
        let directory = node.settings.flag(.ephemeral) ? nil : node.settings.text(.dataDir)
        self.init(
            node, locking: locks,
            clients: shared.replicationClients, nextClientID: { shared.nextClient.add(1, ordering: .relaxed).oldValue },
            spoolDirectory: directory ?? Environment.all["TMPDIR"] ?? "/tmp",
            mayWrite: { now in
                shared.stop.current.kind == .none && shared.log?.mustHold(node.backlog, nowMilliseconds: now) != true
            },
            announceWrites: {
                shared.peers.notifier.notifyIfAsleep(node.backlog)
                shared.log?.notifyIfAsleep(node.backlog)
                shared.wakeForClientEvents()
                if node.listeners.interest.hasNews { shared.peers.wakeUp.signal() }
            },
            awaitLoops: {
                let turns = shared.counters.map { $0.turns.load(ordering: .acquiring) }
                for (index, counters) in shared.counters.enumerated() {
                    while counters.turns.load(ordering: .acquiring) == turns[index] {
                        shared.mailboxes[index].wakeUp.signal()
                        MigrationHost.sleep(milliseconds: 1)
                    }
                }
            },
            adoptReader: { socket in
                shared.clientCount.add(1, ordering: .relaxed)
                let client = shared.nextClient.add(1, ordering: .relaxed).oldValue
                shared.mailboxes[0].post(.adoptReader(descriptor: socket, client: client))
            }, keyspaces: KeyspaceAccess(shared))
        adoptedMigrationGeneration = {
            for mailbox in shared.mailboxes { mailbox.post(.migrationChanged) }
            return shared.counters.map { $0.migrationGeneration.load(ordering: .acquiring) }.min() ?? 0
        }
    }
}

extension KeyspaceAccess {
    fileprivate init(_ shared: ProcessState) {
        self.init(
            callOwner: { call in
                guard let reply = try? Mailbox<[UInt8]?>(WakeUp()) else { return nil }
                shared.mailboxes[0].post(.ownerCall(call, reply: reply))
                while true { if let first = reply.waitAndTakeAll().first { return first } }
            },
            followedGeneration: {
                for mailbox in shared.mailboxes { mailbox.wakeUp.signal() }
                return shared.followedKeyspaceGeneration
            }, requestSync: { shared.log?.mailbox.post(.sync) })
        submit = { shared.mailboxes[0].post(.keyspaces($0, reply: $1)) }
    }
}

extension ClientConnection {
    /// A placeholder connection for a replication link, used only for the filters and the line of CLIENT LIST.
    init(describing client: ReplicationClient) {
        var session = Session(id: client.id, isAuthenticated: true)
        session.user = client.user
        session.name = client.name
        session.address = Array(client.address.utf8)
        self.init(
            descriptor: Self.noSocket, session: session, address: client.address, localAddress: client.localAddress,
            now: client.createdAt)
        replicationType = client.type
        lastActive = client.lastInput
    }

    /// The loop closes the connection as after QUIT, but the socket passes to a `ReplicaServer`.
    mutating func handOverToReplicaServer(_ shared: ProcessState) {
        if output.pointee.hasOutput || clientProtocol != nil {
            // A local copy, or the compiler crashes under ThreadSanitizer.
            let reply = reply
            return reply.pointee.error("ERR SYNC and PSYNC are invalid with pending output")
        }
        let request = session.pointee.syncRequest
        let client = ReplicationClient(
            id: session.pointee.id, type: .replica, socket: descriptor, user: session.pointee.user,
            name: session.pointee.name)
        closesAfterReply = true
        successor = { socket, tls in
            ReplicaServer.start(MigrationHost(shared), socket: socket, tls: tls, request: request, client: client)
        }
    }
}
