/// Message encoding.
///
///     length   u32   bytes after the checksums
///     check    u32   of the length alone, so that a flipped bit cannot make a reader wait for bytes that never come
///     crc32c   u32   of everything after it
///     type     u8    MessageKind
///     body
///
/// Numbers are varints if they are usually small, and little-endian words if not, or if the writer fills them in last.
/// Text has a length prefix, a size limit and no control characters, because it is logged. A bulk body is the rest of
/// its message.
import A2Base

public enum MessageEnvelope {
    public static let prefixBytes = 12
    /// The length and its check word.
    static let lengthBytes = 8

    @inline(__always)
    static func check(_ length: UInt32) -> UInt32 { length &* 0x9E37_79B1 ^ 0x6132_6C6B }

    /// The size limits before and after the handshake.
    public static let bytesMaxBeforeHandshake = 64 * 1024
    public static let bytesMax = 1024 * 1024 * 1024
    /// A larger message is sent in pieces, so that small ones can be interleaved.
    public static let wholeBytesMax = 128 * 1024
    /// The most bytes of a channel in one message.
    public static let pieceBytesMax = 16 * 1024
    /// For cluster, node and region names.
    public static let nameBytesMax = 255
    /// For text that is logged.
    public static let textBytesMax = 1024
    public static let proofBytesMax = 64
}

extension ByteBuffer {
    /// Opens a message whose body the caller appends; the mark is for `endMessage`. Nothing may be consumed
    /// between the two.
    public mutating func beginMessage(_ kind: MessageKind) -> Int {
        let mark = count
        append(littleEndian: UInt64(0))
        append(littleEndian: UInt32(0))
        append(kind.rawValue)
        return mark
    }

    public mutating func endMessage(_ mark: Int) {
        let content = view.dropFirst(mark + MessageEnvelope.prefixBytes)
        let crc = crc32c(content)
        let length = UInt32(truncatingIfNeeded: content.count)
        patch(littleEndian: UInt64(length) | UInt64(MessageEnvelope.check(length)) << 32, at: mark)
        patch(littleEndian: crc, at: mark + MessageEnvelope.lengthBytes)
    }

    /// Opens a message of frames: append them straight from the backlog.
    public mutating func beginFrames() -> Int {
        let mark = beginMessage(.frames)
        append(littleEndian: UInt64(0))
        return mark
    }

    /// Closes a message that `beginFrames` has opened. `position` is the backlog position after its last complete
    /// frame.
    public mutating func endFrames(_ mark: Int, position: UInt64) {
        patch(littleEndian: position, at: mark + MessageEnvelope.prefixBytes + 1)
        endMessage(mark)
    }

    /// Opens a piece of a partition's state: append its bytes.
    public mutating func beginState(request: UInt64, partition: Int) -> Int {
        let mark = beginMessage(.state)
        append(UInt8(0))
        append(varint: request)
        append(varint: partition)
        return mark
    }

    public mutating func endState(_ mark: Int, isLast: Bool) {
        patch(littleEndian: UInt8(isLast ? 1 : 0), at: mark + MessageEnvelope.prefixBytes + 1)
        endMessage(mark)
    }

    /// Opens a request for keys: append them with `appendKeyName`.
    public mutating func beginKeyStatesRequest(request: UInt64, partition: Int) -> Int {
        let mark = beginMessage(.keyStatesRequest)
        append(varint: request)
        append(varint: partition)
        return mark
    }

    /// Opens an answer whose body the caller appends: `.digestReply` or `.keyStates`.
    public mutating func beginReply(_ kind: MessageKind, request: UInt64) -> Int {
        let mark = beginMessage(kind)
        append(varint: request)
        return mark
    }

