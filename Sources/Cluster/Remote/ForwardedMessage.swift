/// The messages between the node that a client has asked, the *origin*, and the home of a partition.
///
/// The messages travel on one direct link, in order, and all that follow a lost one are lost too. Nothing is sent
/// twice, so requests need no numbers: a client has one under way on a link, and gets one reply.
///
///     message   = kind(1) loop id …            `loop` is the origin's; `id` is its client, or a handover
///     request  = database(1) protocol(1) consistency(1) flags(1) address user hashes texts codeVersions scope slots body
///     reply    = ending(1) database(1) restitution replies
///     versions = count (partition(1) count stamp(8) …) …
///
/// The body is that of a `StrongRequest`.
import A2Base
import A2Consensus
import A2NodeState
import A2Strong

public struct ForwardedRequest {
    var database = 0
    var protocolVersion: UInt8 = 2
    var consistency = Consistency.local
    var isNoTouch = false
    /// NOLOOP of CLIENT TRACKING.
    var skipsOwnWrites = false
    /// The home must serve all of `scope`. WAIT also asks about partitions that it has given up.
    var needsScope = false
    var address: [UInt8] = []
    /// See `UserDirectory.portableRules`. Empty for a user who may do everything.
    var user: [UInt8] = []
    /// The digits of the scripts that EVALSHA names, and their texts once the home has asked for them.
    var scriptHashes: [[UInt8]] = []
    var scriptTexts: [[UInt8]] = []
    /// For FCALL: the writes to the stored libraries that the home must have applied.
    var codeVersions = VersionVector()
    /// See `SpreadSession.scope`. A request that has one has a single item.
    var scope: PartitionSet?
    /// The slot of each item.
    var slots: [UInt16] = []
    var body: [UInt8] = []

    public var clientAddress: String { String(decoding: address, as: UTF8.self) }
}

public struct ForwardedReply {
    public enum Ending: UInt8 {
        /// The items without a reply have not run.
        case finished
        /// Nothing has run.
        case needsScripts
        /// The items without a reply have not run, and the node accepts no more.
        case stopping
        /// Any item may have run.
        case lost
        /// The replies need too much memory.
        case overflowed
    }

    /// With more replies than this, a home runs no further item, and the origin waits until its client has read them.
    static let bytesMax = 1 << 20

    var ending: Ending
    /// A transaction may have selected another.
    var database = 0
    /// The command that undoes a blocking pop, in case its client has disconnected.
    var restitution: [[UInt8]] = []
    /// Each with its length.
    var replies: [UInt8] = []

    public init(_ ending: Ending) { self.ending = ending }
}

extension ItemFlags {
    /// The home tracks the keys that this item reads.
    static let isTracked = ItemFlags(rawValue: 0x80)
}

public struct ForwardedMessage {
    public enum Content {
        case request(ForwardedRequest)
        /// End the wait of the client's blocking command or WAIT.
        case cancel
        /// The client has disconnected.
        case release
        /// To the former home of these partitions.
        case askVersions(PartitionSet)
        /// To their next home, which answers `caughtUp` or `stillBehind`.
        case awaitVersions([Int: VersionVector])

        case reply(ForwardedReply)
        /// Not final. The next home needs `body`, in which XREAD's `$` is resolved.
        case blocked(timeoutMilliseconds: Int64, body: [UInt8])
        /// Nil means all keys.
        case invalidate([[UInt8]]?)
        case versions([Int: VersionVector])
        case caughtUp
        case stillBehind
        /// To all loops, after the home's last reply: the requests without one have not run, and no more will.
        case stopped
    }

    /// The raw values follow those of `StrongMessageKind`.
    private enum Kind: UInt8 {
        case request = 32
        case cancel, release, askVersions, awaitVersions
        case reply, blocked, invalidate, invalidateAll, versions, caughtUp, stopped, stillBehind

        var isForHome: Bool { rawValue < Kind.reply.rawValue }
    }

    public let loop: Int
    public let id: UInt64
    public let content: Content

    public init(loop: Int, id: UInt64, _ content: Content) {
        self.loop = loop
        self.id = id
        self.content = content
    }

