/// The handshake between two nodes, which must refuse copies, twins and nodes of other clusters.
import A2Base
import Testing

@testable import A2PeerWire

private func identity(
    _ node: UInt8, cluster: String = "c", incarnation: UInt128? = nil, replica: UInt16? = nil, port: Int? = nil
) throws -> PeerIdentity {
    PeerIdentity(
        cluster: cluster, replica: Replica(rawValue: replica ?? UInt16(node)),
        incarnation: incarnation ?? UInt128(node) * 1000, name: "n\(node)", region: "r",
        address: try PeerAddress(host: "host\(node)", port: port ?? 16379))
}

private func dialler(
    _ identity: PeerIdentity, isUnsure: Bool = false, protocols: ClosedRange<UInt8> = 1...1
) -> Handshake {
    var profile = HandshakeProfile()
    profile.isUnsure = isUnsure
    return Handshake(.dialler, identity: identity, nonce: 11, profile: profile, protocols: protocols)
}

private func acceptor(_ identity: PeerIdentity, protocols: ClosedRange<UInt8> = 1...1) -> Handshake {
    Handshake(.acceptor, identity: identity, nonce: 22, protocols: protocols)
}

/// Encodes and decodes the message, as a link would.
private func carried(_ message: LinkMessage) -> LinkMessage? {
    var buffer = ByteBuffer()
    buffer.append(message)
    return try? LinkMessage.decode(buffer.view, bytesMax: MessageEnvelope.bytesMaxBeforeHandshake)?.message
}

private struct Ending {
    var dialler: HandshakeStep?
    var acceptor: HandshakeStep?

    var refusal: Refusal? {
        for case .refused(let refusal, _, _) in [dialler, acceptor] { return refusal }
        return nil
    }
}

/// Lets the two talk until neither has anything to say.
private func run(
    _ dialler: inout Handshake, _ acceptor: inout Handshake, diallerFacts: HandshakeFacts = HandshakeFacts(),
    acceptorFacts: HandshakeFacts = HandshakeFacts()
) -> Ending {
    var ending = Ending()
    var message = dialler.start()
    var isAcceptorsTurn = true
    while let current = message.flatMap(carried) {
        let step = isAcceptorsTurn ? acceptor.receive(current, acceptorFacts) : dialler.receive(current, diallerFacts)
        switch step {
        case .send(let next): message = next
        case .unrelated, .introduced:
            ending.acceptor = step
            message = nil
        case .established(_, let next), .refused(_, _, let next):
            if isAcceptorsTurn { ending.acceptor = step } else { ending.dialler = step }
            message = next
        }
        isAcceptorsTurn.toggle()
    }
    return ending
}

private func refusal(_ step: HandshakeStep) -> Refusal? {
    if case .refused(let refusal, _, _) = step { refusal } else { nil }
}

private func sent(_ step: HandshakeStep) -> LinkMessage? {
    switch step {
    case .send(let message): message
    case .unrelated, .introduced: nil
    case .established(_, let message), .refused(_, _, let message): message
    }
}

private func started(_ handshake: inout Handshake) throws -> LinkMessage {
    let hello = handshake.start()
    return try #require(hello)
}

private func answer(_ handshake: inout Handshake, _ message: LinkMessage) throws -> LinkMessage {
    let step = handshake.receive(message, HandshakeFacts())
    return try #require(sent(step))
}

@Suite struct HandshakeTests {
    @Test("Two nodes of a cluster agree")
    func agreement() throws {
        let one = try identity(1)
        let two = try identity(2)
        var dialling = dialler(one)
        var accepting = acceptor(two)
        let facts = HandshakeFacts(resumePoints: [
            .init(two.replica, incarnation: two.incarnation, position: 5),
            .init(one.replica, incarnation: one.incarnation + 1, position: 6),
            .init(one.replica, incarnation: one.incarnation, position: 7),
        ])
        let ending = run(&dialling, &accepting, acceptorFacts: facts)
        let ofOne = EstablishedPeer(identity: one, protocolVersion: 1, resume: 7)
        let ofTwo = EstablishedPeer(identity: two, protocolVersion: 1, resume: 7)
        #expect(ending.acceptor == .established(ofOne, send: .welcome(resume: 7)))
        #expect(ending.dialler == .established(ofTwo, send: nil))
        #expect(dialling.isOver && accepting.isOver)
    }

