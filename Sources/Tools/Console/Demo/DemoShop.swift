/// The sample data of `a2 demo`, and the simulated clients of each region.
import A2Base
import A2OS
import A2RESPClient
import Synchronization

final class DemoShop: Sendable {
    private let isPaused = Atomic(false)
    /// Held during a round of requests.
    private let round = Guarded(())

    private static let products = [
        "kettle", "teapot", "grinder", "toaster", "whisk", "ladle", "colander", "skillet", "apron", "timer",
    ]
    private static let people = ["ada", "bao", "cruz", "dara", "emil", "fen", "gita", "hana", "ivo", "jun"]
    private static let userCount = 100

    static var sampleData: [[[UInt8]]] {
        let catalog = products.enumerated().flatMap { number, name in
            [
                "HSET product:\(number) name \(name) price \(9 + 7 * number).90", "SET stock:\(name) 1000000",
                "SADD category:\(number < 4 ? "appliances" : "utensils") \(name)", "ZADD bestsellers \(number) \(name)",
            ]
        }
        let users = (0..<userCount).map {
            "HSET user:\($0) name \(people[$0 % 10]) region \(DemoCluster.regions[$0 % 3])"
        }
        return (catalog + users + ["RPUSH news opening-day free-shipping"]).map { request($0) }
    }

    /// One visit to the shop.
    private static func visit(from region: String, _ random: inout SeededRandom) -> [[[UInt8]]] {
        let user = random.next() % UInt64(userCount)
        let number = Int(random.next() % UInt64(products.count))
        var lines = [
            "HGETALL user:\(user)", "HGETALL product:\(number)", "INCR visits", "PFADD visitors \(user)",
            "SET session:\(region):\(user) open EX 3600",
        ]
        if random.next() % 4 == 0 {
            lines += [
                "DECR stock:\(products[number])", "ZINCRBY bestsellers 1 \(products[number])",
                "XADD orders MAXLEN ~ 500 * user \(user) product \(products[number])",
            ]
        }
        return lines.map { request($0) }
    }

    /// Starts one thread, which simulates a client of each endpoint in turn. The clients run until the process ends,
    /// and retry while their node is down.
    func open(at endpoints: [Endpoint]) throws(SystemError) {
        _ = try Thread.start(name: "a2-demo-load") { [self] in
            var random = SeededRandom(seed: Entropy.seed)
            var connections: [Connection?] = endpoints.map { _ in nil }
            while true {
                round.withLock { _ in
                    for (index, endpoint) in endpoints.enumerated() where !isPaused.load(ordering: .relaxed) {
                        if connections[index]?.isOpen != true {
                            connections[index] = try? Connection(endpoint, clientName: "shop-\(endpoint.label)")
                        }
                        _ = try? connections[index]?.pipeline(Self.visit(from: endpoint.label, &random))
                    }
                }
                MachineFacts.pause(milliseconds: 100)
            }
        }
    }

    /// Runs `body` with the simulated clients paused, after their current requests have completed.
    func paused<Result>(_ body: () throws -> Result) rethrows -> Result {
        isPaused.store(true, ordering: .relaxed)
        defer { isPaused.store(false, ordering: .relaxed) }
        round.withLock { _ in }
        return try body()
    }
}
