/// Members write, expire, move and flush keys, and exchange their frames at random. Whatever a member shows for its keys,
/// its search indexes must show too.
import A2Base
import A2RESP
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct RandomIndexTests {
    /// The last key does not have the prefix of the indexes.
    private static let keys = ["{a}0", "{a}1", "{a}2", "{b}0", "{b}1", "x{a}"]
    private static let definitions = [
        "hashes": "FT.CREATE hashes PREFIX 1 { SCHEMA n NUMERIC",
        "documents": "FT.CREATE documents ON JSON PREFIX 1 { SCHEMA $.n AS n NUMERIC",
    ]
    private static let writes = [
        "HSET K n N", "HSET K n N", "HSET K n N other N", "HINCRBY K n N", "HDEL K n", "HSET K n text", "DEL K",
        "SET K N",
        "SET K N PX T", "PEXPIRE K T", "PEXPIRE K T", "PERSIST K", "HPEXPIRE K T FIELDS 1 n", "HPERSIST K FIELDS 1 n",
        "RENAME K K", "COPY K K REPLACE", "MOVE K 1", "JSON.SET K $ {\"n\":N}", "JSON.SET K $ {\"n\":N}",
        "JSON.NUMINCRBY K $.n N", "JSON.DEL K $.n", "JSON.SET K $.n N", "SADD K N",
    ]

    private func write(_ random: inout SeededRandom) -> String {
        Self.writes[random.below(Self.writes.count)].split(separator: " ").map { word in
            switch word {
            case "K": Self.keys[random.below(Self.keys.count)]
            case "T": "\(1 + random.below(60))"
            case "N", "{\"n\":N}": String(word).replacing("N", with: "\(random.below(9))")
            default: String(word)
            }
        }.joined(separator: " ")
    }

    /// A query that returns the numbers stored in the index itself, so that a stale entry shows.
    private func query(_ index: String) -> String { "FT.AGGREGATE \(index) * LOAD 2 __key n SORTBY 1 @__key" }

    /// What `query` has to give, from the keys themselves.
    private func scan(_ index: String, on node: Int, _ regions: inout Regions) -> ReplyValue {
        func bulk(_ text: String) -> ReplyValue { .bulk(Array(text.utf8)) }
        let isOfHashes = index == "hashes"
        let rows = Self.keys.dropLast().compactMap { key -> ReplyValue? in
            guard regions.run(node, "TYPE \(key)", later: 0) == .simple(Array((isOfHashes ? "hash" : "ReJSON-RL").utf8))
            else { return nil }
            let read = isOfHashes ? "HGET \(key) n" : "JSON.GET \(key) .n"
            guard case .bulk(let number) = regions.run(node, read, later: 0) else {
                return .array([bulk("__key"), bulk(key)])
            }
            return number == Array("text".utf8) ? nil : .array([bulk("__key"), bulk(key), bulk("n"), .bulk(number)])
        }
        return .array([.integer(Int64(rows.count))] + rows)
    }

    /// Checks that the index agrees with the keys. If there are `writes`, the query runs after them in the same
    /// transaction.
    private func check(_ index: String, on node: Int, after writes: [String], _ regions: inout Regions, seed: UInt64)
        throws
    {
        // Creates the index again, because a flush removes the definitions. Equal definitions from several members are
        // one index.
        regions.run(node, try #require(Self.definitions[index]))
        for command in writes.isEmpty ? [] : ["MULTI"] + writes { regions.run(node, command, later: 0) }
        var found = regions.run(node, query(index), later: 0)
        if !writes.isEmpty, case .array(let replies) = regions.run(node, "EXEC", later: 0) {
            found = replies[writes.count]
        }
        let expected = scan(index, on: node, &regions)
        try #require(found == expected, "seed \(seed), node \(node), \(writes)")
    }

    @Test("Every query equals a plain scan of the visible keys", arguments: Search.seeds(count: 3, from: 1))
    func queries(seed: UInt64) throws {
        let members = seed % 3 == 0 ? 1 : 3
        var regions = Regions(members)
        var random = SeededRandom(seed: seed)
        for _ in 0..<600 {
            let node = random.below(members)
            let index = random.below(3) == 0 ? "documents" : "hashes"
            switch random.below(100) {
            case 0..<40: regions.run(node, write(&random))
            case 40..<65:
                let origin = random.below(members)
                for _ in 0..<random.below(24) { regions.simulation.deliver(from: origin, to: node) }
            case 65..<70: regions.beat()
            case 70..<75: regions.simulation.maintain(node)
            case 75: regions.run(node, "FLUSHDB")
            case 76..<82:
                try check(index, on: node, after: (0..<3).map { _ in write(&random) }, &regions, seed: seed)
            default: try check(index, on: node, after: [], &regions, seed: seed)
            }
        }
        regions.synchronize()
        for node in 0..<members { try check("hashes", on: node, after: [], &regions, seed: seed) }
        #expect(regions.simulation.failures == [], "seed \(seed)")
    }

    @Test("Of two concurrent definitions the later wins, and a drop reaches every member")
    func definitions() {
        var regions = Regions(3)
        regions.run(0, "HSET k first 1 second 2")
        regions.run(0, "FT.CREATE i SCHEMA first AS n NUMERIC")
        regions.run(1, "FT.CREATE i SCHEMA second AS n NUMERIC")
        regions.run(0, "FT.ALIASADD other i")
        let request = "FT.SEARCH other @n==2 LIMIT 0 0 DIALECT 2"
        #expect(regions.run(0, request) == .array([.integer(0)]))
        regions.synchronize()
        for node in 0..<3 { #expect(regions.run(node, request) == .array([.integer(1)])) }
        regions.run(2, "FT.DROPINDEX i DD")
        regions.synchronize()
        for node in 0..<3 {
            #expect(regions.run(node, "FT._LIST") == .array([]) && regions.run(node, "DBSIZE") == .integer(0))
        }
    }
}
