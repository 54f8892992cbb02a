/// Faults of expiry that the soak has found, each as a directed scenario.
import A2Base
import A2Keyspace
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct ExpiryRegressionTests {
    @Test("A field that outlives one deadline expires at its next")
    func secondDeadlineOfField() {
        var regions = Regions(2)
        for command in ["HSET k y 2", "HINCRBY k x 1", "HPEXPIRE k 100 FIELDS 1 x"] { regions.run(0, command) }
        regions.run(1, "HINCRBY k x 1", later: 200)
        regions.run(1, "HPEXPIRE k 300 FIELDS 1 x")
        regions.synchronize()
        for node in 0..<2 { #expect(regions.run(node, "HLEN k") == .integer(2)) }
        for node in 0..<2 { #expect(regions.run(node, "HLEN k", later: 400) == .integer(1)) }
    }

    @Test("Of a field's counter, only the increments that outlive its deadline show")
    func partlyExpiredCounter() {
        var regions = Regions(2)
        for command in ["HINCRBY k x 3", "HPEXPIRE k 100 FIELDS 1 x"] { regions.run(0, command) }
        regions.run(1, "HINCRBY k x 3")
        regions.run(1, "HINCRBY k x 1", later: 200)
        regions.synchronize()
        #expect(regions.shown() == ["hash {x 4}"])
    }

    #if DEBUG
        @Test(
            "A SET removes an expired collection, whether or not a reader has looked at it", arguments: [false, true])
        func flaggedCollection(isRead: Bool) {
            var regions = Regions(2)
            regions.run(0, "SADD k a b")
            regions.synchronize()
            regions.run(0, "PEXPIRE k 100")
            // A change after the deadline makes readers flag the elements one by one.
            regions.run(1, "SREM k b", later: 200)
            regions.synchronize()
            if isRead { #expect(regions.run(0, "EXISTS k") == .integer(0)) }
            regions.run(0, "SET k v")
            let partition = regions.simulation.nodes[0].partition(Slots.partition(Regions.key))
            let cells = partition.pointee.describeCells(of: Array(Regions.key.utf8))
            #expect(cells.count == 1, "\(cells)")
        }
    #endif

    @Test("A clock that is set back before a deadline shows the whole collection again")
    func clockSetBack() {
        var regions = Regions(2)
        regions.run(0, "SADD k old")
        regions.synchronize()
        regions.run(0, "PEXPIRE k 100")
        regions.run(1, "SADD k new", later: 200)
        regions.synchronize()
        #expect(regions.run(0, "SCARD k") == .integer(1))
        #expect(regions.run(0, "SCARD k", later: -150) == .integer(2))
    }
}
