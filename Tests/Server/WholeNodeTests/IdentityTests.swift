/// The promises that a node keeps in its identity file: its membership and its clock lease.
import A2Simulator
import A2TestSupport
import Testing

@testable import A2Server
@testable import A2ServerParts

@Suite(.longRunning, .needsDebugBuild) struct IdentityTests {
    @Test("A node that loses power just after its reply to A2.LEAVE still leaves") func leave() {
        simulate(Layout(), mutation: ServerFaults.repliesBeforeMembersAreDurable, symptom: "still a member") {
            cluster in
            cluster[3].machine.syncMicroseconds = 20_000
            cluster.leave(cluster[3], losesPower: true)
        }
    }

    @Test("A clock that was a day ahead for a moment does not bar writes after the next restart") func clockLease() {
        simulate(Layout(), mutation: ServerFaults.leaseFollowsAnyClock, symptom: "clock") { cluster in
            cluster.expectedErrors.append("clock")
            cluster[3].machine.wallOffsetMilliseconds += 86_400_000
            cluster.pass(milliseconds: 2000)
            cluster[3].machine.wallOffsetMilliseconds -= 86_400_000
            cluster.ask(cluster[3], "SET k 1")
            cluster.expectedErrors = []
            cluster.restart(cluster[3])
            cluster.pass(milliseconds: 2000)
            cluster.ask(cluster[3], "SET k 2")
        }
    }
}
