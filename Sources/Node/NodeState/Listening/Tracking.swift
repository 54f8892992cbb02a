/// Client-side caching: the clients to notify when a key changes.
import A2Base
import A2Keyspace
import Synchronization

/// Node-wide tracking state. The readers of individual CRDT keys are in `PartitionListeners`.
public final class TrackingTable: Sendable {
    private struct State {
        var clients: Set<UInt64> = []
        var prefixes: [[UInt8]: [Tracker]] = [:]
    }

    private let state = Guarded(State())
    private let audience: Audience
    private let switches = Atomic<UInt64>(0)
    private let strongReaders = Guarded(KeyReaders())
    /// The address of every connection by client id, so that CLIENT TRACKING REDIRECT can find its target.
    public let addresses = Guarded<[UInt64: ClientAddress]>([:])
    public let keyCount = Atomic<Int>(0)
    public let itemCount = Atomic<Int>(0)
    let keysMax = Atomic<Int>(0)

    init(_ audience: Audience) { self.audience = audience }

    public var clientCount: Int { state.withLock { $0.clients.count } }
    public var prefixCount: Int { state.withLock { $0.prefixes.count } }

    /// Rises when the first client turns tracking on and when the last turns it off, so it is odd while any client
    /// tracks. It never falls, so the owner of a strong keyspace can tell which of two requests is newer.
    public var generation: UInt64 { switches.load(ordering: .relaxed) }

    func isOverLimit(_ node: Node) -> Bool {
        let limit = keysMax.load(ordering: .relaxed)
        return limit > 0 && keyCount.load(ordering: .relaxed) > limit
            || node.memory.trackedBytes.load(ordering: .relaxed) > node.memory.trackedBytesMax
    }

    /// Adjusts the counters and the estimated memory. A key costs its name, a set, and entries in a list and a
    /// dictionary.
    fileprivate func count(keys: Int = 0, nameBytes: Int = 0, items: Int = 0, _ node: Node) {
        if keys != 0 { keyCount.add(keys, ordering: .relaxed) }
        if items != 0 { itemCount.add(items, ordering: .relaxed) }
        node.memory.trackedBytes.add(keys * 256 + nameBytes + items * 96, ordering: .relaxed)
    }

    func stillTracking(_ trackers: Set<Tracker>) -> Set<Tracker> {
        state.withLock { state in trackers.filter { state.clients.contains($0.address.client) } }
    }

    /// Replaces the session's tracking options, and registers its BCAST prefixes. Nil turns tracking off.
    public func set(_ tracking: Tracking?, of session: UnsafeMutablePointer<Session>) {
        let former = session.pointee.tracking?.prefixes ?? []
        let client = session.pointee.id
        session.pointee.tracking = tracking
        session.pointee.refreshNeedsSlowPath()
        let tracker = session.pointee.tracker
        let prefixes = tracking?.prefixes
        state.withLock { state in
            for prefix in former {
                state.prefixes[prefix]?.removeAll { $0.address.client == client }
                if state.prefixes[prefix]?.isEmpty == true { state.prefixes[prefix] = nil }
            }
            for prefix in prefixes ?? [] { state.prefixes[prefix, default: []].append(tracker) }
            if prefixes == nil { state.clients.remove(client) } else { state.clients.insert(client) }
            audience[.tracking] = !state.prefixes.isEmpty
            if state.clients.isEmpty == (generation & 1 == 1) { switches.add(1, ordering: .relaxed) }
        }
    }

    public func broadcast(
        _ key: [UInt8], isStrong: Bool = false, writtenBy client: UInt64?, _ clientEvents: ClientEvents
    ) {
        state.withLock { state in
            let matching = state.prefixes.lazy.filter { key.starts(with: $0.key) }
            for (prefix, trackers) in matching.sorted(by: { $0.key.count < $1.key.count }) {
                for tracker in trackers where tracker.hears(writeOf: client) {
                    clientEvents.post(
                        .invalidate(tracker.address, key: key, prefix: prefix, isStrong: isStrong),
                        to: tracker.address.loop)
                }
            }
        }
    }
}

extension TrackingTable {
    /// Records that the client may cache this strong key. Call before the read is sent to the keyspace's owner.
    public func remember(strongKey key: ByteView, readBy tracker: Tracker, _ node: Node) {
        strongReaders.withLock { $0.remember(key, readBy: tracker, node) }
    }

    public func invalidate(strongKey key: [UInt8], writtenBy client: UInt64?, _ node: Node) {
        strongReaders.withLock { $0.invalidate(key, writtenBy: client, node) }
        if audience[.tracking] { broadcast(key, isStrong: true, writtenBy: client, node.clientEvents) }
    }

