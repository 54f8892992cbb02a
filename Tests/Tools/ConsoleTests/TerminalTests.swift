/// The console on a terminal, as a person meets it.
import A2TestSupport
import Foundation
import Testing

@Suite(.blocking) struct TerminalTests {
    @Test("Lines are sent, replies printed, hints shown, bytes beyond ASCII kept")
    func lines() throws {
        let stage = try TerminalStage()
        try stage.terminal.type("SET ")
        // The hint appears at the cursor, which then moves back to where it was.
        try stage.terminal.wait(for: " \u{1B}[2mkey value [NX | XX")
        try stage.terminal.wait(for: "…\u{1B}[0m\u{1B}[57D")
        try stage.run("greeting 'schön'", shows: "OK\r\n")
        try stage.run("GET greeting", shows: #""schön""#)
        try stage.run("GET", shows: "(error) ERR wrong number of arguments for 'get' command")
        try stage.run("SELECT 3", shows: stage.prompt("[3]"))
        try stage.run("MULTI", shows: stage.prompt("[3](TX)"))
        try stage.run("SET a 1", shows: "QUEUED")
        try stage.run("EXEC", shows: "1) OK\r\n")
        try stage.run("3 PING", shows: "PONG\r\nPONG\r\nPONG\r\n")
        try stage.run("GET a | tr 1 7", shows: "\u{1B}[?2004l7\r\n")
        try stage.run(":set typed", shows: stage.prompt("[3]"))
        try stage.run("GET a | tr 1 8", shows: "\u{1B}[?2004l8\r\n")
        try stage.run(":status | grep -c ADDRESS", shows: "\u{1B}[?2004l1\r\n")
        try stage.run("INCR greeting x | tr E F", shows: "(error) ERR wrong number of arguments for 'incr' command")
        // Until the prompt returns, the running command owns the terminal, and would get the Ctrl-D.
        try stage.terminal.wait(for: stage.prompt("[3]"))
        try stage.terminal.type("\u{4}")
        #expect(stage.terminal.waitForExit() == 0)
        #expect(stage.terminal.isCooked)
    }

    @Test("The tabulator completes commands, subcommands, options and keys")
    func completion() throws {
        let stage = try TerminalStage()
        try stage.run("MSET user:1 a user:23 b", shows: "OK\r\n")
        try stage.terminal.type("INCRBYF\t")
        try stage.terminal.wait(for: "LOAT")
        try stage.terminal.type("\u{3}")
        try stage.terminal.wait(for: "^C")
        // The console waits only 50 ms for the keys to complete. On a busy server Tab then does nothing, so the test
        // presses it again.
        try stage.terminal.type("get user:2")
        // The expected text includes the blank, because the port in the prompt may contain a 3 too.
        try stage.terminal.press("\t", until: "3 ")
        try stage.terminal.type("\r")
        try stage.terminal.wait(for: "\"b\"\r\n")
        try stage.terminal.type("get us")
        try stage.terminal.press("\t", until: "user:1   user:23")
        try stage.terminal.type("\u{3}")
        try stage.terminal.wait(for: "^C")
        try stage.run(":set nokeys", shows: stage.prompt())
        try stage.terminal.type("client getn\t\r")
        try stage.terminal.wait(for: "\"a2-console\"\r\n")
    }

    @Test("The history is searched, kept for the owner only, and knows no secrets")
    func history() throws {
        let stage = try TerminalStage()
        try stage.run("SET needle 1", shows: "OK\r\n")
        try stage.run("AUTH hunter2", shows: "(error)")
        try stage.run("HELLO 3 AUTH default hunter2", shows: "proto")
        try stage.run("CONFIG SET requirepass 'hunter2", shows: "...> ")
        try stage.run("'x", shows: "Invalid argument(s)")
        try stage.run("PING", shows: "PONG")
        try stage.terminal.type("\u{12}need")
        try stage.terminal.wait(for: "search: need")
        try stage.terminal.type("\r\r")
        try stage.terminal.wait(for: "OK\r\n")
        let path = stage.home.file(".a2console_history")
        let text = try String(contentsOfFile: path, encoding: .utf8)
        #expect(text.contains("SET needle 1\n"))
        #expect(!text.contains("hunter2"))
        let mode = try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
        #expect(mode == 0o600)
    }

    @Test("The server's output appears above a half-typed line, which stays; Ctrl-C ends MONITOR")
    func monitor() throws {
        let stage = try TerminalStage()
        try stage.run("MONITOR", shows: stage.prompt("(monitor)"))
        try stage.terminal.type("GET half")
        try stage.terminal.wait(for: "GET half")
        _ = try stage.connect().call("SET", "other", "1")
        try stage.terminal.wait(for: "\"SET\" \"other\" \"1\"")
        try stage.terminal.wait(for: "GET half")
        try stage.terminal.type("\u{3}")
        try stage.terminal.wait(for: "^C")
        try stage.terminal.wait(for: stage.prompt())
        try stage.run("PING", shows: "PONG\r\n")
    }

    @Test("The pager takes what is longer than the screen, texts for people too")
    func paging() throws {
        let stage = try TerminalStage(environment: ["PAGER": "sleep 0.6; tr a-z A-Z"])
        // The first command may be slow, because it waits for the console's own initial requests.
        try stage.run("PING", shows: "PONG\r\n")
        try stage.terminal.wait(for: stage.prompt())
        let count = stage.terminal.output.utf8.count
        try stage.run("INFO", shows: "REDIS_VERSION .")
        try stage.run("ECHO short", shows: "\"short\"\r\n")
        // Time in the pager must not be shown as the server's latency.
        #expect(!String(decoding: stage.terminal.output.utf8.dropFirst(count), as: UTF8.self).contains("s)\r\n"))
        try stage.run(":set table", shows: stage.prompt())
        try stage.run("INFO", shows: "REDIS_VERSION:")
    }

    @Test("The console's connections have names, and while it shows MONITOR it asks nothing of its own")
    func namedConnections() throws {
        let stage = try TerminalStage()
        let observer = try stage.connect()
        func names() throws -> Set<String> {
            let lines = (try observer.call("CLIENT", "LIST").string ?? "").split(separator: "\n")
            let named = lines.flatMap { $0.split(separator: " ") }.filter { $0.hasPrefix("name=a2") }
            return Set(named.map { String($0.dropFirst("name=".count)) })
        }
        #expect(try poll(forSeconds: 40) { try names() == ["a2-console", "a2-console-views"] })
        try stage.run("MONITOR", shows: stage.prompt("(monitor)"))
        #expect(try poll(forSeconds: 40) { try names() == ["a2-console"] })
    }

    @Test("Messages of channels appear above a line of several rows")
    func messages() throws {
        let stage = try TerminalStage(.redis, columns: 40)
        try stage.run("SUBSCRIBE news", shows: "(integer) 1")
        let long = String(repeating: "abcdefgh ", count: 8)
        try stage.terminal.type(long)
        try stage.terminal.wait(for: "efgh")
        _ = try stage.connect().call("PUBLISH", "news", "extra")
        try stage.terminal.wait(for: "3) \"extra\"")
        try stage.terminal.wait(for: "(subscribed mode)> ")
        stage.terminal.resize(columns: 100, rows: 30)
        try stage.terminal.type("\u{3}")
        try stage.terminal.wait(for: "^C")
        try stage.run("PING", shows: "PONG\r\n")
    }

    @Test("A server that goes and returns is reached again, in the same database; that a transaction is gone is said")
    func reconnecting() throws {
        let stage = try TerminalStage(.redis)
        try stage.run("SELECT 3", shows: stage.prompt("[3]"))
        try stage.run("MULTI", shows: stage.prompt("[3](TX)"))
        for key in ["a", "b"] { try stage.run("SET \(key) 1", shows: "QUEUED") }
        stage.server?.stop()
        try stage.terminal.wait(for: "connection lost; MULTI and 2 queued commands are gone")
        try stage.terminal.wait(for: "not connected> ")
        var options = ServerProcess.Options()
        options.port = stage.port
        let again = try ServerProcess.start(.redis, options)
        defer { again.stop() }
        try stage.terminal.wait(for: stage.prompt("[3]"))
        try stage.run("PING", shows: "PONG\r\n")
    }

    @Test("A connect that fails keeps the connection, and what was begun on it")
    func failedConnect() throws {
        let stage = try TerminalStage()
        try stage.run("MULTI", shows: stage.prompt("(TX)"))
        let free = try ServerProcess.freePort()
        for line in ["connect 127.0.0.1 \(free)", ":connect 127.0.0.1:\(free)"] {
            try stage.run(line, shows: "Connection refused; still connected to 127.0.0.1:\(stage.port)\r\n")
            try stage.terminal.wait(for: stage.prompt("(TX)"))
        }
        try stage.run("PING", shows: "QUEUED")
        try stage.run("EXEC", shows: "1) PONG\r\n")
    }

    @Test("A destructive command needs confirmation; anything but yes cancels it")
    func asking() throws {
        let stage = try TerminalStage()
        try stage.run("SET a 1", shows: "OK\r\n")
        try stage.run("FLUSHALL", shows: "(yes/no) ")
        try stage.run("n", shows: "Not done.")
        try stage.run("DBSIZE", shows: "(integer) 1")
        try stage.run("FLUSHALL", shows: "(yes/no) ")
        try stage.terminal.type("\u{3}")
        try stage.terminal.wait(for: "Not done.")
        try stage.run("FLUSHDB", shows: "(yes/no) ")
        try stage.run("yes", shows: "OK\r\n")
        try stage.run("DBSIZE", shows: "(integer) 0")
    }

    @Test("Ctrl-C ends a command that does not come back, and a long reply; the terminal is given back to a signal")
    func interrupting() throws {
        let stage = try TerminalStage(.redis, ["--no-raw"])
        try stage.run("BLPOP none 0", shows: "BLPOP none 0")
        // Waits until the server has blocked the client. Before that, Ctrl-C would only discard the line.
        let observer = try stage.connect()
        let isBlocked = poll(forSeconds: 40) {
            (try? observer.call("INFO", "clients").string?.contains("blocked_clients:1")) == true
        }
        #expect(isBlocked)
        try stage.terminal.type("\u{3}")
        try stage.terminal.wait(for: "^C")
        try stage.run("EVAL \"for i=1,300000 do redis.call('RPUSH','l',i) end return 1\" 0", shows: "(integer) 1")
        try stage.run("LRANGE l 0 -1", shows: "\r\n     2) \"2\"")
        try stage.terminal.type("\u{3}")
        try stage.terminal.wait(for: stage.prompt())
        try stage.run("PING", shows: "PONG\r\n")
        try stage.run("LRANGE l 0 -1", shows: "300000) \"300000\"\r\n", seconds: 180)
        stage.terminal.signal(15)
        #expect(stage.terminal.waitForExit() == 143)
        #expect(stage.terminal.isCooked)
    }

    @Test(
        "A crash leaves the terminal as it was, also in the middle of the whole screen",
        arguments: [SIGSEGV, SIGABRT, SIGILL, SIGQUIT])
    func crash(_ signal: Int32) throws {
        for isOnScreen in [false, true] {
            let stage = try TerminalStage()
            try stage.terminal.type("GET half")
            try stage.terminal.wait(for: "half")
            #expect(!stage.terminal.isCooked)
            if isOnScreen {
                try stage.terminal.type("\u{15}:top\r")
                try stage.terminal.wait(for: "\u{1B}[?1049h")
                try stage.terminal.wait(for: "? help")
            }
            stage.terminal.signal(signal)
            #expect(stage.terminal.waitForExit() == 128 + signal)
            #expect(stage.terminal.isCooked)
            #expect(stage.terminal.output.hasSuffix("\u{1B}[?2004l\u{1B}[0m\r\n"))
            #expect(stage.terminal.output.contains("\u{1B}[?1049l") == isOnScreen)
        }
    }

    @Test("Ctrl-Z gives the terminal back, and the half-typed line is there again afterwards")
    func suspending() throws {
        let stage = try TerminalStage()
        try stage.terminal.type("ECHO half")
        try stage.terminal.wait(for: "half")
        stage.terminal.signal(SIGTSTP)
        #expect(poll(forSeconds: 40) { stage.terminal.isStopped })
        #expect(stage.terminal.isCooked)
        stage.terminal.signal(SIGCONT)
        try stage.terminal.wait(for: stage.prompt() + "ECHO half")
        try stage.run("way", shows: "\"halfway\"\r\n")
    }

    @Test("A slip of the fingers ends nothing; what a shell prints without an end of line stays")
    func slips() throws {
        let stage = try TerminalStage()
        // The terminal discards unread input when it sends a signal.
        try stage.terminal.type("PI")
        try stage.terminal.wait(for: "PI")
        try stage.terminal.type("\u{1C}")
        try stage.run("NG", shows: "PONG\r\n")
        try stage.terminal.wait(for: stage.prompt())
        try stage.run("PING | printf abc", shows: "abc" + String(repeating: " ", count: 80) + "\r\u{1B}[K")
        try stage.terminal.wait(for: stage.prompt())
        try stage.terminal.type(":top\r")
        try stage.terminal.wait(for: "\u{1B}[?1049h")
        try stage.terminal.wait(for: "? help")
        try stage.terminal.type("\u{1A}")
        #expect(poll(forSeconds: 40) { stage.terminal.isStopped })
        #expect(stage.terminal.isCooked)
        stage.terminal.signal(SIGCONT)
        try stage.terminal.wait(for: "\u{1B}[?1049h")
        try stage.terminal.type("q")
        try stage.terminal.wait(for: stage.prompt())
    }

    @Test("Ctrl-C ends the wait for a server that takes a connection and says nothing")
    func connectingInVain() throws {
        let stage = try TerminalStage()
        let silent = try ViewScriptedNode { _ in .silence }
        defer { silent.close() }
        for line in [":connect 127.0.0.1:\(silent.port)", "@127.0.0.1:\(silent.port) PING"] {
            let count = silent.seen.count
            try stage.terminal.type(line + "\r")
            #expect(
                poll(forSeconds: 40) { silent.seen.dropFirst(count).contains { $0.contains("SETNAME a2-console") } })
            try stage.terminal.type("\u{3}")
            // Without Ctrl-C the console would wait 5 seconds for the reply.
            let soon = Deadline(seconds: 2)
            try stage.terminal.wait(for: "^C\r\n")
            #expect(isTimely(!soon.hasPassed))
            try stage.terminal.wait(for: stage.prompt())
            try stage.run("PING", shows: "PONG\r\n")
        }
    }

