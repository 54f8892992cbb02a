/// Libraries that come from a peer.
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2RESP
import Testing

@testable import A2Keyspace
@testable import A2Simulator

@Suite struct PeerLibraryTests {
    private let scenario = DirectedScenario.mesh(2)

    private func load(_ name: String, _ code: String = "") {
        let text = "#!lua name=\(name)\n\(code) server.register_function('\(name)', function() return 1 end)"
        #expect(scenario.call(0, ["FUNCTION", "LOAD", text])?.leaves == [name])
        scenario.pass(200)
    }

    /// The numbers of libraries and of functions at the peer.
    private var counts: [String] {
        let words = scenario.run(1, "FUNCTION STATS").leaves
        return [words[words.count - 3], words[words.count - 1]]
    }

    private func tick(at now: MonotonicTime) -> Bool {
        scenario.node(1).core.executor.refreshLibraries(monotonicTime: now)
    }

    private func examine() -> Bool { scenario.node(1).core.executor.examineLibrary() }

    @Test("A loop's tick runs no text, and the script thread runs each once") func background() {
        for name in ["a", "b", "c"] { load(name) }
        #expect(tick(at: .zero))
        #expect(scenario.run(1, "FUNCTION DELETE c").leaves == ["OK"])
        #expect(counts == ["2", "0"])
        #expect([examine(), examine(), examine()] == [true, true, false])
        #expect(counts == ["2", "2"])
        scenario.run(1, "SCRIPT LOAD return(1)")
        #expect(!tick(at: MonotonicTime(milliseconds: 100_000)))
    }

    @Test("A change of one library reads no other, on its node or on a peer") func costOfChanges() {
        func visits(of action: () -> Void) -> Int {
            let before = Table.visits
            action()
            return Table.visits - before
        }
        func text(_ name: String, result: Int) -> String {
            "#!lua name=\(name)\nserver.register_function('\(name)', function() return \(result) end)"
        }
        func call(_ words: String...) { scenario.call(0, words) }
        let libraryCount = 200
        for number in 0..<libraryCount { call("FUNCTION", "LOAD", text("l\(number)", result: 1)) }
        scenario.pass(200)
        #expect(scenario.run(1, "FCALL l0 0") == .integer(1))
        let changes = [
            { call("FUNCTION", "LOAD", text("new", result: 3)) },
            { call("FUNCTION", "LOAD", "REPLACE", text("l0", result: 2)) },
            { call("FUNCTION", "DELETE", "l1") }, { call("SCRIPT", "LOAD", "return 1") },
        ]
        for change in changes {
            #expect(visits(of: change) < libraryCount / 2)
            scenario.pass(200)
            #expect(visits { _ = tick(at: .zero) } < libraryCount / 2)
        }
        for node in 0..<2 {
            let replies = ["new", "l0", "l1"].flatMap { scenario.run(node, "FCALL \($0) 0").leaves }
            #expect(replies == ["3", "2", "ERR Function not found"])
        }
        scenario.run(0, "FUNCTION FLUSH")
        load("last")
        #expect(scenario.run(1, "FCALL last 0") == .integer(1))
        #expect(counts == ["1", "1"])
    }

    @Test("A library above this node's limit fails alone, is retried ever less often, and loads with a higher limit")
    func lowerLimit() {
        scenario.run(1, "CONFIG SET script-memory-max 1mb")
        load("large", "local s = ('x'):rep(2e6)")
        load("small")
        #expect(scenario.run(1, "FCALL small 0") == .integer(1))
        #expect(scenario.run(1, "FCALL large 0").leaves.first?.contains("library large does not load") == true)
        let retries = (0..<600).count { tick(at: MonotonicTime(milliseconds: $0 * 100)) && examine() }
        #expect(retries == 5)
        scenario.run(1, "CONFIG SET script-memory-max 16mb")
        #expect(
            !tick(at: MonotonicTime(milliseconds: 60_000)) && tick(at: MonotonicTime(milliseconds: 61_000)) && examine()
        )
        #expect(scenario.run(1, "FCALL large 0") == .integer(1))
    }
}
