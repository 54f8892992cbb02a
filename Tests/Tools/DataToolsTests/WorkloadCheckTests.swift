/// The keyspaces that `a2 migrate` proposes for the lines of MONITOR.
import A2Commands
import A2NodeState
import Testing

@testable import A2Admin

@Suite struct WorkloadCheckTests {
    /// A command after `>` is a script's call.
    private func verdict(_ commands: String, given: [String] = [], isSpread: Bool = false) throws -> WorkloadVerdict {
        var sample = MonitorSample(.whole)
        for command in commands.split(separator: ";") {
            let words = command.split { " >".contains($0) }.map { "\"\($0)\"" }.joined(separator: " ")
            sample.take(Array("1.5 [0 \(command.contains(">") ? "lua" : "[::1]:5")] \(words)".utf8), of: 0)
        }
        sample.finish()
        return WorkloadVerdict(sample.workload, keyspaces: try StrongChoice(given).keyspaces, isSpread: isSpread)
    }

    @Test(
        "Locks, queues and conditional updates get a keyspace, with all keys that are used together",
        arguments: [
            ("SET page:1 x EX 5; INCR hits; MGET a:1 b:1; ZREM board ada", ""),
            ("SET lock:order:17 me NX PX 5; GET page:1", "0:lock:"),
            ("SETNX lock:a 1; BRPOP jobs:high jobs:low 1", "0:lock: 0:jobs:"),
            ("BRPOP queue:default 2; MULTI; SADD queues default; LPUSH queue:default job; EXEC", "0:"),
            ("ZRANGEBYSCORE schedule 0 9; ZREM schedule job", "0:"),
            ("WATCH stock:1; GET stock:1; MULTI; SET sold:1 1; EXEC", "0:"),
            ("EVALSHA 0 1 limit:1; >GET limit:1; >SET limit:1 2; GET page:1", "0:limit:"),
            ("EVALSHA 0 0; >LPOP jobs:1; >SADD busy x", "0:"),
        ])
    func proposals(commands: String, wanted: String) throws {
        let proposed = try verdict(commands).proposals.map(\.declaration)
        #expect(proposed.joined(separator: " ") == wanted)
        #expect(try verdict(commands, given: proposed).findings.isEmpty)
    }

    @Test("Only spread data needs a keyspace for commands across slots") func slots() throws {
        let commands = "MGET a:1 b:1; SUNION {x}:1 {x}:2; RENAME draft:1 draft:2"
        #expect(try verdict(commands).findings.isEmpty)
        #expect(try verdict(commands, isSpread: true).proposals.map(\.declaration) == ["0:draft:"])
    }

    @Test("A given keyspace may be narrower than the proposal, but must not split a group") func given() throws {
        #expect(
            try verdict("SETNX app:lock:1 x; SETNX app:lock:2 x; GET app:1", given: ["0:app:lock:"]).findings.isEmpty)
        #expect(try verdict("MSET a:1 x b:1 y", given: ["0:a:"]).findings.map(\.isSplit) == [true])
    }
}
