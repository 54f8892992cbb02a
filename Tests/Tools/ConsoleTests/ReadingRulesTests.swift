/// The rules of `:memory`, `:edit`, `:more`, `:past` and redirections, without a server.
import A2RESP
import A2RESPClient
import Testing

@testable import A2Console

@Suite struct ReadingRulesTests {
    @Test("Ids and crowds of names become stars, and every key counts once")
    func prefixes() {
        let tree = PrefixTree()
        for number in 0..<400 {
            let name = String(String(number).utf8.map { Character(Unicode.Scalar($0 + 58)) })
            for key in ["user:\(name):cart", "v2:sess_\(number)x", "key\(number)", name] {
                tree.add(Array(key.utf8), bytes: 10)
            }
        }
        let found = tree.patterns().map { "\(String(decoding: $0.pattern, as: UTF8.self)) \($0.tally.keys)" }
        #expect(found.sorted() == ["* 400", "key* 400", "user:*:cart 400", "v2:sess_* 400"])
        #expect(PrefixTree.Tally(keys: 11, bytes: 5100, largest: ([], 5000)).scaled(by: 100).bytes == 15_000)
    }

    @Test("Changes of different lines merge, those of one line appear between marks")
    func merging() {
        func merged(_ mine: String, _ theirs: String) -> String {
            String(
                decoding: LineMerge.merge(
                    base: Array("a\nb\nc\n".utf8), mine: Array(mine.utf8), theirs: Array(theirs.utf8)), as: UTF8.self)
        }
        #expect(merged("b\nc\n", "a\nb\nc\nd\n") == "b\nc\nd\n")
        #expect(merged("A\nb\nc\n", "a\nB\nc\n") == "A\nB\nc\n")
        #expect(merged("a\nx\nc\n", "a\nc\n") == "a\n<<<<<<< mine\nx\n=======\n>>>>>>> theirs\nc\n")
    }

    @Test("Redirections name hosts of every kind, or none")
    func redirections() {
        func target(_ text: String) -> String? {
            Redirection(.error(Array(text.utf8))).map { "\($0.host ?? "same") \($0.port)" }
        }
        #expect(
            ["MOVED 1 h:7", "ASK 1 ::1:7", "MOVED 1 :7", "MOVED to h:7"].map(target) == ["h 7", "::1 7", "same 7", nil])
    }

    @Test("A redirection must name the address or the host name of a listed node, with its port")
    func redirectionTargets() {
        let list = "a 10.0.0.1:7@17,one myself,master - 0 0 1 connected 0-9\nb ::1:8@18 master - 0 0 2 connected\n"
        let nodes = ShardNode.all(in: .bulk(Array((list + "c 10.0.0.3:9@19 master,noaddr - 0 0 3 x\n").utf8)))
        func isFollowed(_ target: String) -> Bool {
            Redirection(.error(Array("MOVED 1 \(target)".utf8))).map { nodes.contains(where: $0.leads) } ?? false
        }
        #expect(["10.0.0.1:7", "one:7", ":7", "::1:8"].allSatisfy(isFollowed))
        #expect(["10.0.0.1:8", "two:7", ":6", "10.0.0.3:9"].filter(isFollowed) == [])
    }

    @Test("Only the console's own commands are saved with >")
    func saving() {
        #expect(ConsoleSession.splitPipe(":lag >> 'a b'")?.shell == "cat >> 'a b'")
        #expect(ConsoleSession.splitPipe("XREADGROUP GROUP g c STREAMS a b > 0") == nil)
    }

    @Test("A node's history is drawn at its time, and a gap stays blank")
    func past() throws {
        let samples = [(20_000, 5000), (60_000, 100)].map { end, commands in
            ReplyValue.array(request("unix-ms \(end) length-ms 20000 commands \(commands)").map { .bulk($0) })
        }
        let survey = PastSurvey()
        let node = ViewFixtures.node(1)
        _ = try survey.take([ClusterReply(.array(samples))], from: node)
        let span = PastSpan(endMilliseconds: 60_000, lengthMilliseconds: 60_000)
        #expect(
            span.peaks(survey.found[node.address] ?? [], columns: 6) { $0.commandsPerSecond } == [
                250, 250, nil, nil, 5, 5,
            ])
    }
}
