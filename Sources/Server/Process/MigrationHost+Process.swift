/// Connects the threads that follow a Redis server, or serve a Redis replica, to the process.
import Base
import Core
import Migration
import NodeState
import OS
import Options
import RESP
import Replication
import Synchronization
import TLS

extension MigrationHost {
    init(_ shared: ProcessState) {
        let (node, locks) = (shared.node, shared.locks)
        let directory = node.settings.flag(.ephemeral) ? nil : node.settings.text(.dataDir)
        self.init(
            node, locking: HostLocking(acquire: { locks.acquire($0) }, release: { locks.release($0) }),
            spoolDirectory: directory ?? Environment.all["TMPDIR"] ?? "/tmp",
            mayWrite: { now in
                shared.stop.current.kind == .none && shared.log?.mustHold(node.backlog, nowMilliseconds: now) != true
            },
            announceWrites: {
                shared.peers.bell.ringIfAsleep(node.backlog)
                shared.log?.ringIfAsleep(node.backlog)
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
            })
    }
}

extension Connection {
    /// The loop closes the connection as after QUIT, but the socket passes to a `ReplicaServer`.
    mutating func handOverToReplicaServer(_ shared: ProcessState) {
        if output.pointee.hasOutput || clientProtocol != nil {
            return reply.pointee.error("ERR SYNC and PSYNC are invalid with pending output")
        }
        let (request, user, address) = (session.pointee.syncRequest, session.pointee.user, address)
        closesAfterReply = true
        successor = { socket, tls in
            ReplicaServer.start(MigrationHost(shared), socket, tls, request, from: address, as: user)
        }
    }
}
