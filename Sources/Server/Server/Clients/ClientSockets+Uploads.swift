/// Throttles large requests while client memory is short: the loop stops reading them, except for one client at a time.
///
/// Without that exception, all requests could be half received and none could complete. A client is closed only if it
/// stalls in the middle of a request while others wait for its memory.
import A2Base
import A2NodeState
import A2Options

struct UploadQueue {
    fileprivate struct Admitted {
        let client: ClientAddress
        let commandCount: Int
        let since: MonotonicTime
    }

    /// The clients whose requests wait for memory, oldest first.
    fileprivate var waiting: [ClientAddress] = []
    /// The client that is read although memory is short.
    fileprivate var admitted: Admitted?

    @inline(__always) var isEmpty: Bool { waiting.isEmpty }
}

extension ClientSockets {
    private static var silenceMillisecondsMax: Int64 { 2000 }
    private static var admittedMillisecondsMax: Int64 { 10_000 }

    /// Returns whether the rest of the input has to stay in the socket. `hasRead`: the buffer has new bytes, which may
    /// complete its requests.
    @inline(never)
    func pausesUpload(of connection: UnsafeMutablePointer<ClientConnection>, hasRead: Bool) -> Bool {
        let client = connection.session.pointee.place
        connection.pointee.countMemory(on: node)
        guard node.memory.areClientsNearLimit, !connection.pointee.isInLoginPool, !scheduler.isStopping,
            uploads.admitted?.client != client || hasHadTurn(connection)
        else { return false }
        connection.pointee.mayHaveInput = true
        if hasRead {
            scheduler.continueReading(connection)
        } else if !isHeld(connection), !exchange(&connection.pointee.awaitsMemory, with: true) {
            probe("a large request waits for memory")
            uploads.waiting.append(client)
        }
        return true
    }

    /// Whether the client is suspended, and not under backpressure. Such a client need not queue for memory, because it
    /// is read again when it resumes.
    private func isHeld(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        connection.pointee.isSuspended && !connection.pointee.isBackpressured
    }

    private func hasHadTurn(_ admitted: UnsafeMutablePointer<ClientConnection>) -> Bool {
        admitted.pointee.commandCount != uploads.admitted?.commandCount || !admitted.pointee.isUploading
            || isHeld(admitted)
    }

    /// Resumes reading the clients in `uploads`: one large request at a time while client memory is short, and
    /// otherwise all. Call at the end of a turn in which that queue is not empty.
    @inline(never)
    func continueUploads() {
        if let client = uploads.admitted?.client {
            // A client that sends slowly need not delay the others while there is some memory left.
            let isOver = connections[client].map {
                hasHadTurn($0) || !$0.pointee.mayHaveInput && !node.memory.areClientsOverLimit
            }
            if isOver ?? true { uploads.admitted = nil }
        }
        let isShort = node.memory.areClientsNearLimit && !scheduler.isStopping
        var admitted = uploads.admitted
        var waiting = exchange(&uploads.waiting, with: [])
        waiting.removeAll { client in
            guard let connection = connections[client] else { return true }
            if isShort, connection.pointee.isUploading, !isHeld(connection) {
                guard admitted == nil else { return false }
                admitted = UploadQueue.Admitted(
                    client: client, commandCount: connection.pointee.commandCount, since: monotonicTime
                )
            }
            connection.pointee.awaitsMemory = false
            scheduler.continueReading(connection)
            return true
        }
        uploads.waiting = waiting
        uploads.admitted = admitted
    }

    private func isSilent(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        monotonicTime - connection.pointee.lastActive > Self.silenceMillisecondsMax
            && !connection.pointee.mayHaveInput && !connection.pointee.isSuspended && !connection.pointee.isAwaitingSync
            && !connection.pointee.isBackpressured && !connection.pointee.isReady
    }

    /// Whether the admitted client is taking too long: it sends very slowly, or does not read the replies that its
    /// request waits for.
    private func isOverdue(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        guard let admitted = uploads.admitted, admitted.client == connection.session.pointee.place else { return false }
        return monotonicTime - admitted.since > Self.admittedMillisecondsMax && !hasHadTurn(connection)
            && !connection.pointee.isAwaitingSync
    }

    /// While client memory is over its limit and uploads wait, closes the clients that have stalled in a large request.
    /// Called by the tick.
    func closeStalledUploads() {
        guard !uploads.isEmpty, node.memory.areClientsOverLimit else { return }
        for case let connection? in connections.slots
        where connection.pointee.isUploading && connection.pointee.hasSocket {
            guard isSilent(connection) || isOverdue(connection) else { continue }
            warnings.noteClosed(
                connection, "it has stalled in a large request, and others wait for its memory",
                bytes: connection.pointee.countedBytes, limit: .memoryLimit)
            scheduler.closeLater(connection)
        }
    }
}
