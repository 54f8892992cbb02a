/// How a member's record of a peer's runs judges the runs that the peer's directory lists.
import A2PeerWire
import Testing

@Suite struct RunHistoryTests {
    /// Each pair is the id and the base of a `DirectoryRun`.
    private static func runs(_ pairs: (UInt64, UInt64)...) -> [DirectoryRun] {
        pairs.map { DirectoryRun(id: $0, baseTick: $1) }
    }

    private static func record(_ runs: [DirectoryRun], fence: UInt64) -> RunHistory {
        var record = RunHistory(incarnation: 7)
        record.runs = runs
        record.fenceTick = fence
        return record
    }

    /// The member has heard run 2 up to the tick 250.
    private let heard = record(runs((1, 0), (2, 100)), fence: 250)

    @Test("The same run, and runs that begin after its last fence, continue a record") func continues() {
        for runs in [heard.runs, heard.runs + Self.runs((3, 250), (4, 300)), Self.runs((9, 250))] {
            #expect(heard.divergenceTick(from: runs) == nil)
        }
        #expect(RunHistory(incarnation: 7).divergenceTick(from: heard.runs) == nil)
    }

    @Test("A directory diverges where it has missed a fence or a whole run") func diverges() {
        #expect(heard.divergenceTick(from: heard.runs + Self.runs((3, 249), (4, 900))) == 249)
        #expect(heard.divergenceTick(from: Self.runs((1, 0), (3, 50))) == 50)
        // The original directory returns after its clone has taken over.
        #expect(heard.divergenceTick(from: Self.runs((1, 0))) == 100)
        let late = Self.record(Self.runs((8, 700)), fence: 800)
        #expect(late.divergenceTick(from: Self.runs((1, 0), (3, 50), (4, 900))) == 50)
    }

    @Test("Two records contradict each other if neither run begins after the other's last fence") func contradiction() {
        #expect(heard.contradicts(Self.record(Self.runs((3, 200)), fence: 900)))
        #expect(!heard.contradicts(Self.record(Self.runs((3, 250)), fence: 900)))
        #expect(!heard.contradicts(Self.record(Self.runs((1, 0)), fence: 100)))
        #expect(!heard.contradicts(Self.record(heard.runs, fence: 900)))
    }

    @Test("Kept runs are read back, and only the latest are kept") func keeping() {
        var kept = KeptRuns()
        for id: UInt64 in 1...20 { kept.begin(DirectoryRun(id: id, baseTick: id)) }
        #expect(kept.runs.map(\.id) == Array(13...20))
        kept.records = [heard]
        kept.copy = KeptRuns.Copy(hasAllVotes: true)
        kept.copy?.latestWriteTick = 5
        #expect(KeptRuns(kept.encoded) == kept)
        #expect(KeptRuns([]) == KeptRuns())
    }
}
