/// JSON documents beyond the shared conflict table: edits that overtake their values, edits without a root, and expiry.
import A2Base
import A2CRDT
import A2Execution
import A2RESP
import Testing

@testable import A2Keyspace
@testable import A2Simulator

extension Regions {
    /// The distinct numbers of element cells that the members store for the document `k`, visible or not.
    func documentCellCounts() -> Set<Int> {
        Set(
            (0..<simulation.memberCount).map { node in
                let partition = simulation.nodes[node].partition(Self.partition)
                return partition.pointee.cells(of: 0).count { $0.type == .json && $0.part == .element }
            })
    }

    /// Settles for long enough that every search for stray edits is due.
    mutating func settleDocuments() {
        for _ in 0..<2 {
            simulation.now += 2000
            settle()
        }
    }
}

@Suite struct DocumentConflictTests {
    private static func story(_ name: String, _ steps: String, _ answer: String, asking question: String = "JSON.GET k")
        -> Story
    {
        Story(name, steps: #"0 JSON.SET k $ {"a":[1],"n":1}; start; "# + steps, question: question, answer: answer)
    }

    private static let withoutRoot = "0 DEL k; 1 JSON.ARRAPPEND k $.a 2"
    private static let overtakingKey = #"0 DEL k; sync; 0 JSON.MERGE k $ {"a":1}; 0>1; 1 JSON.MERGE k $ {"b":2}"#

    static let stories = [
        story(
            "an edit waits for its value", "0 JSON.SET k $.a []; 0>1; 1 JSON.ARRAPPEND k $.a 2; 1>2",
            #"{"a":[2],"n":1}"#),
        story(
            "a value that lost shows again with its edits",
            "0 JSON.SET k $.a [2]; 0 JSON.ARRAPPEND k $.a 3; 1 JSON.SET k $.a [4]; 1>2; 2 JSON.DEL k $.a",
            #"{"n":1,"a":[2,3]}"#),
        story(
            "increments beyond 64 bits give a double",
            "0 JSON.NUMINCRBY k $.n 4611686018427387904; 1 JSON.NUMINCRBY k $.n 4611686018427387903",
            "9.223372036854776e18", asking: "JSON.GET k .n"),
        story("an edit without a root is no key", withoutRoot, "0", asking: "DBSIZE"),
        story("an edit without a root is not listed", withoutRoot, "", asking: "KEYS *"),
        story("an edit without a root hides no string", "0 SET k s; 1 JSON.SET k $.n 2", "s", asking: "GET k"),
        story(
            "an edit without a root hides no set", "0 DEL k; 0 SADD k m; 1 JSON.SET k $.n 2", "m", asking: "SMEMBERS k"),
        story("the later type wins", "0 SET k s; 1 JSON.SET k $ 1", "1"),
        story(
            "a template does not take the edits that its author has seen",
            withoutRoot + #"; sync; 0 JSON.SET k $ {"a":[1],"n":1}"#, #"{"a":[1],"n":1}"#),
        story(
            "a patch does not take the edits that its author has seen",
            #"0 JSON.MERGE k $.o {"p":{"x":1}}; sync; 0 JSON.DEL k $.o; 1 JSON.SET k $.o.p.y 2; sync; "#
                + #"0 JSON.MERGE k $.o {"p":{"x":3}}"#, #"{"p":{"x":3}}"#, asking: "JSON.GET k .o"),
        story(
            "a patch keeps a member that has overtaken its object",
            #"0 JSON.MERGE k $ {"o":{"a":1}}; 0>1; 1 JSON.MERGE k $.o {"b":2}; 1>2; 2 JSON.MERGE k $ {"o":{"c":3}}"#,
            #"{"a":1,"b":2,"c":3}"#, asking: "JSON.GET k .o"),
        story(
            "a patch keeps a member that has overtaken the key",
            overtakingKey + #"; 1>2; 2 JSON.MERGE k $ {"c":3}"#, #"{"a":1,"b":2,"c":3}"#),
        story(
            "a patch keeps the members of an object that has overtaken the key",
            #"0 DEL k; sync; 0 JSON.MERGE k $ {"o":{}}; 0>1; 1 JSON.MERGE k $.o {"b":2}; 1>2; "#
                + #"2 JSON.MERGE k $ {"o":{"c":3}}"#, #"{"o":{"b":2,"c":3}}"#),
        story(
            "a patch keeps a member that has overtaken the new root",
            #"0 JSON.SET k $ 1; sync; 0 JSON.MERGE k $ {"a":1}; 0>1; 1 JSON.MERGE k $ {"b":2}; 1>2; "#
                + #"2 JSON.MERGE k $ {"c":3}"#, #"{"a":1,"b":2,"c":3}"#),
        story(
            "a patch that creates the key does not take the edits of a deleted one",
            #"0 DEL k; 0 JSON.MERGE k $ {"a":1}; sync; 0 DEL k; 1 JSON.MERGE k $ {"b":2}; sync; "#
                + #"2 JSON.MERGE k $ {"c":3}"#, #"{"c":3}"#),
        story("a copy is a new value", "0 COPY k l; 0 RENAME l k; 1 JSON.ARRAPPEND k $.a 2", #"{"a":[1],"n":1}"#),
        story(
            "a new root keeps a concurrent TTL", "0 JSON.SET k $.n 2; 0 JSON.SET k $ 1; 1 PEXPIREAT k 4000000000000",
            "4000000000000", asking: "PEXPIRETIME k"),
    ]

    @Test("All members show the same", arguments: stories)
    func conflict(story: Story) { story.check(members: 3) }

    @Test("A patch is refused while a member and a deadline have overtaken the key")
    func overtakingDeadline() {
        var regions = Regions(3)
        for step in Self.overtakingKey.split(separator: "; ") + ["1 EXPIRE k 100", "1>2"] { regions.play(String(step)) }
        #expect(regions.run(2, #"JSON.MERGE k $ {"c":3}"#).leaves.first?.hasPrefix("TRYAGAIN") == true)
        regions.play("0>2")
        #expect(regions.run(2, #"JSON.MERGE k $ {"c":3}"#) == .ok)
        regions.synchronize()
        #expect(regions.answers("JSON.GET k") == [#"{"a":1,"b":2,"c":3}"#])
    }

    @Test(
        "Edits that belong to no value are removed once they have settled",
        arguments: [
            ("0 DEL k", 0), ("0 JSON.SET k $ 1", 1), ("0 JSON.SET k $.a 1", 2), ("0 JSON.DEL k $.a", 2),
            ("0 JSON.CLEAR k $", 2), ("0 SET k s", 0),
        ], [false, true])
    func strayEdits(_ removal: (step: String, cellCount: Int), byStates: Bool) {
        var regions = Regions(3)
        let edits = ["1 JSON.ARRAPPEND k $.a {}", "1 JSON.SET k $.a[1].b 2", "2 JSON.NUMINCRBY k $.a[0] 1"]
        for step in [#"0 JSON.SET k $ {"a":[1]}"#, "sync", removal.step] + edits { regions.play(step) }
        if byStates { regions.exchangeStates() } else { regions.synchronize() }
        let shown = regions.answers("JSON.GET k")
        regions.simulation.now += 5000
        for node in 0..<3 { regions.simulation.maintain(node) }
        #expect(regions.documentCellCounts() == [removal.cellCount + 3])
        regions.settleDocuments()
        #expect(regions.documentCellCounts() == [removal.cellCount])
        #expect(regions.answers("JSON.GET k") == shown && shown.count == 1)
        #expect(regions.digests().count == 1)
        regions.simulation.checkMemory()
        #expect(regions.simulation.failures == [])
    }

    @Test("An edit made after the deadline, by a member that did not know it, does not keep the key")
    func editAfterExpiry() {
        var regions = Regions(3)
        for step in [#"0 JSON.SET k $ {"n":1}"#, "sync", "0 PEXPIRE k 10"] { regions.play(step) }
        regions.run(1, "JSON.SET k $.n 2", later: 100)
        regions.synchronize()
        #expect(regions.answers("KEYS *") == [""])
        #expect(regions.answers("EXISTS k") == ["0"])
        regions.settleDocuments()
        #expect(regions.documentCellCounts() == [0])
        #expect(regions.simulation.failures == [])
    }

    @Test("A copy in slices begins with the root, so that its first slice makes a key")
    func copyInSlices() {
        var regions = Regions(2)
        let numbers = (0..<3000).map { "\($0)" }
        regions.run(0, "JSON.SET k $ []")
        regions.run(0, "JSON.ARRAPPEND k $ " + numbers.joined(separator: " "))
        let node = regions.simulation.nodes[0]
        let partition = node.partition(Regions.partition)
        func handle(_ name: StaticString) -> KeyHandle {
            KeyHandle(
                partition: partition, context: node.executor.context, database: 0,
                hash: partition.pointee.hash(of: ByteView(name)), name: ByteView(name))
        }
        var position: CellPosition?
        var slices = 0
        repeat {
            #expect(KeyCopy(handle("{a}c"), position: &position).write(to: handle("{a}d")))
            node.executor.commitOne(Regions.partition)
            slices += 1
        } while position != nil
        #expect(slices > 2)
        #expect(regions.run(0, "JSON.GET l").leaves == ["[" + numbers.joined(separator: ",") + "]"])
    }
}