    public mutating func append(_ message: LinkMessage) {
        let mark = beginMessage(message.kind)
        switch message {
        case .greeting, .proof, .hello, .challenge, .consent, .welcome, .refuse: appendHandshake(message)
        case .introduction(let introduction): append(introduction)
        case .direct(let greeting): greeting.encode(to: &self)
        case .fitness(let report, let unixMilliseconds):
            append(zigzag: unixMilliseconds)
            report.encode(to: &self)
        case .runs(let statement): statement.encode(to: &self)
        case .frames(let position, let frames):
            append(littleEndian: position)
            append(frames)
        case .jumped(let position): append(varint: position)
        case .piece(let channel, let bytes):
            append(channel.rawValue)
            append(bytes)
        case .heartbeat(let heartbeat): append(heartbeat)
        case .interest(let changes): append(interest: changes)
        case .entrance(let entrance): append(entrance)
        case .reads(let body), .health(let body), .compressed(let body): append(body)
        case .relay(let message): message.encode(to: &self)
        case .quotas(let messages):
            append(varint: messages.count)
            for message in messages { message.encode(to: &self) }
        case .publish(let channel, let payload):
            append(channel)
            append(payload)
        case .acknowledgement(let acknowledgement): append(acknowledgement)
        case .holding(let number, let holding):
            append(varint: number)
            holding.encode(to: &self)
        case .members(let entries), .firstMembers(let entries):
            append(varint: entries.count)
            for entry in entries { append(entry) }
        case .versionsRequest, .alive, .acknowledgementRequest: break
        case .versions(let report):
            append(UInt8(report.isComplete ? 1 : 0))
            append(report.applied)
            append(varint: report.partitions.count)
            for entry in report.partitions { append(entry) }
            append(varint: report.holdingNumber)
        case .probe(let sequence, let replica):
            append(varint: sequence)
            append(replica)
        case .probeReply(let sequence, let report):
            append(varint: sequence)
            append(report)
        case .quorumQuestion(let round, let partitions, let awaitsDisk):
            append(varint: round)
            append(partitions)
            append(UInt8(awaitsDisk ? 1 : 0))
        case .quorumAnswer(let answer): answer.encode(to: &self)
        case .spares(let message): message.encode(to: &self)
        default: appendRepair(message)
        }
        endMessage(mark)
    }

    private mutating func append(_ acknowledgement: Acknowledgement) {
        append(varint: acknowledgement.appliedPosition)
        append(varint: acknowledgement.durablePosition)
        append(zigzag: acknowledgement.echoedUnixMilliseconds)
        append(varint: acknowledgement.frameCount)
        append(varint: acknowledgement.holdingNumber)
        append(acknowledgement.lagging)
        append(varint: acknowledgement.relayedNumber)
        append(UInt8(acknowledgement.hasWaiters ? 1 : 0) | UInt8(acknowledgement.isSaturated ? 2 : 0))
    }

    mutating func append(_ partitions: PartitionSet) {
        append(varint: partitions.count)
        partitions.forEach { append(UInt8($0)) }
    }

    private mutating func append(_ fences: [AppliedFence]) {
        append(varint: fences.count)
        for fence in fences {
            append(fence.replica)
            append(varint: fence.tick)
        }
    }

    private mutating func appendHandshake(_ message: LinkMessage) {
        switch message {
        case .greeting(let version, let nonce):
            append(version)
            append(littleEndian: nonce)
        case .proof(let proof):
            append(text: proof.place.name, bytesMax: MessageEnvelope.textBytesMax)
            append(text: proof.place.socket, bytesMax: MessageEnvelope.textBytesMax)
            for field in [proof.code] + (proof.nodeKey.map { [$0.bytes, proof.signature] } ?? []) {
                append(varint: field.count)
                append(field)
            }
        case .hello(let hello):
            append(hello.lowestProtocol)
            append(hello.highestProtocol)
            append(hello.identity)
            append(littleEndian: hello.nonce)
            append(hello.profile)
            appendNode(of: hello.identity)
        case .challenge(let challenge):
            append(challenge.protocolVersion)
            append(challenge.identity)
            append(challenge.profile)
            appendNode(of: challenge.identity)
        case .consent: break
        case .welcome(let resume, let holding):
            append(UInt8(resume == nil ? 0 : 1))
            if let resume { append(varint: resume) }
            holding?.encode(to: &self)
        case .refuse(let refusal):
            append(refusal.code.rawValue)
            append(text: refusal.text, bytesMax: MessageEnvelope.textBytesMax)
        default: preconditionFailure("\(message.kind) is not of the handshake")
        }
    }

    private mutating func appendRepair(_ message: LinkMessage) {
        switch message {
        case .stateRequest(let request, let partition, let body):
            append(varint: request)
            append(varint: partition)
            append(body)
        case .state(let request, let partition, let isLast, let body):
            append(UInt8(isLast ? 1 : 0))
            append(varint: request)
            append(varint: partition)
            append(body)
        case .statePhase(let request, let phase, let floor):
            append(varint: request)
            append(phase.rawValue)
            append(littleEndian: floor.rawValue)
        case .floors(let floors): floors.encode(to: &self)
        case .digestRequest(let digest): appendBody(of: digest)
        case .digestReply(let request, let body), .keyStates(let request, let body):
            append(varint: request)
            append(body)
        case .keyStatesRequest(let request, let partition, let keys):
            append(varint: request)
            append(varint: partition)
            append(keys.bytes)
        default: preconditionFailure("\(message.kind) is not of repair")
        }
    }

