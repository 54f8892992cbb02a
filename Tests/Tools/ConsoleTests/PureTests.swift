/// The parts of the console that are functions of what they are given.
import A2NodeState
import A2Options
import A2RESP
import A2RESPClient
import Testing

@testable import A2Console

@Suite struct PureTests {
    private func words(_ line: String) -> [[UInt8]] { line.split(separator: " ").map { Array($0.utf8) } }

    @Test("The prompt follows replies")
    func prompt() {
        var state = PromptState(label: "h:1")
        #expect(state.text == "not connected> ")
        state.connected(label: "h:1", database: 0)
        state.answered(words("SELECT 4"), .simple(Array("OK".utf8)))
        #expect(state.text == "h:1[4]> ")
        state.answered(words("SELECT 99"), .error(Array("ERR DB index is out of range".utf8)))
        #expect(state.text == "h:1[4]> ")
        state.answered(words("MULTI"), .simple(Array("OK".utf8)))
        state.answered(words("SELECT 5"), .simple(Array("QUEUED".utf8)))
        #expect(state.text == "h:1[4](TX)> ")
        state.answered(words("DISCARD"), .simple(Array("OK".utf8)))
        #expect(state.text == "h:1[4]> ")
        state.answered(words("multi"), .simple(Array("OK".utf8)))
        state.answered(words("SELECT 5"), .simple(Array("QUEUED".utf8)))
        state.answered(words("EXEC"), .array([.simple(Array("OK".utf8))]))
        #expect(state.text == "h:1[5]> ")
        state.answered(words("MULTI"), .simple(Array("OK".utf8)))
        state.answered(words("EXEC"), .error(Array("EXECABORT Transaction discarded".utf8)))
        #expect(state.text == "h:1[5]> ")
        state.answered(words("RESET"), .simple(Array("RESET".utf8)))
        #expect(state.text == "h:1> ")
        state.answered(words("MULTI"), .simple(Array("OK".utf8)))
        state.disconnected()
        #expect(state.text == "not connected> ")
        state.connected(label: "h:1", database: 0)
        #expect(state.text == "h:1> ")
    }

    @Test("The state that is lost with a connection is named")
    func loss() {
        var state = PromptState(label: "h:1")
        func after(_ lines: String..., during line: String = "") -> String? {
            state.connected(label: "h:1", database: 0)
            for line in lines {
                let isQueued = state.isInTransaction && line != "EXEC"
                state.answered(words(line), .simple(Array((isQueued ? "QUEUED" : "OK").utf8)))
            }
            return state.loss(during: words(line))
        }
        #expect(after("SET a 1") == nil)
        #expect(after("MULTI") == "MULTI is gone")
        #expect(after("MULTI", "SET a 1") == "MULTI and 1 queued command are gone")
        #expect(after("MULTI", "SET a 1", during: "exec") == "whether EXEC ran its 1 queued command is not known")
        #expect(after("MULTI", "SET a 1", "EXEC") == nil)
        #expect(after("WATCH a") == "WATCH is gone")
        #expect(after("WATCH a", "UNWATCH") == nil)
        state.isSubscribed = true
        #expect(state.loss() == "the subscriptions are gone")
    }

    @Test("Advice for a shell quotes the name of a key")
    func shellAdvice() {
        let command = HistorySurvey.command(for: Array("$(id)'\u{301};id".utf8), database: 0, at: "h:1")
        #expect(Array(command.utf8) == Array("a2 inspect history --node h:1 '$(id)'\\''\u{301};id'".utf8))
    }