    @Test("A position in the backlog of another incarnation is none")
    func otherIncarnation() throws {
        let one = try identity(1)
        var dialling = dialler(one)
        var accepting = acceptor(try identity(2))
        let facts = HandshakeFacts(resumePoints: [.init(one.replica, incarnation: one.incarnation + 1, position: 6)])
        guard case .established(let peer, _) = run(&dialling, &accepting, acceptorFacts: facts).dialler else {
            Issue.record("not established")
            return
        }
        #expect(peer.resume == nil)
    }

    @Test(
        "The highest version that both speak", arguments: [(1...1, 1...1, 1), (1...2, 2...3, 2), (2...3, 1...9, 3)])
    func versions(_ dialled: ClosedRange<Int>, _ accepted: ClosedRange<Int>, _ expected: UInt8) throws {
        func range(_ range: ClosedRange<Int>) -> ClosedRange<UInt8> {
            UInt8(range.lowerBound)...UInt8(range.upperBound)
        }
        var dialling = dialler(try identity(1), protocols: range(dialled))
        var accepting = acceptor(try identity(2), protocols: range(accepted))
        guard case .established(let peer, _) = run(&dialling, &accepting).dialler else {
            Issue.record("not established")
            return
        }
        #expect(peer.protocolVersion == expected)
    }

    @Test("No version in common names both ranges, on both sides")
    func noCommonVersion() throws {
        var dialling = dialler(try identity(1), protocols: 1...2)
        var accepting = acceptor(try identity(2), protocols: 3...3)
        let ending = run(&dialling, &accepting)
        let text =
            "node 1 (n1) at host1:16379 speaks peer protocol 1 to 2, node 2 (n2) at host2:16379 speaks 3: "
            + "upgrade the older one"
        let expected = Refusal(.protocolVersion, text)
        #expect(ending.acceptor == .refused(expected, isTheirs: false, send: .refuse(expected)))
        #expect(ending.dialler == .refused(expected, isTheirs: true, send: nil))
    }

    @Test(
        "A node that is unsure of its name is refused where another incarnation had it, unless that name is free again")
    func unsure() throws {
        let one = try identity(1)
        let two = try identity(2)
        var former = one
        former.incarnation += 1
        var table = MemberTable()
        table.admit(former)
        func isRefused(isUnsure: Bool) -> Bool {
            var dialling = dialler(
                one, isUnsure: isUnsure, protocols: Handshake.lowestProtocol...Handshake.highestProtocol)
            var accepting = Handshake(.acceptor, identity: two, nonce: 22)
            let ending = run(&dialling, &accepting, acceptorFacts: HandshakeFacts(table: table))
            if case .refused(let refusal, _, _) = ending.acceptor { return refusal.code == .nameUsed }
            return false
        }
        #expect(isRefused(isUnsure: true) && !isRefused(isUnsure: false))
        former.incarnation += 1
        table.admit(former)
        table.leave(one.replica)
        #expect(isRefused(isUnsure: true))
        table.close(one.replica)
        #expect(!isRefused(isUnsure: true))
    }

    @Test("An acceptor cannot talk a dialler into a version it does not speak")
    func forcedVersion() throws {
        let one = try identity(1)
        let two = try identity(2)
        var dialling = dialler(one, protocols: 2...2)
        _ = dialling.start()
        let step = dialling.receive(
            .challenge(Challenge(protocolVersion: 1, identity: two)), HandshakeFacts())
        #expect(refusal(step)?.code == .protocolVersion)
    }

    @Test("Another cluster is named")
    func otherCluster() throws {
        var dialling = dialler(try identity(1, cluster: "blue"))
        var accepting = acceptor(try identity(2, cluster: "green"))
        let refusal = run(&dialling, &accepting).refusal
        #expect(refusal?.code == .otherCluster)
        #expect(refusal?.text.contains("'blue'") == true && refusal?.text.contains("'green'") == true)
        // The dialler checks the cluster's name too.
        var another = dialler(try identity(1, cluster: "blue"))
        _ = another.start()
        let challenge = Challenge(protocolVersion: 1, identity: try identity(2, cluster: "green"))
        #expect(Self.code(another.receive(.challenge(challenge), HandshakeFacts())) == .otherCluster)
    }