    private mutating func append(_ heartbeat: Heartbeat) {
        append(varint: heartbeat.fenceTick)
        append(zigzag: heartbeat.unixMilliseconds)
        append(varint: heartbeat.position)
        append(heartbeat.applied)
        append(littleEndian: heartbeat.cut.rawValue)
        append(heartbeat.counted)
        append(UInt8(heartbeat.isShutOut ? 1 : 0))
        append(varint: heartbeat.detectorIncarnation)
        append(varint: heartbeat.reports.count)
        for report in heartbeat.reports { append(report) }
        append(varint: heartbeat.memoryLimitBytes)
        heartbeat.shares.encode(to: &self)
    }

    private mutating func append(_ profile: HandshakeProfile) {
        append(littleEndian: profile.clusterID?.rawValue ?? 0)
        append(littleEndian: profile.horizon.rawValue)
        for flag in [profile.isUnsure, profile.isJoining, profile.hasAssignedID, profile.isDurable] {
            append(UInt8(flag ? 1 : 0))
        }
        append(varint: profile.companions.count)
        for incarnation in profile.companions { append(littleEndian: incarnation) }
        append(profile.helper ?? 0)
    }

    private mutating func append(_ introduction: Introduction) {
        append(introduction.protocols.lowerBound)
        append(introduction.protocols.upperBound)
        append(introduction.identity)
        append(introduction.phase.rawValue)
        append(littleEndian: introduction.clusterID?.rawValue ?? 0)
        append(littleEndian: introduction.ticket)
        append(introduction.nodeID ?? 0)
        append(introduction.wantedNodeID ?? 0)
        append(varint: introduction.peers.count)
        for peer in introduction.peers { append(peer) }
        append(holders: introduction.holders)
        appendNode(of: introduction.identity)
    }

    /// The node id comes last, because a handshake's messages only ever grow at their end; see `FormatLevel`.
    private mutating func appendNode(of identity: PeerIdentity) { append(identity.node) }

    public mutating func append(holders: [NodeIDHolder]) {
        append(varint: holders.count)
        for holder in holders {
            append(holder.nodeID)
            append(text: holder.name, bytesMax: MessageEnvelope.nameBytesMax)
            append(UInt8(holder.status == .promised ? 0 : holder.status == .former ? 1 : 2))
            if let address = holder.address { append(address) }
        }
    }

    private mutating func append(_ entrance: Entrance) {
        append(text: entrance.host, bytesMax: MessageEnvelope.nameBytesMax)
        append(littleEndian: entrance.port)
        append(littleEndian: entrance.tlsPort)
        append(littleEndian: entrance.sentinelPort)
        append(littleEndian: entrance.readyUnixMilliseconds)
    }

    mutating func append(_ entry: PartitionVersions) {
        append(varint: entry.partition)
        append(varint: entry.versions.stamps.count)
        for stamp in entry.versions.stamps { append(littleEndian: stamp.rawValue) }
    }

    private mutating func append(_ entry: MemberEntry) {
        append(entry.replica)
        append(littleEndian: entry.incarnation)
        append(text: entry.name, bytesMax: MessageEnvelope.nameBytesMax)
        append(text: entry.region, bytesMax: MessageEnvelope.nameBytesMax)
        append(entry.address)
        append(littleEndian: entry.clientPort)
        append(entry.status.rawValue)
        append(varint: entry.epoch)
        append(littleEndian: entry.cut.rawValue)
        let hasPlacement = entry.placementVersion > 0 || entry.placement != PlacementOptions()
        let flags = UInt8(entry.isForced ? 1 : 0) | UInt8(entry.isClosed ? 2 : 0) | UInt8(entry.isFree ? 4 : 0)
        let hasFormats = entry.formats != MemberFormats()
        let hasNode = entry.node != entry.replica.impliedNode
        let parts = UInt8(hasPlacement ? 8 : 0) | UInt8(hasFormats ? 32 : 0) | UInt8(hasNode ? 64 : 0)
        append(flags | parts | UInt8(entry.placement.isLeaving ? 16 : 0) | UInt8(entry.hasAdditions ? 128 : 0))
        if hasNode { append(entry.node) }
        if entry.hasAdditions {
            entry.claims.encode(to: &self)
            append(varint: entry.overdue.switchCount)
            append(varint: entry.retired.switchCount)
        }
        entry.shares.encode(to: &self)
        if hasFormats {
            append(entry.formats.written.rawValue)
            append(entry.formats.readable.rawValue)
            append(varint: entry.formats.version)
        }
        guard hasPlacement else { return }
        append(varint: entry.placementVersion)
        append(entry.placement.copies ?? 0)
        append(littleEndian: entry.placement.weight)
        append(text: entry.placement.zone, bytesMax: MessageEnvelope.nameBytesMax)
    }

