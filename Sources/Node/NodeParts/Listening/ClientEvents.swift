/// Events for clients that block, subscribe or track keys, queued by any thread for the loop of their connection.
///
/// Unlike a mailbox, posting wakes no thread: a writer posts with its partition locked, which keeps the events of a key in
/// order, and wakes the loops at the end of its turn. A loop also polls its queue between two commands.
import A2Base
import A2PeerWire
import Synchronization

/// Identifies a connection on an event loop. The client id distinguishes reuses of the slot.
public struct ClientAddress: Hashable, Sendable {
    public let loop: Int
    public let slot: Int
    public let client: UInt64

    public init(loop: Int, slot: Int, client: UInt64) {
        self.loop = loop
        self.slot = slot
        self.client = client
    }
}

public struct Publication: Sendable {
    public let channel: Topic
    public let payload: [UInt8]
    /// The end of this node's backlog when the message was published. The writes that preceded the message are before
    /// this position.
    public let position: UInt64

    public init(_ channel: Topic, _ payload: [UInt8], position: UInt64) {
        self.channel = channel
        self.payload = payload
        self.position = position
    }

    public var footprintBytes: Int { channel.name.count + payload.count + 128 }

    /// Visits the messages of one keyspace notification.
    public static func forEachNotification(
        _ name: StaticString, database: Int, key: [UInt8], events: KeyEvents, position: UInt64,
        body: (Publication) -> Void
    ) {
        // Some events are named after their command, whose name is in upper case.
        let event = ByteView(name).raw.map(asciiLowercased)
        func publish(_ space: String, _ subject: [UInt8], _ payload: [UInt8]) {
            body(
                Publication(
                    Topic(.channel, Array("__\(space)@\(database)__:".utf8) + subject), payload, position: position))
        }
        if events.contains(.onKeyChannel) { publish("keyspace", key, event) }
        if events.contains(.onEventChannel) { publish("keyevent", event, key) }
    }
}

public enum ClientEvent: Sendable {
    /// The command of a blocked client has run.
    case served(Waiter, reply: [UInt8])
    /// The key may be ready, so the loop should try to serve its blocked clients. The partitions have to be locked as
    /// well, because a client such as that of BLMOVE writes to a second key.
    case look(WaitedKey, PartitionSet)
    case message(Publication)
    /// A tracked key has changed. `prefix` and `isStrong` are set only for BCAST.
    case invalidate(ClientAddress, key: [UInt8], prefix: [UInt8]?, isStrong: Bool = false)
    /// Tells all tracking clients of the loop to drop their whole cache.
    case invalidateAll
    /// An invalidation for the target of a REDIRECT. Nil means all keys.
    case redirected(ClientAddress, keys: [[UInt8]]?)
}

public final class ClientEvents: Sendable {
    private final class Box: Sendable {
        let events = Guarded<[ClientEvent]>([])
        let count = Atomic<Int>(0)
    }

    private let boxes: [Box]
    private let needsWakeUp = Atomic<Bool>(false)

    /// With more events than this in a box, publishers wait.
    public static let crowdedCount = 1024

    public init(loopCount: Int) { boxes = (0..<loopCount).map { _ in Box() } }

    public var loops: Range<Int> { boxes.indices }

    public func post(_ event: ClientEvent, to loop: Int) {
        let box = boxes[loop]
        box.events.withLock {
            $0.append(event)
            box.count.store($0.count, ordering: .relaxed)
        }
        _ = needsWakeUp.exchange(true, ordering: .acquiringAndReleasing)
    }

    @inline(__always)
    public func hasEvents(for loop: Int) -> Bool { boxes[loop].count.load(ordering: .relaxed) > 0 }

    public var isCrowded: Bool { boxes.contains { $0.count.load(ordering: .relaxed) > Self.crowdedCount } }

    public func takeAll(for loop: Int) -> [ClientEvent] {
        let box = boxes[loop]
        return box.events.withLock {
            box.count.store(0, ordering: .relaxed)
            return exchange(&$0, with: [])
        }
    }

    /// Calls `wake` for each loop that has events, if any was posted since the last call.
    @inline(__always)
    public func wakeLoops(_ wake: (Int) -> Void) {
        guard needsWakeUp.load(ordering: .relaxed), needsWakeUp.exchange(false, ordering: .acquiringAndReleasing) else {
            return
        }
        for loop in loops where hasEvents(for: loop) { wake(loop) }
    }
}
