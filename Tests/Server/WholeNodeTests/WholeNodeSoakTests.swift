/// Random scenarios for as long as A2_SECONDS asks, from A2_SEED on.
///
/// Each seed gets a process, because a killed node leaks its heap, and so that a trap is reported with its seed.
import A2OS
import A2TestSupport
import Testing

@Suite(.needsDebugBuild) struct WholeNodeSoakTests {
    @Test("Whole nodes keep the guarantees for as long as asked", .enabled(if: Search.seconds != nil))
    func soak() async {
        let end = SystemClock.monotonicMilliseconds + Int64((Search.seconds ?? 0) * 1000)
        let first = Search.seed ?? 1000
        var next = first
        var unreached = Set(ProbeList.all())
        while SystemClock.monotonicMilliseconds < end {
            let result = await #expect(
                processExitsWith: .success, observing: [\.standardOutputContent], "A2_SEED=\(next)"
            ) { [seed = next as UInt64] in
                ScenarioTests.runRandomScenario(seed: seed)
                for name in ProbeList.unreached() { print(name) }
            }
            if let result, result.exitStatus == .exitCode(0) {
                let output = String(decoding: result.standardOutputContent, as: UTF8.self)
                unreached.formIntersection(output.split(separator: "\n").map(String.init))
            }
            next += 1
        }
        print("seeds \(first)..<\(next) of whole nodes were judged")
        // The soak of the single modules may be running in this process.
        for name in unreached.intersection(ProbeList.unreached()).sorted() { print("never reached: \(name)") }
    }
}
