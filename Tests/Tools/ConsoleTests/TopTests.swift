/// The figures and incidents of `:top`, its drill-down, and what the prompt completes and explains.
import A2Health
import A2RESP
import A2RESPClient
import A2TestSupport
import Testing

@testable import A2Console

@Suite struct TopFigureTests {
    @Test("Rates and percentiles are those of the last seconds, and start anew when the node does")
    func load() throws {
        let track = NodeTrack()
        func take(second: Int64, run: String = "a", commands: Int, errors: Int = 0, _ latency: String) {
            var node = ViewFixtures.node(1)
            node.information = [
                "run_id": run, "a2_application_commands": "\(commands)", "total_error_replies": "\(errors)",
                "errorstat_OOM": "count=\(errors)", "errorstat_ERR": "count=7", "a2_application_latency_ns": latency,
            ]
            let counters = NodeCounters(node, ownCommands: 0, nanoseconds: second * 1_000_000_000)
            track.take(node, counters, unixMilliseconds: second * 1000)
        }
        take(second: 0, commands: 5000, "1000000=5000")
        #expect(track.load == nil)
        take(second: 2, commands: 6000, errors: 3, "2000=980,64000=20,1000000=5000")
        let load = try #require(track.load)
        #expect(load.commandsPerSecond == 500 && load.errorsPerSecond == 1.5 && load.errorCodes == ["OOM"])
        #expect(load.latency.nanoseconds(percentile: 50) == 1510 && load.latency.nanoseconds(percentile: 99) == 48_000)
        take(second: 3, run: "b", commands: 9000, "")
        #expect(track.load == nil)
        for second in 4...Int64(4000) { take(second: second, run: "b", commands: second < 1000 ? 9000 : 9777, "") }
        let hour = track.periods(after: 400_000, kept: [])
        #expect(hour.count < 700 && hour.map(\.commandsPerSecond).max() == 777)
        #expect(
            LatencyHistogram("x,=,-1=4,9223372036854775807=9223372036854775807").nanoseconds(percentile: 100) == 1 << 50
        )
    }

    @Test("The log lines of a network partition and of a crash become two incidents")
    func incidents() {
        let reading = ViewFixtures.well
        let lines: [(second: Int64, node: Int, level: String, text: String)] = [
            (0, 0, "warning", "cannot reach the peer at 127.0.0.1:17002, retrying: Connection refused"),
            (1, 0, "notice", "linked to node 2 (node-2, 127.0.0.1:17002)"),
            (100, 0, "warning", "no data from node 3 (node-3, h:1) for 5044 ms: closing the link to reconnect"),
            (
                100, 2, "warning",
                "lost the link to node 2.1 (node-2, h:1), waiting to reconnect: reset. If this repeats"
            ),
            (103, 1, "warning", "node 3 (node-3) is suspect (was alive): check that node and the network"),
            (120, 1, "warning", "disk space is low"),
            (130, 0, "warning", "lost the link to node 2 (node-2, h:1), waiting to reconnect: closed by the peer. If "),
            (131, 0, "warning", "cannot reach the peer at 127.0.0.1:17002, retrying: Connection refused"),
            (134, 1, "notice", "linked from node 1 (node-1, h:1)"),
            (142, 2, "notice", "linked to node 1 (node-1, h:1)"),
            (143, 1, "notice", "linked to node 3 (node-3, h:1)"),
            (144, 1, "notice", "node 3 (node-3) is alive (was dead)"),
        ]
        let events = lines.map {
            (reading.nodes[$0.node], NodeEvent(unixMilliseconds: $0.second * 1000, level: $0.level, text: $0.text))
        }
        let log = IncidentLog(events)
        #expect(log.others.map(\.event.text) == ["disk space is low"])
        #expect(
            log.incidents.map { $0.summary(reading, unixMilliseconds: 200_000).text } == [
                "node-3 had no link with node-1 and node-2 for 43.0 s: no data arrived, because of the network or a "
                    + "stalled node (6 events)",
                "node-1 had no link with node-2 for 4.0 s: closed by the peer (3 events)",
            ])
        let open = IncidentLog(Array(events.prefix(5))).incidents
        #expect(open.map { $0.summary(ViewFixtures.cutOff, unixMilliseconds: 200_000).isOpen } == [true])
    }

    @Test("A filling disk is an alert with a next step, and is named beside the prompt")
    func disk() {
        var reading = ViewFixtures.well
        reading.nodes[1].report("running-out", "only 2K is free", next: "enlarge it")
        #expect(shown(ViewTop(reading: reading)).contains("! running-out on node-2: only 2K is free. Next: enlarge it"))
        #expect(PromptStatus.cells(reading, nil).first == "running-out on node-2")
    }

    @Test("A suggested command keeps its blanks when it is read and wrapped")
    func suggestedCommand() throws {
        func bulk(_ text: String) -> ReplyValue { .bulk(Array(text.utf8)) }
        let command = "a2 console A2.KEYSPACE ADOPT a DB 0 PREFIX 'a  b:'"
        let row = ReplyValue.array([bulk("next"), bulk("make them strong: " + command)])
        let report = ReplyValue.array([bulk("findings"), .array([row])])
        let reports = NodeHealth.all(in: .array([bulk("nodes"), .array([report])]), of: "eu")
        let finding = try #require(reports.first?.findings.first)
        let lines: [ViewLine] = [ViewLine([Incident.all(in: [finding])[0].sentences(nowUnixMilliseconds: 0)[0]])]
        let last: String? = lines.wrapped(ViewStyle(width: 56)).last?.cells.first?.text
        #expect(last == "  \(command)")
    }

    @Test("A node that waits to join is shown at its own address, although a member has its id") func joinerAddress() {
        var reading = ViewFixtures.cut
        for index in reading.nodes.indices {
            reading.nodes[index].information["a2_cluster_id"] = index == 0 ? "" : "1"
            for place in reading.nodes[index].peers.indices {
                reading.nodes[index].peers[place].clientAddress = "member:1"
            }
        }
        let rows = ViewStatus(reading: reading).lines(ViewStyle(width: 200)).map { $0.written(ViewStyle(width: 200)) }
        #expect(rows[1...3].map { $0.contains("member:1") } == [false, true, true])
    }

    @Test("The command bar tells panes, views and commands apart")
    func commandBar() {
        func outcome(_ keys: String) -> CommandBar.Outcome? {
            var bar = CommandBar()
            return keys.utf8.compactMap { bar.type($0) }.first
        }
        #expect(outcome("pla\t\r") == .pane(.placement) && outcome("memory\r") == .pane(.memory))
        #expect(outcome("show ké\u{7F}\r") == .line(":show k") && outcome("MEMORY STATS\r") == .line("MEMORY STATS"))
        #expect(outcome("q\r") == .quit && outcome("\u{7F}") == .cancelled && outcome("q") == nil)
    }

    @Test("Fields and settings are completed where a command takes them, and options are explained")
    func prompt() {
        let catalog = Catalog.builtIn
        let field = [Completion.Subject.field(ofKey: Array("k".utf8))]
        func subjects(_ line: String) -> [Completion.Subject]? { Completion(line, catalog: catalog)?.subjects }
        for line in ["HGET k ", "@eu 2 hdel k a b", "HSET k a 1 ", "HEXPIRE k 5 NX FIELDS 2 a ", "HINCRBY k n"] {
            #expect(subjects(line) == field, "\(line)")
        }
        for line in [
            "HGET k a ", "HSET k a ", "HEXPIRE k 5 ", "HEXPIRE k 5 FIELDS ", "HSCAN k ", "XADD k * ", "HGETALL k ",
        ] {
            #expect(subjects(line) != field, "\(line)")
        }
        #expect(subjects("config get maxm") == [.serverSetting] && subjects("CONFIG SET a b ") == [.serverSetting])
        #expect(subjects("CONFIG SET a ") != [.serverSetting])
        #expect(
            Completion.explanation("zadd k gt ", catalog: catalog)?.text == "update a member only to a higher score")
        #expect(Completion.explanation("SET nx", catalog: catalog) == nil)
        #expect(
            HelpText.text(["EXPIRE"], catalog, ReplyStyle(width: 80)).contains("    NX  only if there is no TTL yet\n"))
    }
}

