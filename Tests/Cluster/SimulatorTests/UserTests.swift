/// Users on simulated clusters.
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite struct UserTests {
    @Test("Revocation wins, also once the edits are stable", arguments: [2, 3]) func conflicts(nodes: Int) {
        let scenario = Scenario.mesh(nodes)
        let failures = UserConflicts.failures(nodes: nodes) { node, command in
            let loop = SimulatedLoop(scenario, node)
            scenario.pass(1)
            loop.send(command, as: 0)
            return loop.replies[0]?.leaves ?? []
        } setLinks: { areUp in
            for other in 1..<nodes { if areUp { scenario.join(0, other) } else { scenario.part(0, other) } }
            if areUp { scenario.pass(10_000) }
        }
        #expect(failures + scenario.rest() == [])
    }
}
