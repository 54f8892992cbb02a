/// Any two commands answer in a pipeline as they do one by one, wherever each of them runs.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct PairTests {
    /// Of the tags a, b and c, at least one has its home on another node. Keys with s: are strong.
    private static let steps: [[[String]]] = {
        let ofEachKind = ["{a}", "{b}", "{c}", "s:"].flatMap { tag in
            [
                "INCR \(tag)n", "GET \(tag)n", "HSET \(tag)h title lamp", "MULTI; INCR \(tag)n; DEL \(tag)h; EXEC",
                "EVAL return(redis.call('INCR',KEYS[1])) 1 \(tag)n",
            ]
        }
        let others = [
            "MGET {a}n {b}n {c}n", "MSET {a}n 5 {b}n 6 {c}n 7", "DEL {a}n {b}n {c}n", "EXISTS s:n s:h",
            "MGET {a}n s:n {b}n",
            "DEL s:n {a}n {c}n",
            "FT.SEARCH all lamp LIMIT 0 0", "FT.AGGREGATE all * GROUPBY 0 REDUCE COUNT 0", "KEYS {b}h", "KEYS s:n",
            "DBSIZE",
            "FLUSHDB", "PING", "WATCH {b}n; MULTI; INCR {b}n; EXEC", "WATCH s:n; MULTI; INCR s:n; EXEC",
            "RPUSH {c}q x; BLPOP {c}q 1", "RPUSH s:q x; BLPOP s:q 1", "JSON.SET {b}d $ 1; JSON.NUMINCRBY {b}d $ 1",
            "SELECT 1; GET {a}n; SELECT 0",
        ]
        return (ofEachKind + others).map { $0.split(separator: ";").map { String($0).words } }
    }()

    private static let reset = ["DEL {a}h {b}h {c}h {b}d", "DEL s:h", "MSET {a}n 1 {b}n 1 {c}n 1", "SET s:n 1"].map(
        \.words)

    @Test(
        "All ordered pairs",
        arguments: [
            Layout(regions: [2], copies: 1, hasKeyspace: true, hasDisks: false),
            Layout(regions: [3], copies: 2, fsync: "no", hasKeyspace: true, spills: true),
        ])
    func pairs(layout: Layout) {
        simulate(layout) { cluster in
            let client = cluster.client(2)
            for (first, second) in Self.steps.flatMap({ first in Self.steps.map { (first, $0) } }) {
                // A flush removes the index too.
                let reset = Self.reset + ["FT.CREATE all SCHEMA title TEXT".words]
                client.run(reset)
                let oneByOne = (first + second).map { client.run([$0])[0] }
                client.run(reset)
                let pipelined = client.run(first + second)
                cluster.expect(
                    pipelined == oneByOne,
                    "\(first + second) gives \(pipelined.map(\.leaves)) in a pipeline, and \(oneByOne.map(\.leaves)) one by one"
                )
            }
        }
    }
}