    /// The loop that handles a message from `sender`; nil if the message is of another protocol.
    public static func receivingLoop(of bytes: [UInt8], from sender: UInt8, loopCount: Int) -> Int? {
        bytes.withView { bytes in
            var reader = ByteReader(bytes)
            guard let kind = Kind(rawValue: reader.byte()) else { return nil }
            return (reader.figure() + (kind.isForHome ? Int(sender) : 0)) % loopCount
        }
    }

    /// See `Content.stopped`.
    public static let stopNotice = ForwardedMessage(loop: 0, id: 0, .stopped).encoded

    /// The answer of a node whose loops have stopped.
    public static func refusal(of bytes: [UInt8]) -> [UInt8]? {
        guard let message = ForwardedMessage(decoding: bytes), case .request = message.content else { return nil }
        return ForwardedMessage(loop: message.loop, id: message.id, .reply(ForwardedReply(.stopping))).encoded
    }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 1000)
        func begin(_ kind: Kind) {
            bytes.append(kind.rawValue)
            bytes.append(varint: loop)
            bytes.append(varint: id)
        }
        switch content {
        case .request(let request):
            begin(.request)
            bytes.append(request)
        case .cancel: begin(.cancel)
        case .release: begin(.release)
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
            let loop = reader.figure()
            let id = reader.varint()
            let content: Content =
                switch kind {
                case .request: .request(reader.forwardedRequest())
                case .cancel: .cancel
                case .release: .release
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
            return reader.isValid && reader.isAtEnd ? ForwardedMessage(loop: loop, id: id, content) : nil
        }
        guard let decoded else { return nil }
        self = decoded
    }
}

extension ByteBuffer {
    fileprivate mutating func append(_ request: ForwardedRequest) {
        append(UInt8(request.database))
        append(request.protocolVersion)
        append(request.consistency.rawValue)
        let flags: UInt8 = (request.isNoTouch ? 1 : 0) | (request.skipsOwnWrites ? 2 : 0)
        append(flags | (request.needsScope ? 4 : 0) | (request.scope == nil ? 0 : 8))
        appendCounted(request.address)
        appendCounted(request.user)
        append(words: request.scriptHashes)
        append(words: request.scriptTexts)
        append(vector: request.codeVersions)
        if let scope = request.scope { append(partitions: scope) }
        append(varint: request.slots.count)
        for slot in request.slots { append(littleEndian: slot) }
        append(request.body)
    }

    fileprivate mutating func append(partitions: PartitionSet) { appendCounted(partitions.array.map { UInt8($0) }) }

    private mutating func append(vector: VersionVector) {
        append(varint: vector.stamps.count)
        for stamp in vector.stamps { append(littleEndian: stamp.rawValue) }
    }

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

    private mutating func vector() -> VersionVector {
        VersionVector((0..<min(count(), Replica.countMax)).map { _ in stamp() })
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
        var request = ForwardedRequest()
        request.database = Int(byte())
        request.protocolVersion = byte()
        if let consistency = Consistency(rawValue: byte()) { request.consistency = consistency } else { fail() }
        let flags = byte()
        request.isNoTouch = flags & 1 != 0
        request.skipsOwnWrites = flags & 2 != 0
        request.needsScope = flags & 4 != 0
        request.address = lengthPrefixed().array
        request.user = lengthPrefixed().array
        request.scriptHashes = words()
        request.scriptTexts = words()
        request.codeVersions = vector()
        if flags & 8 != 0 { request.scope = partitionList() }
        request.slots = (0..<count()).map { _ in littleEndian(UInt16.self) }
        request.body = rest()
        let isValid = request.database < Limits.databasesMax && 2...3 ~= request.protocolVersion
        if !isValid || request.slots.contains(where: { $0 >= Slots.count }) { fail() }
        return request
    }

    fileprivate mutating func forwardedReply() -> ForwardedReply {
        let ending = ForwardedReply.Ending(rawValue: byte())
        var reply = ForwardedReply(ending ?? .lost)
        reply.database = Int(byte())
        reply.restitution = words()
        reply.replies = rest()
        if ending == nil || reply.database >= Limits.databasesMax { fail() }
        return reply
    }
}
