/// Messages between nodes with anything in them, for tests of what reads them.
import A2Base
import A2CRDT
import A2PeerWire

public struct MessageMaker {
    public var random: SeededRandom
    /// The range of node ids that the messages name. `latestTick` bounds their stamps.
    public var nodes: ClosedRange<UInt8> = 1...255
    public var latestTick: UInt64 = 1 << 54 - 1
    public var hosts = ["localhost", "10.0.0.7", "fe80::1%eth0", "a-very.long_name.example.org"]
    public var ports = 1...65535
    /// The sender's clock, as stated in its heartbeats; nil for random times.
    public var unixMilliseconds: Int64?

    public init(random: SeededRandom) { self.random = random }

    mutating func number() -> UInt64 { random.next() >> UInt64(random.below(64)) }

    mutating func text() -> String {
        let alphabet = ["a", "Z", "9", "-", " ", "é", "語", "🐟"]
        return (0..<random.below(20)).map { _ in alphabet[random.below(alphabet.count)] }.joined()
    }

    public mutating func bytes(_ countMax: Int = 40) -> [UInt8] {
        (0..<random.below(countMax)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }

    mutating func replica() -> Replica {
        Replica(rawValue: UInt16(nodes.lowerBound) + UInt16(random.below(nodes.count) + 256 * random.below(4)))
    }

    mutating func tick() -> UInt64 { number() % (latestTick + 1) }
    mutating func stamp() -> Stamp { Stamp(tick: tick(), replica: replica()) }
    mutating func wide() -> UInt128 { UInt128(random.next()) << 64 | UInt128(random.next()) }
    mutating func flag() -> Bool { random.below(2) == 0 }

    mutating func list<Element>(_ make: (inout MessageMaker) -> Element) -> [Element] {
        (0..<random.below(5)).map { _ in make(&self) }
    }

    mutating func address() throws -> PeerAddress {
        try PeerAddress(host: hosts[random.below(hosts.count)], port: ports.lowerBound + random.below(ports.count))
    }

    mutating func identity() throws -> PeerIdentity {
        PeerIdentity(
            cluster: text(), replica: replica(), incarnation: wide(), name: text(), region: text(),
            address: try address(), clientPort: UInt16(truncatingIfNeeded: number()))
    }

    mutating func profile() -> HandshakeProfile {
        var profile = HandshakeProfile(clusterID: ClusterID(rawValue: wide()), horizon: stamp())
        profile.isUnsure = flag()
        profile.isJoining = flag()
        profile.hasAssignedID = flag()
        profile.isDurable = flag()
        profile.companions = list { $0.wide() }
        return profile
    }

    mutating func introduction() throws -> Introduction {
        let phase = Introduction.Phase(rawValue: UInt8(random.below(5))) ?? .waiting
        var introduction = Introduction(
            try identity(), phase, clusterID: phase == .waiting ? nil : ClusterID(&random), ticket: number(),
            nodeID: flag() ? nil : replica().impliedNode)
        introduction.wantedNodeID = flag() ? nil : replica().impliedNode
        introduction.peers = [try address()]
        let statuses: [NodeIDHolder.Status] = [.promised, .former, .member(try address())]
        introduction.holders = statuses.map { NodeIDHolder(replica().impliedNode, name: text(), $0) }
        return introduction
    }

    mutating func report() -> PeerReport {
        PeerReport(
            replica(), incarnation: number(), health: PeerHealth.allCases[random.below(3)],
            heardMilliseconds: flag() ? nil : UInt32(truncatingIfNeeded: number()))
    }

    mutating func quotaMessage() -> QuotaMessage {
        let offer = QuotaOffer(
            tokens: Double(number() >> 14) / 4, demand: Double(number() >> 14), spent: amount(), isShort: flag())
        let contents: [QuotaMessage.Content] = [
            .offer(offer), .answer(offer), .question(life: amount(), wanted: amount(), needed: amount()),
        ]
        return QuotaMessage(DatabaseKey(database: random.below(16), key: bytes()), contents[random.below(3)])
    }

    private mutating func amount() -> Int64 { Int64(number() >> 14) }

    mutating func entry() throws -> MemberEntry {
        var entry = MemberEntry(
            replica: replica(), incarnation: wide(), name: text(), region: text(), address: try address(),
            status: MemberStatus.allCases[random.below(5)], epoch: number(), cut: stamp(), isForced: flag(),
            isClosed: flag(), isFree: flag(), clientPort: UInt16(truncatingIfNeeded: number()))
        entry.shares.forgotMilliseconds = amount()
        entry.shares.admittedMilliseconds = amount()
        entry.shares.isOff = flag()
        entry.shares.restsFromMilliseconds = amount()
        entry.shares.retiredMilliseconds = amount()
        if flag() {
            entry.shares.takeovers = TakeoverNotice(tick: number(), unaware: [UInt8(1 + random.below(255))])
            entry.shares.lease = LeaseStatement(lengthMilliseconds: amount(), statedMilliseconds: amount())
        }
        if flag() {
            let copies = flag() ? UInt8(1 + random.below(255)) : nil
            entry.placement = PlacementOptions(copies: copies, zone: text(), weight: UInt16(random.below(1 << 16)))
            entry.placementVersion = number()
            entry.placement.isLeaving = flag()
        }
        if entry.replica.isPooled, flag() { entry.node = replica().impliedNode }
        if flag() {
            var claims = entry.claims.all
            for _ in 0..<random.below(8) {
                claims[random.below(256)].advance(to: Claim.State.allCases[random.below(6)])
            }
            entry.claims = Claims(claims)
            entry.overdue.isSet = flag()
            entry.retired.isSet = flag()
        }
        return entry
    }

    mutating func heartbeat() -> Heartbeat {
        Heartbeat(
            fenceTick: tick(), unixMilliseconds: unixMilliseconds ?? Int64(bitPattern: number() >> 1),
            position: number(),
            applied: list { AppliedFence($0.replica(), tick: $0.tick()) }, cut: stamp(),
            counted: list { $0.replica() }, isShutOut: flag(),
            detectorIncarnation: number(), reports: list { $0.report() }, memoryLimitBytes: number())
    }

    mutating func versions() -> [PartitionVersions] {
        list { maker in
            PartitionVersions(
                partition: maker.random.below(256), versions: VersionVector(maker.list { $0.stamp() }))
        }
    }

    mutating func digestRequest() -> DigestRequest {
        let levels: [DigestRequest.Level] = [
            .partitions(isPaced: true), .partitions(isPaced: false),
            .buckets(partition: random.below(256), count: 64, salt: number(), wanted: Array(0..<random.below(3))),
            .ranges(.init(database: 0, key: [107], count: 3 + random.below(300), wanted: Array(0..<random.below(3)))),
        ]
        var request = DigestRequest(
            request: number(), expiryUnixMilliseconds: Int64(bitPattern: number()),
            level: levels[random.below(levels.count)])
        if flag() { request.versions = VersionVector([stamp()]) }
        return request
    }

    private mutating func relayMessage(_ frames: ByteView) -> RelayMessage {
        let choices: [RelayMessage] = [
            .begin(number: number()), .end(number: number()), .forward(target: replica(), number: number()),
            .part(origin: replica(), number: number(), position: number(), frames: frames),
        ]
        return choices[random.below(choices.count)]
    }

    /// One message of the kind, whose views live as long as `use` runs.
    public mutating func make<Result>(_ kind: MessageKind, _ use: (LinkMessage) throws -> Result) throws -> Result {
        let body = bytes()
        let names = keyNames()
        let request = number()
        let partition = random.below(256)
        let proof = LinkProof(place: LinkPlace(name: text(), socket: text()), code: bytes())
        let refusal = Refusal(RefusalCode.allCases[random.below(RefusalCode.allCases.count)], text())
        let entries = [try entry(), try entry()]
        return try body.withView { view in
            let message: LinkMessage =
                switch kind {
                case .hello: .hello(try hello())
                case .challenge: .challenge(try challenge())
                case .interest: .interest(list { $0.interestChange() })
                case .publish: .publish(channel: Topic(flag() ? .channel : .shardChannel, bytes()), payload: view)
                case .reads: .reads(view)
                case .health: .health(view)
                case .entrance: .entrance(Entrance(host: "h", port: UInt16(random.below(9)), tlsPort: 1))
                case .quotas: .quotas(list { $0.quotaMessage() })
                case .consent: .consent
                case .direct: .direct(directGreeting())
                case .runs: .runs(runStatement())
                case .fitness: .fitness(fitnessReport(), unixMilliseconds: Int64(truncatingIfNeeded: number()))
                case .introduction: .introduction(try introduction())
                case .greeting: .greeting(version: UInt8(random.below(4)), nonce: wide())
                case .proof: .proof(proof)
                case .welcome: .welcome(resume: flag() ? nil : request, holding: flag() ? nil : holding())
                case .holding: .holding(number: request, holding())
                case .statePhase: .statePhase(request: request, HoldingPhase.allCases[random.below(5)], floor: stamp())
                case .floors: .floors(floors())
                case .spares: .spares(spareMessage())
                case .firstMembers: .firstMembers(entries)
                case .alive: .alive
                case .acknowledgementRequest: .acknowledgementRequest
                case .relay: .relay(relayMessage(view))
                case .compressed: .compressed(view)
                case .refuse: .refuse(refusal)
                case .frames: .frames(position: request, frames: view)
                case .jumped: .jumped(position: request)
                case .heartbeat: .heartbeat(heartbeat())
                case .acknowledgement: .acknowledgement(acknowledgement())
                case .piece: .piece(of: LinkChannel.allCases[random.below(2)], view)
                case .members: .members(Array(entries.prefix(random.below(3))))
                case .versionsRequest: .versionsRequest
                case .versions: .versions(VersionsReport(applied: heartbeat().applied, partitions: versions()))
                case .stateRequest: .stateRequest(request: request, partition: partition, body: view)
                case .state: .state(request: request, partition: partition, isLast: flag(), body: view)
                case .digestRequest: .digestRequest(digestRequest())
                case .digestReply: .digestReply(request: request, body: view)
                case .keyStatesRequest:
                    .keyStatesRequest(request: request, partition: partition, keys: KeyNames(checked: names.view))
                case .keyStates: .keyStates(request: request, body: view)
                case .probe: .probe(sequence: request, about: replica())
                case .probeReply: .probeReply(sequence: request, report: report())
                case .quorumQuestion:
                    .quorumQuestion(
                        round: request, partitions: PartitionSet(versions().map(\.partition)), awaitsDisk: flag())
                case .quorumAnswer:
                    .quorumAnswer(
                        QuorumAnswer(
                            round: request,
                            copies: versions().map { .init($0, phase: HoldingPhase.allCases[random.below(5)]) }))
                }
            return try use(message)
        }
    }

    private mutating func acknowledgement() -> Acknowledgement {
        var acknowledgement = Acknowledgement(
            appliedPosition: number(), durablePosition: number(),
            echoedUnixMilliseconds: Int64(bitPattern: number()), frameCount: number())
        acknowledgement.relayedNumber = number()
        acknowledgement.hasWaiters = flag()
        acknowledgement.isSaturated = flag()
        return acknowledgement
    }

    private mutating func floors() -> Floors {
        var floors = Floors()
        floors.complete = stamp()
        for _ in 0..<random.below(4) { floors.raise(random.below(256), to: stamp()) }
        return floors
    }

    private mutating func spareMessage() -> SpareMessage {
        let ids = list { Replica.pool[$0.random.below(Replica.pool.count)] }
        let choices: [SpareMessage] = [
            .question(number: number(), wanted: ids), .answer(number: number(), giftMark: number(), owned: ids),
            .request, .gift(ids),
        ]
        return choices[random.below(choices.count)]
    }

    private mutating func keyNames() -> ByteBuffer {
        var names = ByteBuffer()
        for _ in 0..<random.below(5) {
            let name = bytes()
            let database = UInt8(random.below(16))
            name.withView { names.appendKeyName(database: database, $0) }
        }
        return names
    }

    private mutating func hello() throws -> Hello {
        Hello(
            lowestProtocol: UInt8(random.below(4)), highestProtocol: Handshake.lowestProtocol + UInt8(random.below(4)),
            identity: try identity(), nonce: wide(), profile: profile())
    }

    private mutating func challenge() throws -> Challenge {
        Challenge(
            protocolVersion: Handshake.lowestProtocol + UInt8(random.below(4)), identity: try identity(),
            profile: profile())
    }

    private mutating func holding() -> Holding {
        var holding = Holding.everything
        for partition in 0..<Slots.partitionCount where partition != Holding.sharedPartition {
            holding[partition] = HoldingPhase.allCases[random.below(5)]
        }
        holding.takesWrites = flag()
        holding.isBehind = flag()
        return holding
    }

    /// Wraps any content in a message envelope with a valid length and checksum.
    public static func envelope(_ content: [UInt8]) -> [UInt8] {
        var buffer = ByteBuffer()
        buffer.append(littleEndian: UInt32(content.count))
        buffer.append(littleEndian: UInt32(content.count) &* 0x9E37_79B1 ^ 0x6132_6C6B)
        buffer.append(littleEndian: content.withView { crc32c($0) })
        buffer.append(content)
        return buffer.array
    }

    /// Changes the content of a message's envelope in a few places.
    public mutating func damage(_ content: inout [UInt8]) {
        for _ in 0..<1 + random.below(4) where !content.isEmpty {
            let index = random.below(content.count)
            switch random.below(4) {
            case 0: content[index] = UInt8(truncatingIfNeeded: random.next())
            case 1: content[index] = 0xFF
            case 2: content.removeSubrange(index...)
            default: content.insert(UInt8(truncatingIfNeeded: random.next()), at: index)
            }
        }
    }
}

/// Messages are compared by their descriptions, and a dictionary has no order.
extension Floors: CustomStringConvertible {
    public var description: String { "\(complete) \(serving.sorted { $0.key < $1.key })" }
}

extension MessageMaker {
    fileprivate mutating func directGreeting() -> DirectGreeting {
        var greeting = DirectGreeting(clusterID: ClusterID(&random), sender: 1, incarnation: wide(), receiver: 2)
        if flag() { greeting.run = number() }
        return greeting
    }

    fileprivate mutating func interestChange() -> InterestChange {
        InterestChange(Topic(Topic.Kind.allCases[random.below(4)], bytes()), begins: flag())
    }

    fileprivate mutating func fitnessReport() -> FitnessReport {
        let ends = (0..<2).map { _ in
            Fitness(Fitness.Impairment.allCases[random.below(5)], lagMilliseconds: Int64(clamping: number()))
        }
        var report = FitnessReport(own: ends[0], echo: ends[1])
        report.seesLoss = flag()
        report.hasCleanLink = flag()
        return report
    }

    fileprivate mutating func runStatement() -> RunStatement {
        var record = RunHistory(incarnation: wide())
        record.runs = runs()
        record.fenceTick = number()
        record.linkedRun = number()
        let standings = RunStatement.Standing.allCases
        return RunStatement(standings[random.below(standings.count)], runs: runs(), records: flag() ? [] : [record])
    }

    private mutating func runs() -> [DirectoryRun] {
        (0...random.below(DirectoryRun.keptCountMax)).map { _ in
            DirectoryRun(id: number(), baseTick: number())
        }
    }
}
