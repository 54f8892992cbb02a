/// Values on a terminal: tables, long replies, `:show`, `:edit`, `:watch`.
import A2TestSupport
import Foundation
import Testing

@Suite(.blocking) struct TerminalValueTests {
    @Test(
        "Values are tables that fit, in both protocols",
        arguments: [(ServerProcess.Kind.redis, "-2", 60), (.a2, "-2", 80), (.redis, "-3", 120), (.a2, "-3", 200)])
    func tables(_ kind: ServerProcess.Kind, _ version: String, _ columns: Int) throws {
        let stage = try TerminalStage(kind, [version], columns: columns)
        let client = try stage.connect()
        let long = String(repeating: "x", count: 30)
        for line in [
            "HSET h name grüße", "ZADD z 1.5 ada", "XADD s 1-1 a \(long) b \(long)", "XGROUP CREATE s g 0",
            #"SET j {"a":[1.50,{}]}"#, "HSET e f \u{1B}[2J",
        ] {
            #expect(try !client.call(line.components(separatedBy: " ")).isError)
        }
        let shown = [
            ("HGETALL h", "field  value\nname   grüße\n"), ("HGETALL e", #"f      "\x1b[2J""#),
            ("ZRANGE z 0 -1 WITHSCORES", "member  score\nada     1.5\n"),
            ("GET j", "{\n  \"a\": [\n    1.50,\n    {}\n  ]\n}\n"),
            (
                "XREADGROUP GROUP g w STREAMS s >",
                columns == 60 ? "id  1-1\na   \(long)\nb   \(long)\n" : "1-1  \(long)  \(long)\n"
            ),
            ("XPENDING s g", "1 pending, from 1-1 to 1-1\nconsumer  pending\nw         1\n"),
            (":show s", "group g: 1 pending"),
            (":show z", "never expires\nmember  score\n"), ("INFO keyspace", "db0  5 "), ("CLIENT LIST", "DOING"),
            (":memory --timeout 60s", "in 5 keys, all measured\nPREFIX"),
            ("GTE j", "did you mean GET?\n"), ("HGET h", "\nHGET key field\n"), ("GET j | cat", #"{"a":[1.50,{}]}"#),
        ]
        for (line, text) in shown { try stage.run(line, shows: text.replacing("\n", with: "\r\n")) }
        guard kind == .a2 else { return }
        try stage.run("FT.CREATE i SCHEMA name TEXT", shows: "OK")
        try stage.run("FT.SEARCH i grüße", shows: "id  name\r\nh   grüße\r\n")
        try stage.run("FT.AGGREGATE i * GROUPBY 0 REDUCE COUNT 0 AS hashes", shows: "1 of 1")
    }

    @Test("A long reply ends with the screen, and :more loses nothing; :watch marks what changes")
    func long() throws {
        let stage = try TerminalStage(.redis, environment: ["NO_COLOR": ""])
        let client = try stage.connect()
        _ = try client.call(["RPUSH", "l"] + (1...60).map { "\($0)" })
        _ = try client.call("SET", "big", String(repeating: "x", count: 4 << 20))
        try stage.run("LRANGE l 0 -1", shows: "21) \"21\"\r\n\u{1B}[2m… 39 lines more")
        try stage.run(":more", shows: "22) \"22\"\r\n")
        try stage.run(":more all", shows: "60) \"60\"\r\n")
        try stage.run("GET big", shows: "… 4.0 MB more", seconds: 120)
        try stage.terminal.type(":watch 10ms 3 INCR n\r")
        try stage.see("the last round alone") { $0.letters(in: "7") == "3" && !$0.text.contains("(integer) 2") }
    }

    @Test(
        ":edit writes every type, keeps the time to live, and asks about a conflict",
        arguments: [ServerProcess.Kind.redis, .a2])
    func editing(_ kind: ServerProcess.Kind) throws {
        let stage = try TerminalStage(kind, environment: ["VISUAL": "sh ~/editor"])
        let client = try stage.connect()
        func call(_ line: String) throws -> String {
            let reply = try client.call(line.components(separatedBy: " "))
            return (reply.elements ?? [reply]).compactMap(\.string).joined(separator: " ")
        }
        func edit(_ made: String, _ change: String, meanwhile: String = "PING", shows text: String) throws {
            for line in ["DEL k", made, "EXPIRE k 100000"] { _ = try call(line) }
            _ = try stage.home.write(
                "sed -i '\(change)' \"$1\"; redis-cli -p \(stage.port) \(meanwhile)\n", to: "editor")
            try stage.run(":edit k", shows: text)
        }
        let types = [
            ("SET k old", "GET k", "new"), ("SET k \0old\n", "GET k", "\0new\n"),
            ("HSET k old 1", "HGETALL k", "new 1"),
            ("SADD k old", "SMEMBERS k", "new"), ("ZADD k 2 old", "ZRANGE k 0 -1 WITHSCORES", "new 2"),
            ("RPUSH k a old", "LRANGE k 0 -1", "a new"), ("RPUSH k a gone old", "LRANGE k 0 -1", "a new"),
        ]
        for (made, read, expected) in types {
            try edit(made, "s/old/new/;/gone/d", shows: "written\r\n")
            #expect(try call(read) == expected && (client.call("TTL", "k").integerValue ?? 0) > 0, "\(made)")
        }
        for (answer, expected) in [("m", "new theirs"), ("o", "new 1"), ("d", "old theirs")] {
            try edit(
                "HSET k a old b 1", "s/old/new/", meanwhile: "HSET k b theirs", shows: "(m)erge, (o)verwrite, (d)rop? ")
            try stage.run(answer, shows: answer == "d" ? "dropped" : "written")
            #expect(try call("HMGET k a b") == expected)
        }
        try edit("ZADD k 1 a", "s/nan/2/;s/1/nan/", shows: "(e)dit again, (q)uit? ")
        #expect(try call("ZSCORE k a") == "1")
        try stage.run("e", shows: "written")
        #expect(try call("ZSCORE k a") == "2")
    }
}
