/// The replies of a node that starts empty, before it has loaded the data of its peers.
import A2Base
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct LoadingTests {
    private let loading = ReplyValue.error(Array("LOADING Redis is loading the dataset in memory".utf8))

    /// The distinct replies to reads of a key, in order.
    private func answers(_ scenario: DirectedScenario, _ milliseconds: Int64) -> [ReplyValue] {
        var answers: [ReplyValue] = []
        for _ in 0..<milliseconds / 5 {
            let reply = scenario.run(0, "GET {a}x", later: 5)
            if reply != answers.last { answers.append(reply) }
        }
        return answers
    }

    @Test("A node that comes back with nothing shows no key as missing that its peers have", arguments: [2, 3])
    func comesBack(size: Int) {
        let scenario = DirectedScenario.mesh(size)
        scenario.run(1, "SET {a}x 1")
        scenario.pass(500)
        scenario.crash(0)
        // In a cluster of three, a second node is down as well.
        if size == 3 { scenario.crash(2) }
        scenario.pass(10)
        scenario.cluster.start(0, seeds: [1])
        #expect(answers(scenario, 8000) == [loading, .bulk([49])])
    }

    @Test("A node keeps answering LOADING while the data of its peers arrives slowly")
    func slowly() {
        let scenario = DirectedScenario.mesh(2)
        scenario.run(1, "SET {a}x 1")
        scenario.pass(500)
        scenario.crash(0)
        scenario.cluster.start(0, seeds: [1])
        // The link breaks again and again before anything has come.
        for _ in 0..<40 {
            scenario.breakConnections()
            #expect(answers(scenario, 5).allSatisfy { $0 == loading })
            scenario.pass(3)
        }
        #expect(answers(scenario, 8000).last == .bulk([49]))
    }

    @Test("A node that reaches no peer keeps answering LOADING, and logs the address every ten seconds")
    func alone() {
        let scenario = DirectedScenario.mesh(2)
        for index in 0..<2 { scenario.crash(index) }
        scenario.cluster.start(0, seeds: [1])
        scenario.pass(35_000)
        #expect(answers(scenario, 10) == [loading])
        let reason = text(scenario.run(0, "A2.READY"))
        #expect(reason.contains("LOADING this node is not ready") && reason.contains(":16379"), "\(reason)")
        #expect(
            scenario.node(0).lines.count { $0.text.contains("n2:16379. Start them, or run 'a2 cluster init'") } == 4)
    }
}
