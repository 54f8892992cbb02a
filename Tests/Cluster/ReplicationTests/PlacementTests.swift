/// The plan of a region: its balance, its zones, what a change moves, and the options in the member table.
import A2Base
import A2Membership
import A2PeerWire
import Testing

struct PlacementTests {
    private static let spread = (0..<Slots.partitionCount).filter { $0 != Placement.sharedPartition }

    private static func plan(
        _ nodes: some Sequence<Int>, copies: UInt8? = 3, replaced: Set<UInt8> = [],
        zone: (Int) -> Int = { $0 % 3 }, weight: (Int) -> UInt16 = { _ in 100 }
    ) -> Placement {
        let members = nodes.map { node in
            Placement.Member(
                node: UInt8(node),
                options: PlacementOptions(copies: copies, zone: "z\(zone(node))", weight: weight(node)))
        }
        return Placement(members: members, replaced: replaced)
    }

    private static func load(_ plan: Placement, _ node: Int) -> Int { plan.partitions(of: UInt8(node)).count - 1 }

    private static func moved(_ old: Placement, _ new: Placement) -> Int {
        spread.reduce(0) { $0 + Set(new.holders(of: $1)).subtracting(old.holders(of: $1)).count }
    }

    @Test func theSharedPartitionIsThatOfTheTag() {
        #expect(Array("{a2}".utf8).withView { Slots.partition(of: $0) } == Placement.sharedPartition)
    }

    /// The arguments bound the partitions of the fullest node, and those of the node that is home to most, in percent
    /// of the mean.
    @Test(arguments: [(6, 101, 102), (30, 102, 106), (60, 102, 118), (99, 104, 156), (252, 132, 198)])
    func balance(nodes: Int, fullestPercent: Int, busiestPercent: Int) {
        let plan = Self.plan(1...nodes)
        var loads = [Int](repeating: 0, count: 256)
        var homes = [Int](repeating: 0, count: 256)
        for partition in Self.spread {
            let holders = plan.holders(of: partition).map(Int.init)
            #expect(holders.map { $0 % 3 }.sorted() == [0, 1, 2])
            for holder in holders { loads[holder] += 1 }
            homes[holders[0]] += 1
        }
        #expect((loads.max() ?? 0) * nodes * 100 <= fullestPercent * 3 * 255)
        #expect((homes.max() ?? 0) * nodes * 100 <= busiestPercent * 255)
    }

    /// Nodes of different versions must compute the same plan.
    @Test func theFunctionIsFixed() {
        let plan = Self.plan(1...7)
        #expect([0, 1, 2, 100, 255].map(plan.holders) == [[4, 2, 6], [1, 6, 2], [6, 2, 1], [4, 3, 2], [6, 7, 2]])
        #expect(plan == Self.plan((1...7).reversed()))
    }

    @Test(arguments: [6, 10, 30]) func growingMovesLittle(nodes: Int) {
        let plan = Self.plan(1...nodes)
        #expect(Self.moved(plan, Self.plan(1...nodes + 1)) * (nodes + 1) <= 3 * (3 * 255))
        #expect(Self.moved(plan, Self.plan(1...2 * nodes)) * 200 <= 115 * (3 * 255))
    }

    @Test func sharesFollowWeights() {
        let weights: [UInt16] = [0, 100, 100, 200, 0]
        let plan = Self.plan(1...4, copies: 1, zone: { _ in 0 }, weight: { weights[$0] })
        for (node, share) in [(1, 64), (2, 64), (3, 128)] {
            #expect((share - 1...share).contains(Self.load(plan, node)))
        }
        #expect(plan.partitions(of: 4) == [Placement.sharedPartition])
        #expect(plan.holders(of: Placement.sharedPartition).last == 4)

        let heavy = Self.plan(1...3, copies: 2, zone: { _ in 0 }, weight: { [0, 10_000, 200, 100][$0] })
        #expect(Self.load(heavy, 1) > 200 && Self.load(heavy, 2) > Self.load(heavy, 3) * 3 / 2)
        #expect(Self.plan(1...4, weight: { _ in 0 }).holders(of: 9) == Self.plan(1...4).holders(of: 9))
    }

    @Test func theHighestCopiesThatAreSetCount() {
        func copies(_ stated: [UInt8?]) -> Int {
            Placement(
                members: stated.enumerated().map { .init(node: UInt8($0 + 1), options: PlacementOptions(copies: $1)) }
            ).copies
        }
        #expect([copies([1, nil, 2, nil]), copies([nil, nil, nil]), copies([9, 1]), copies([])] == [2, 3, 2, 0])
    }

    @Test func fewZonesTakeSeveralCopies() {
        let plan = Self.plan(1...6, zone: { $0 == 1 ? 0 : 1 })
        #expect(Self.spread.allSatisfy { plan.holders(of: $0).count == 3 && plan.isPlanned($0, on: 1) })
    }

    @Test(arguments: [[4], [1, 4, 7]] as [Set<UInt8>]) func deadHoldersGetSubstitutes(dead: Set<UInt8>) {
        let healthy = Self.plan(1...9)
        let plan = Self.plan(1...9, replaced: dead)
        for partition in Self.spread {
            #expect(plan.holders(of: partition) == healthy.holders(of: partition) + plan.substitutes(of: partition))
            let living = plan.holders(of: partition).filter { !dead.contains($0) }
            #expect(Set(living).count == 3 && living.count == 3)
            #expect(Set(living.map { $0 % 3 }).count == (dead.count == 1 ? 3 : 2))
            #expect(plan.home(of: partition) { !dead.contains($0) } == living[0])
        }
        #expect(Self.plan(1...3, replaced: [2]) == Self.plan(1...3))
    }

    @Test func aRowKeepsItsOptions() throws {
        func identity(replica: UInt16, incarnation: UInt128, name: String = "n") throws -> PeerIdentity {
            PeerIdentity(
                cluster: "a2", replica: Replica(rawValue: replica), incarnation: incarnation, name: name,
                region: "eu", address: try PeerAddress("127.0.0.1:1"))
        }
        let first = try identity(replica: 1, incarnation: 5)
        var table = MemberTable()
        table.admit(first)
        var peer = table
        #expect(!table.isSpread)
        let options = PlacementOptions(copies: 2, zone: "a", weight: 7)
        table.state(PlacementOptions(copies: 9), of: first.replica, incarnation: 5)
        table.state(options, of: first.replica, incarnation: 5)
        // A concurrent change of the row's other details.
        peer.admit(try identity(replica: 1, incarnation: 5, name: "renamed"))
        peer.merge(table.entries)
        table.merge(peer.entries)
        #expect(table == peer && table.isSpread && table.present.map(\.name) == ["renamed"])
        table.admit(try identity(replica: 257, incarnation: 6))
        #expect(Placement.members(of: table, region: "eu") == [.init(node: 1, options: options)])
        #expect(Placement.members(of: table, region: "us").isEmpty)
    }
}