    @Test("Secrets are recognized")
    func caution() {
        for line in [
            "AUTH x", "auth u x", "HELLO 3 AUTH u x", "ACL SETUSER joe >x", "CONFIG SET requirepass x",
            "config set maxmemory 1 masterauth x", "MIGRATE h 1 k 0 1 AUTH x", "@nyc AUTH x", "3 AUTH x",
            ":watch 1s auth x", "auht x", "redis-cli -a x", "connect redis://:x@h", "@redis://:x@h:1 PING",
            "CONFIG SET primaryauth x", "SENTINEL SET main auth-pass x", "@eu sentinel config set sentinel-pass x",
            "A2.RECORDS SET config:requirepass x", "A2.RECORDS SET rotation:password x", "A2.REDEEM x key",
            "CONFG SET requirepass x", "ACL SETUSR joe >x", "OTHER.CONFIG SET api-token x",
            "REPLICAOF redis://:x@h 1", "MIGRATE h AUTH x",
        ] { #expect(Caution.isSecret(words(line)), "\(line)") }
        for line in [
            "GET auth", "HELLO 3", "ACL WHOAMI", "CONFIG GET requirepass", "CONFIG SET maxmemory 1", "GTE k",
            "SENTINEL SET main quorum 2", "HSET user:1 mail a@b", ":show user:1 --nodes",
        ] {
            #expect(!Caution.isSecret(words(line)), "\(line)")
        }
    }

    @Test("The rows say which commands only read, and which need a confirmation")
    func impacts() {
        func impact(_ line: String) -> CommandImpact { Catalog.builtIn.impact(of: words(line)) }
        func isDangerous(_ line: String) -> Bool { if case .endangers = impact(line) { true } else { false } }
        for line in [
            "flushall", "FLUSHDB async", "SHUTDOWN", "DEBUG SLEEP 1", "A2.EXPEL 3", "A2.LEAVE", "A2.LINK 1 BLOCK",
            "A2.LINK 1 DELAY 5", "A2.DEBUG CORRUPT k", "A2.KEYSPACE DROP bank FORCE", "FT.DROPINDEX orders DD",
        ] { #expect(isDangerous(line) && !impact(line).onlyReads, "\(line)") }
        for line in [
            "GET a", "CONFIG GET a", "KEYS *", "A2.DEBUG HELP", "ACL LOG", "A2.KEYSPACE LIST", "FUNCTION LIST",
            "MONITOR",
            "COMMAND", "CLUSTER NODES", "SELECT 1",
        ] { #expect(impact(line).onlyReads, "\(line)") }
        // These commands change something, but are easy to reverse.
        for line in [
            "CONFIG SET a b", "config rewrite", "A2.LINK 1 UP", "ACL SETUSER u off", "CLIENT KILL ID 1", "PUBLISH c m",
            "A2.KEYSPACE CREATE k PREFIX k:", "A2.MIGRATION CANCEL", "A2.RECORDS SET a b", "A2.RETIRE 2",
            "acl log reset",
            "A2.CONFLICTS RESET", "A2.RELAY 2 2 A2.CONFLICTS RESET", "HOTKEYS START", "EVAL s 0", "EVAL_RO s 0",
            "SHUTDOWN ABORT",
            "CLUSTER FAILOVER", "NO-SUCH-COMMAND",
        ] { #expect(!isDangerous(line) && !impact(line).onlyReads, "\(line)") }
    }

    @Test("Of the commands that a2 lacks, only those that the server flags as reads of keys count as reads")
    func foreignImpacts() {
        func row(_ name: String, _ flag: String, firstKey: Int64) -> ReplyValue {
            let flags = ReplyValue.array([.simple(Array(flag.utf8))])
            return .array(
                [.bulk(Array(name.utf8)), .integer(-2), flags] + [firstKey, firstKey, 1].map { .integer($0) })
        }
        var catalog = Catalog.builtIn
        catalog.readCommands(
            .array([
                row("bf.exists", "readonly", firstKey: 1), row("ft.dictadd", "readonly", firstKey: 0),
                row("failover", "admin", firstKey: 0), row("x.unflagged", "fast", firstKey: 1),
            ]))
        let names = ["bf.exists", "ft.dictadd", "failover", "x.unflagged"]
        #expect(names.filter { catalog.impact(of: words($0 + " k")).onlyReads } == ["bf.exists"])
    }

    @Test("Hints count off what has been typed")
    func hints() {
        let catalog = Catalog.builtIn
        func hint(_ line: String) -> String { Completion.hint(line, catalog: catalog) }
        #expect(hint("GET") == "key")
        #expect(hint("get ") == "key")
        #expect(hint("GET k") == "")
        #expect(hint("SET k ").hasPrefix("value [NX | XX |"))
        #expect(!hint("SET k v NX ").contains("NX"))
        #expect(!hint("SET k v EX 10 ").contains("EX seconds"))
        #expect(hint("SET k v EX 10 ").contains("[NX | XX |"))
        #expect(hint("@nyc GET ") == "key")
        #expect(hint("NOSUCH ") == "")
        #expect(hint("GET 'open") == "")
    }

    @Test("Completion knows the position of a word")
    func completion() {
        let catalog = Catalog.builtIn
        func subjects(_ line: String) -> [Completion.Subject]? { Completion(line, catalog: catalog)?.subjects }
        #expect(subjects("ge") == [.command])
        #expect(subjects("") == [.command])
        #expect(subjects("client ") == [.subcommand(of: "CLIENT")])
        #expect(subjects("GET u") == [.key])
        #expect(subjects("SET k v e") == [.option(of: "SET")])
        #expect(subjects(":l") == [.colonCommand])
        #expect(subjects("@n") == [.node])
        #expect(subjects("@nyc GET u") == [.key])
        #expect(subjects("GET 'u") == nil)
        for line in ["ft.search ", "FT.CURSOR READ b", "FT.ALIASADD a "] { #expect(subjects(line) == [.index]) }
        for line in ["FT.SEARCH i @", "FT.SEARCH i * sortby "] {
            #expect(subjects(line) == [.indexField(ofIndex: Array("i".utf8))])
        }
        #expect(Completion("GET ké", catalog: catalog)?.word == "ké")
        #expect(Completion.commonPrefix(["user:1", "user:23"]) == "user:")
        #expect(Completion.tokens("key value [NX | XX] [EX seconds]") == ["NX", "XX", "EX"])
    }

    @Test("Help breaks between words, however narrow the terminal")
    func help() {
        let texts = Catalog.builtIn.entries.values.map {
            ([$0.name, $0.syntax, $0.summary, $0.complexity, $0.conflict]
                + OptionNotes.all(of: $0).flatMap { [$0.option, $0.text] }).joined(separator: " ")
        }
        let words = Set(texts.flatMap { $0.split(separator: " ") })
        for topic in [["SET"], ["@string"], ["CLIENT"]] {
            let text = HelpText.text(topic, Catalog.builtIn, ReplyStyle(width: 50))
            for line in text.split(separator: "\n") {
                #expect(line.count <= 50, "\(line)")
                let body = line.drop { $0 == " " }.replacing("summary: ", with: "")
                if line.hasPrefix("  "), !body.contains(": ") {
                    #expect(body.split(separator: " ").allSatisfy { words.contains($0) }, "\(line)")
                }
            }
        }
    }

    @Test("A bar outside quotes leads to the shell")
    func pipes() {
        #expect(ConsoleSession.splitPipe("GET x | jq .")?.command == "GET x")
        #expect(ConsoleSession.splitPipe("GET x | jq .")?.shell == "jq .")
        #expect(ConsoleSession.splitPipe("SET x 'a | b'") == nil)
        #expect(ConsoleSession.splitPipe("SET x \"a\\\" | b\"") == nil)
        #expect(ConsoleSession.splitPipe("SET x a|b") == nil)
        #expect(ConsoleSession.splitPipe("GET x |") == nil)
    }

    @Test("A table that is wider than the terminal stays readable")
    func wideTables() {
        func text(_ reply: ReplyValue, width: Int) -> String {
            let output = Output()
            output.capture()
            ReplyFormat.table.write(reply, to: output, style: ReplyStyle(width: width, isTerminal: true))
            return String(decoding: output.captured(), as: UTF8.self)
        }
        func map(_ fields: [(String, String)]) -> ReplyValue {
            .map(fields.map { ReplyPair(key: .bulk(Array($0.0.utf8)), value: .bulk(Array($0.1.utf8))) })
        }
        let letters = "abcdefghijklmnopqrstuvwxyz"
        #expect(
            text(map([("k", letters)]), width: 20)
                == "key | value\n----+---------------\nk   | abcdefghijklmn\n    | opqrstuvwxyz\n")
        let rows = ReplyValue.array([map([("name", letters), ("x", "1")]), map([("name", "short"), ("x", "2")])])
        #expect(
            text(rows, width: 20)
                == "-[ 1 ]----\nname | abcdefghijklm\n     | nopqrstuvwxyz\nx    | 1\n-[ 2 ]----\nname | short\n"
                + "x    | 2\n")
        #expect(text(rows, width: 80).hasPrefix("name                       | x\n"))
    }

    @Test("A server's words do not steer the terminal")
    func harmless() {
        func text(_ reply: ReplyValue, isTerminal: Bool = true) -> String {
            let output = Output(escapesControls: isTerminal)
            output.capture()
            ReplyFormat.typed.write(reply, to: output, style: ReplyStyle(isTerminal: isTerminal))
            return String(decoding: output.captured(), as: UTF8.self)
        }
        let evil = Array("ERR \u{1B}[2J".utf8)
        #expect(text(.error(evil)) == "(error) ERR \\x1b[2J\n" && text(.simple(evil)) == "ERR \\x1b[2J\n")
        #expect(text(.simple(evil), isTerminal: false) == "ERR \u{1B}[2J\n")
        #expect(text(.error(Array("ERR 'é'".utf8))) == "(error) ERR 'é'\n")
    }

    @Test("JSON takes every reply, and every byte")
    func json() {
        func text(_ reply: ReplyValue) -> String {
            let output = Output()
            output.capture()
            ReplyFormat.json.write(reply, to: output)
            return String(decoding: output.captured(), as: UTF8.self)
        }
        #expect(text(.bulk([0xFF, 0x00])) == "{\"b64\":\"/wA=\"}\n")
        #expect(text(.bulk(Array("a\"\u{1}\n".utf8))) == "\"a\\\"\\u0001\\n\"\n")
        #expect(text(.map([ReplyPair(key: .integer(1), value: .null)])) == "{\"1\":null}\n")
        #expect(text(.map([ReplyPair(key: .array([.integer(1)]), value: .boolean(true))])) == "{\"[1]\":true}\n")
        #expect(text(.double(.infinity)) == "\"inf\"\n")
        #expect(text(.error(Array("ERR x".utf8))) == "{\"error\":\"ERR x\"}\n")
    }

    @Test("Names of nodes are read, and a wrong one is reported with its line")
    func nodes() throws {
        let nodes = try NamedNodes.read("[console.nodes]\nnyc = \"redis://:x@h:1\"\n[server]\nport = 1\n", path: "f")
        #expect(nodes.names == ["nyc"])
        #expect(nodes.find("nyc")?.description == "h:1")
        #expect(throws: ClientError.self) { try NamedNodes.read("[console.nodes]\nnyc = 1\n", path: "f") }
        #expect(throws: ClientError.self) { try NamedNodes.read("[console.nodes]\nnyc = \"h:0\"\n", path: "f") }
    }

    @Test("Pastes are distinguished from keys wherever the pieces end in which they come")
    func pasteMarks() {
        let bytes = Array("ab\u{1B}[A\u{1B}[200~x\ry\u{1B}[20\u{1B}[201~c\u{1B}[200~\u{1B}[201~\u{1B}".utf8)
        for size in 1...bytes.count {
            var scanner = PasteScanner()
            var typed: [UInt8] = []
            var pastes: [[UInt8]] = []
            for start in stride(from: 0, to: bytes.count, by: size) {
                for piece in scanner.take(Array(bytes[start..<min(start + size, bytes.count)])) {
                    switch piece {
                    case .typed(let keys): typed += keys
                    case .pasted(let text): pastes.append(text)
                    }
                }
            }
            // The final escape byte may begin a marker of a bracketed paste, so the scanner holds it until the next
            // byte.
            for piece in scanner.take([UInt8(ascii: "b")]) { if case .typed(let keys) = piece { typed += keys } }
            #expect(typed == Array("ab\u{1B}[Ac\u{1B}b".utf8), "\(size)")
            #expect(pastes == [Array("x\ry\u{1B}[20".utf8), []], "\(size)")
        }
    }

    @Test("Lines of a paste join the text around the cursor")
    func pastedLines() {
        func text(_ pasted: String) -> String { String(decoding: PastedLines.text(Array(pasted.utf8)), as: UTF8.self) }
        #expect(text("GET a\r\n\r\n") == "GET a")
        #expect(text("a\rb\r\nc\n\u{3}\u{1B}d\t") == "a\nb\nc\nd\t")
        #expect(text("\n\n") == "" && text("") == "")
        var lines = PastedLines()
        lines.offer(Array("a\n\n b\nSET".utf8), before: "GET ", behind: " x")
        #expect(lines.count == 2 && lines.isUndecided && lines.next() == nil)
        lines.decide(true)
        #expect(lines.takeRest() == nil && lines.next() == "GET a" && lines.next() == " b" && lines.next() == nil)
        #expect(lines.takeRest() == "SET x" && lines.takeRest() == nil)
        lines.offer(Array("a\nb".utf8), before: "GET ", behind: " x")
        lines.decide(false)
        #expect(lines.next() == nil && lines.takeRest() == "GET  x")
    }

    @Test("Every command of the console has its row and does something, and :set names all it knows")
    func colonCommands() {
        #expect(ColonCommand.all.map(\.name) == ConsoleCommand.own.map(\.name))
        #expect(ViewCommand.all.filter { $0.variant == nil }.map(\.name) == ConsoleCommand.views.map(\.name))
        let told = ConsoleCommand.named("set").summary.split { !$0.isLetter }.map(String.init)
        for name in ConsoleSettings.names where !name.hasPrefix("no") { #expect(told.contains(name), "\(name)") }
        let help = HelpText.text([], Catalog.builtIn, ReplyStyle())
        for row in ConsoleCommand.own + ConsoleCommand.views {
            #expect(HelpOverview.brief(of: ":" + row.name) != nil, "\(row.name)")
            #expect(HelpText.text([row.name], Catalog.builtIn, ReplyStyle()).contains(row.usage + "\n"))
        }
        #expect(help.split(separator: "\n").count < 23)
    }
}
