/// Message decoding. Any input yields a message, a request for more bytes, or a failure with a reason. Allocation is
/// bounded by the size of the input.
import A2Base

public enum MessageFailure: Error, Equatable, Sendable, CustomStringConvertible {
    case tooLarge(length: Int, limit: Int)
    case checksum
    case unknownType(UInt8)
    case malformed(MessageKind)
    /// See LinkSeal.
    case seal

    public var description: String {
        switch self {
        case .tooLarge(let length, let limit): "a message of \(length) bytes where at most \(limit) are allowed"
        case .checksum: "a message whose checksum is wrong"
        case .unknownType(let type): "a message of unknown type \(type)"
        case .malformed(let kind): "a malformed message of type \(kind)"
        case .seal: "data with an invalid authentication code"
        }
    }
}

extension MessageEnvelope {
    /// The verified kind and body of the first message in `bytes`; nil if it is incomplete.
    @inline(__always)
    public static func content(of bytes: ByteView, bytesMax: Int) throws(MessageFailure) -> ByteView? {
        guard bytes.count >= lengthBytes else { return nil }
        let word = bytes.word32(at: 0).littleEndian
        guard bytes.word32(at: 4).littleEndian == check(word) else { throw .checksum }
        let length = Int(word)
        guard length <= bytesMax else { throw .tooLarge(length: length, limit: bytesMax) }
        guard bytes.count >= prefixBytes + length else { return nil }
        let content = bytes.slice(prefixBytes, length)
        guard crc32c(content) == bytes.word32(at: lengthBytes).littleEndian else { throw .checksum }
        return content
    }
}

extension LinkMessage {
    /// Decodes one message from the front of `bytes`; nil if it is incomplete. `latestStamp` is an upper bound on the
    /// message's stamps and fences. Bulk bodies are not examined.
    public static func decode(
        _ bytes: ByteView, bytesMax: Int
    ) throws(MessageFailure) -> (message: LinkMessage, byteCount: Int, latestStamp: Stamp)? {
        guard let content = try MessageEnvelope.content(of: bytes, bytesMax: bytesMax) else { return nil }
        var reader = ByteReader(content)
        let type = reader.byte()
        guard reader.isValid, let kind = MessageKind(rawValue: type) else { throw .unknownType(type) }
        let message = body(kind, &reader)
        guard let message, reader.isValid, reader.isAtEnd else { throw .malformed(kind) }
        return (message, MessageEnvelope.prefixBytes + content.count, reader.latestStamp)
    }

    /// How many bytes the message at the front takes in all, once its length has arrived.
    public static func byteCount(_ bytes: ByteView) -> Int? {
        bytes.count >= 4 ? MessageEnvelope.prefixBytes + Int(bytes.word32(at: 0).littleEndian) : nil
    }

    private static func body(_ kind: MessageKind, _ reader: inout ByteReader) -> LinkMessage? {
        switch kind {
        case .greeting, .proof, .hello, .challenge, .consent, .welcome, .refuse: return handshake(kind, &reader)
        case .introduction: return reader.introduction().map { .introduction($0) }
        case .direct: return DirectGreeting(&reader).map { .direct($0) }
        case .fitness:
            let time = reader.zigzag()
            return FitnessReport(&reader).map { .fitness($0, unixMilliseconds: time) }
        case .runs: return RunStatement(&reader).map { .runs($0) }
        case .frames:
            let position = reader.littleEndian(UInt64.self)
            return .frames(position: position, frames: reader.rest())
        case .jumped: return .jumped(position: reader.varint())
        case .piece:
            guard let channel = LinkChannel(rawValue: reader.byte()) else { return nil }
            return .piece(of: channel, reader.rest())
        case .heartbeat: return reader.heartbeat().map { .heartbeat($0) }
        case .acknowledgement: return .acknowledgement(reader.acknowledgement())
        case .acknowledgementRequest: return .acknowledgementRequest
        case .relay: return RelayMessage(&reader).map { .relay($0) }
        case .compressed: return .compressed(reader.rest())
        case .alive: return .alive
        case .reads: return .reads(reader.rest())
        case .health: return .health(reader.rest())
        case .holding:
            let number = reader.varint()
            return Holding(&reader).map { .holding(number: number, $0) }
        case .members, .firstMembers:
            return reader.list(atMost: MemberTable.rowsPerMessageMax) { $0.memberEntry() }.map {
                kind == .members ? .members($0) : .firstMembers($0)
            }
        case .interest:
            return reader.list(atMost: InterestChange.perMessageMax) { $0.interestChange() }.map { .interest($0) }
        case .publish:
            guard let channel = reader.topic(), channel.kind == .channel || channel.kind == .shardChannel else {
                return nil
            }
            return .publish(channel: channel, payload: reader.rest())
        case .quotas: return reader.list(atMost: QuotaMessage.perMessageMax) { QuotaMessage(&$0) }.map { .quotas($0) }
        case .entrance: return reader.entrance().map { .entrance($0) }
        case .versionsRequest: return .versionsRequest
        case .versions: return reader.versionsReport().map { .versions($0) }
        case .probe:
            let sequence = reader.varint()
            return reader.replica().map { .probe(sequence: sequence, about: $0) }
        case .probeReply:
            let sequence = reader.varint()
            return reader.peerReport().map { .probeReply(sequence: sequence, report: $0) }
        case .quorumQuestion:
            let round = reader.varint()
            let partitions = reader.partitions()
            return reader.flag().map { .quorumQuestion(round: round, partitions: partitions, awaitsDisk: $0) }
        case .quorumAnswer: return QuorumAnswer(&reader).map { .quorumAnswer($0) }
        case .spares: return SpareMessage(&reader).map { .spares($0) }
        default: return repair(kind, &reader)
        }
    }

