/// The cluster's secret on a connection: an unauthenticated peer gets no link and learns nothing, even if it sits
/// between two nodes that know the secret.
import A2Base
import Testing

@testable import A2PeerWire

private let key = [UInt8](1...32)
private let place = LinkPlace(name: "two:16379", socket: "10.0.0.2:16379")

private func dialler(_ key: [UInt8] = key, nonce: UInt128 = 11, place: LinkPlace = place) -> LinkOpening {
    LinkOpening(.dialler, trust: LinkTrust(secretKeys: [key]), nonce: nonce, place: place)
}

private func acceptor(_ key: [UInt8] = key, nonce: UInt128 = 22, place: LinkPlace = place) -> LinkOpening {
    LinkOpening(.acceptor, trust: LinkTrust(secretKeys: [key]), nonce: nonce, place: place)
}

private struct Ending {
    var dialler: LinkSeal?
    var acceptor: LinkSeal?
    var refusal: RefusalCode?
    var said: [LinkMessage] = []
}

/// Lets the two talk until neither has anything to say; `change` alters the messages in transit.
private func run(
    _ dialler: LinkOpening, _ acceptor: LinkOpening, change: (LinkMessage) -> LinkMessage = { $0 }
) -> Ending {
    var dialler = dialler
    var acceptor = acceptor
    var ending = Ending()
    var message = dialler.start()
    var isAcceptorsTurn = true
    while let current = message {
        ending.said.append(current)
        var buffer = ByteBuffer()
        buffer.append(change(current))
        guard
            let carried = try? LinkMessage.decode(buffer.view, bytesMax: MessageEnvelope.bytesMaxBeforeHandshake)
        else { return ending }
        switch isAcceptorsTurn ? acceptor.receive(carried.message) : dialler.receive(carried.message) {
        case .send(let next): message = next
        case .opened(let seal, let next):
            if isAcceptorsTurn { ending.acceptor = seal } else { ending.dialler = seal }
            message = next
        case .refused(let refusal, _, let next):
            ending.refusal = refusal.code
            message = next
        }
        isAcceptorsTurn.toggle()
    }
    return ending
}

@Suite struct LinkOpeningTests {
    @Test(
        "Only one TLS session from end to end replaces the seal: a relay between two sessions, or to plaintext, is refused",
        arguments: [([1], [1]), ([1], [2]), ([1], []), ([], [1])] as [([UInt8], [UInt8])])
    func channelBinding(_ diallers: [UInt8], _ acceptors: [UInt8]) {
        var one = dialler()
        var two = acceptor()
        one.binding = diallers
        two.binding = acceptors
        let ending = run(one, two)
        #expect(ending.refusal == (diallers == acceptors ? nil : .secretWrong))
        #expect(ending.said.count == 4 && ending.dialler == nil && ending.acceptor == nil)
    }

    @Test("Two that know the secret understand each other in both directions, whatever the pieces come in")
    func agreement() throws {
        let ending = run(dialler(), acceptor())
        var one = try #require(ending.dialler)
        var two = try #require(ending.acceptor)
        #expect(ending.refusal == nil && ending.said.count == 4)
        var random = SeededRandom(seed: 5)
        for round in 0..<40 {
            let text = (0..<random.below(round == 7 ? 200_000 : 300)).map { _ in
                UInt8(truncatingIfNeeded: random.next())
            }
            var plain = ByteBuffer()
            var sealed = ByteBuffer()
            var arriving = ByteBuffer()
            var opened = ByteBuffer()
            plain.append(text)
            if round % 2 == 0 { one.seal(&plain, into: &sealed) } else { two.seal(&plain, into: &sealed) }
            while !sealed.isEmpty {
                let piece = sealed.view.slice(0, min(sealed.count, 1 + random.below(90_000)))
                arriving.append(piece)
                sealed.consume(piece.count)
                if round % 2 == 0 {
                    try two.open(&arriving, into: &opened)
                } else {
                    try one.open(&arriving, into: &opened)
                }
            }
            let isAllTaken = plain.isEmpty
            let isAllOpened = arriving.isEmpty
            #expect(opened.array == text && isAllTaken && isAllOpened)
        }
    }

    @Test("Another secret is refused, and so is an end that proves nothing")
    func otherSecret() {
        let other = [UInt8](2...33)
        let ending = run(dialler(), acceptor(other))
        #expect(ending.refusal == .secretWrong && ending.dialler == nil && ending.acceptor == nil)
        var strict = acceptor()
        guard case .refused(let refusal, isTheirs: false, send: .refuse) = strict.receive(.versionsRequest) else {
            Issue.record("taken")
            return
        }
        #expect(refusal.code == .unexpectedMessage)
    }