    /// Forgets the readers of all strong keys, and invalidates the whole cache of every tracking client. Call after a
    /// flush of strong keys, or when writes to them may have been missed.
    public func invalidateStrongKeys(_ node: Node) {
        strongReaders.withLock { $0.removeAll(node) }
        if generation & 1 == 0 { return }
        for loop in node.clientEvents.loops { node.clientEvents.post(.invalidateAll, to: loop) }
    }

    public func trimStrongKeys(_ node: Node) { if isOverLimit(node) { strongReaders.withLock { $0.trim(node) } } }
}

extension PartitionListeners {
    /// Records that the client may cache this key. The partition must stay locked from the read until this call, or a
    /// write in between would not invalidate the key.
    public func remember(_ key: ByteView, readBy tracker: Tracker, _ node: Node) {
        trackers.remember(key, readBy: tracker, node)
        partition.pointee.hasTrackers = true
    }

    public func invalidate(_ key: [UInt8], writtenBy client: UInt64?, _ node: Node) {
        trackers.invalidate(key, writtenBy: client, node)
        partition.pointee.hasTrackers = !trackers.isEmpty
    }

    func trimTrackers(_ node: Node) {
        trackers.trim(node)
        partition.pointee.hasTrackers = !trackers.isEmpty
    }

    /// Forgets which clients track this partition's keys, without notifying them. The caller notifies all tracking
    /// clients.
    public func forgetTrackers(_ node: Node) {
        trackers.removeAll(node)
        partition.pointee.hasTrackers = false
    }
}

/// The clients that may have cached each key. Keyed by name regardless of database, as in Redis.
struct KeyReaders {
    /// An array, so that the order of a dictionary does not decide which keys `trim` invalidates.
    private var rows: [(key: [UInt8], readers: Set<Tracker>)] = []
    private var rowByKey: [[UInt8]: Int] = [:]
    private var trimmedRow = 0

    var isEmpty: Bool { rows.isEmpty }

    mutating func remember(_ key: ByteView, readBy tracker: Tracker, _ node: Node) {
        let name = key.array
        let row = rowByKey[name] ?? rows.count
        if row == rows.count {
            rowByKey[name] = row
            rows.append((name, []))
        }
        var readers = exchange(&rows[row].readers, with: [])
        let before = readers.count
        // Drop the clients that no longer track before the set grows, or a key that is never written would retain every
        // client that ever read it.
        if before >= 64, before == readers.capacity, !readers.contains(tracker) {
            readers = node.listeners.tracking.stillTracking(readers)
        }
        readers.insert(tracker)
        rows[row].readers = readers
        if readers.count != before { node.listeners.tracking.count(items: readers.count - before, node) }
        if before == 0 { node.listeners.tracking.count(keys: 1, nameBytes: name.count, node) }
        trim(node, sparing: name)
    }

    /// Notifies and removes the key's readers. A NOLOOP writer stays, because it may have read after its write.
    mutating func invalidate(_ key: [UInt8], writtenBy client: UInt64?, _ node: Node) {
        guard let row = rowByKey[key] else { return }
        let readers = exchange(&rows[row].readers, with: [])
        for reader in readers.sorted(by: { $0.address.client < $1.address.client }) {
            guard reader.hears(writeOf: client) else {
                rows[row].readers = [reader]
                continue
            }
            node.clientEvents.post(.invalidate(reader.address, key: key, prefix: nil), to: reader.address.loop)
            node.listeners.tracking.count(items: -1, node)
        }
        guard rows[row].readers.isEmpty else { return }
        rows.swapAt(row, rows.count - 1)
        rowByKey[rows[row].key] = row
        rowByKey[key] = nil
        rows.removeLast()
        node.listeners.tracking.count(keys: -1, nameBytes: -key.count, node)
    }

    /// Invalidates up to 64 keys, other than `spared`, while the table exceeds `tracking-table-max-keys` or its share
    /// of the memory.
    mutating func trim(_ node: Node, sparing spared: [UInt8]? = nil) {
        for _ in 0..<64 {
            guard node.listeners.tracking.isOverLimit(node), rows.contains(where: { $0.key != spared }) else { return }
            repeat { trimmedRow = (trimmedRow + 1) % rows.count } while rows[trimmedRow].key == spared
            invalidate(rows[trimmedRow].key, writtenBy: nil, node)
        }
    }

    mutating func removeAll(_ node: Node) {
        node.listeners.tracking.count(
            keys: -rows.count, nameBytes: rows.reduce(0) { $0 - $1.key.count },
            items: rows.reduce(0) { $0 - $1.readers.count }, node)
        self = KeyReaders()
    }
}
