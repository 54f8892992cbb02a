/// The request from an origin to a keyspace's voter.
///
///     request = 1 keyspace(8) slot number(8) intent(1) flags(1) database(1) protocol(1) events(2) minimumIndex
///               trackingGeneration quietClient watch user hashes texts codeVersions migration body
///     body    = item …                item = flags(1) [count] command …          command = count (length bytes) …
import A2Base
import A2Commands
import A2Consensus
import A2Keyspace
import A2NodeState
import A2RESP

/// A sequence of requests of which one is under way at a time. A connection keeps its request slot, and request slots
/// are reused, so the rows that voters keep for them are bounded by the number of simultaneous connections.
struct RequestSlot: Hashable {
    let loop: Int
    let index: Int

    init(loop: Int, index: Int) {
        self.loop = loop
        self.index = index
    }

    init(reading reader: inout ByteReader) {
        loop = reader.figure()
        index = reader.figure()
        if loop >= 1 << 16 || index >= 1 << 32 { reader.fail() }
    }

    func write(to bytes: inout ByteBuffer) {
        bytes.append(varint: loop)
        bytes.append(varint: index)
    }

    /// Identifies the request slot in the whole cluster.
    func key(onNode node: UInt8) -> UInt64 { UInt64(node) << 48 | UInt64(loop) << 32 | UInt64(index) }
}

struct StrongRequest {
    enum Intent: UInt8 {
        case run
        /// End the wait of the request with this number, or report its result if it has one.
        case cancel
        /// The client has disconnected: forget its watch.
        case release
        /// Commit the keyspace's last entry.
        case close
        /// For a loop of the owner's node, since its runner is busy with the script.
        case killScript, killFunction
        /// For that loop too: answer `busy` if a long script is running.
        case probeScript
        /// Do nothing but note `trackingGeneration`.
        case subscribe
        /// The same without a request slot or a reply, from a node that may have missed invalidations.
        case resubscribe

        var killedKind: ScriptKind? { self == .killScript ? .script : self == .killFunction ? .function : nil }
    }

    var keyspace: KeyspaceID
    var requestSlot: RequestSlot
    /// Rises within a request slot, also across restarts. A retry has the same.
    var number: UInt64 = 0
    var intent = Intent.run
    var mayWrite = false
    /// Any voter may answer from a committed state with at least `minimumIndex` entries.
    var allowsStaleState = false
    var isNoTouch = false
    /// The origin is at its maxmemory, which applies to the commands that a script calls as to any other.
    var isOriginFull = false
    /// The voter may stop after any item once the replies are large. The origin then sends the rest as a new request.
    var maySplit = false
    /// The reply has to list the commands that scripts call, for MONITOR.
    var reportsCalls = false
    /// The reply has to list the keys that are read, for a tracking client.
    var reportsReads = false
    /// See `TrackingTable.generation`.
    var trackingGeneration: UInt64 = 0
    /// The id of the client if it tracks with NOLOOP; otherwise 0.
    var quietClient: UInt64 = 0
    var minimumIndex = 0
    var database = 0
    var protocolVersion: UInt8 = 2
    /// The keyspace notifications that the origin is configured for.
    var events: KeyEvents = []
    var watch: WatchToken?
    /// See `UserDirectory.portableRules`. Empty where the origin's checks suffice.
    var user: [UInt8] = []
    /// The digits of the scripts that EVALSHA names, and their texts once the voter has asked for them.
    var scriptHashes: [[UInt8]] = []
    var scriptTexts: [[UInt8]] = []
    /// For FCALL: the writes to the stored libraries that the voter must have applied.
    var codeVersions = VersionVector()
    /// For MIGRATE after its first round: the keys that the target has accepted.
    var migration: MigrationOutcome?
    var body: [UInt8] = []

    init(keyspace: KeyspaceID, requestSlot: RequestSlot) {
        self.keyspace = keyspace
        self.requestSlot = requestSlot
    }

    func firstScript(of kind: ScriptKind, startMilliseconds: Int64) -> LongScript? {
        body.withView { bytes in
            var reader = BodyReader()
            var found: LongScript?
            reader.begin(bytes)
            while found == nil, let item = reader.nextItem() {
                for _ in 0..<item.commandCount {
                    reader.withNextCommand { command, arguments in
                        guard found == nil, let command, command.pointee.flags.contains(.runsScript),
                            (try? ScriptCall(command, arguments))?.kind == kind
                        else { return }
                        found = LongScript(kind, arguments, by: nil, startMilliseconds: startMilliseconds)
                    }
                }
            }
            return found
        }
    }

