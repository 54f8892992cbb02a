/// `a2 help WORD` finds whatever a user may type.
import A2AdminCommands
import A2Commands
import A2Health
import A2NodeState
import A2Options
import A2TestSupport
import A2ToolSupport
import Foundation
import Testing

@testable import A2Manual

@Suite struct HelpTests {
    @Test(
        "A word leads to its page, or to the pages that mention it",
        arguments: [
            ("cache", "caches-and-sessions: "), ("quota", "quotas: "), ("SET", "SET key value"),
            ("hgetall", "HGETALL key"), ("client kill", "CLIENT KILL"), ("cluster info", "CLUSTER INFO"),
            ("CROSSKEYSPACE", "A2.KEYSPACE OF"), ("oom", "maxmemory-policy"), ("maxmemory", "--maxmemory"),
            ("--fsync", "table ["), ("A2_DATA_DIR", "--data-dir"), ("appendonly", "option of Redis"),
            ("--json", "a2 status"), ("restore", "a2 help snapshot restore"), (":queues", ":queues"),
            ("@list", "LPUSH"),
            ("memory-low", "now a case of running-out"), ("BF.ADD", "RedisBloom"), ("ts.range", "XRANGE"),
            ("Backup", "backup: "), ("rate limits", "a2 help quotas"), ("prometheus", "a2 help monitoring"),
        ])
    func words(_ line: String, _ expected: String) throws {
        let text = try Help.text(forWords: line.split(separator: " ").map(String.init))
        #expect(text.contains(expected), "\(text)")
    }

    @Test("Every command, option, finding and error code of a2 has a page", .longRunning) func everything() throws {
        let recorded = try String(
            contentsOfFile: TestEnvironment.packageRoot + "/Tests/Stable/names.txt", encoding: .utf8)
        for case let words in recorded.split(separator: "\n").map({ $0.split(separator: " ").map(String.init) })
        where ["command", "option", "finding", "error"].contains(words[0]) {
            #expect(Help.page(forWords: Array(words.dropFirst())) != nil, "\(words)")
        }
    }

    @Test("Text breaks between words, but not inside a suggested command") func wrapping() {
        #expect("one two three four".wrapped(toColumns: 9, indent: 2) == "one two\n  three\n  four")
        #expect("see all of it: a2 console :lag".wrapped(toColumns: 12) == "see all of\nit:\na2 console :lag")
        #expect("run 'a2 cluster add' again".wrapped(toColumns: 10) == "run\n'a2 cluster add'\nagain")
        for command in Subcommand.visible.flatMap({ [$0] + $0.visibleVerbs }) {
            let long = Help.text(for: command).split(separator: "\n").filter { $0.count > 80 && !$0.contains("a2 ") }
            #expect(long.filter { $0.split(separator: " ").count > 3 } == [], "\(command.path)")
        }
    }
}