    private static func handshake(_ kind: MessageKind, _ reader: inout ByteReader) -> LinkMessage? {
        switch kind {
        case .hello:
            let lowest = reader.byte()
            let highest = reader.byte()
            guard lowest <= highest, var identity = reader.identity() else { return nil }
            let nonce = reader.littleEndian(UInt128.self)
            guard let profile = reader.profile(protocolVersion: highest),
                reader.finish(&identity, protocolVersion: highest)
            else { return nil }
            return .hello(
                Hello(
                    lowestProtocol: lowest, highestProtocol: highest, identity: identity, nonce: nonce,
                    profile: profile))
        case .challenge:
            let version = reader.byte()
            guard var identity = reader.identity(), let profile = reader.profile(protocolVersion: version),
                reader.finish(&identity, protocolVersion: version)
            else {
                return nil
            }
            return .challenge(Challenge(protocolVersion: version, identity: identity, profile: profile))
        case .consent: return .consent
        case .greeting:
            let version = reader.byte()
            return .greeting(version: version, nonce: reader.littleEndian(UInt128.self))
        case .proof: return reader.linkProof().map { .proof($0) }
        case .welcome:
            guard let isKnown = reader.flag() else { return nil }
            let resume = isKnown ? reader.varint() : nil
            if reader.isAtEnd { return .welcome(resume: resume) }
            return Holding(&reader).map { .welcome(resume: resume, holding: $0) }
        case .refuse:
            let code = RefusalCode(rawValue: reader.byte()) ?? .other
            return reader.text(bytesMax: MessageEnvelope.textBytesMax).map { .refuse(Refusal(code, $0)) }
        default: return nil
        }
    }

    private static func repair(_ kind: MessageKind, _ reader: inout ByteReader) -> LinkMessage? {
        switch kind {
        case .stateRequest:
            let request = reader.varint()
            guard let partition = reader.partition() else { return nil }
            return .stateRequest(request: request, partition: partition, body: reader.rest())
        case .state:
            guard let isLast = reader.flag() else { return nil }
            let request = reader.varint()
            guard let partition = reader.partition() else { return nil }
            return .state(request: request, partition: partition, isLast: isLast, body: reader.rest())
        case .statePhase:
            let request = reader.varint()
            return HoldingPhase(rawValue: reader.byte()).map {
                .statePhase(request: request, $0, floor: reader.stamp())
            }
        case .floors: return Floors(&reader).map { .floors($0) }
        case .digestRequest: return reader.digestRequest().map { .digestRequest($0) }
        case .digestReply:
            let request = reader.varint()
            return .digestReply(request: request, body: reader.rest())
        case .keyStates:
            let request = reader.varint()
            return .keyStates(request: request, body: reader.rest())
        case .keyStatesRequest:
            let request = reader.varint()
            guard let partition = reader.partition() else { return nil }
            let start = reader
            while !reader.isAtEnd {
                guard Int(reader.byte()) < Limits.storedDatabases else { return nil }
                _ = reader.lengthPrefixed()
            }
            guard reader.isValid else { return nil }
            let keys = start.bytes.slice(start.offset, start.remaining)
            return .keyStatesRequest(request: request, partition: partition, keys: KeyNames(checked: keys))
        default: return nil
        }
    }
}

