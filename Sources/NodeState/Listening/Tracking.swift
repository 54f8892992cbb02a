/// Client-side caching: what a client has asked for, and which clients have to hear of a key.
import Base
import Engine
import Synchronization

/// What CLIENT TRACKING has set.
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
    /// CLIENT CACHING has made an exception of the next command, or transaction.
    public var hasException = false

    public init() {}

    /// Whether the keys that the client reads now are to be remembered.
    public var remembersReads: Bool { mode != .broadcast && (mode == .optIn) == hasException }
}

public struct Tracker: Hashable, Sendable {
    public let address: ClientAddress
    let skipsOwnWrites: Bool

    public func hears(writeOf client: UInt64?) -> Bool { !skipsOwnWrites || address.client != client }
}

extension Session {
    /// As CLIENT GETREDIR tells it.
    public var redirection: Int64 { tracking.map { Int64($0.redirect ?? 0) } ?? -1 }

    public var tracker: Tracker { Tracker(address: place, skipsOwnWrites: tracking?.skipsOwnWrites ?? false) }
}

/// What holds for all partitions. The readers of single keys stand in `PartitionListeners`.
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

    /// Nil turns it off.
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
            audience.hearsAllWrites.store(!state.prefixes.isEmpty, ordering: .relaxed)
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
    /// In the same hold of the partition as the read: a write in between would never be told.
    public func remember(_ key: ByteView, readBy tracker: Tracker, _ node: Node) {
        let name = key.array
        var readers = trackers.removeValue(forKey: name) ?? []
        let before = readers.count
        // A key that is never written would keep every client that has ever read it.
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

    /// Tells the key's readers, and forgets them. A writer that is not told stays: it may have read after its write.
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

    /// Beyond `tracking-table-max-keys`.
    public func trimTrackers(_ node: Node, sparing spared: [UInt8]? = nil) {
        for _ in 0..<64 {
            guard node.listeners.tracking.isOverLimit, let key = trackers.keys.first(where: { $0 != spared }) else {
                return
            }
            invalidate(key, writtenBy: nil, node)
        }
    }

    /// The caller tells all tracking clients, where there are any.
    public func forgetTrackers(_ node: Node) {
        node.listeners.tracking.keyCount.subtract(trackers.count, ordering: .relaxed)
        node.listeners.tracking.itemCount.subtract(trackers.values.reduce(0) { $0 + $1.count }, ordering: .relaxed)
        trackers = [:]
        partition.pointee.hasTrackers = false
    }
}
