/// Scripts that misbehave, libraries and streams that travel, on real processes.
import A2Base
import A2RDB
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct ScriptsAndStreams {
        @Test("The table of conflicts holds", arguments: [2, 3]) func conflicts(nodes: Int) throws {
            let mesh = try Mesh(nodes)
            try mesh.waitUntilAllWritable()
            let clients = try (0..<nodes).map(mesh.connect)
            let failures = try GroupOrLibraryConflict.failures(nodes: nodes) { node, command in
                try clients[node].call(command).leaves
            } setLinks: { areUp in
                for other in 2...nodes { try clients[0].texts("A2.LINK \(other) \(areUp ? "UP" : "BLOCK")") }
                if areUp { return try mesh.waitUntilEqual() }
                try #require(try poll(forSeconds: 40) { try !clients[0].texts("A2.PEERS").contains("up") })
            }
            #expect(failures == [])
        }

        @Test("An endless script holds up only its keys, and leaves nothing when it is killed", arguments: [1, 3])
        func endless(threads: Int) throws {
            let server = try startSubject(.init(settings: [("busy-reply-threshold", "50")], threads: threads))
            let caller = try server.connect()
            let other = try server.connect()
            let listener = try server.connect()
            try listener.texts("SUBSCRIBE c")
            try other.texts("WATCH k")
            let body =
                "redis.call('set', keys[1], 1) redis.call('publish', 'c', 'taken back') while true do pcall(function() end) end"
            _ = try caller.call(
                "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function(keys) \(body) end)")
            try caller.start("FCALL f 1 k")
            try #require(try poll(forSeconds: 40) { try other.call("GET", "k").isError })
            #expect(
                try other.pipeline(["UNWATCH", "SET free 1", "EVAL return(1) 0"].map(words)) == [.ok, .ok, .integer(1)])
            #expect(try other.texts("FUNCTION STATS").contains("duration_ms"))
            #expect(try other.texts("FUNCTION KILL") == ["OK"])
            #expect(try caller.receive().leaves[0].contains("killed"))
            #expect(try caller.texts("EXISTS k") == ["0"])
            try other.texts("PUBLISH c later")
            #expect(try listener.receive().leaves.last == "later")
        }

        @Test("A transaction with a long script takes effect once") func handedOver() throws {
            let server = try startSubject(.init(settings: [("busy-reply-threshold", "1")]))
            let script = bytes("for _ = 1, 3e6 do end return redis.call('incr', 'undeclared')")
            let replies = try server.connect().pipeline(
                ["MULTI", "INCR n", "SELECT 1"].map(words) + [[bytes("EVAL"), script, bytes("0")]]
                    + ["EXEC", "GET undeclared"].map(words))
            #expect(replies.suffix(2).flatMap(\.leaves) == ["1", "OK", "1", "1"])
        }

        @Test("A node learns the functions of a peer's library, and again after a restart, without a call")
        func examined() throws {
            let mesh = try Mesh(2, settings: [("busy-reply-threshold", "1")])
            try mesh.waitUntilAllWritable()
            let text = "#!lua name=l\nfor _ = 1, 1e6 do end redis.register_function('f', function() return 7 end)"
            #expect(try mesh.connect(0).call("FUNCTION", "LOAD", text).leaves == ["l"])
            for restarts in [false, true] {
                if restarts {
                    mesh.kill(1)
                    try mesh.start(1)
                    try mesh.waitUntilAllWritable()
                }
                let client = try mesh.connect(1)
                try #require(try poll(forSeconds: 40) { try client.texts("FUNCTION STATS").last == "1" })
                for _ in 0..<5 { #expect(try client.texts("FCALL f 0") == ["7"]) }
            }
        }

        @Test("Input that has broken other servers is an error here") func hostile() throws {
            let server = try startSubject(
                .init(settings: [("script-time-limit", "200"), ("script-memory-max", "16mb")]))
            let client = try server.connect()
            let scripts = [
                "return tostring(setmetatable({}, {__tostring = tostring}))", "return assert(load(math.random))",
                "local s, t = ('x'):rep(2e6), {} for i = 1, 2e5 do t[i] = s end table.sort(t)",
                "local s = ('x'):rep(4e6) return cjson.encode({s, s, s, s, s})",
                "local s = ('x'):rep(4e6) return cmsgpack.pack(s, s, s, s, s)",
                "local t = {} while true do t[#t + 1] = {} end", "return loadstring(string.dump(function() end))()",
                "return struct.pack('>I2147483648', 1)", "return {unpack({}, -2, 2^31 - 1)}",
                "return cjson.decode(('['):rep(1e5))",
                "getmetatable('').__index = {}", "rawset(redis, 'call', 1)", "setmetatable(_G, {})",
                "table.insert(string, 1)",
                "return os.time()", "return setfenv", "return newproxy",
                "return ('a'):rep(99):find(('a*'):rep(30) .. 'b')",
                "local function f() return f() + 1 end return f()",
                "local function f() return ('a'):gsub('a', f) end return f()",
                "local function f() table.sort({1, 2}, f) end f()", "local function f() coroutine.wrap(f)() end f()",
                "local function f() while true do end end xpcall(f, f)",
                "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
                "table.insert({}, -2^31, 1)",
                "error(setmetatable({}, {__newindex = function() while true do end end}))",
                "return redis.error_reply('A b\\r\\n+OK')", "return redis.call('script', 'flush')",
            ]
            for script in scripts {
                #expect(try client.call("EVAL", script, "0").isError, "\(script)")
                #expect(
                    try client.texts("EVAL return(#cjson.encode({('x'):rep(1e5)})) 0") == ["100004"], "after \(script)")
            }
        }

        @Test("Random bytes do not hurt the codecs and the bridge") func fuzzed() throws {
            let server = try startSubject()
            let client = try server.connect(timeoutSeconds: 60)
            let script = """
                math.randomseed(ARGV[1])
                local value = {1, -2.5e300, 'a\\0"\\255', {k = {true, 2^53}}, {ok = 'x'}, ('y'):rep(300)}
                local function spoil(text)
                  for _ = 0, math.random(3) do
                    local at = math.random(#text + 1)
                    text = text:sub(1, at - 1) .. string.char(math.random(0, 255)) .. text:sub(at + math.random(-2, 3))
                  end
                  return text
                end
                local all = {}
                for round = 1, 200 do
                  local form, data = spoil('>!4bHi3c0sd<I8xf'), spoil(cmsgpack.pack(value))
                  local _, json = pcall(cjson.decode, spoil(cjson.encode(value)))
                  local _, packed = pcall(cmsgpack.unpack, data)
                  pcall(cjson.encode, packed) pcall(cmsgpack.pack, json) pcall(string.gsub, data, spoil('(%a-)[^%d]%b()%1'), form)
                  pcall(struct.unpack, form, data, math.random(-2, 400)) pcall(struct.pack, form, 1, 2, 3, data, data, 4, 5, 6)
                  all[round] = {json, packed, redis.pcall('echo', packed)}
                end
                return all
                """
            var seed = Search.fuzzerSeed()
            let end = Deadline(seconds: Search.seconds ?? 1)
            repeat {
                try #require(
                    (try? client.call("EVAL", script, "0", "\(seed)"))?.elements?.count == 200,
                    "seed \(seed): \(server.log)")
                seed += 1
            } while !end.hasPassed
        }

        @Test("Libraries and streams move to Redis and back") func payloads() throws {
            let pair = try ServerPair()
            let ours = try pair.subject.connect()
            let theirs = try pair.oracle.connect()
            let library =
                "#!lua name=l\nredis.register_function{function_name = 'f', callback = function() return 7 end, flags = {'no-writes'}}"
            _ = try ours.call("FUNCTION", "LOAD", library)
            _ = try ours.pipeline(
                (1...250).map { words("XADD s \($0)-\(999 - $0) f\($0 % 7 / 6) \(String(repeating: "v", count: $0))") })
            _ = try ours.pipeline(
                [
                    "XGROUP CREATE s g 3", "XREADGROUP GROUP g c COUNT 9 STREAMS s >", "XCLAIM s g d 0 5-994",
                    "XDEL s 1-998",
                ].map(words))
            let questions = [
                "FCALL_RO f 0", "FUNCTION LIST WITHCODE", "XREVRANGE s + -", "XPENDING s g", "XINFO GROUPS s",
            ].map(words)
            let answers = try ours.pipeline(questions)
            for (from, to) in [(ours, theirs), (theirs, ours)] {
                #expect(
                    try to.call(bytes: words("RESTORE s 0") + [from.call("DUMP", "s").bytes ?? [], bytes("REPLACE")])
                        == .ok)
                #expect(
                    try to.call(
                        bytes: words("FUNCTION RESTORE") + [from.call("FUNCTION", "DUMP").bytes ?? [], bytes("FLUSH")])
                        == .ok)
                #expect(try to.pipeline(questions) == answers)
            }
            var random = SeededRandom(seed: 1)
            let payload = try #require(try ours.call("DUMP", "s").bytes)
            for _ in 0..<100 {
                var spoiled = Array(payload.dropLast(8))
                spoiled[spoiled.count - 3 - random.below(random.below(2) == 0 ? 400 : spoiled.count - 3)] = UInt8(
                    random.below(256))
                spoiled += withUnsafeBytes(of: spoiled.withView { crc64($0) }) { Array($0) }
                _ = try ours.pipeline([
                    words("RESTORE t 0") + [spoiled, bytes("REPLACE")], words("XINFO STREAM t FULL"),
                    words("XINFO CONSUMERS t g"),
                ])
            }
            #expect(try ours.texts("FUNCTION FLUSH") + ours.texts("FUNCTION LIST") == ["OK"])
            for line in ["FUNCTION HELP", "XINFO HELP", "XGROUP HELP"] { #expect(try ours.texts(line).count > 5) }
        }

        @Test("The stream commands of Redis 8 answer as it does") func newerCommands() throws {
            let server = try startSubject()
            let client = try server.connect()
            _ = try client.pipeline(
                ((1...4).map { "XADD s \($0) f v" } + ["g", "h"].map { "XGROUP CREATE s \($0) 0" }).map(words))
            let transcript: KeyValuePairs = [
                "XREADGROUP GROUP g c COUNT 2 CLAIM 0 STREAMS s >": "s 1-0 f v 0 0 2-0 f v 0 0",
                "XACKDEL s g ACKED IDS 2 1 9": "2 -1",
                "XTRIM s MAXLEN 0 ACKED": "0", "XGROUP DESTROY s h": "1", "XDELEX s ACKED IDS 3 2 3 0-1": "2 2 -1",
                "XTRIM s MINID 9 ACKED": "1", "XDELEX s DELREF IDS 1 2": "1", "XPENDING s g": "0", "XLEN s": "2",
                "XSETID s 9": "OK",
            ]
            for (line, texts) in transcript {
                #expect(try client.texts(line).joined(separator: " ") == texts, "\(line)")
            }
        }
    }
}
