/// The rules by which `a2 bench chaos` judges data, and the whole tool on real nodes. Faults run in .ci/nightly.
import A2Base
import A2RESP
import A2TestSupport
import Testing

@testable import A2Bench

@Suite struct ChaosLedgerTests {
    private let entries: [Int: ExpectedEffect] = [1: .present, 2: .removed, 3: .refused, 4: .unknown]

    private func verdicts(_ reading: KeyReading) -> [String] {
        ChaosLedger.discrepancies(entries, reading).map { String($0.prefix { $0 != ":" }) }
    }

    @Test(
        "Each way in which elements can contradict the replies has its name",
        arguments: [
            ([1], []), ([4, 1], []), ([4], ["lost write"]), ([1, 2], ["lost removal"]), ([1, 3], ["refused write"]),
            ([1, 1], ["doubled write"]), ([1, 4, 4], ["doubled write"]), ([1, 5], ["foreign data"]),
        ] as [([Int], [String])])
    func elements(found: [Int], expected: [String]) { #expect(verdicts(KeyReading(elements: found)) == expected) }

    @Test("A counter lies between the acknowledged increments and those that may have run")
    func counters() {
        #expect((0...3).map { verdicts(KeyReading(count: $0)) } == [["lost write"], [], [], ["doubled write"]])
        #expect(verdicts(KeyReading(elements: [1, 4], count: 2)) == [])
        #expect(verdicts(KeyReading(elements: [1, 4], count: 1)) == ["torn transaction"])
    }

    @Test("Only calls that lie wholly within one window count against a rate limit")
    func rate() {
        var ledger = ChaosLedger()
        let window = Int64(ChaosLedger.rateSeconds) * 1000
        for (start, end) in [(0, 5), (10, window), (20, 25), (window - 9, window - 1), (2 * window, 2 * window)] {
            ledger.admissions.append(ChaosLedger.Admission(start: .zero + start, end: .zero + end))
        }
        #expect(ledger.mostAdmittedInWindow == 3)
    }
}

@Suite(.blocking) struct ChaosTests {
    private func chaos(_ words: String...) throws -> (exit: ChildProcess.Exit, output: String) {
        let common = ["bench", "chaos", "--local", "1x2", "--faults", "none", "--duration", "1s", "--seed", "1"]
        return try ChildProcess.run(try TestEnvironment.a2Binary(), common + ["--drain-timeout", "200s"] + words)
    }

    @Test("A cluster without faults passes")
    func clean() throws {
        let run = try chaos()
        #expect(run.exit == .exited(0) && run.output.hasSuffix("seed 1, 0 faults: passed\n"), "\(run.output)")
    }

    @Test("A planted lost write and a planted stale read are both found")
    func planted() throws {
        let run = try chaos("--plant", "lost-write,stale-read")
        #expect(run.exit == .exited(1) && run.output.contains("\nlost write: "), "\(run.output)")
        #expect(run.output.contains("not linearizable") && run.output.contains("has failed its check"), "\(run.output)")
    }
}
