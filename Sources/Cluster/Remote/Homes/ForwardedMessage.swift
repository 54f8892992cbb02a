/// The messages between the node that a client has asked, the *origin*, and the home of a partition.
///
/// The messages travel on the link of the origin's loop, in order, and all that follow a lost one are lost too. A link
/// never repeats a message, so requests need no numbers: a client has one under way on a link, and gets one reply.
///
///     message  = kind(1) id …                   `id` is the origin's client, or a handover
///     request  = context extent(1) [partitions] slots body
///     reply    = ending(1) database(1) restitution calls replies
///     versions = count (partition(1) count stamp(8) …) …
///
/// See `SessionContext` and `BodyReader`.
import A2Base
import A2Consensus
import A2NodeState

public struct ForwardedRequest {
    /// The data that the request's items (commands or transactions) are about. A request with partitions has a single
    /// item.
    enum Extent: Equatable {
        case slots
        /// The home must serve all of these partitions.
        case served(PartitionSet)
        /// For WAIT: the partitions that the client wrote at this home. The home answers even for those that it has
        /// since given up.
        case written(PartitionSet)
        /// For A2.RELAY: whatever data the receiving node holds.
        case wholeNode

        /// The partitions that a command without keys, such as KEYS or WAIT, has to cover; nil for other requests.
        var scope: PartitionSet? {
            switch self {
            case .served(let partitions), .written(let partitions): partitions
            case .slots, .wholeNode: nil
            }
        }
    }

    var context: SessionContext
    var extent = Extent.slots
    /// The slot of each item.
    var slots: [UInt16] = []
    var body: [UInt8] = []
    /// The commands go through routing again; see `RemoteBatch.Target.routedAgain`. Such a request never leaves its
    /// loop, so this is not encoded.
    var isRoutedAgain = false

    public var clientAddress: [UInt8] { context.address }
    public var isRelayed: Bool { extent == .wholeNode }
}

public struct ForwardedReply {
    public enum Ending: UInt8 {
        /// The items without a reply have not run.
        case finished
        /// Nothing has run, because the home lacks the text of a script that the request names.
        case needsScripts
        /// The items without a reply have not run, and the node accepts no more.
        case stopping
        /// The home's reply is lost or overdue, so any item may have run.
        case lost
        /// The replies need too much memory.
        case overflowed
    }

    /// Once the replies exceed this size, a home runs no further item, and the origin waits until its client has read
    /// them.
    static let bytesMax = 1 << 20

    var ending: Ending
    /// The session's database after the request, because a transaction may have run SELECT.
    var database = 0
    /// The command that undoes a blocking pop, in case its client has disconnected.
    var restitution: [[UInt8]] = []
    var scriptCalls: ScriptCalls = []
    /// The encoded replies, each preceded by its length.
    var replies: [UInt8] = []

    public init(_ ending: Ending) { self.ending = ending }
}

public struct ForwardedMessage {
    public enum Content {
        case request(ForwardedRequest)
        /// End the wait of the client's blocking command or WAIT.
        case cancel
        /// The client has disconnected.
        case release
        /// Sets the client's CLIENT TRACKING BCAST options; nil ends the subscription. The home confirms a new
        /// subscription with an empty reply if `isAwaited`, and otherwise with `invalidate`.
        case subscribe(BroadcastTracking?, isAwaited: Bool)
        /// During a handover, asks the former home of these partitions for their version vectors.
        case askVersions(PartitionSet)
        /// Asks the next home to catch up with these version vectors. It answers `caughtUp` or `stillBehind`.
        case awaitVersions([Int: VersionVector])

        case reply(ForwardedReply)
        /// The command has blocked, and its reply follows later. If the home changes, the next one gets `body`, in
        /// which XREAD's `$` is resolved.
        case blocked(timeoutMilliseconds: Int64, body: [UInt8])
        /// Keys whose cached values the tracking client must drop. Nil means all keys.
        case invalidate([[UInt8]]?)
        /// The home no longer tracks anything for the client.
        case trackingEnded
        case versions([Int: VersionVector])
        case caughtUp
        case stillBehind
        /// After the home's last reply: the requests without one have not run, and no more will.
        case stopped
    }

    private enum Kind: UInt8 {
        case request, cancel, release, subscribe, askVersions, awaitVersions
        case reply, blocked, invalidate, invalidateAll, trackingEnded, versions, caughtUp, stopped, stillBehind
    }

    public let id: UInt64
    public let content: Content

