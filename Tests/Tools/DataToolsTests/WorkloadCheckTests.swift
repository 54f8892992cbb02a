/// The keyspaces that `a2 migrate` proposes for the lines of MONITOR.
import A2Base
import A2Commands
import A2NodeState
import A2RESP
import A2RESPClient
import Testing

@testable import A2Admin
@testable import A2Migration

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
            ("MULTI; SET limit:1 0 NX; INCR limit:1; EXEC", ""),
            ("EVALSHA 0 1 slots:1; >ZCARD slots:1; >ZADD slots:1 5 me", "0:slots:"),
            ("EVALSHA 0 1 lock:1; >PTTL lock:1; >PSETEX lock:1 5 me", "0:lock:"),
            ("EVALSHA 0 0; >GET app:open; >SET app:winner me", "0:app:"),
            ("EVALSHA 0 1 limit:1; >PTTL limit:1; >INCR limit:1; >PEXPIRE limit:1 5", ""),
            ("MULTI; LLEN log:1; RPUSH log:1 x; EXEC", ""),
            ("GETSET a:1 x; HGETDEL b:1 FIELDS 1 f; JSON.SET c:1 $ 1 NX; HSETEX d:1 FIELDS 1 f nx", "0:a: 0:b: 0:c:"),
            ("EVALSHA 0 0; >LPOP jobs:1; >SADD busy x", "0:"),
        ])
    func proposals(commands: String, wanted: String) throws {
        let proposed = try verdict(commands).proposals.map(\.declaration)
        #expect(proposed.joined(separator: " ") == wanted)
        #expect(try verdict(commands, given: proposed).findings.isEmpty)
    }

    @Test(
        "The text of a forwarded script shows its claims and the keys that it quotes",
        arguments: [
            ("return redis.call('LPOP', KEYS[1])", "queue"), ("redis.pcall( \"set\", KEYS[1], 1, \"NX\")", "lock"),
            ("if redis.call('get', KEYS[1]) then redis.call('decr', KEYS[1]) end", "conditionalUpdate"),
            ("if redis.call('scard', KEYS[1]) < 3 then redis.call('sadd', KEYS[1], 1) end", "dependentWrite"),
            ("redis.call(ARGV[1], KEYS[1])", "conditionalUpdate"), ("redis.call('incr', KEYS[1])", ""),
            ("redis.call('incr', 'stats:' .. ARGV[1])", "acrossSlots"),
        ])
    func outline(script: String, wanted: String) {
        var observer = WorkloadObserver()
        let uses = observer.uses(of: [.init(words: "EVAL", script, "1", "k:1")], isTransaction: false, database: 0) {
            $0
        }
        #expect(uses.map { "\($0.kind)" }.joined(separator: " ") == wanted)
    }

    @Test("The commands in KeyDB's stream are unwrapped, with their database and the outer time") func replays() {
        func encoded(_ words: String...) -> String {
            "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
        }
        let inner = encoded("RREPLAY", "peer", encoded("INCR", "n"), "3", "\(5 << 20)")
        var batch = CommandBatch()
        encoded("RREPLAY", "own", inner, "3", "\(7 << 20 + 1)").withBytes { input in
            #expect(batch.parse(input) && batch.entries.count == 1)
            batch.forEach(in: input, count: 1) { entry, arguments in
                #expect(arguments.words == .init(words: "INCR", "n") && entry.end == input.count)
                #expect(entry.replay?.database == 3 && entry.replay?.unixMilliseconds == 7)
                return true
            }
        }
        #expect(!encoded("RREPLAY", "own", String(inner.dropLast(3)), "3", "1").withBytes { batch.parse($0) })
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
