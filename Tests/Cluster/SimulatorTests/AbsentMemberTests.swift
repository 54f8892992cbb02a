/// The rules that free memory while a member is away. Each test of a rule also runs without it, and has to go wrong then.
import A2Execution
import A2NodeState

#if DEBUG
    import A2Base
    import A2CRDT
    import A2Commands
    import A2RESP
    import Synchronization
    import Testing

    @testable import A2Keyspace
    @testable import A2Simulator

    /// A simulated cluster whose last member is away.
    private struct Absence {
        var regions: Regions
        var present: [Int]
        let absent: Int

        init(_ members: Int, without faults: Faults = [], before: [(Int, String)] = [], hasMet: Bool = true) {
            var plan = SimulationPlan(members: members)
            plan.networkFails = false
            plan.faults = faults
            regions = Regions(plan)
            present = Array(0..<members - 1)
            absent = members - 1
            for node in regions.simulation.nodes { node.executor.rehearsesRollback = false }
            for (node, command) in before { regions.run(node, command) }
            if hasMet { regions.settle() }
        }

        @discardableResult
        mutating func run(_ node: Int, _ command: String) -> ReplyValue { regions.run(node, command) }

        mutating func deliver(among nodes: [Int]) {
            for origin in nodes { for node in nodes { while regions.simulation.deliver(from: origin, to: node) {} } }
        }

        /// Lets time pass. The nodes that are present exchange frames and heartbeats; the absent one only runs its
        /// maintenance.
        mutating func pass(seconds: Int) {
            for _ in 0..<seconds {
                regions.simulation.now += 1000
                deliver(among: present)
                for node in 0...absent { regions.simulation.heartbeat(node) }
                deliver(among: present)
                for node in 0...absent { regions.simulation.maintain(node) }
                deliver(among: present)
            }
        }

        func partition(_ node: Int) -> UnsafeMutablePointer<Partition> {
            regions.simulation.nodes[node].partition(Workload.partitions[0])
        }

        /// The distinct numbers of strings and elements that the present nodes have in memory, visible or not.
        var cells: Set<Int> { Set(present.map { partition($0).pointee.cells(of: 0).count }) }

        func framesSent(by node: Int) -> Int { regions.simulation.nodes[node].sent.count }

        /// Ends the absence and lets the cluster settle. Returns the distinct values that the nodes show for `k`.
        mutating func end() -> Set<String> {
            regions.synchronize()
            regions.settle()
            return regions.shown()
        }
    }

    @Suite struct AbsentMemberTests {
        private static let nothing: Set<String> = [text(KeyView())]

        static let expiring = [
            ["SET k v PX 500"], ["INCR k", "PEXPIRE k 500"], ["SET k 1 PX 500", "INCR k"],
            ["INCRBYFLOAT k 0.5", "PEXPIRE k 500"], ["HSET k f v", "PEXPIRE k 500"], ["RPUSH k a b", "PEXPIRE k 500"],
            ["ZINCRBY k 1 m", "PEXPIRE k 500"], ["PFADD k a", "PEXPIRE k 500"], ["XADD k * f v", "PEXPIRE k 500"],
            ["HSETEX k PX 500 FIELDS 1 f v"], ["HINCRBY k f 1", "HPEXPIRE k 500 FIELDS 1 f"],
        ]

        // MARK: expired keys

        @Test("The sweep removes a young key ten seconds after its deadline", arguments: expiring, [2, 3])
        func young(commands: [String], members: Int) {
            for hasRule in [true, false] {
                var absence = Absence(members, without: hasRule ? [] : .keepsYoungExpired)
                absence.pass(seconds: 11)
                for command in commands { absence.run(0, command) }
                absence.pass(seconds: 10)
                #expect(!absence.cells.contains(0))
                absence.pass(seconds: 9)
                #expect((absence.cells == [0]) == hasRule)
                if members == 3 { #expect(absence.framesSent(by: 1) == 0, "only the last writer removes it") }
                #expect(absence.end() == Self.nothing)
            }
        }

        @Test("Another node removes it if the last writer does not")
        func otherNode() {
            var absence = Absence(3)
            absence.regions.simulation.nodes[0].node.memory.sweepsExpired.store(false, ordering: .relaxed)
            absence.pass(seconds: 11)
            absence.run(0, "SET k v PX 500")
            absence.pass(seconds: 20)
            #expect(absence.cells == [1])
            absence.pass(seconds: 11)
            #expect(absence.cells == [0])
        }

        @Test(
            "A node that is cut off ends no session that it had seen",
            arguments: [["SET k v PX 5000"], ["HSET k f v", "PEXPIRE k 5000"], ["INCR k", "PEXPIRE k 5000"]], [2, 3])
        func old(commands: [String], members: Int) {
            for hasRule in [true, false] {
                var absence = Absence(members, without: hasRule ? [] : .removesOldExpired)
                for command in commands { absence.run(0, command) }
                absence.regions.synchronize()
                absence.run(0, "PEXPIRE k 900000")
                absence.pass(seconds: 40)
                #expect((absence.end() != Self.nothing) == hasRule)
                #expect(absence.regions.shown().count == 1)
            }
        }

        @Test("One old element keeps a collection, and one old field does not keep the others")
        func oldElement() {
            var absence = Absence(
                2, before: [(0, "HSET k old 1"), (0, "HSETEX l PX 900 FIELDS 1 old 1"), (0, "HSET l stays 1")])
            absence.pass(seconds: 11)
            for command in ["HSET k new 1", "PEXPIRE k 500"] { absence.run(0, command) }
            absence.run(0, "HSETEX l PX 500 FIELDS 1 new 1")
            absence.pass(seconds: 35)
            #expect(absence.cells == [5], "two fields and the deadline of k, and the two first fields of l")
        }

        @Test("Nor does a second node that is cut off later", arguments: [true, false])
        func secondAbsence(hasRule: Bool) {
            var absence = Absence(3, without: hasRule ? [] : .judgesYouthByCut)
            absence.pass(seconds: 20)
            absence.run(0, "SET k v PX 5000")
            absence.pass(seconds: 1)
            absence.present = [1]
            absence.run(1, "PEXPIRE k 900000")
            absence.pass(seconds: 40)
            #expect((absence.end() != Self.nothing) == hasRule)
        }

        @Test("Nor a member that is cut off before its first heartbeat", arguments: [2, 3])
        func newMember(members: Int) {
            var absence = Absence(members, before: [(0, "SET k v PX 2000")], hasMet: false)
            absence.regions.synchronize()
            absence.run(absence.absent, "PEXPIRE k 900000")
            absence.pass(seconds: 40)
            #expect(absence.end() != Self.nothing)
        }

        @Test("Nor does a member that is catching up", arguments: [2, 3], [true, false])
        func catchingUp(members: Int, hasRule: Bool) {
            var absence = Absence(members, without: hasRule ? [] : .judgesYouthByCut)
            absence.pass(seconds: 20)
            absence.run(0, "SET k v PX 5000")
            absence.pass(seconds: 1)
            absence.run(members - 2, "PEXPIRE k 900000")
            absence.pass(seconds: 30)
            // With three members, the absent one gets all frames of node 0, and none of the node that has renewed the
            // key.
            absence.regions.simulation.deliver(from: 0, to: absence.absent)
            if members == 3 { absence.regions.simulation.deliver(from: 0, to: 2) }
            absence.pass(seconds: 2)
            #expect((absence.end() != Self.nothing) == hasRule)
        }

        @Test("An expired key goes together with the type that it hides", arguments: ExpiredWinnerTests.contests)
        func contested(commands: [String]) {
            var absence = Absence(3)
            absence.pass(seconds: 11)
            for (index, command) in commands.enumerated() { absence.run(index == 0 ? 1 : 0, command) }
            for _ in 0..<35 {
                absence.pass(seconds: 1)
                for node in 0..<2 { #expect(absence.run(node, "EXISTS k") == .integer(0)) }
            }
            #expect(absence.cells == [0])
            #expect(absence.end() == Self.nothing)
        }

        @Test(
            "An EXPIRE that a concurrent DEL has left without a value goes too",
            arguments: [
                ["SET k v", "DEL k", "PEXPIRE k 900000"], ["HSET k f v", "HDEL k f", "HPEXPIRE k 900000 FIELDS 1 f"],
            ])
        func orphan(commands: [String]) {
            var absence = Absence(3)
            absence.pass(seconds: 11)
            absence.run(0, commands[0])
            absence.pass(seconds: 1)
            absence.run(0, commands[1])
            absence.run(1, commands[2])
            absence.pass(seconds: 12)
            #expect(absence.cells == [0])
        }

        @Test("The removal fails no WATCH of a key that had expired", arguments: expiring)
        func watching(commands: [String]) {
            var absence = Absence(3)
            absence.pass(seconds: 11)
            for command in commands { absence.run(0, command) }
            absence.pass(seconds: 2)
            for node in 0..<2 { for command in ["EXISTS k", "WATCH k", "MULTI"] { absence.run(node, command) } }
            absence.pass(seconds: 20)
            #expect(absence.cells == [0])
            for node in 0..<2 { #expect(absence.run(node, "EXEC") == .array([])) }
        }

        /// The absent member receives the key over a link that works in one direction only.
        @Test("A write of the absent member that outlives the removal keeps its deadline", arguments: [2, 3])
        func outlivingWrite(members: Int) {
            for (first, write) in [("INCR k", "INCR k"), ("HSET k f v", "HSET k g w")] {
                var absence = Absence(members)
                absence.pass(seconds: 11)
                for command in [first, "PEXPIRE k 500"] { absence.run(0, command) }
                while absence.regions.simulation.deliver(from: 0, to: absence.absent) {}
                absence.run(absence.absent, write)
                absence.pass(seconds: 19)
                #expect(absence.cells == [0])
                #expect(absence.end() == Self.nothing, "\(write)")
            }
        }

        // MARK: maxmemory

        private func limit(_ absence: inout Absence, policy: String, spareBytes: Int) {
            let limit = absence.regions.simulation.nodes[0].node.memory.dataBytes + spareBytes
            #expect(absence.run(0, "CONFIG SET maxmemory-policy \(policy) maxmemory \(limit)") == .ok)
        }

        @Test(
            "At maxmemory expired keys go before any write is refused or any live key is evicted",
            arguments: ["noeviction", "allkeys-lru", "volatile-ttl"], [2, 3])
        func fullCache(policy: String, members: Int) {
            var absence = Absence(members, before: (0..<20).map { (0, "SET {a}hot\($0) v EX 9000") })
            let value = String(repeating: "v", count: 1000)
            limit(&absence, policy: policy, spareBytes: 40_000)
            for second in 0..<20 {
                for page in 0..<15 { #expect(absence.run(0, "SET {a}\(second).\(page) \(value) PX 200") == .ok) }
                absence.pass(seconds: 1)
            }
            #expect(absence.run(0, "DBSIZE") == .integer(20))
            #expect(absence.end() == Self.nothing)
        }

        @Test("At maxmemory young keys go first, so the absent member's EXPIRE still counts", arguments: [2, 3])
        func youngFirst(members: Int) {
            for hasRule in [true, false] {
                var absence = Absence(
                    members, without: hasRule ? [] : .keepsYoungExpired, before: [(0, "SET k v PX 5000")])
                absence.run(absence.absent, "PEXPIRE k 900000")
                absence.pass(seconds: 11)
                absence.run(0, "SET {a}page \(String(repeating: "v", count: 9000)) PX 200")
                absence.pass(seconds: 1)
                limit(&absence, policy: "noeviction", spareBytes: -2000)
                #expect(absence.run(0, "SET l v") == .ok)
                #expect((absence.end() != Self.nothing) == hasRule)
            }
        }

        @Test("Evicted counters make room", arguments: [2, 3], [true, false])
        func evictedCounters(members: Int, hasRule: Bool) {
            var absence = Absence(members, without: hasRule ? [] : .resetsWaitForAll)
            limit(&absence, policy: "allkeys-lru", spareBytes: 20_000)
            var refused = 0
            for number in 0..<400 {
                if absence.run(0, "INCR {a}\(number)") != .integer(1) { refused += 1 }
                if number % 20 == 0 { absence.pass(seconds: 1) }
            }
            #expect((refused == 0) == hasRule)
            guard hasRule, case .integer(let kept) = absence.run(0, "DBSIZE") else { return }
            #expect(kept > 50)
        }

        @Test("A node does not keep evicting while a peer's evicted counters wait for that peer")
        func peersCounters() {
            var absence = Absence(3)
            for number in 0..<400 { absence.run(1, "INCR {a}\(number)") }
            absence.pass(seconds: 3)
            limit(&absence, policy: "allkeys-lru", spareBytes: 1000)
            for number in 0..<4 { #expect(absence.run(0, "SET {a}new\(number) v") == .ok) }
            guard case .integer(let kept) = absence.run(0, "DBSIZE") else { return }
            #expect(kept > 380 && kept < 404)
        }

        // MARK: resets

        static let counted = [
            ("INCR k", "DEL k"), ("INCRBYFLOAT k 0.5", "DEL k"), ("HINCRBY k f 1", "HDEL k f"),
            ("HINCRBY k f 1", "DEL k"), ("ZINCRBY k 0.5 m", "ZREM k m"), ("INCR k", "FLUSHDB"),
        ]

        @Test("The reset of an own run goes with the frame that writes it", arguments: counted, [2, 3])
        func ownReset(commands: (String, String), members: Int) {
            for hasRule in [true, false] {
                var absence = Absence(members, without: hasRule ? [] : .resetsWaitForAll)
                for command in [commands.0, commands.1] { absence.run(0, command) }
                #expect((absence.partition(0).pointee.keyCount == 0) == hasRule)
                absence.pass(seconds: 1)
                #expect((absence.cells == [0]) == hasRule)
                #expect(absence.end() == Self.nothing)
            }
        }

        @Test("The reset of a peer's run goes when that peer has applied it, also if it is idle", arguments: counted)
        func peersReset(commands: (String, String)) {
            for hasRule in [true, false] {
                var absence = Absence(3, without: hasRule ? [] : .resetsWaitForAll)
                // No fence covers the last write of the absent member.
                absence.run(2, "SET l v")
                absence.regions.deliverAmongMembers()
                absence.run(1, commands.0)
                absence.pass(seconds: 1)
                absence.run(0, "DEL l")
                absence.run(0, commands.1)
                absence.pass(seconds: 3)
                #expect((absence.cells == [0]) == hasRule)
                #expect(absence.end() == Self.nothing)
            }
        }

        @Test(
            "A reset stays while the author may continue the run",
            arguments: [("INCRBY k 5", "INCR k", "GET k"), ("HINCRBY k f 5", "HINCRBY k f 1", "HGET k f")],
            [(2, 1), (3, 1), (3, 2)])
        func openRun(commands: (String, String, String), nodes: (members: Int, author: Int)) {
            for hasRule in [true, false] {
                var absence = Absence(nodes.members, without: hasRule ? [] : .dropsResetsEarly)
                absence.run(nodes.author, commands.0)
                absence.regions.deliverAmongMembers()
                absence.present = [0]
                absence.run(0, "DEL k")
                absence.pass(seconds: 30)
                absence.run(nodes.author, commands.1)
                _ = absence.end()
                #expect((absence.run(0, commands.2) == .bulk([49])) == hasRule)
                if hasRule { #expect(absence.regions.shown().count == 1) }
            }
        }

        @Test("A reset stays for as long as a part of its run is live")
        func liveRun() {
            var absence = Absence(3)
            absence.run(1, "INCRBY k 5")
            absence.pass(seconds: 1)
            absence.run(0, "DEL k")
            absence.run(1, "INCR k")
            absence.pass(seconds: 5)
            absence.run(1, "INCR k")
            absence.pass(seconds: 5)
            #expect(absence.end() == ["'2'"])
        }

        // MARK: growth

        /// # stands for the number of the round, $ for the one before.
        static let churn = [
            ["INCR {a}#", "DEL {a}#"], ["INCR k", "DEL k"], ["INCRBYFLOAT {a}# 0.5", "DEL {a}#"],
            ["INCR {a}#", "SET {a}# v", "DEL {a}#"], ["INCR {a}#", "RENAME {a}# k"], ["APPEND {a}# x", "DEL {a}#"],
            ["HINCRBY k f# 1", "HINCRBY k g# 1", "DEL k"], ["HINCRBY k f# 1", "HDEL k f$"], ["HINCRBY k f 1"],
            ["ZINCRBY k 0.5 m#", "ZREM k m$"], ["RPUSH {a}# a b", "LPOP {a}# 2"], ["RPUSH k a", "LPOP k"],
            ["SADD {a}# a", "SPOP {a}#"], ["PFADD {a}# a", "DEL {a}#"], ["SET k v#", "EXPIRE k 900"],
            ["INCR k", "PEXPIRE k 1"], ["HSET k f v", "HSETEX k PX 5 FIELDS 1 f# v"], ["INCR {a}#", "FLUSHDB"],
            [
                "XGROUP CREATE k g 0 MKSTREAM", "XADD k MAXLEN 2 #-1 f v", "XREADGROUP GROUP g c STREAMS k >",
                "XACK k g #-1",
            ],
        ]

        @Test("Memory does not grow with the number of writes", arguments: churn)
        func growth(commands: [String]) {
            var absence = Absence(3)
            absence.pass(seconds: 11)
            var used: [Int] = []
            for rounds in [1..<11, 11..<51] {
                for round in rounds {
                    for (step, pattern) in commands.enumerated() {
                        let command = pattern.map { $0 == "#" ? "\(round)" : $0 == "$" ? "\(round - 1)" : String($0) }
                        absence.run(round % 2 * step % 2, command.joined())
                        absence.deliver(among: absence.present)
                    }
                    if round % 5 == 0 { absence.pass(seconds: 1) }
                }
                absence.pass(seconds: 22)
                used.append(absence.present.reduce(0) { $0 + absence.partition($1).pointee.usedBytes })
            }
            // The slack is for tables, which do not shrink below a few buckets. A leak of 32 bytes in each round would
            // add 2,560.
            #expect(used[1] < used[0] + 1200, "\(used)")
            #expect(absence.end().count == 1)
        }

        @Test("The thousandth DEL of a hash of counters visits no more than the first", arguments: [true, false])
        func cost(hasRule: Bool) {
            var absence = Absence(2, without: hasRule ? [] : .resetsWaitForAll)
            let visits = (0..<(hasRule ? 1000 : 50)).map { round in
                let before = Table.visits
                for command in ["HINCRBY k p\(round) 1", "HINCRBY k u\(round) 1", "DEL k"] { absence.run(0, command) }
                return Table.visits - before
            }
            #expect((visits[visits.count - 1] < 2 * visits[0]) == hasRule)
        }
    }
#endif