@Suite(.blocking) struct TopTerminalTests {
    @Test("a2 top leads from a prefix to its keys, a value, that value on each node and its history, and back")
    func drillDown() throws {
        let root = try TemporaryDirectory()
        let trio = try Mesh.trio(directories: [root.file("1"), nil, nil])
        try trio.addSampleKeys()
        _ = try trio.call(1, "HSET", "cart:4", "note", String(repeating: "ripe ", count: 400))
        #expect(
            try poll(forSeconds: 60) {
                try trio.document("digest --timeout 60s").members["state"] as? String == "equal"
            })
        _ = try trio.call(0, "SET", "durable", "1")
        _ = try trio.call(0, "WAITAOF", "1", "0", "30000")
        let terminal = try PseudoTerminal(
            try TestEnvironment.a2Binary(), ["top", "-p", "\(trio.nodes[0].port)", "--timeout", "60s"], columns: 100,
            environment: ["NO_COLOR": "1", "LC_ALL": "C.UTF-8", "HOME": root.path])
        let steps = [
            ("", "DISK FREE"), ("3", "all measured"), ("/cart\r\r", "6 keys; the largest first"),
            ("\r", "memory › cart:* › cart:4"), ("", "apples  4"), ("\r", "equal on 3 nodes"),
            ("\r", "2 versions from the log of node-1"), ("", "node-2      hset \"note\""),
            ("\u{1B}", "equal on 3 nodes"),
            ("1\r", "Esc back  c its clients"), ("b", "run @node-1 BGSAVE? (y/n)"), ("y", "Background saving started"),
        ]
        for (keys, text) in steps {
            try terminal.type(keys)
            try terminal.wait(for: text, seconds: 120)
        }
        try terminal.type("q")
        #expect(terminal.waitForExit() != nil && terminal.isCooked)
    }

    @Test(
        "Tab completes hash fields and settings, and says when it shows only some keys",
        arguments: [ServerProcess.Kind.a2, .redis])
    func completion(_ kind: ServerProcess.Kind) throws {
        let stage = try TerminalStage(kind)
        let client = try stage.connect()
        _ = try client.call("HSET", "user", "nickname", "kim", "age", "3")
        _ = try client.call("EVAL", "for i = 1, 3000 do redis.call('SET', 'many:' .. i, i) end", "0")
        try stage.terminal.type("HGET user nic")
        try stage.terminal.press("\t", until: "kname ")
        try stage.run("", shows: "\"kim\"")
        try stage.terminal.type("CONFIG GET maxmemory-pol")
        try stage.terminal.press("\t", until: "icy ")
        try stage.run("", shows: "noeviction")
        try stage.terminal.type("GET man")
        try stage.terminal.press("\t", until: "more keys match: type more of the name")
    }
}