    @Test("An unauthenticated peer receives a number, and no name and no proof to try guesses on")
    func silence() throws {
        var accepting = acceptor()
        guard case .send(.greeting(_, let nonce)) = accepting.receive(.greeting(version: 2, nonce: 7)) else {
            Issue.record("no greeting")
            return
        }
        #expect(nonce == 22)
        let guess = LinkProof(place: place, code: [UInt8](repeating: 0, count: 32))
        guard case .refused(_, _, send: .refuse(let refusal)) = accepting.receive(.proof(guess)) else {
            Issue.record("taken")
            return
        }
        #expect(refusal.code == .secretWrong && !refusal.text.contains("two:"))
    }

    @Test("Every field is under the codes, and recordings and echoes are worth nothing")
    func tampering() throws {
        let honest = run(dialler(), acceptor())
        for number in 0..<honest.said.count {
            for change in 0..<4 {
                let ending = run(dialler(), acceptor()) { message in
                    guard message == honest.said[number] else { return message }
                    switch message {
                    case .greeting(let version, let nonce):
                        return .greeting(version: version, nonce: nonce ^ 1 << change)
                    case .proof(var proof):
                        switch change {
                        case 0: proof.code[31] ^= 1
                        case 1: proof.code.removeLast()
                        case 2: proof.place.name += "x"
                        default: proof.place.socket += "x"
                        }
                        return .proof(proof)
                    default: return message
                    }
                }
                #expect(ending.dialler == nil || ending.acceptor == nil, "message \(number), change \(change)")
                #expect(ending.refusal == .secretWrong)
            }
        }
        // Replays the dialler's messages to another acceptor, and reflects its own proof.
        var second = acceptor(nonce: 23)
        _ = second.receive(honest.said[0])
        var echoed = dialler()
        _ = echoed.start()
        _ = echoed.receive(honest.said[1])
        for step in [second.receive(honest.said[2]), echoed.receive(honest.said[2])] {
            guard case .refused(let refusal, _, _) = step else {
                Issue.record("taken")
                return
            }
            #expect(refusal.code == .secretWrong)
        }
    }

    @Test("A relay from one node to another is found out by the address that was dialled")
    func relay() {
        let third = LinkPlace(name: "three:16379", socket: "10.0.0.3:16379")
        #expect(run(dialler(), acceptor(place: third)).refusal == .elsewhere)
        // Either the name or the socket address must match: NAT changes only the address, and an alias only the name.
        #expect(
            run(dialler(), acceptor(place: LinkPlace(name: place.name, socket: "192.168.0.9:16379"))).refusal == nil)
        #expect(run(dialler(), acceptor(place: LinkPlace(name: "other:1", socket: place.socket))).refusal == nil)
        #expect(
            run(dialler(place: LinkPlace(name: "a:1")), acceptor(place: LinkPlace(name: "b:1"))).refusal == .elsewhere)
    }

    @Test("Sealed bytes can be neither changed, left out, repeated, moved to the other direction nor to another link")
    func seal() throws {
        let ending = run(dialler(), acceptor())
        let other = try #require(run(dialler(nonce: 12), acceptor()).acceptor)
        var sender = try #require(ending.dialler)
        let receiver = try #require(ending.acceptor)
        func sealed(_ text: StaticString) -> [UInt8] {
            var plain = ByteBuffer()
            var bytes = ByteBuffer()
            plain.append(text)
            sender.seal(&plain, into: &bytes)
            return bytes.array
        }
        func opens(_ bytes: [UInt8], _ receiver: LinkSeal) -> Bool {
            var receiver = receiver
            var arriving = ByteBuffer()
            var opened = ByteBuffer()
            arriving.append(bytes)
            return (try? receiver.open(&arriving, into: &opened)) != nil && arriving.isEmpty
        }
        let first = sealed("SET a 1")
        let second = sealed("SET a 2")
        #expect(opens(first + second, receiver))
        #expect(!opens(second, receiver) && !opens(first + first, receiver) && !opens(second + first, receiver))
        #expect(!opens(first, sender) && !opens(first, other))
        for index in first.indices {
            var changed = first
            changed[index] ^= 1
            #expect(!opens(changed, receiver), "byte \(index)")
        }
    }

    @Test("A secret becomes another key in another cluster")
    func keys() {
        let secret = Array("0123456789abcdef".utf8)
        #expect(PeerSecret.key([], cluster: "a").isEmpty)
        #expect(PeerSecret.key(secret, cluster: "a").count == 32)
        #expect(PeerSecret.key(secret, cluster: "a") != PeerSecret.key(secret, cluster: "b"))
    }
}