    private mutating func append(_ identity: PeerIdentity) {
        append(text: identity.cluster, bytesMax: MessageEnvelope.nameBytesMax)
        append(identity.replica)
        append(littleEndian: identity.incarnation)
        append(text: identity.name, bytesMax: MessageEnvelope.nameBytesMax)
        append(text: identity.region, bytesMax: MessageEnvelope.nameBytesMax)
        append(identity.address)
        append(littleEndian: identity.clientPort)
    }

    private mutating func append(_ address: PeerAddress) {
        append(text: address.host, bytesMax: PeerAddress.hostBytesMax)
        append(littleEndian: UInt16(address.port))
    }

    private mutating func append(_ report: PeerReport) {
        append(report.replica)
        append(varint: report.incarnation)
        append(report.health.rawValue | (report.heardMilliseconds == nil ? 0 : 4))
        if let age = report.heardMilliseconds { append(varint: UInt64(age)) }
    }

    private mutating func append(_ replica: Replica) { append(littleEndian: replica.rawValue) }

    public mutating func append(_ replicas: [Replica]) {
        append(varint: replicas.count)
        for replica in replicas { append(replica) }
    }

    /// Replaces control characters with spaces and truncates at a character boundary, so that the text decodes.
    private mutating func append(text: String, bytesMax: Int) {
        var kept = String.UnicodeScalarView()
        var length = 0
        for scalar in text.unicodeScalars {
            length += UTF8.width(scalar)
            guard length <= bytesMax else { break }
            kept.append(scalar.value < 0x20 || scalar.value == 0x7F ? " " : scalar)
        }
        let text = String(kept)
        append(varint: text.utf8.count)
        append(text)
    }
}

extension LinkMessage {
    public var kind: MessageKind {
        switch self {
        case .hello: .hello
        case .challenge: .challenge
        case .consent: .consent
        case .greeting: .greeting
        case .proof: .proof
        case .welcome: .welcome
        case .refuse: .refuse
        case .introduction: .introduction
        case .direct: .direct
        case .runs: .runs
        case .frames: .frames
        case .acknowledgementRequest: .acknowledgementRequest
        case .relay: .relay
        case .compressed: .compressed
        case .jumped: .jumped
        case .piece: .piece
        case .heartbeat: .heartbeat
        case .acknowledgement: .acknowledgement
        case .members: .members
        case .holding: .holding
        case .statePhase: .statePhase
        case .alive: .alive
        case .versionsRequest: .versionsRequest
        case .versions: .versions
        case .stateRequest: .stateRequest
        case .state: .state
        case .digestRequest: .digestRequest
        case .digestReply: .digestReply
        case .keyStatesRequest: .keyStatesRequest
        case .keyStates: .keyStates
        case .probe: .probe
        case .interest: .interest
        case .publish: .publish
        case .entrance: .entrance
        case .quotas: .quotas
        case .reads: .reads
        case .health: .health
        case .probeReply: .probeReply
        case .quorumQuestion: .quorumQuestion
        case .quorumAnswer: .quorumAnswer
        case .spares: .spares
        case .fitness: .fitness
        case .firstMembers: .firstMembers
        case .floors: .floors
        }
    }
}

extension ByteBuffer {
    fileprivate mutating func appendBody(of digest: DigestRequest) {
        append(varint: digest.request)
        append(zigzag: digest.expiryUnixMilliseconds)
        append(varint: digest.versions.stamps.count)
        for stamp in digest.versions.stamps { append(littleEndian: stamp.rawValue) }
        switch digest.level {
        case .partitions(let isPaced): append(UInt8(isPaced ? 0 : 4))
        case .buckets(let partition, let count, let salt, let wanted):
            append(UInt8(1))
            append(varint: partition)
            append(littleEndian: salt)
            append(wanted: wanted, of: count)
        case .ranges(let ranges):
            append(UInt8(3))
            ranges.key.withView { appendKeyName(database: ranges.database, $0) }
            append(wanted: ranges.wanted, of: ranges.count)
        }
    }

    private mutating func append(wanted: [Int], of count: Int) {
        append(varint: count)
        append(varint: wanted.count)
        for index in wanted { append(varint: index) }
    }
}
