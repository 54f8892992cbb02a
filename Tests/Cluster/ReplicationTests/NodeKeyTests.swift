/// Links between nodes that have keys of their own.
import A2Base
import A2PeerWire
import Testing

@Suite struct NodeKeyTests {
    private let keys = (1...3).map { KeyPair(seed: [$0]) }

    /// The trust settings of a node. Only the keys of nodes 0 and 1 are on its list of accepted keys.
    private func trust(of node: Int, secret: UInt8) -> LinkTrust {
        var trust = LinkTrust(secretKeys: [[secret]])
        trust.ownKey = keys[node]
        trust.demandsInvitation = true
        for listed in 0...1 { trust.nodeKeys.add(keys[listed].publicKey, name: "node-\(listed)") }
        return trust
    }

    /// The acceptor's verdict; nil if either end refuses, or if their seals differ.
    private func link(_ dialling: LinkTrust, _ accepting: LinkTrust, claiming key: PublicKey? = nil) -> LinkTrust
        .Verdict?
    {
        var dialler = LinkOpening(.dialler, trust: dialling, nonce: 1, place: LinkPlace())
        var acceptor = LinkOpening(.acceptor, trust: accepting, nonce: 2, place: LinkPlace())
        guard let greeting = dialler.start(), case .send(let answer) = acceptor.receive(greeting),
            case .send(.proof(var proof)) = dialler.receive(answer)
        else { return nil }
        proof.nodeKey = key ?? proof.nodeKey
        guard case .opened(var receiving?, let last?) = acceptor.receive(.proof(proof)) else { return nil }
        guard key == nil else { return accepting.verdict(on: acceptor.credentials) }
        guard case .opened(var sending?, _) = dialler.receive(last) else { return nil }
        var plain = ByteBuffer()
        var sealed = ByteBuffer()
        plain.append("hello")
        sending.seal(&plain, into: &sealed)
        do { try receiving.open(&sealed, into: &plain) } catch { return nil }
        return accepting.verdict(on: acceptor.credentials)
    }

    @Test("Listed keys link although their secrets differ") func missedRotation() {
        #expect(link(trust(of: 0, secret: 1), trust(of: 1, secret: 2)) == .admitted)
    }

    @Test("The secret admits no unknown key in either direction, nor a claim to a listed one") func uninvited() {
        let stranger = trust(of: 2, secret: 1)
        var member = trust(of: 0, secret: 1)
        #expect(link(stranger, member) == nil)
        #expect(link(member, stranger) == nil)
        #expect(link(stranger, member, claiming: keys[1].publicKey) == nil)
        member.demandsInvitation = false
        #expect(link(stranger, member) == .admitted)
    }

    @Test("A successor revokes its predecessor, and an older list does not undo that") func replacement() {
        let former = trust(of: 1, secret: 1)
        var member = trust(of: 0, secret: 1)
        member.nodeKeys.add(keys[2].publicKey, name: "node-1")
        member.nodeKeys.formUnion(NodeKeyList(text: former.nodeKeys.text))
        #expect(link(former, member) == .revoked)
        #expect(link(member, former) == nil)
        #expect(link(trust(of: 2, secret: 1), member) == .admitted)
    }
}