/// Decoders for message fields. A nil result or an exhausted reader fails the message.
extension ByteReader {
    fileprivate mutating func rest() -> ByteView { view(remaining) }

    mutating func flag() -> Bool? {
        let byte = byte()
        return byte <= 1 ? byte == 1 : nil
    }

    /// Reads a count and that many elements; nil on failure. A forged count cannot allocate much, because it is bounded
    /// by the remaining bytes, and the array grows only as elements are read.
    mutating func list<Element>(
        atMost countMax: Int = Replica.countMax, _ element: (inout ByteReader) -> Element?
    ) -> [Element]? {
        let count = count()
        guard count <= countMax else { return nil }
        var elements: [Element] = []
        for _ in 0..<count {
            guard let next = element(&self), isValid else { return nil }
            elements.append(next)
        }
        return isValid ? elements : nil
    }

    /// Reads a text; nil if it is too long, is not UTF-8, or has control characters, which must not reach the log.
    fileprivate mutating func text(bytesMax: Int) -> String? {
        let bytes = lengthPrefixed()
        guard isValid, bytes.count <= bytesMax, bytes.raw.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) else { return nil }
        return String(validating: bytes.raw, as: UTF8.self)
    }

    fileprivate mutating func linkProof() -> LinkProof? {
        guard let name = text(bytesMax: MessageEnvelope.textBytesMax),
            let socket = text(bytesMax: MessageEnvelope.textBytesMax), let code = proof()
        else { return nil }
        var result = LinkProof(place: LinkPlace(name: name, socket: socket), code: code)
        if isAtEnd { return result }
        guard let key = proof().flatMap(PublicKey.init(bytes:)), let signature = proof() else { return nil }
        result.nodeKey = key
        result.signature = signature
        return result
    }

    private mutating func proof() -> [UInt8]? {
        let bytes = lengthPrefixed()
        return isValid && bytes.count <= MessageEnvelope.proofBytesMax ? bytes.array : nil
    }

    mutating func replica() -> Replica? {
        let number = littleEndian(UInt16.self)
        guard isValid, Int(number) < Replica.countMax, number & 0xFF != 0 else { return nil }
        return Replica(rawValue: number)
    }

    fileprivate mutating func partition() -> Int? {
        let partition = varint()
        return isValid && partition < UInt64(Slots.partitionCount) ? Int(partition) : nil
    }

    fileprivate mutating func address() -> PeerAddress? {
        guard let host = text(bytesMax: PeerAddress.hostBytesMax) else { return nil }
        return try? PeerAddress(host: host, port: Int(littleEndian(UInt16.self)))
    }

    fileprivate mutating func identity() -> PeerIdentity? {
        let bytesMax = MessageEnvelope.nameBytesMax
        guard let cluster = text(bytesMax: bytesMax), let replica = replica() else { return nil }
        let incarnation = littleEndian(UInt128.self)
        guard let name = text(bytesMax: bytesMax), let region = text(bytesMax: bytesMax), let address = address()
        else { return nil }
        return PeerIdentity(
            cluster: cluster, replica: replica, incarnation: incarnation, name: name, region: region, address: address,
            clientPort: littleEndian(UInt16.self))
    }

    fileprivate mutating func profile(protocolVersion: UInt8) -> HandshakeProfile? {
        // Older versions have other fields here. The handshake refuses them by their number.
        if protocolVersion < Handshake.lowestProtocol {
            _ = rest()
            return HandshakeProfile()
        }
        var profile = HandshakeProfile(clusterID: ClusterID(rawValue: littleEndian(UInt128.self)), horizon: stamp())
        guard let isUnsure = flag(), let isJoining = flag(), let hasAssignedID = flag(), let isDurable = flag(),
            let companions = list(atMost: .max, { $0.littleEndian(UInt128.self) })
        else { return nil }
        profile.isUnsure = isUnsure
        profile.isJoining = isJoining
        profile.hasAssignedID = hasAssignedID
        profile.isDurable = isDurable
        profile.companions = companions
        profile.helper = nodeID()
        return profile
    }

    /// Reads the node id at the end of a handshake's message. Release 0.9 sends none, and a later one may append fields.
    fileprivate mutating func finish(_ identity: inout PeerIdentity, protocolVersion: UInt8) -> Bool {
        if !isAtEnd || protocolVersion >= Handshake.lowestProtocol { identity.node = byte() }
        if protocolVersion > Handshake.highestProtocol { _ = rest() }
        return identity.replica.isPooled ? identity.node > 0 : identity.node == identity.replica.impliedNode
    }

    fileprivate mutating func introduction() -> Introduction? {
        let lowest = byte()
        let highest = byte()
        guard lowest <= highest, let identity = identity(), let phase = Introduction.Phase(rawValue: byte()) else {
            return nil
        }
        var introduction = Introduction(
            identity, phase, clusterID: ClusterID(rawValue: littleEndian(UInt128.self)),
            ticket: littleEndian(UInt64.self), nodeID: nodeID())
        introduction.protocols = lowest...highest
        introduction.wantedNodeID = nodeID()
        guard (phase == .waiting) == (introduction.clusterID == nil),
            let peers = list(atMost: Introduction.peersMax, { $0.address() }), let holders = holders()
        else { return nil }
        introduction.peers = peers
        introduction.holders = holders
        return finish(&introduction.identity, protocolVersion: highest) ? introduction : nil
    }

    mutating func nodeID() -> UInt8? {
        let number = byte()
        return number == 0 ? nil : number
    }

    public mutating func holders() -> [NodeIDHolder]? {
        list(atMost: 255) { reader -> NodeIDHolder? in
            guard let id = reader.nodeID(), let name = reader.text(bytesMax: MessageEnvelope.nameBytesMax) else {
                return nil
            }
            switch reader.byte() {
            case 0: return NodeIDHolder(id, name: name, .promised)
            case 1: return NodeIDHolder(id, name: name, .former)
            case 2: return reader.address().map { NodeIDHolder(id, name: name, .member($0)) }
            default: return nil
            }
        }
    }

    fileprivate mutating func entrance() -> Entrance? {
        guard let host = text(bytesMax: MessageEnvelope.nameBytesMax) else { return nil }
        var entrance = Entrance(host: host, port: littleEndian(UInt16.self), tlsPort: littleEndian(UInt16.self))
        entrance.sentinelPort = littleEndian(UInt16.self)
        entrance.readyUnixMilliseconds = littleEndian(UInt64.self)
        return entrance
    }

    fileprivate mutating func memberEntry() -> MemberEntry? {
        let bytesMax = MessageEnvelope.nameBytesMax
        guard let replica = replica() else { return nil }
        let incarnation = littleEndian(UInt128.self)
        guard let name = text(bytesMax: bytesMax), let region = text(bytesMax: bytesMax), let address = address()
        else { return nil }
        let clientPort = littleEndian(UInt16.self)
        guard let status = MemberStatus(rawValue: byte()) else { return nil }
        let epoch = varint()
        let cut = stamp()
        let flags = byte()
        guard flags & (8 | 16) != 16 else { return nil }
        var entry = MemberEntry(
            replica: replica, incarnation: incarnation, name: name, region: region, address: address, status: status,
            epoch: epoch, cut: cut, isForced: flags & 1 != 0, isClosed: flags & 2 != 0,
            isFree: flags & 4 != 0, clientPort: clientPort)
        if flags & 64 != 0 {
            guard let node = nodeID(), node != entry.node, replica.isPooled else { return nil }
            entry.node = node
        }
        if flags & 128 != 0 {
            guard let claims = Claims(lengthPrefixed()) else { return nil }
            entry.claims = claims
            entry.overdue.switchCount = varint()
            entry.retired.switchCount = varint()
            guard entry.hasAdditions else { return nil }
        }
        entry.shares = MemberShares(&self)
        if flags & 32 != 0 {
            guard let written = FormatLevel(rawValue: byte()), let readable = FormatLevel(rawValue: byte()) else {
                return nil
            }
            entry.formats.written = written
            entry.formats.readable = readable
            entry.formats.version = varint()
            guard entry.formats != MemberFormats() else { return nil }
        }
        guard flags & 8 != 0 else { return entry }
        entry.placementVersion = varint()
        let copies = byte()
        let weight = littleEndian(UInt16.self)
        guard let zone = text(bytesMax: bytesMax) else { return nil }
        entry.placement = PlacementOptions(copies: copies == 0 ? nil : copies, zone: zone, weight: weight)
        entry.placement.isLeaving = flags & 16 != 0
        guard entry.placementVersion > 0 || entry.placement != PlacementOptions() else { return nil }
        return entry
    }

    /// Reads a partition and its version vector. Nil unless the stamps are valid and ascend by replica, as in a
    /// `VersionVector`.
    mutating func partitionVersions() -> PartitionVersions? {
        guard let partition = partition() else { return nil }
        guard let stamps = list({ $0.stamp() }) else { return nil }
        for (stamp, next) in zip(stamps, stamps.dropFirst()) where stamp.replica >= next.replica { return nil }
        guard stamps.allSatisfy({ !$0.isZero && $0.replica.impliedNode > 0 }) else { return nil }
        return PartitionVersions(partition: partition, versions: VersionVector(stamps))
    }

    fileprivate mutating func versionsReport() -> VersionsReport? {
        guard let isComplete = flag(), let applied = appliedFences(),
            let partitions = list(atMost: Slots.partitionCount, { $0.partitionVersions() })
        else { return nil }
        var report = VersionsReport(applied: applied, partitions: partitions, isComplete: isComplete)
        report.holdingNumber = varint()
        return report
    }

    fileprivate mutating func acknowledgement() -> Acknowledgement {
        var acknowledgement = Acknowledgement(
            appliedPosition: varint(), durablePosition: varint(), echoedUnixMilliseconds: zigzag(), frameCount: varint()
        )
        acknowledgement.holdingNumber = varint()
        acknowledgement.lagging = partitions()
        acknowledgement.relayedNumber = varint()
        let flags = byte()
        if flags > 3 { fail() }
        acknowledgement.hasWaiters = flags & 1 != 0
        acknowledgement.isSaturated = flags & 2 != 0
        return acknowledgement
    }

    mutating func partitions() -> PartitionSet { PartitionSet(lengthPrefixed().raw.lazy.map(Int.init)) }

    fileprivate mutating func peerReport() -> PeerReport? {
        guard let replica = replica() else { return nil }
        let incarnation = varint()
        let flags = byte()
        guard isValid, flags & ~7 == 0, let health = PeerHealth(rawValue: flags & 3) else { return nil }
        var heard: UInt32?
        if flags & 4 != 0 {
            guard let age = UInt32(exactly: varint()) else { return nil }
            heard = age
        }
        return PeerReport(replica, incarnation: incarnation, health: health, heardMilliseconds: heard)
    }

    fileprivate mutating func appliedFences() -> [AppliedFence]? {
        list { reader -> AppliedFence? in
            guard let replica = reader.replica() else { return nil }
            return AppliedFence(replica, tick: reader.tick())
        }
    }

    fileprivate mutating func heartbeat() -> Heartbeat? {
        var heartbeat = Heartbeat(unixMilliseconds: 0)
        heartbeat.fenceTick = tick()
        heartbeat.unixMilliseconds = zigzag()
        // Reject negative times, because subtracting them could overflow.
        guard heartbeat.unixMilliseconds >= 0 else { return nil }
        heartbeat.position = varint()
        let applied = appliedFences()
        heartbeat.cut = stamp()
        guard let applied, let counted = list({ $0.replica() }), case let flags = byte(), flags < 2 else { return nil }
        heartbeat.applied = applied
        heartbeat.counted = counted
        heartbeat.isShutOut = flags & 1 != 0
        heartbeat.detectorIncarnation = varint()
        guard let reports = list({ $0.peerReport() }) else { return nil }
        heartbeat.reports = reports
        heartbeat.memoryLimitBytes = varint()
        heartbeat.shares = ShareReport(&self)
        return heartbeat
    }

    fileprivate mutating func digestRequest() -> DigestRequest? {
        let request = varint()
        let expiry = zigzag()
        guard let stamps = list(atMost: Int(Replica.countMax), { $0.stamp() }) else { return nil }
        let level: DigestRequest.Level
        switch byte() {
        case 0: level = .partitions(isPaced: true)
        case 4: level = .partitions(isPaced: false)
        case 1:
            guard let partition = partition() else { return nil }
            let salt = littleEndian(UInt64.self)
            guard let (count, wanted) = wantedParts() else { return nil }
            level = .buckets(partition: partition, count: count, salt: salt, wanted: wanted)
        case 3:
            let database = byte()
            let key = lengthPrefixed().array
            guard let (count, wanted) = wantedParts() else { return nil }
            level = .ranges(.init(database: database, key: key, count: count, wanted: wanted))
        default: return nil
        }
        var digest = DigestRequest(request: request, expiryUnixMilliseconds: expiry, level: level)
        digest.versions = VersionVector(stamps)
        return digest
    }

    private mutating func wantedParts() -> (count: Int, wanted: [Int])? {
        let count = varint()
        let wanted = varint()
        guard 1...UInt64(DigestRequest.Ranges.countMax) ~= count, wanted <= min(count, UInt64(remaining)) else {
            return nil
        }
        return (Int(count), (0..<wanted).map { _ in Int(clamping: varint()) })
    }
}
