/// A peer that has fallen out of the backlog gets what it lacks from the log, and by state transfer only what the log lacks.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// Writes several times as much as the backlog holds at node `id`, with commands of several kinds.
    fileprivate func overrun(at id: Int, rounds: Int = 1000) {
        let value = String(repeating: "v", count: 3000)
        for first in stride(from: 0, to: rounds, by: 50) {
            let lines = (first..<first + 50).flatMap {
                ["SET key:\(id):\($0) \(value)", "INCR counter:\($0 % 50)"]
                    + ($0 % 10 == 0 ? ["DEL key:\(id):\($0 / 2)"] : [])
            }
            _ = ask(self[id], lines.map(\.words))
        }
        _ = ask(self[id], ["MULTI", "APPEND a x", "APPEND b x", "APPEND c x", "EXEC"].map(\.words))
    }

    fileprivate func expectService(by id: Int, framesMin: Int64 = 1000) {
        awaitEqualData(milliseconds: 20_000)
        wait { figure("a2_log_peers", at: id) == 0 ? nil : "a peer stays in the log" }
        wait(milliseconds: 3000) {
            figure("a2_log_frames_served", at: id) > framesMin ? nil : "the log of node \(id) has served too little"
        }
        for node in members { checkCounters(of: node) }
    }
}

@Suite(.longRunning, .needsDebugBuild) struct CatchUpTests {
    enum Absence: CaseIterable { case blocked, paused, stopped, killed, bothStopped }

    private static let options = ["snapshot-after-bytes=1gb"]
    private let pair = Layout(regions: [2], fsync: "everysec", options: options)

    @Test("A peer that was away for more than the backlog gets all of it from the log", arguments: Absence.allCases)
    func away(absence: Absence) {
        simulate(pair) { cluster in
            cluster.overrun(at: 1, rounds: 100)
            cluster.expect("WAITAOF 1 1 0", at: 1, gives: "1 1")
            // The peer records its position with the next renewals of its lease.
            cluster.pass(milliseconds: 6000)
            var repaired = cluster.figure("a2_keys_repaired", at: 2)
            switch absence {
            case .blocked: cluster.setLinks(of: 2, "BLOCK")
            case .paused: cluster[2].process?.setPaused(true)
            case .stopped, .bothStopped: cluster.stop(cluster[2])
            case .killed: cluster[2].process?.kill()
            }
            cluster.overrun(at: 1)
            if absence == .bothStopped {
                cluster.stop(cluster[1])
                cluster.start(cluster[1])
            }
            switch absence {
            case .blocked: cluster.setLinks(of: 2, "UP")
            case .paused: cluster[2].process?.setPaused(false)
            case .stopped, .killed, .bothStopped:
                cluster.start(cluster[2])
                repaired = 0
            }
            cluster.expectService(by: 1, framesMin: absence == .paused ? 0 : 1000)
            cluster.expect("GET counter:7", at: 2, gives: "22")
            for id in [1, 2] { cluster.overrun(at: id, rounds: 50) }
            cluster.awaitEqualData()
            cluster.expect(cluster.figure("a2_keys_repaired", at: 2) == repaired, "keys came by state transfer")
            cluster.expect(cluster.figure("a2_gaps", at: 2) == 0, "the stream had a gap")
            cluster.expect(!cluster[2].hasLogged("no timestamp is used twice"), "node 2 has changed its replica id")
        }
    }

    @Test("Of three nodes, each writer serves its own writes to the one that was away") func three() {
        simulate(Layout(fsync: "everysec", options: Self.options)) { cluster in
            let repaired = cluster.figure("a2_keys_repaired", at: 3)
            cluster.setLinks(of: 3, "BLOCK")
            for id in 1...3 { cluster.overrun(at: id, rounds: id == 3 ? 100 : 1000) }
            cluster.setLinks(of: 3, "UP")
            for id in [1, 2] { cluster.expectService(by: id) }
            // Some keys may come by state transfer: until both links are up, node 3 asks one peer for the writes of the
            // other.
            cluster.expect(cluster.figure("a2_keys_repaired", at: 3) - repaired < 1000, "most keys came as states")
        }
    }

    @Test("Where the log has been dropped, states bring the rest") func droppedLog() {
        simulate(pair) { cluster in
            cluster.setLinks(of: 2, "BLOCK")
            cluster.overrun(at: 1)
            cluster.ask(cluster[1], "CONFIG SET snapshot-keep 1")
            cluster.ask(cluster[1], "SAVE")
            cluster.wait { cluster.figure("a2_log_segments", at: 1) == 1 ? nil : "the log is kept" }
            cluster.setLinks(of: 2, "UP")
            cluster.awaitEqualData(milliseconds: 20_000)
            cluster.pass(milliseconds: 2000)
            cluster.expect(cluster.figure("a2_log_frames_served", at: 1) == 0, "a dropped log was served")
            cluster.expect(cluster.figure("a2_keys_repaired", at: 2) > 800, "no states have come")
        }
    }
}
