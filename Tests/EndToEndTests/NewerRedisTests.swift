/// Where Redis 7.4 differs from the 7.0 that the other tests compare with.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct NewerRedis {
        @Test("Commands answer as in Redis 7.4") func answers() throws {
            let server = try startSubject()
            let client = try server.connect()
            let transcript: KeyValuePairs = [
                "RPUSH l a": "1", "EVAL return(redis.call('blpop','l',0)) 0": "l a",
                "EVAL return(type(redis.call('brpop','l',0))) 0": "boolean",
                "EVAL return(type(redis.call('blmove','l','m','left','left',0))) 0": "boolean",
                "EVAL return(type(redis.call('brpoplpush','l','m',0))) 0": "boolean",
                "EVAL return(type(redis.call('bzpopmin','z',0))) 0": "boolean",
                "EVAL return(redis.call('wait',1,0)) 0": "0", "EVAL return(redis.call('waitaof',0,1,0)) 0": "0 0",
                "XADD x 1-3 f v": "1-3", "XDEL x 1-3": "1",
                "XSETID x 1-2": "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
                "XSETID x 1-3": "OK", "BITCOUNT none a b": "ERR value is not an integer or out of range",
                "BITPOS x 1 0 1 bits": "ERR syntax error",
            ]
            for (line, texts) in transcript {
                #expect(try client.texts(line).joined(separator: " ") == texts, "\(line)")
            }
            let reader = try server.connect()
            for (line, code) in [
                ("DEL s", "NOGROUP No"), ("XGROUP DESTROY s g", "NOGROUP No"), ("SET s 1", "WRONGTYPE"),
            ] {
                try client.texts("XGROUP CREATE s g $ MKSTREAM")
                try reader.start("XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
                try client.awaitBlocked(1)
                try client.texts(line)
                #expect(try reader.receive().leaves[0].hasPrefix(code), "\(line)")
            }
        }

        @Test("A cache hears of the keys that a script reads, not of its KEYS") func tracking() throws {
            let server = try startSubject()
            let reader = try server.connect(protocolVersion: 3)
            let writer = try server.connect()
            _ = try reader.pipeline(["CLIENT TRACKING ON", "EVAL redis.call('get','read') 1 unread"].map(words))
            for line in ["SET unread 1", "SET read 1"] { try writer.texts(line) }
            #expect(try reader.receive().leaves == ["invalidate", "read"])
        }

        @Test("CLIENT PAUSE WRITE holds up only the scripts that may write") func pause() throws {
            let server = try startSubject()
            let client = try server.connect()
            let writer = try server.connect()
            let reads = "#!lua flags=no-writes\nreturn 1"
            let library = """
                #!lua name=l
                redis.register_function{function_name = 'reads', callback = function() return 1 end, flags = {'no-writes'}}
                redis.register_function('writes', function() return redis.call('incr', 'n') end)
                """
            _ = try client.call("FUNCTION", "LOAD", library)
            try client.texts("CLIENT PAUSE 600000 WRITE")
            try writer.start("FCALL writes 0")
            try client.awaitBlocked(1)
            let hash = try #require(try client.call("SCRIPT", "LOAD", reads).string)
            let eval = ["EVAL", reads, "0"].map(bytes)
            let replies = try client.pipeline(
                [words("EVALSHA \(hash) 0"), words("FCALL reads 0"), eval, words("MULTI"), eval, words("EXEC")])
            #expect(replies.flatMap(\.leaves) == ["1", "1", "1", "OK", "QUEUED", "1"])
            #expect(try client.texts("EXISTS n") + client.texts("CLIENT UNPAUSE") == ["0", "OK"])
            #expect(try writer.receive() == .integer(1))
        }
    }
}
