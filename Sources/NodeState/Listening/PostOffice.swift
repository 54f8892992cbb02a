/// Letters for clients that wait or listen, from the thread that commits to the loop that owns the connection.
///
/// A writer posts with its partition held, so two writes of a key are told in their order. It wakes the loops at the end of its
/// turn, when it holds nothing.
import Base
import Replication
import Synchronization

/// Names a connection of a loop for as long as it lives; a reused slot has another client id.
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
    /// Where this node's backlog ended when it was published.
    public let position: UInt64

    public init(_ channel: Topic, _ payload: [UInt8], position: UInt64) {
        self.channel = channel
        self.payload = payload
        self.position = position
    }

    public var footprintBytes: Int { channel.name.count + payload.count + 128 }
}

public enum Letter: Sendable {
    /// The command of a blocked client has run.
    case served(Waiter, reply: [UInt8])
    /// The key may have something for its waiting clients: serve them, with these partitions held as well.
    case look(WaitedKey, PartitionSet)
    case message(Publication)
    /// A key that the client has cached has changed; `prefix` is nil but for BCAST.
    case invalidate(ClientAddress, key: [UInt8], prefix: [UInt8]?)
    /// To all tracking clients of the loop.
    case invalidateAll
    /// For the connection that another one redirects to. Nil means all keys.
    case redirected(ClientAddress, keys: [[UInt8]]?)
}

public final class PostOffice: Sendable {
    private final class Box: Sendable {
        let letters = Guarded<[Letter]>([])
        let count = Atomic<Int>(0)
    }

    private let boxes: [Box]
    private let hasUnrung = Atomic<Bool>(false)

    /// With more letters than this in a box, publishers wait.
    public static let crowd = 1024

    init(loopCount: Int) { boxes = (0..<loopCount).map { _ in Box() } }

    public var loops: Range<Int> { boxes.indices }

    public func post(_ letter: Letter, to loop: Int) {
        let box = boxes[loop]
        box.letters.withLock {
            $0.append(letter)
            box.count.store($0.count, ordering: .relaxed)
        }
        _ = hasUnrung.exchange(true, ordering: .acquiringAndReleasing)
    }

    @inline(__always)
    public func hasLetters(for loop: Int) -> Bool { boxes[loop].count.load(ordering: .relaxed) > 0 }

    public var isCrowded: Bool { boxes.contains { $0.count.load(ordering: .relaxed) > Self.crowd } }

    public func takeLetters(for loop: Int) -> [Letter] {
        let box = boxes[loop]
        return box.letters.withLock {
            box.count.store(0, ordering: .relaxed)
            return exchange(&$0, with: [])
        }
    }

    /// Shows the loops that have letters, if any was posted since the last call.
    @inline(__always)
    public func ring(_ wake: (Int) -> Void) {
        guard hasUnrung.load(ordering: .relaxed), hasUnrung.exchange(false, ordering: .acquiringAndReleasing) else {
            return
        }
        for loop in loops where hasLetters(for: loop) { wake(loop) }
    }
}