    private static func code(_ step: HandshakeStep) -> RefusalCode? { refusal(step)?.code }

    // MARK: Identities

    private func ending(_ profile: HandshakeProfile, _ facts: HandshakeFacts = HandshakeFacts()) throws -> Ending {
        var dialling = Handshake(.dialler, identity: try identity(1), nonce: 1, profile: profile)
        var accepting = Handshake(
            .acceptor, identity: try identity(2), nonce: 2,
            profile: HandshakeProfile(clusterID: ClusterID(rawValue: 1)))
        return run(&dialling, &accepting, acceptorFacts: facts)
    }

    @Test("Nodes with different cluster ids do not link", arguments: [0, 1, 2])
    func clusterIDs(_ id: Int) throws {
        let ending = try ending(HandshakeProfile(clusterID: ClusterID(rawValue: UInt128(id))))
        #expect((ending.acceptor == .unrelated) == (id != 1) && ending.refusal == nil)
    }

    @Test("Two groups with one cluster id link only if they have a member in common", arguments: [3, 4])
    func groups(companion: UInt8) throws {
        var facts = HandshakeFacts()
        for member: UInt8 in [2, 3] { facts.table.admit(try identity(member)) }
        var profile = HandshakeProfile(clusterID: ClusterID(rawValue: 1))
        profile.companions = [try identity(companion).incarnation]
        #expect(try ending(profile, facts).refusal?.code == (companion == 3 ? nil : .otherHistory))
    }

    @Test("A joiner is refused whose assigned id is promised to another name", arguments: ["n1", "other"])
    func promisedID(holder: String) throws {
        var facts = HandshakeFacts()
        facts.holders = [NodeIDHolder(1, name: holder, .promised)]
        var profile = HandshakeProfile(clusterID: ClusterID(rawValue: 1))
        profile.isJoining = true
        profile.hasAssignedID = true
        #expect(try ending(profile, facts).refusal?.code == (holder == "n1" ? nil : .idTaken))
    }

    @Test("A node that dials itself finds out, and a copy of it does not pass for it")
    func oneself() throws {
        let one = try identity(1)
        var dialling = dialler(one)
        var accepting = acceptor(one)
        #expect(run(&dialling, &accepting).refusal?.code == .oneself)
        for copy in [try identity(1, port: 7), try identity(9, incarnation: one.incarnation)] {
            var dialling = dialler(copy)
            var accepting = acceptor(one)
            let refusal = run(&dialling, &accepting).refusal
            #expect(refusal?.code == .duplicateNode)
            #expect(refusal?.text.contains("copy of the data directory") == true)
        }
        var twin = dialler(try identity(1, incarnation: 77))
        var original = acceptor(one)
        let refusal = run(&twin, &original).refusal
        #expect(refusal?.code == .duplicateNode)
        #expect(refusal?.text.contains("--node-id") == true)
    }

    @Test("A node id belongs to the node that is connected with it")
    func duplicates() throws {
        let one = try identity(1)
        let two = try identity(2)
        let facts = HandshakeFacts(connected: [try identity(3), one])
        func ending(_ peer: PeerIdentity, dials: Bool) -> RefusalCode? {
            var dialling = dialler(dials ? peer : two)
            var accepting = acceptor(dials ? two : peer)
            return dials
                ? run(&dialling, &accepting, acceptorFacts: facts).refusal?.code
                : run(&dialling, &accepting, diallerFacts: facts).refusal?.code
        }
        for dials in [true, false] {
            // The same node may link again, also under a new replica id: its old connection has died unnoticed.
            #expect(ending(one, dials: dials) == nil)
            #expect(ending(try identity(1, replica: 257), dials: dials) == nil)
            #expect(ending(try identity(1, incarnation: 5), dials: dials) == .duplicateNode)
            #expect(ending(try identity(1, incarnation: 5, replica: 513), dials: dials) == .duplicateNode)
            #expect(ending(try identity(1, port: 9), dials: dials) == .duplicateNode)
            #expect(ending(try identity(7, incarnation: one.incarnation), dials: dials) == .duplicateNode)
            #expect(ending(try identity(7), dials: dials) == nil)
        }
    }

