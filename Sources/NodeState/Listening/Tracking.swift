/// Client-side caching: each client's tracking options, and the clients to notify when a key changes.
import Base
import Engine
import Synchronization

/// The options of CLIENT TRACKING.
public struct Tracking {
    public enum Mode {
        case everyRead, optIn, optOut, broadcast
    }

    public var mode = Mode.everyRead
    public var redirect: UInt64?
    public var isRedirectBroken = false
    /// NOLOOP.
    public var skipsOwnWrites = false
    public var prefixes: [[UInt8]] = []
    /// CLIENT CACHING applies to the next command or transaction.
    public var hasException = false

    public init() {}

    /// Whether the keys that the client reads now are tracked.
    public var remembersReads: Bool { mode != .broadcast && (mode == .optIn) == hasException }
}

public struct Tracker: Hashable, Sendable {
    public let address: ClientAddress
    let skipsOwnWrites: Bool

    public func hears(writeOf client: UInt64?) -> Bool { !skipsOwnWrites || address.client != client }
}

extension Session {
    /// The reply of CLIENT GETREDIR.
    public var redirection: Int64 { tracking.map { Int64($0.redirect ?? 0) } ?? -1 }

    public var tracker: Tracker { Tracker(address: place, skipsOwnWrites: tracking?.skipsOwnWrites ?? false) }
}

/// Node-wide tracking state. The readers of individual keys are in `PartitionListeners`.
public final class TrackingTable: Sendable {
    private struct State {
        var clients: Set<UInt64> = []
        var prefixes: [[UInt8]: [Tracker]] = [:]
    }

    private let state = Guarded(State())
    private let audience: Audience
    /// Every connection, for REDIRECT.
    public let addresses = Guarded<[UInt64: ClientAddress]>([:])
    public let keyCount = Atomic<Int>(0)
    public let itemCount = Atomic<Int>(0)
    let keysMax = Atomic<Int>(0)

    init(_ audience: Audience) { self.audience = audience }

    public var clientCount: Int { state.withLock { $0.clients.count } }
    public var prefixCount: Int { state.withLock { $0.prefixes.count } }

    var isOverLimit: Bool {
        let limit = keysMax.load(ordering: .relaxed)
        return limit > 0 && keyCount.load(ordering: .relaxed) > limit
    }

    func stillTracking(_ trackers: Set<Tracker>) -> Set<Tracker> {
        state.withLock { state in trackers.filter { state.clients.contains($0.address.client) } }
    }

    /// Nil turns tracking off.
    public func set(_ tracking: Tracking?, of session: UnsafeMutablePointer<Session>) {
        let (former, client) = (session.pointee.tracking?.prefixes ?? [], session.pointee.id)
        session.pointee.tracking = tracking
        session.pointee.refreshNeedsSlowPath()
        let (tracker, prefixes) = (session.pointee.tracker, tracking?.prefixes)
        state.withLock { state in
            for prefix in former {
                state.prefixes[prefix]?.removeAll { $0.address.client == client }
                if state.prefixes[prefix]?.isEmpty == true { state.prefixes[prefix] = nil }
            }
            for prefix in prefixes ?? [] { state.prefixes[prefix, default: []].append(tracker) }
            if prefixes == nil { state.clients.remove(client) } else { state.clients.insert(client) }
            audience[.tracking] = !state.prefixes.isEmpty
        }
    }

    public func broadcast(_ key: [UInt8], writtenBy client: UInt64?, _ clientEvents: ClientEvents) {
        state.withLock { state in
            for (prefix, trackers) in state.prefixes where key.starts(with: prefix) {
                for tracker in trackers where tracker.hears(writeOf: client) {
                    clientEvents.post(.invalidate(tracker.address, key: key, prefix: prefix), to: tracker.address.loop)
                }
            }
        }
    }
}

extension PartitionListeners {
    /// Must run under the same lock acquisition as the read, or a write in between would not invalidate the key.
    public func remember(_ key: ByteView, readBy tracker: Tracker, _ node: Node) {
        let name = key.array
        var readers = trackers.removeValue(forKey: name) ?? []
        let before = readers.count
        // Prune, or a key that is never written would retain every client that ever read it.
        if before >= 64, before == readers.capacity, !readers.contains(tracker) {
            readers = node.listeners.tracking.stillTracking(readers)
        }
        readers.insert(tracker)
        trackers[name] = readers
        partition.pointee.hasTrackers = true
        node.listeners.tracking.itemCount.add(readers.count - before, ordering: .relaxed)
        if before == 0 { node.listeners.tracking.keyCount.add(1, ordering: .relaxed) }
        trimTrackers(node, sparing: name)
    }

    /// Notifies and removes the key's readers. A NOLOOP writer stays, because it may have read after its write.
    public func invalidate(_ key: [UInt8], writtenBy client: UInt64?, _ node: Node) {
        guard let readers = trackers.removeValue(forKey: key) else { return }
        for reader in readers {
            guard reader.hears(writeOf: client) else {
                trackers[key] = [reader]
                continue
            }
            node.clientEvents.post(.invalidate(reader.address, key: key, prefix: nil), to: reader.address.loop)
            node.listeners.tracking.itemCount.subtract(1, ordering: .relaxed)
        }
        if trackers[key] == nil { node.listeners.tracking.keyCount.subtract(1, ordering: .relaxed) }
        partition.pointee.hasTrackers = !trackers.isEmpty
    }

    /// Invalidates keys while the table exceeds `tracking-table-max-keys`.
    public func trimTrackers(_ node: Node, sparing spared: [UInt8]? = nil) {
        for _ in 0..<64 {
            guard node.listeners.tracking.isOverLimit, let key = trackers.keys.first(where: { $0 != spared }) else {
                return
            }
            invalidate(key, writtenBy: nil, node)
        }
    }

    /// The caller notifies all tracking clients.
    public func forgetTrackers(_ node: Node) {
        node.listeners.tracking.keyCount.subtract(trackers.count, ordering: .relaxed)
        node.listeners.tracking.itemCount.subtract(trackers.values.reduce(0) { $0 + $1.count }, ordering: .relaxed)
        trackers = [:]
        partition.pointee.hasTrackers = false
    }
}
