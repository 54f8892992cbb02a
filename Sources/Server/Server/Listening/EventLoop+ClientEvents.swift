/// Handles the events that threads post when they commit writes: served waiters, messages and invalidations.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2Options
import A2RESP
import A2Remote

extension EventLoop {
    /// Handles this loop's pending events and edits of users. Call only between two commands. `running` is the
    /// connection whose commands the loop is executing, if any.
    @inline(__always)
    func deliverClientEvents(during running: UnsafeMutablePointer<ClientConnection>? = nil) {
        guard node.clientEvents.hasEvents(for: index) else { return applyUserEdits() }
        let events = node.clientEvents.takeAll(for: index)
        // Apply edits of users first: a message that was published after a permission was revoked must not be
        // delivered.
        applyUserEdits()
        read(events, during: running)
    }

    private func read(_ events: [ClientEvent], during running: UnsafeMutablePointer<ClientConnection>?) {
        for event in events {
            switch event {
            case .served(let waiter, let reply): answer(waiter, reply)
            // While writes are not allowed, the event is dropped, and a later tick retries the key.
            case .look(let key, let partitions): if takesWrites { executor.look(at: key, with: partitions) }
            case .message(let publication):
                subscribers.deliver(publication, through: sockets)
                sockets.sendPushedIfDue(except: running)
            case .invalidate(let client, let key, let prefix, let isStrong):
                caches.noteWrite(to: key, prefix: prefix, isStrong: isStrong, for: client)
            case .invalidateAll: caches.invalidateAll(includesHosted: true)
            case .redirected(let client, let keys): caches.sendInvalidation(keys, to: client, isRedirected: true)
            }
        }
        caches.sendBroadcasts()
        if events.count > ClientEvents.crowdedCount { for mailbox in shared.mailboxes { mailbox.post(.resumePaused) } }
    }

    /// Ends the connection's watches, subscriptions, tracking and MONITOR, for RESET or because it closes.
    func stopListening(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let session = connection.session
        executor.unwatch(session)
        subscribers.removeAll(of: connection)
        if session.pointee.tracking != nil { node.listeners.tracking.set(nil, of: session) }
        monitors.remove(connection.slot, session)
    }
}
