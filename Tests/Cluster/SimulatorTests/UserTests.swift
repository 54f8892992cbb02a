/// Users on simulated clusters.
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite struct UserTests {
    @Test("Revocation wins, also once the edits are stable", arguments: [2, 3]) func conflicts(nodes: Int) {
        let scenario = DirectedScenario.mesh(nodes)
        let failures = UserConflicts.failures(nodes: nodes) { node, command in
            scenario.pass(1)
            return scenario.call(node, command)?.leaves ?? []
        } setLinks: { areUp in
            for other in 1..<nodes { if areUp { scenario.join(0, other) } else { scenario.part(0, other) } }
            if areUp { scenario.pass(10_000) }
        }
        #expect(failures + scenario.rest() == [])
    }
}