    public init(id: UInt64, _ content: Content) {
        self.id = id
        self.content = content
    }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 1000)
        func begin(_ kind: Kind) {
            bytes.append(kind.rawValue)
            bytes.append(varint: id)
        }
        switch content {
        case .request(let request):
            begin(.request)
            bytes.append(request)
        case .cancel: begin(.cancel)
        case .release: begin(.release)
        case .subscribe(let broadcast, let isAwaited):
            begin(.subscribe)
            bytes.append(words: broadcast?.prefixes ?? [])
            bytes.append([broadcast?.skipsOwnWrites == true ? 1 : 0, isAwaited ? 1 : 0])
        case .trackingEnded: begin(.trackingEnded)
        case .askVersions(let partitions):
            begin(.askVersions)
            bytes.append(partitions: partitions)
        case .awaitVersions(let versions):
            begin(.awaitVersions)
            bytes.append(versions: versions)
        case .reply(let reply):
            begin(.reply)
            bytes.append(reply.ending.rawValue)
            bytes.append(UInt8(reply.database))
            bytes.append(words: reply.restitution)
            bytes.append(calls: reply.scriptCalls)
            bytes.append(reply.replies)
        case .blocked(let timeoutMilliseconds, let body):
            begin(.blocked)
            bytes.append(varint: UInt64(min(timeoutMilliseconds, 1 << 50)))
            bytes.append(body)
        case .invalidate(let keys?):
            begin(.invalidate)
            bytes.append(words: keys)
        case .invalidate(nil): begin(.invalidateAll)
        case .versions(let versions):
            begin(.versions)
            bytes.append(versions: versions)
        case .caughtUp: begin(.caughtUp)
        case .stillBehind: begin(.stillBehind)
        case .stopped: begin(.stopped)
        }
        return bytes.array
    }

    public init?(decoding bytes: [UInt8]) {
        let decoded: ForwardedMessage? = bytes.withView { bytes in
            var reader = ByteReader(bytes)
            guard let kind = Kind(rawValue: reader.byte()) else { return nil }
            let id = reader.varint()
            let content: Content =
                switch kind {
                case .request: .request(reader.forwardedRequest())
                case .cancel: .cancel
                case .release: .release
                case .subscribe: .subscribe(reader.broadcast(), isAwaited: reader.byte() == 1)
                case .trackingEnded: .trackingEnded
                case .askVersions: .askVersions(reader.partitionList())
                case .awaitVersions: .awaitVersions(reader.versionsByPartition())
                case .reply: .reply(reader.forwardedReply())
                case .blocked: .blocked(timeoutMilliseconds: Int64(reader.figure()), body: reader.rest())
                case .invalidate: .invalidate(reader.words())
                case .invalidateAll: .invalidate(nil)
                case .versions: .versions(reader.versionsByPartition())
                case .caughtUp: .caughtUp
                case .stillBehind: .stillBehind
                case .stopped: .stopped
                }
            return reader.isValid && reader.isAtEnd ? ForwardedMessage(id: id, content) : nil
        }
        guard let decoded else { return nil }
        self = decoded
    }
}

extension ByteBuffer {
    fileprivate mutating func append(_ request: ForwardedRequest) {
        request.context.write(to: &self)
        switch request.extent {
        case .slots: append(UInt8(0))
        case .served: append(UInt8(1))
        case .written: append(UInt8(2))
        case .wholeNode: append(UInt8(3))
        }
        if let scope = request.extent.scope { append(partitions: scope) }
        append(varint: request.slots.count)
        for slot in request.slots { append(littleEndian: slot) }
        append(request.body)
    }

    fileprivate mutating func append(partitions: PartitionSet) { appendCounted(partitions.array.map { UInt8($0) }) }

    fileprivate mutating func append(versions: [Int: VersionVector]) {
        append(varint: versions.count)
        for (partition, vector) in versions.sorted(by: { $0.key < $1.key }) {
            append(UInt8(partition))
            append(vector: vector)
        }
    }
}

extension ByteReader {
    fileprivate mutating func rest() -> [UInt8] { view(remaining).array }

    fileprivate mutating func partitionList() -> PartitionSet { PartitionSet(lengthPrefixed().raw.map { Int($0) }) }

    fileprivate mutating func broadcast() -> BroadcastTracking? {
        let broadcast = BroadcastTracking(prefixes: words(), skipsOwnWrites: byte() == 1)
        return broadcast.prefixes.isEmpty ? nil : broadcast
    }

    fileprivate mutating func versionsByPartition() -> [Int: VersionVector] {
        var versions: [Int: VersionVector] = [:]
        for _ in 0..<min(count(), Slots.partitionCount) {
            let partition = Int(byte())
            versions[partition] = vector()
        }
        return versions
    }

    fileprivate mutating func forwardedRequest() -> ForwardedRequest {
        var request = ForwardedRequest(context: SessionContext(reading: &self))
        switch byte() {
        case 0: break
        case 1: request.extent = .served(partitionList())
        case 2: request.extent = .written(partitionList())
        case 3: request.extent = .wholeNode
        default: fail()
        }
        request.slots = (0..<count()).map { _ in littleEndian(UInt16.self) }
        request.body = rest()
        if request.slots.contains(where: { $0 >= Slots.count }) { fail() }
        return request
    }

    fileprivate mutating func forwardedReply() -> ForwardedReply {
        let ending = ForwardedReply.Ending(rawValue: byte())
        var reply = ForwardedReply(ending ?? .lost)
        reply.database = Int(byte())
        reply.restitution = words()
        reply.scriptCalls = calls()
        reply.replies = rest()
        if ending == nil || reply.database >= Limits.databasesMax { fail() }
        return reply
    }
}
