/// The request that an origin, here the node to which the client is connected, sends to a keyspace's voter.
///
///     request = 1 keyspace(8) slot number(8) intent(1) flags(1) events(2) minimumIndex trackingGeneration watch
///               context migration body
import A2Base
import A2Commands
import A2Consensus
import A2Keyspace
import A2NodeState
import A2RESP
import A2Remote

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
        /// End the wait of the request with this number, keep it from starting, or report its result if it has one.
        case cancel
        /// The client has disconnected: forget its watch.
        case release
        /// For A2.KEYSPACE DROP: commit the keyspace's last entry.
        case close
        /// SCRIPT KILL and FUNCTION KILL. A loop of the owner's node handles them, since the runner is busy with the
        /// script.
        case killScript, killFunction
        /// Answer `busy` if a long script is running. A loop of the owner's node handles this too.
        case probeScript
        /// Do nothing but note `trackingGeneration`.
        case subscribe
        /// Like `subscribe`, but without a request slot or a reply, from a node that may have missed invalidations.
        case resubscribe
        /// The origin has received the outcome of the request with this number, so the owner may free it. There is no
        /// reply.
        case acknowledge
        /// Drop the request with this number if it is still queued. There is no reply.
        case withdraw
        /// For `convert` the body is a `ConversionReport`, and for `feed` a `FeedRequest`.
        case convert, feed

        var killedKind: ScriptKind? { self == .killScript ? .script : self == .killFunction ? .function : nil }
    }

    var keyspace: KeyspaceID
    var requestSlot: RequestSlot
    /// The request's number. It rises within a request slot, also across restarts, and a retry keeps it.
    var number: UInt64 = 0
    var intent = Intent.run
    var mayWrite = false
    /// Any voter may answer from a committed state with at least `minimumIndex` entries.
    var allowsStaleState = false
    /// The origin's memory is full. The origin cannot see the commands that a script calls, so the owner applies that
    /// limit to them.
    var isOriginFull = false
    /// The voter may stop after any item once the replies are large or late. The origin then sends the rest as a new request.
    var maySplit = false
    /// The reply has to list the keys that are read, for a tracking client.
    var reportsReads = false
    /// The origin's `TrackingTable.generation`. It is odd while any client there tracks keys, and so needs
    /// invalidations.
    var trackingGeneration: UInt64 = 0
    var minimumIndex = 0
    /// The keyspace notifications that the origin is configured for.
    var events: KeyEvents = []
    var watch: WatchToken?
    var context = SessionContext()
    /// For MIGRATE after its first round: the keys that the target has accepted.
    var keyMigration: KeyMigrationOutcome?
    var body: [UInt8] = []

    init(keyspace: KeyspaceID, requestSlot: RequestSlot) {
        self.keyspace = keyspace
        self.requestSlot = requestSlot
    }

    /// A request without a body that has this one's slot and number, such as its cancellation.
    func followUp(_ intent: Intent) -> StrongRequest {
        var message = StrongRequest(keyspace: keyspace, requestSlot: requestSlot)
        message.number = number
        message.intent = intent
        return message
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
        var bytes = ByteBuffer(capacity: 128 + body.count)
        bytes.append((intent.killedKind == nil && intent != .probeScript ? StrongMessageKind.request : .kill).rawValue)
        bytes.append(littleEndian: keyspace.rawValue)
        requestSlot.write(to: &bytes)
        bytes.append(littleEndian: number)
        bytes.append(intent.rawValue)
        let flags: UInt8 = (mayWrite ? 1 : 0) | (allowsStaleState ? 2 : 0) | (maySplit ? 4 : 0)
        bytes.append(flags | (isOriginFull ? 8 : 0) | (reportsReads ? 16 : 0))
        bytes.append(littleEndian: events.rawValue)
        bytes.append(varint: minimumIndex)
        bytes.append(varint: trackingGeneration)
        bytes.append(watch: watch)
        context.write(to: &bytes)
        bytes.append(words: keyMigration.map { [$0.encoded] } ?? [])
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
        maySplit = flags & 4 != 0
        isOriginFull = flags & 8 != 0
        reportsReads = flags & 16 != 0
        events = KeyEvents(rawValue: reader.littleEndian(UInt16.self))
        minimumIndex = reader.figure()
        trackingGeneration = reader.varint()
        watch = reader.watch()
        context = SessionContext(reading: &reader)
        keyMigration = reader.words().first?.withView { KeyMigrationOutcome(decoding: $0) }
        body = reader.view(reader.remaining).array
        guard reader.isValid, !allowsStaleState || !mayWrite && intent == .run
        else { return nil }
    }
}

extension ByteBuffer {
    mutating func append(watch: WatchToken?) {
        guard let watch else { return append(UInt8(0)) }
        append(UInt8(1))
        append(watch.ballot)
        append(varint: watch.counter)
    }
}

extension ByteReader {

    mutating func watch() -> WatchToken? {
        if byte() == 0 { return nil }
        return WatchToken(ballot: ballot(), counter: figure())
    }
}
