/// One node's part in creating a keyspace: what it waits for before it votes, and before it opens the folder.
import A2Backlog
import A2Base
import A2Commands
import A2Consensus
import A2Health
import A2NodeState
import A2Strong
import Testing

@Suite struct StrongCatalogTests {
    private final class Member {
        let log = LogBuffer()
        let harness: NodeHarness
        let keeper: CatalogKeeper
        var opened: [KeyspaceID] = []
        private var now: MonotonicTime = .zero

        init(faults: StrongFaults = []) {
            harness = NodeHarness(databaseCount: Limits.storedDatabases, log: log)
            keeper = CatalogKeeper(node: harness.node, random: SeededRandom(seed: 1))
            keeper.faults = faults
        }

        var entries: [KeyspaceCatalog.Entry] { harness.node.cluster.keyspaces.contents.catalog.entries }

        func create(_ name: String, prefix: String) {
            keeper.submit(
                .create(KeyspaceDefinition(name: name, database: 0, prefix: Array(prefix.utf8))), ticket: 1, now: now)
        }

        /// Stores node 2's wish for a keyspace with this id and prefix in the catalog, as replication would.
        func hear(_ id: UInt64, prefix: String) {
            let definition = KeyspaceDefinition(name: "k\(id)", database: 0, prefix: Array(prefix.utf8))
            let field = KeyspaceCatalog.Field.wish.name(of: KeyspaceID(rawValue: id))
            harness.database = StoredUsers.database
            Transaction.setCatalogFields([(field, [2] + definition.encoded)]).forEach { _ = harness.run($1.words) }
            harness.database = 0
        }

        func run(milliseconds: Int64 = 200, syncs: Bool = true, loopsHaveAdopted: Bool = true) {
            for _ in 0..<milliseconds / 10 {
                now += 10
                keeper.step(&harness.executor, adoptedGeneration: loopsHaveAdopted ? .max : 0, mayWrite: true, now: now)
                if syncs { log.noteDurable(upTo: harness.node.backlog.end) }
                for input in exchange(&keeper.inputs, with: []) {
                    if case .open(let id, _, _) = input { opened.append(id) }
                    guard case .prepare(let id) = input else { continue }
                    let voter = Voter(id: VoterID(rawValue: 1), node: 1, region: "")
                    keeper.handle(.prepared(id, Applicant(voter: voter, isDurable: true)), now: now)
                }
            }
        }
    }

    @Test("A vote waits for the loops and for the disk, and so does the folder", arguments: [false, true])
    func waits(isFaulty: Bool) {
        let member = Member(faults: isFaulty ? .votesBeforeSync : [])
        member.create("s", prefix: "s:")
        member.run(syncs: false, loopsHaveAdopted: false)
        #expect(member.entries.map(\.votes) == [[:]])
        #expect(member.harness("SET", "s:a", "v").hasPrefix("-TRYAGAIN"))
        member.run(syncs: false)
        #expect((member.entries.map(\.votes) == [[1: .pledged]]) == !isFaulty)
        #expect(member.opened == [])
        member.run()
        #expect(member.opened.count == 1)
        #expect(member.keeper.takeAnswers().map(\.reply) == ["+OK"])
    }

    @Test("A node never agrees to two overlapping wishes") func overlaps() {
        let member = Member()
        member.hear(0x505, prefix: "a")
        member.run()
        member.hear(0x101, prefix: "ab")
        member.hear(0x909, prefix: "ac")
        member.hear(0xA0A, prefix: "b")
        member.run()
        let agreed = member.entries.map { $0.votes[1].map { !$0.isRefusal } }
        #expect(agreed == [nil, true, false, true])
        #expect(member.opened == [])
    }

    @Test("A transaction that was queued before a wish arrived does not write under its prefix") func queued() {
        let member = Member()
        member.hear(0x101, prefix: "a")
        for words in [["MULTI"], ["SET", "b", "v"]] { _ = member.harness(words) }
        var catalog = member.harness.node.cluster.keyspaces.contents.catalog
        let wish = [2] + KeyspaceDefinition(name: "b", database: 0, prefix: Array("b".utf8)).encoded
        KeyspaceCatalog.Field.wish.name(of: KeyspaceID(rawValue: 0x202)).withView { name in
            wish.withView { catalog.add(field: name, value: $0) }
        }
        member.harness.node.cluster.keyspaces.adopt(catalog)
        #expect(member.harness("EXEC").contains("TRYAGAIN"))
    }

    @Test("RECOVER on a node without a copy is answered") func recoverWithoutCopy() {
        let member = Member()
        member.create("s", prefix: "s:")
        member.run()
        member.keeper.handle(.route(member.opened[0], VoterRoute()), now: MonotonicTime(milliseconds: 200))
        member.keeper.submit(.recover(member.opened[0]), ticket: 2, now: MonotonicTime(milliseconds: 200))
        member.keeper.step(
            &member.harness.executor, adoptedGeneration: .max, mayWrite: true, now: MonotonicTime(milliseconds: 200))
        guard case .recover(_, let new, _)? = member.keeper.inputs.last else { return #expect(Bool(false)) }
        member.run()
        member.keeper.handle(.recovered(new, .failed(damage: nil)), now: MonotonicTime(milliseconds: 400))
        #expect(
            member.keeper.isDue(now: MonotonicTime(milliseconds: 400))
                && member.keeper.takeAnswers().last?.reply.hasPrefix("-ERR") == true)
    }

    @Test("The wish of a silent creator stays while that is a member, and is dropped afterwards") func orphan() {
        let member = Member()
        var peer = ClusterReport.Peer(replica: Replica(node: 2))
        peer.membership = "member"
        member.harness.node.cluster.withLock { $0.peers = [peer] }
        member.hear(0x101, prefix: "s:")
        member.run(milliseconds: 21_000)
        #expect(member.harness("SET", "s:a", "v").hasPrefix("-TRYAGAIN"))
        // The wish stays although its creator is gone, because the member node 3 may have heard that the keyspace was
        // opened.
        peer.replica = Replica(node: 3)
        member.harness.node.cluster.withLock { $0.peers = [peer] }
        member.run()
        #expect(member.harness("SET", "s:a", "v").hasPrefix("-TRYAGAIN"))
        member.harness.node.cluster.withLock { $0.peers = [] }
        member.run()
        #expect(member.harness("SET", "s:a", "v") == "+OK")
    }

    @Test("A wish is dropped when a member does not vote, and its keys are CRDT keys again") func silence() {
        let member = Member()
        var peer = ClusterReport.Peer(replica: Replica(node: 2))
        peer.membership = "member"
        peer.outgoing = .up
        peer.incoming = .up
        member.harness.node.cluster.withLock { $0.peers = [peer] }
        member.create("s", prefix: "s:")
        member.run(milliseconds: 11_000)
        #expect(member.keeper.takeAnswers().map { $0.reply.hasPrefix("-ERR node 2 has not voted") } == [true])
        #expect(member.entries.map(\.fieldNames) == [[]])
        #expect(member.harness("SET", "s:a", "v") == "+OK")
    }
}