    @Test("Either side explains to an expelled or departed node how to rejoin")
    func gone() throws {
        let one = try identity(1)
        let two = try identity(2)
        var table = MemberTable()
        table.admit(one)
        table.expel(one.replica, cut: .zero, isForced: false)
        var dialling = dialler(one)
        var accepting = acceptor(two)
        let ending = run(&dialling, &accepting, acceptorFacts: HandshakeFacts(table: table))
        #expect(ending.refusal?.code == .expelled)
        #expect(ending.refusal?.text.contains("empty data directory") == true)
        guard case .refused(_, isTheirs: true, _) = ending.dialler else {
            Issue.record("the dialler was not told")
            return
        }
        var other = dialler(two)
        var expelled = acceptor(one)
        #expect(run(&other, &expelled, diallerFacts: HandshakeFacts(table: table)).refusal?.code == .expelled)
        // The expelled node is refused under another replica id too.
        var next = dialler(try identity(1, replica: 513))
        var refusing = acceptor(two)
        #expect(run(&next, &refusing, acceptorFacts: HandshakeFacts(table: table)).refusal?.code == .expelled)
        // With another incarnation the node is accepted.
        var anew = dialler(try identity(1, incarnation: 8))
        var again = acceptor(two)
        #expect(run(&anew, &again, acceptorFacts: HandshakeFacts(table: table)).refusal == nil)
    }

    // MARK: Order

    @Test("Any message out of turn ends the handshake, also after its end")
    func outOfTurn() throws {
        let one = try identity(1)
        let two = try identity(2)
        var honestDialler = dialler(one)
        var honestAcceptor = acceptor(two)
        let hello = try started(&honestDialler)
        let second = honestDialler.start()
        #expect(second == nil)
        let challenge = try answer(&honestAcceptor, hello)
        let consent = try answer(&honestDialler, challenge)
        let welcome = LinkMessage.welcome(resume: 3)
        let others: [LinkMessage] = [
            .jumped(position: 1), .versionsRequest, .members([]), .heartbeat(Heartbeat(unixMilliseconds: 1)),
        ]
        let all = [hello, challenge, consent, welcome] + others
        // The message that each side waits for at each step of an honest handshake.
        var freshDialler = dialler(one)
        _ = freshDialler.start()
        let states: [(Handshake, expected: LinkMessage?)] = [
            (acceptor(two), hello), (freshDialler, challenge), (honestAcceptor, consent), (honestDialler, welcome),
            (dialler(one), nil),
        ]
        for (state, expected) in states {
            for message in all where message != expected {
                var handshake = state
                let step = handshake.receive(message, HandshakeFacts())
                #expect(Self.code(step) == .unexpectedMessage, "\(state) took \(message)")
                guard case .refuse = sent(step) else {
                    Issue.record("the other side is not told")
                    return
                }
                #expect(handshake.isOver)
                // A failed handshake accepts no further message, not even the one that it had waited for.
                for next in all {
                    #expect(Self.code(handshake.receive(next, HandshakeFacts())) == .unexpectedMessage)
                }
            }
        }
        guard case .established = honestAcceptor.receive(consent, HandshakeFacts()) else {
            Issue.record("not established")
            return
        }
        #expect(Self.code(honestAcceptor.receive(consent, HandshakeFacts())) == .unexpectedMessage)
    }

    @Test("Bytes of another protocol are refused with a hint, a refusal is never answered")
    func garbage() throws {
        var accepting = acceptor(try identity(2))
        let step = accepting.receive(MessageFailure.tooLarge(length: 0x2A31_0D0A, limit: 65536))
        #expect(refusal(step)?.code == .malformedMessage)
        #expect(refusal(step)?.text.contains("peer port") == true)
        var other = acceptor(try identity(2))
        let told = Refusal(.busy, "not now")
        let end = other.receive(.refuse(told), HandshakeFacts())
        #expect(end == .refused(told, isTheirs: true, send: nil))
    }
}