    var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 64 + body.count)
        bytes.append((intent.killedKind == nil && intent != .probeScript ? StrongMessageKind.request : .kill).rawValue)
        bytes.append(littleEndian: keyspace.rawValue)
        requestSlot.write(to: &bytes)
        bytes.append(littleEndian: number)
        bytes.append(intent.rawValue)
        let flags: UInt8 = (mayWrite ? 1 : 0) | (allowsStaleState ? 2 : 0)
        let reports: UInt8 = (reportsCalls ? 16 : 0) | (reportsReads ? 32 : 0) | (maySplit ? 64 : 0)
        bytes.append(flags | reports | (isNoTouch ? 4 : 0) | (isOriginFull ? 8 : 0))
        bytes.append(UInt8(database))
        bytes.append(protocolVersion)
        bytes.append(littleEndian: events.rawValue)
        bytes.append(varint: minimumIndex)
        bytes.append(varint: trackingGeneration)
        bytes.append(varint: quietClient)
        bytes.append(watch: watch)
        bytes.appendCounted(user)
        bytes.append(words: scriptHashes)
        bytes.append(words: scriptTexts)
        bytes.append(varint: codeVersions.stamps.count)
        for stamp in codeVersions.stamps { bytes.append(littleEndian: stamp.rawValue) }
        bytes.append(words: migration.map { [$0.encoded] } ?? [])
        bytes.append(body)
        return bytes.array
    }

    init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        let kind = StrongMessageKind(rawValue: reader.byte())
        guard kind == .request || kind == .kill else { return nil }
        keyspace = KeyspaceID(rawValue: reader.littleEndian(UInt64.self))
        requestSlot = RequestSlot(reading: &reader)
        number = reader.littleEndian(UInt64.self)
        guard let intent = Intent(rawValue: reader.byte()) else { return nil }
        self.intent = intent
        let flags = reader.byte()
        mayWrite = flags & 1 != 0
        allowsStaleState = flags & 2 != 0
        isNoTouch = flags & 4 != 0
        isOriginFull = flags & 8 != 0
        reportsCalls = flags & 16 != 0
        reportsReads = flags & 32 != 0
        maySplit = flags & 64 != 0
        database = Int(reader.byte())
        protocolVersion = reader.byte()
        events = KeyEvents(rawValue: reader.littleEndian(UInt16.self))
        minimumIndex = reader.figure()
        trackingGeneration = reader.varint()
        quietClient = reader.varint()
        watch = reader.watch()
        user = reader.lengthPrefixed().array
        scriptHashes = reader.words()
        scriptTexts = reader.words()
        for _ in 0..<min(reader.count(), Replica.countMax) { codeVersions.advance(to: reader.stamp()) }
        migration = reader.words().first?.withView { MigrationOutcome(decoding: $0) }
        body = reader.view(reader.remaining).array
        guard reader.isValid, database < Limits.databasesMax, 2...3 ~= protocolVersion,
            !allowsStaleState || !mayWrite && intent == .run
        else { return nil }
    }
}

/// One command, or one transaction, of a request. It has one reply.
public struct ItemFlags: OptionSet, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) {
        self.rawValue = rawValue
    }

    public static let isTransaction = ItemFlags(rawValue: 1)
    /// A WATCH that extends the request's watch, or an EXEC that depends on it.
    public static let usesWatch = ItemFlags(rawValue: 2)
}

/// Reads the commands of a request's body in place.
public struct BodyReader: ~Copyable {
    public private(set) var bytes = ByteReader(.empty)
    private var ranges: [ArgumentRange] = []
    private let noBlocks = UnsafeMutablePointer<CountedBlock>.allocate(capacity: 1)

    public init() {}

    /// Offsets of arguments have 32 bits.
    public static let bytesMax = Int(Int32.max) - (16 << 20)

    deinit { noBlocks.deallocate() }

    public mutating func begin(_ body: ByteView) {
        bytes = ByteReader(body)
        if body.count > Self.bytesMax { bytes.fail() }
    }

    /// Nil at the end.
    public mutating func nextItem() -> (flags: ItemFlags, commandCount: Int)? {
        if bytes.isAtEnd { return nil }
        let flags = ItemFlags(rawValue: bytes.byte())
        return (flags, flags.contains(.isTransaction) ? bytes.count() : 1)
    }

    /// The row is nil for a command that this build does not know in that form.
    public mutating func withNextCommand(_ body: (Command.Reference?, Arguments) -> Void) {
        ranges.removeAll(keepingCapacity: ranges.capacity <= 4096)
        for _ in 0..<bytes.count() {
            let length = bytes.count()
            ranges.append(ArgumentRange(offset: Int32(bytes.offset), count: length))
            _ = bytes.view(length)
        }
        let start = bytes.bytes.start
        let noBlocks = noBlocks
        let isValid = bytes.isValid && !ranges.isEmpty
        if !isValid { ranges = [ArgumentRange(offset: 0, count: 0)] }
        ranges.withUnsafeBufferPointer { ranges in
            guard let first = ranges.baseAddress else { return }
            let arguments = Arguments(ranges: first, count: ranges.count, buffer: start, side: start, blocks: noBlocks)
            let row = CommandTable.shared.row(of: arguments)
            body(row?.pointee.accepts(argumentCount: arguments.count) == true ? row : nil, arguments)
        }
    }
}

extension ByteBuffer {
    public mutating func append(command arguments: Arguments) {
        append(varint: arguments.count)
        for index in 0..<arguments.count { appendCounted(arguments[index]) }
    }

    /// The same encoding as for a command.
    public mutating func append(words: [[UInt8]]) {
        append(varint: words.count)
        for word in words { appendCounted(word) }
    }

    mutating func append(watch: WatchToken?) {
        guard let watch else { return append(UInt8(0)) }
        append(UInt8(1))
        append(varint: watch.ballot.counter)
        append(littleEndian: watch.ballot.voter.rawValue)
        append(varint: watch.counter)
    }
}

extension ByteReader {
    public mutating func words() -> [[UInt8]] { (0..<count()).map { _ in lengthPrefixed().array } }

    mutating func watch() -> WatchToken? {
        if byte() == 0 { return nil }
        let ballot = Ballot(counter: figure(), voter: VoterID(rawValue: littleEndian(UInt64.self)))
        return WatchToken(ballot: ballot, counter: figure())
    }
}
