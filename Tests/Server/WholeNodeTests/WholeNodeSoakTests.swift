/// Random scenarios for as long as A2_SECONDS asks, from A2_SEED on. A2_SIM_FAULTS, such as "clone,rollback", skips those
/// that have none of these faults.
///
/// Each seed gets a process, because a killed node leaks its heap, and so that a trap is reported with its seed.
import A2Base
import A2OS
import A2Simulator
import A2TestSupport
import Foundation
import Synchronization
import Testing

/// What the process of one seed prints.
private struct SeedReport: Codable {
    let simulatedMilliseconds: Int64
    let probes: Set<String>
    let tally: Tally
}

@Suite(.needsDebugBuild) struct WholeNodeSoakTests {
    @Test("Whole nodes keep the guarantees for as long as asked", .enabled(if: Search.seconds != nil))
    func soak() async throws {
        let end = SystemClock.monotonicTime + Int64((Search.seconds ?? 0) * 1000)
        let first = Search.seed ?? 1000
        var next = first
        var reached: Set<String> = []
        var combined: Set<String> = []
        var simulatedMilliseconds: Int64 = 0
        var judgedCount = 0
        var tally = Tally()
        let names = TestEnvironment.variable("A2_SIM_FAULTS")?.split(separator: ",")
        let wanted = Fault.allCases.filter { names?.contains("\($0)"[...]) ?? true }
        try #require(wanted.count == names?.count ?? wanted.count, "A2_SIM_FAULTS must name cases of Fault")
        while SystemClock.monotonicTime < end {
            while !wanted.contains(where: Scenario(randomFrom: next).has) { next += 1 }
            judgedCount += 1
            let result = await #expect(
                processExitsWith: .success, observing: [\.standardOutputContent], "A2_SEED=\(next)"
            ) { [seed = next as UInt64] in
                endProcessOnHang()
                let outcome = ScenarioTests.runRandomScenario(seed: seed)
                let report = SeedReport(
                    simulatedMilliseconds: outcome.simulatedMilliseconds, probes: ProbeList.reached,
                    tally: outcome.tally)
                print(String(decoding: try JSONEncoder().encode(report), as: UTF8.self))
            }
            if let result, result.exitStatus == .exitCode(0) {
                let report = try JSONDecoder().decode(SeedReport.self, from: Data(result.standardOutputContent))
                simulatedMilliseconds += report.simulatedMilliseconds
                reached.formUnion(report.probes)
                tally.add(report.tally)
                combined.formUnion(Scenario(randomFrom: next).featurePairs)
            }
            next += 1
        }
        print(
            "\(judgedCount) of the seeds \(first)..<\(next) of whole nodes were judged, in \(simulatedMilliseconds / 1000) simulated seconds"
        )
        for line in tally.lines { print(line) }
        // The soak of the single modules may be running in this process.
        for name in ProbeList.unreached() where !reached.contains(name) { print("never reached: \(name)") }
        let possible = Set((0..<3000).flatMap { Scenario(randomFrom: $0).featurePairs })
        for pair in possible.subtracting(combined).sorted() { print("never combined: \(pair)") }
    }
}

/// Simulated time cannot notice a thread that spins without any system call, so a real thread watches the scheduler.
func endProcessOnHang() {
    _ = try? A2OS.Thread.start(name: "watchdog") {
        while true {
            let count = SimScheduler.switchCount.load(ordering: .relaxed)
            sleep(30)
            if SimScheduler.switchCount.load(ordering: .relaxed) == count {
                preconditionFailure("a simulated thread hangs")
            }
        }
    }
}