    @Test("The password that is asked for is not shown, and Ctrl-C there leaves a terminal that shows what is typed")
    func askingForPassword() throws {
        let server = try ServerProcess.start(.a2, ServerProcess.Options(password: "sesame"))
        let home = try TemporaryDirectory()
        func terminal() throws -> PseudoTerminal {
            let terminal = try PseudoTerminal(
                try TestEnvironment.a2Binary(), ["console", "-p", "\(server.port)", "--askpass"],
                environment: ["HOME": home.path, "NO_COLOR": "1"])
            try terminal.wait(for: "Password: ")
            return terminal
        }
        let right = try terminal()
        try right.type("sesame\r")
        try right.wait(for: "127.0.0.1:\(server.port)> ")
        try right.type("ACL WHOAMI\r")
        try right.wait(for: "\"default\"")
        #expect(!right.output.contains("sesame"))
        let wrong = try terminal()
        try wrong.type("opensesame\r")
        #expect(wrong.waitForExit() == 4)
        let given = try terminal()
        try given.type("ses\u{3}")
        #expect(given.waitForExit() == 130)
        #expect(given.isCooked)
    }

    @Test("A password that was typed is known to the views, and to the next connection")
    func typedPassword() throws {
        let server = try ServerProcess.start(.a2, ServerProcess.Options(password: "sesame"))
        let stage = try TerminalStage(port: server.port)
        try stage.run(":status", shows: "no access")
        try stage.run("AUTH sesame", shows: "OK\r\n")
        try stage.run(":status", shows: "  up ")
        let admin = try server.connect()
        _ = try admin.call("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes")
        try stage.terminal.wait(for: "\r\u{1B}[J" + stage.prompt())
        try stage.run("ECHO back", shows: "\"back\"\r\n")
    }

    @Test("The rc file runs first")
    func startFile() throws {
        let server = try ServerProcess.start(.a2)
        let home = try TemporaryDirectory()
        _ = try home.write("# comment\nset raw\nSELECT 2\n", to: ".a2consolerc")
        let terminal = try PseudoTerminal(
            try TestEnvironment.a2Binary(), ["console", "-p", "\(server.port)"],
            environment: ["HOME": home.path, "NO_COLOR": "1", "TERM": "dumb"])
        try terminal.wait(for: "127.0.0.1:\(server.port)[2]> ")
        try terminal.type("STRLEN x\r")
        try terminal.wait(for: "\r\n0\r\n")
    }
}
