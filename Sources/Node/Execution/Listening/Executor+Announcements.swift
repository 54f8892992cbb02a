/// Delivers the engine's announcements to client caches, subscribers and blocked clients, under the partition locks.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2PeerWire
import Synchronization

extension Executor {
    /// Delivers the pending announcements. `hasServed` says that the blocked clients have already been served from this
    /// frame.
    @inline(__always)
    public mutating func notifyListeners(hasServed: Bool = false) {
        if !context.pointee.announcements.isEmpty { handOutAnnouncements(hasServed) }
    }

    @inline(never)
    private mutating func handOutAnnouncements(_ hasServed: Bool) {
        if let scope = keyspaces.scope { return scope.collect(context, hasServed: hasServed) }
        var hasFollowedScripts = false
        // Invalidate caches first, so that a subscriber reading on a message does not find the old value cached.
        for announcement in context.pointee.announcements {
            switch announcement {
            case .written(StoredUsers.database, let key):
                if key.withView(StoredSource.hasKey) { readSource() } else { readUsers() }
            case .changed(let database, let key, let type, let element):
                if database == StoredCode.database {
                    if !hasFollowedScripts, key.withView({ $0 == StoredCode.scripts.key }) {
                        hasFollowedScripts = true
                        followScriptFlush()
                    }
                    node.scripts.noteChange(key: key, type: type, element: element)
                }
                node.listeners.replicas.note(WaitedKey(database: database, name: key), type: type, element: element)
            case .written(StoredCode.database, _): break
            case .written(QuotaLedger.database, let key):
                if !node.quotas.isUsed.load(ordering: .relaxed) { node.quotas.isUsed.store(true, ordering: .relaxed) }
                // Clients cache a budget's remainder under the same name.
                notifyWaiters(WaitedKey(database: QuotaLedger.database, name: key), true)
            case .written(let database, let key): notifyWaiters(WaitedKey(database: database, name: key), hasServed)
            case .flushed(let partition):
                let listeners = node.listeners[partition]
                listeners.forgetTrackers(node)
                for key in listeners.queues.keys.sorted() { listeners.askToLook(at: key, node.clientEvents) }
                hasFlushed = true
                node.listeners.replicas.noteFlush()
                if partition == Slots.partitionCount - 1 { announceFlush() }
            case .conflict(let conflict): node.health.conflicts.add(conflict, now: node.process.monotonicTime())
            case .event, .message: break
            }
        }
        for announcement in context.pointee.announcements {
            switch announcement {
            case .event(let name, _, let database, let key): node.notifySubscribers(name, database, key)
            case .message(let channel, let payload, let isSharded):
                let publication = Publication(
                    Topic(isSharded ? .shardChannel : .channel, channel), payload, position: node.backlog.end)
                node.listeners.channels.deliver(publication)
                node.listeners.interest.send(publication)
            case .written, .changed, .flushed, .conflict: break
            }
        }
        context.pointee.announcements.removeAll(keepingCapacity: context.pointee.announcements.count < 1024)
    }

    /// Forgets the script texts that requests have brought along, unless the announcements only add stored scripts. The
    /// first SCRIPT LOAD also clears the stored scripts, but must not drop the text of a request that is under way.
    private func followScriptFlush() {
        var names: [[UInt8]] = []
        for case .changed(StoredCode.database, let key, _, let element?) in context.pointee.announcements
        where key.withView({ $0 == StoredCode.scripts.key }) {
            names.append(element)
        }
        var storedCount = 0
        withStoredCode { call in
            for name in names {
                guard let hash = name.withView({ ScriptHash(digits: $0) }) else { continue }
                if call.loadedScript(hash) != nil { storedCount += 1 }
            }
        }
        if names.isEmpty || storedCount < names.count { node.scripts.removeBrought() }
    }

    private func notifyWaiters(_ key: WaitedKey, _ hasServed: Bool) {
        let partition = key.partition
        if partitions[partition].pointee.hasTrackers {
            node.listeners[partition].invalidate(key.name, writtenBy: writer, node)
        }
        if partitions[partition].pointee.hasWaiters, !hasServed {
            node.listeners[partition].askToLook(at: key, node.clientEvents)
        }
        if node.listeners.audience[.tracking] {
            node.listeners.tracking.broadcast(key.name, writtenBy: writer, node.clientEvents)
        }
    }

    /// Called after the last partition of a flush, and at each tick in case a flush is slow or has lost its client.
    public mutating func announceFlush() {
        guard exchange(&hasFlushed, with: false), node.listeners.tracking.clientCount > 0 else { return }
        for loop in node.clientEvents.loops { node.clientEvents.post(.invalidateAll, to: loop) }
    }

    // MARK: command observers

    /// `invoke` for the slow path. It first requests the memory of a command that `copiesElements`. Afterwards it emits
    /// the events "new" and "keymiss", and records the keys that a tracking client has read.
    @inline(__always)
    mutating func invokeObserved(_ call: inout Invocation) {
        if call.command.pointee.flags.contains(.copiesElements) {
            do {
                try StorePlan.requireShortName(for: call)
                try StorePlan.requireMemory(for: call)
            } catch {
                return isHandedOver(&call, after: error) ? () : count(&call)
            }
        }
        if call.session.tracking == nil, context.pointee.audience.events.isDisjoint(with: [.new, .miss]) {
            invoke(&call)
        } else {
            observe(&call)
        }
    }

    @inline(never)
    private mutating func observe(_ call: inout Invocation) {
        let reads = call.command.pointee.flags.contains(.readOnly)
        let events = context.pointee.audience.events
        var keys: [KeyHandle] = []
        call.command.pointee.forEachKey(call.arguments) { index, _ in keys.append(call.key(index)) }
        let absent = events.contains(reads ? .miss : .new) ? keys.filter { !$0.exists } : []
        let first = context.pointee.announcements.count
        invoke(&call)
        let news = absent.filter { reads || $0.exists }.map {
            Announcement.event(
                reads ? "keymiss" : "new", reads ? .miss : .new, database: $0.database, key: $0.name.array)
        }
        context.pointee.announcements.insert(contentsOf: news, at: first)
        if reads { rememberKeys(of: call) }
    }

    private func rememberKeys(of call: borrowing Invocation) {
        guard call.session.tracking?.remembersReads == true else { return }
        call.command.pointee.forEachKey(call.arguments) { index, _ in
            let key = call.arguments[index]
            if let scope = keyspaces.scope {
                scope.readKeys.insert(key.array)
                return
            }
            node.listeners[Slots.partition(of: key)].remember(key, readBy: call.session.tracker, node)
        }
    }
}
