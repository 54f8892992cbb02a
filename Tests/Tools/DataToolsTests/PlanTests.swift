/// The plans that follow from the lines of MONITOR.
import A2Base
import A2Commands
import A2NodeState
import A2RESP
import A2RESPClient
import Testing

@testable import A2Admin
@testable import A2Migration
@testable import A2RedisLink

@Suite struct PlanTests {
    /// A command after `>` is a script's call.
    private func plan(_ commands: String, given: [String] = [], isSpread: Bool = false) throws -> Plan {
        let keyspaces = try StrongChoice(given).keyspaces
        var sample = MonitorSample(.whole, keyspaces: keyspaces)
        for command in commands.split(separator: ";") {
            let words = command.split { " >".contains($0) }.map { "\"\($0)\"" }.joined(separator: " ")
            sample.take(Array("1.5 [0 \(command.contains(">") ? "lua" : "[::1]:5")] \(words)".utf8), of: 0)
        }
        sample.finish()
        return Plan(sample.evidence, keyspaces: keyspaces, isSpread: isSpread)
    }

    @Test(
        "Locks, queues and conditional updates get a keyspace, with all keys that are used together",
        arguments: [
            ("SET page:1 x EX 5; INCR hits; MGET a:1 b:1; ZREM board ada", ""),
            ("SET lock:order:17 me NX PX 5; GET page:1", "0:lock:"),
            ("SETNX lock:a 1; BRPOP jobs:high jobs:low 1", "0:jobs: 0:lock:"),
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
        let proposed = try plan(commands).strongKeyspaces.map(\.declaration)
        #expect(proposed.joined(separator: " ") == wanted)
        #expect(try plan(commands, given: proposed).uncuredUses.isEmpty)
    }

    @Test(
        "A plan has no id in a prefix, divides no keys that are used together, and puts no lock beside a cache",
        arguments: [
            ("SETNX lock-17 1", "lock- strong"), ("SETNX cronlock 1", "cronlock strong"),
            ("SETNX lock:ada:1 1", "lock: strong"), ("SETNX app:lock:7 1; GET app:page:1", "app:lock: strong"),
            ("SETNX app:lock:7 1; MSET app:lock:x 1 app:owner 1", "app: strong"),
            ("EVALSHA 0 1 dramatiq; >LPOP dramatiq:default; >SADD dramatiq:acks:7 x", "dramatiq strong"),
            ("SET cache:7 v NX", "cache: strong?"),
            ("SETNX lock:7 1; MSET lock:x 1 owner 1", " strong"),
            ("SETNX PHPREDIS_SESSION:kqmvtbnhdrujsaolpeicgfkqmv_LOCK 1", "PHPREDIS_SESSION: strong"),
            ("SET :1:row:100 v NX; SET :1:row:137 v NX; MULTI; SET :1:row:7 1; SET :1:menu 2; EXEC", ":1: CRDT"),
            ("GET session:7; GET sess:7", "sess: deletion wins?, session: deletion wins"),
            ("EVALSHA 0 0; >SMEMBERS conj:user:id=1; >UNLINK q:17", " cache keyspace"),
            (
                "EVALSHA 0 0; >SADD shop:conj:user: x; >SET shop:q:17 v; SETNX lock:1 1",
                "lock: strong, shop: cache keyspace"
            ),
            ("EVALSHA 0 0; >SADD conj:user: x; >SET q:17 v; SETNX lock:1 1", " strong (blocked)"),
            ("GET :1:page; SADD _kombu.binding.celery x", " strong (blocked), :1: CRDT"),
            ("EVALSHA 0 1 seats:1; >SCARD seats:1; >SADD seats:1 me", "seats: strong?"),
            ("EVALSHA 0 1 asgi:1; >ZCOUNT asgi:1 0 9; >ZADD asgi:1 5 m; BZPOPMIN asgi:1 5", "asgi CRDT"),
        ])
    func rows(commands: String, wanted: String) throws {
        let rows = try plan(commands).rows.map { row in
            "\(row.place.prefix.text) \(row.home.rawValue)"
                + (!row.obstacles.isEmpty ? " (blocked)" : row.question != nil ? "?" : "")
        }
        #expect(rows.joined(separator: ", ") == wanted)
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

    @Test("The calls of a strong script, which MONITOR shows late, are not taken for those of another client")
    func lateCalls() throws {
        let commands = "GET page:1; >LPOP jobs:1; EVALSHA 0 1 hits:1; >INCR hits:1; >LPOP jobs:1"
        #expect(try plan(commands, given: ["0:jobs:"]).strongKeyspaces.map(\.declaration) == ["0:jobs:"])
    }

    @Test("Only spread data needs a keyspace for commands across slots") func slots() throws {
        let commands = "MGET a:1 b:1; SUNION {x}:1 {x}:2; RENAME draft:1 draft:2"
        #expect(try plan(commands).uncuredUses.isEmpty)
        #expect(try plan(commands, isSpread: true).strongKeyspaces.map(\.declaration) == ["0:draft:"])
    }

    @Test("A given keyspace may be narrower than the proposal, but must not split a group") func given() throws {
        #expect(
            try plan("SETNX app:lock:1 x; SETNX app:lock:2 x; GET app:1", given: ["0:app:lock:"]).uncuredUses.isEmpty)
        #expect(try plan("MSET a:1 x b:1 y", given: ["0:a:"]).uncuredUses.map(\.isSplit) == [true])
    }
}
