/// The replication state in a node's identity: valid bytes read back, and others are rejected.
import A2Backlog
import A2Base
import A2Execution
import A2PeerWire
import Testing

@Suite struct KeptReplicationTests {
    private static let members = [
        MemberEntry(
            replica: Replica(rawValue: 259), incarnation: 77, name: "three", region: "eu",
            address: PeerAddress.unreachable, status: .member),
        MemberEntry(
            replica: Replica(rawValue: 515), incarnation: 77, name: "three", region: "eu",
            address: PeerAddress.unreachable, status: .left, isClosed: true, isFree: true),
    ]
    private static let kept = KeptReplication(
        members: members,
        resumePoints: [
            HandshakeFacts.ResumePoint(Replica(node: 4), incarnation: .max - 5, position: 1 << 60),
            HandshakeFacts.ResumePoint(Replica(rawValue: 1023), incarnation: 1, position: 0),
        ], places: [LogPlace(backlog: 8, log: 0), LogPlace(backlog: 1 << 50, log: 1 << 40)], isUnsure: true,
        cluster: KeptCluster(
            id: ClusterID(rawValue: 5), isLoading: true, promises: [.init(9, name: "nine", .promised)]),
        incarnation: 78, home: 79)

    @Test("The state reads back, and so does a table of many messages")
    func roundTrip() {
        #expect(KeptReplication(Self.kept.encoded) == Self.kept)
        #expect(KeptReplication(KeptReplication().encoded) == KeptReplication())
        #expect(KeptReplication([]) == KeptReplication())
        let many = (1...250).map { number in
            MemberEntry(
                replica: Replica(node: UInt8(number)), incarnation: 7, name: "", region: "",
                address: PeerAddress.unreachable)
        }
        #expect(KeptReplication(KeptReplication(members: many).encoded)?.members == many)
    }

    @Test("Truncated bytes, trailing bytes and other versions are rejected")
    func broken() {
        let bytes = Self.kept.encoded
        for count in 1..<bytes.count { #expect(KeptReplication(Array(bytes[..<count])) == nil, "\(count) bytes") }
        #expect(KeptReplication(bytes + [0]) == nil)
        #expect(KeptReplication([2] + bytes.dropFirst()) == nil)
    }
}
