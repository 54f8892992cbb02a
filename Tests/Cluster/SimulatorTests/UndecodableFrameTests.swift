/// A frame whose checksum is right, but whose records no node can read.
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct UndecodableFrameTests {
    /// The simulator stops at the first error in a log, so poison.py tests the state transfer that follows.
    @Test("The receiver reports the frame") func report() {
        let scenario = DirectedScenario.mesh(2)
        scenario.node(0).core.executor.context.pointee.records.append(0xFF as UInt8)
        scenario.run(0, "SET {a}c spoiled")
        scenario.run(0, "SET {a}d later")
        scenario.pass(3000)
        #expect(scenario.node(1).core.node.health.undecodableFrame.withLock { $0?.write } != nil)
        #expect(scenario.node(1).lines.count { $0.text.contains("cannot be decoded") } == 1)
    }
}
