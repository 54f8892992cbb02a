/// Seeded random commands against a redis-server: every reply is compared.
///
/// The bounded run is part of every test run. `A2_SEED=n` plays one seed, `A2_DIFF_COMMANDS=n` sets how
/// many commands, `A2_SECONDS=n` goes on with new seeds for that long, `A2_DIFF_ONLY=SET,GET` leaves the
/// other commands out.
import A2Base
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct RandomCommands {
        @Test("Random commands are answered as redis-server answers them")
        func likeRedis() throws {
            let plan = DifferencePlan.current
            let runs = [2, 3].map { version in
                Result {
                    DifferenceRun(
                        oracle: try Endpoint(server: try .start(.redis), protocolVersion: version),
                        subject: try Endpoint(
                            server: try .start(TestEnvironment.subject), protocolVersion: version))
                }
            }
            var summary = DifferenceSummary()
            let seconds = try secondsTaken {
                let deadline = plan.seconds.map { Deadline(seconds: $0) }
                var seed = plan.firstSeed
                while deadline.map({ !$0.hasPassed }) ?? (seed < plan.firstSeed + UInt64(plan.seedCount)) {
                    if summary.findings.count >= DifferenceRun.enoughFindings { break }
                    let version = DifferencePlan.protocolVersion(seed: seed)
                    do {
                        try runs[version - 2].get().runSeed(
                            seed, commands: plan.commandsPerSeed, only: plan.only, into: &summary)
                    } catch { throw TestSupportError("seed \(seed): \(error)") }
                    seed += 1
                }
            }
            print(
                "\(summary.commands) random commands compared in \(Int(seconds)) s, \(summary.findings.count) findings")
            for finding in summary.findings { Issue.record("\(finding)") }
            // A run of full length must have compared enough of everything.
            if plan.seconds == nil, plan.only == nil, plan.seedCount * plan.commandsPerSeed >= 200_000,
                summary.findings.isEmpty
            {
                #expect(summary.commands >= 200_000)
                #expect(summary.unanswered(try runs.map { try $0.get() }) == [], "commands that only ever failed")
            }
        }

        @Test("Random commands are answered the same if every value spills to the tier after every command")
        func likeRedisWhenCold() throws {
            let plan = DifferencePlan.current
            let directory = try TemporaryDirectory()
            var options = ServerProcess.Options(
                settings: [
                    ("data-dir", directory.file("data")), ("tier-dir", directory.file("tier")), ("tier-size", "64mb"),
                ])
            options.directory = directory
            options.environment = ["TIER_SPILLS_ALL": "1"]
            let subject = try ServerProcess.start(.a2, options)
            let oracle = try ServerProcess.start(.redis)
            let deadline = plan.seconds.map { Deadline(seconds: $0) }
            var summary = DifferenceSummary()
            var seed = plan.firstSeed
            repeat {
                let version = DifferencePlan.protocolVersion(seed: seed)
                let run = DifferenceRun(
                    oracle: try Endpoint(server: oracle, protocolVersion: version),
                    subject: try Endpoint(server: subject, protocolVersion: version))
                // CONFIG commands are left out, because a tier changes the default of maxmemory.
                try run.runSeed(
                    seed, commands: plan.commandsPerSeed / 2, only: plan.only,
                    adapting: { $0.filter { !$0.name.hasPrefix("CONFIG") } }, into: &summary)
                seed += 1
            } while summary.findings.isEmpty
                && (deadline.map { !$0.hasPassed } ?? (seed < plan.firstSeed + UInt64(Search.runs ?? 2)))
            print("\(summary.commands) commands compared on cold keys")
            for finding in summary.findings { Issue.record("\(finding)") }
        }

        /// Three nodes that all vote in the keyspace `all`, which is database 0.
        private func startStrongDatabase() throws -> Mesh {
            // An election would fail the EXEC of a WATCH.
            let timeouts = [("strong-timeout", "40000"), ("strong-election-timeout", "40000")]
            let mesh = try Mesh(3, settings: timeouts, isDurable: true)
            try mesh.waitUntilAllWritable()
            let operating = try mesh.connect(0)
            try mesh.waitUntilEqual()
            try operating.run("FLUSHALL")
            try mesh.waitUntilEqual()
            try #require(try operating.run("A2.KEYSPACE CREATE all") == .ok)
            try #require(try poll(forSeconds: 40) { try operating.run("A2.KEYSPACE VOTERS all 1 2 3") == .ok })
            return mesh
        }

        /// The clients use node 1, while nodes 2 and 3 hand the keyspace back and forth.
        @Test("Random commands are answered the same in a strong database, through a node that is not the owner")
        func likeRedisWhenStrong() throws {
            let plan = DifferencePlan.current
            let mesh = try startStrongDatabase()
            let operating = try mesh.connect(1)
            try #require(try poll(forSeconds: 40) { try operating.run("A2.KEYSPACE OWNER all 2") == .ok })
            let oracle = try ServerProcess.start(.redis)
            let deadline = plan.seconds.map { Deadline(seconds: $0) }
            var summary = DifferenceSummary()
            var seed = plan.firstSeed
            var batches = 0
            var handOvers = 0
            repeat {
                let version = DifferencePlan.protocolVersion(seed: seed)
                let run = DifferenceRun(
                    oracle: try Endpoint(server: oracle, protocolVersion: version),
                    subject: try Endpoint(server: try mesh.node(0), protocolVersion: version))
                var filter = StrongFilter()
                var isHandingOver = false
                func adapt(_ batch: [Step]) throws -> [Step] {
                    batches += 1
                    // With even seeds the hand-over runs beside the next batches.
                    guard seed % 2 == 0 else { return filter.allowed(batch) }
                    if batches % 10 == 0 {
                        if isHandingOver { #expect(try operating.receive() == .ok) }
                        isHandingOver = true
                        handOvers += 1
                        try operating.send(raw: bytes("A2.KEYSPACE OWNER all \(2 + handOvers % 2)\r\n"))
                    }
                    // A change of owner fails the EXEC of a WATCH.
                    return filter.allowed(batch).filter { $0.name != "WATCH" }
                }
                try run.runSeed(
                    seed, commands: plan.commandsPerSeed / 6, only: plan.only, adapting: adapt, into: &summary)
                // The next seed uses WATCH, so it must not begin before the last hand-over has ended.
                if isHandingOver { #expect(try operating.receive() == .ok) }
                seed += 1
            } while summary.findings.isEmpty
                && (deadline.map { !$0.hasPassed } ?? (seed < plan.firstSeed + UInt64(Search.runs ?? 2)))
            print("\(summary.commands) commands compared in a strong database, with \(handOvers) hand-overs")
            for finding in summary.findings { Issue.record("\(finding)") }
            try mesh.waitUntilEqual()
        }

        @Test("The next owner of a strong database does not count a key that the last one found expired")
        func expiredBeforeHandOver() throws {
            let mesh = try startStrongDatabase()
            let client = try mesh.connect(0)
            // Sweeps that free few of the keys with a TTL pause for longer each time.
            for key in 0..<30 { try client.run("SET lasting:\(key) v EX 9000") }
            for round in 0..<10 {
                try #require(try client.run("SET k v PX 1") == .ok)
                try #require(try poll(forSeconds: 40) { try client.run("EXISTS k") == .integer(0) })
                try #require(
                    try poll(forSeconds: 40) { try client.run("A2.KEYSPACE OWNER all \(2 + round % 2)") == .ok })
                #expect(try client.run("DBSIZE") == .integer(30), "round \(round)")
            }
        }

        @Test("Random commands are answered the same on spread data, through one node of five, with tagged keys")
        func likeRedisWhenSpread() throws {
            let plan = DifferencePlan.current
            // With one copy no delay can change a home, which would fail the EXEC of a WATCH.
            let mesh = try Mesh(5, settings: [("copies", "1"), ("hash-max-listpack-value", "1000000")])
            try mesh.waitUntilPlaced()
            let oracle = try ServerProcess.start(.redis)
            let deadline = plan.seconds.map { Deadline(seconds: $0) }
            var summary = DifferenceSummary()
            var seed = plan.firstSeed
            repeat {
                let version = DifferencePlan.protocolVersion(seed: seed)
                let run = DifferenceRun(
                    oracle: try Endpoint(server: oracle, protocolVersion: version),
                    subject: try Endpoint(server: try mesh.node(0), protocolVersion: version))
                var filter = SpreadFilter(seed: seed)
                try run.runSeed(
                    seed, commands: plan.commandsPerSeed / 6, only: plan.only, adapting: { filter.allowed($0) },
                    afterReset: { filter.noteNewConnections() }, into: &summary)
                seed += 1
            } while summary.findings.isEmpty
                && (deadline.map { !$0.hasPassed } ?? (seed < plan.firstSeed + UInt64(Search.runs ?? 2)))
            print("\(summary.commands) commands compared on spread data")
            for finding in summary.findings { Issue.record("\(finding)") }
        }

        @Test("IntendedDifferences.md says what the table says")
        func intendedDifferencesPage() throws {
            let page = URL(fileURLWithPath: helper("../../Sources/IntendedDifferences.md"))
            if TestEnvironment.variable("A2_REWRITE") != nil {
                try IntendedDifference.page.write(to: page, atomically: true, encoding: .utf8)
            }
            #expect(try String(contentsOf: page, encoding: .utf8) == IntendedDifference.page)
        }
    }
}
