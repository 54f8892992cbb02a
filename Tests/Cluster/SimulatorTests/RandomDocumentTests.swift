/// Random edits of a document on members that exchange their frames at random. Each edit must do on its node what it does to a
/// plain tree, no search for stray edits may change what a node shows, and in the end all members must agree.
import A2Base
import A2RESP
import A2TestSupport
import Testing

@testable import A2Simulator

/// Makes an edit of a plain tree, and the command that should have the same effect.
private struct EditMaker {
    var random: SeededRandom

    private static let names = ["a", "b", "c", "d"]

    private mutating func name() -> String { Self.names[random.below(Self.names.count)] }

    /// Few different values, so that members often write equal ones.
    mutating func value(depth: Int = 0) -> JSONValue {
        switch random.below(depth < 2 ? 8 : 4) {
        case 0: .integer(Int64(random.below(3)))
        case 1: .number(0.25 + Double(random.below(2)))
        case 2: .text(String(repeating: "s", count: random.below(8) == 0 ? 1500 : random.below(2)))
        case 3: .boolean(random.below(2) == 0)
        case 4, 5: .list((0..<random.below(4)).map { _ in value(depth: depth + 1) })
        default: .object(Self.names.prefix(random.below(4)).map { JSONValue.Member($0, value(depth: depth + 1)) })
        }
    }

    mutating func edit(_ node: inout JSONValue, at path: String) -> String {
        if random.below(path == "$" ? 40 : 12) == 0 {
            // A merge patch replaces any value that is not an object, so JSON.MERGE then acts like JSON.SET.
            let isObject = if case .object = node { true } else { false }
            node = value()
            return "JSON.\(isObject || random.below(2) == 0 ? "SET" : "MERGE") k \(path) \(node.text)"
        }
        switch node {
        case .list(var elements):
            defer { node = .list(elements) }
            return edit(&elements, at: path)
        case .object(var members):
            defer { node = .object(members) }
            return edit(&members, at: path)
        case .integer(let number):
            let isWhole = random.below(4) > 0
            node = isWhole ? .integer(number + 2) : .number(Double(number) + 0.5)
            return "JSON.NUMINCRBY k \(path) \(isWhole ? "2" : "0.5")"
        case .number(let number):
            node = .number(number + 0.1)
            return "JSON.NUMINCRBY k \(path) 0.1"
        case .text(let text):
            let suffix = name()
            node = .text(text + suffix)
            return "JSON.STRAPPEND k \(path) \"\(suffix)\""
        case .boolean(let flag):
            node = .boolean(!flag)
            return "JSON.TOGGLE k \(path)"
        case .null: return "JSON.TYPE k \(path)"
        }
    }

    private mutating func edit(_ elements: inout [JSONValue], at path: String) -> String {
        let count = elements.count
        let index = random.below(max(count, 1))
        let spelled = random.below(2) == 0 ? index : index - count
        switch count == 0 ? 0 : random.below(20) {
        case 0..<4:
            let added = (0...random.below(2)).map { _ in value(depth: 1) }
            elements += added
            return "JSON.ARRAPPEND k \(path) " + added.map(\.text).joined(separator: " ")
        case 4..<7:
            let added = (0...random.below(2)).map { _ in value(depth: 1) }
            elements.insert(contentsOf: added, at: index)
            return "JSON.ARRINSERT k \(path) \(spelled) " + added.map(\.text).joined(separator: " ")
        case 7..<10:
            elements.remove(at: index)
            return "JSON.ARRPOP k \(path) \(spelled)"
        case 10:
            elements = Array(elements[index...].prefix(3))
            return "JSON.ARRTRIM k \(path) \(index) \(index + 2)"
        case 11:
            elements = []
            return "JSON.CLEAR k \(path)"
        default: return edit(&elements[index], at: "\(path)[\(spelled)]")
        }
    }

    private mutating func edit(_ members: inout [JSONValue.Member], at path: String) -> String {
        let name = name()
        guard let index = members.firstIndex(where: { $0.name == name }) else {
            let added = value(depth: 1)
            members.append(JSONValue.Member(name, added))
            if random.below(2) == 0 { return "JSON.SET k \(path).\(name) \(added.text)" }
            return "JSON.MERGE k \(path) {\"\(name)\":\(added.text)}"
        }
        switch random.below(20) {
        case 0, 1:
            members.remove(at: index)
            return random.below(2) == 0 ? "JSON.DEL k \(path).\(name)" : "JSON.MERGE k \(path) {\"\(name)\":null}"
        case 2:
            members = []
            return "JSON.CLEAR k \(path)"
        default: return edit(&members[index].value, at: "\(path).\(name)")
        }
    }
}

@Suite(.longRunning) struct RandomDocumentTests {
    private func tree(on node: Int, _ regions: inout Regions) throws -> JSONValue? {
        guard case .bulk(let text) = regions.run(node, "JSON.GET k", later: 0) else { return nil }
        return try JSONReader.read(String(decoding: text, as: UTF8.self))
    }

    /// Makes a random edit on a node: one command, or several in a transaction.
    private func edit(on node: Int, _ regions: inout Regions, _ maker: inout EditMaker, seed: UInt64) throws {
        var expected = try tree(on: node, &regions)
        var commands: [String] = []
        for _ in 0..<(maker.random.below(4) == 0 ? 3 : 1) {
            guard var document = expected else {
                let template = #"{"a":[0,{}],"b":{"a":1},"c":[]}"#
                expected = try JSONReader.read(template)
                commands.append("JSON.SET k $ \(template) NX")
                continue
            }
            let deletes = maker.random.below(60) == 0
            commands.append(deletes ? "DEL k" : maker.edit(&document, at: "$"))
            expected = deletes ? nil : document
        }
        for command in commands.count > 1 ? ["MULTI"] + commands + ["EXEC"] : commands { regions.run(node, command) }
        let shown = try tree(on: node, &regions)
        try #require(shown?.text == expected?.text, "seed \(seed): \(commands)")
        #expect(regions.run(node, "DBSIZE", later: 0) == .integer(expected == nil ? 0 : 1), "seed \(seed)")
    }

    @Test("Edits act as on a plain tree, and members converge", arguments: Search.seeds(count: 8, from: 1))
    func edits(seed: UInt64) throws {
        // Every fourth seed has a single member, because a standalone node folds its edits into the root cell.
        let members = seed % 4 == 0 ? 1 : 3
        var regions = Regions(members)
        var maker = EditMaker(random: SeededRandom(seed: seed))
        for _ in 0..<700 {
            let node = maker.random.below(members)
            switch maker.random.below(10) {
            case 0..<4: try edit(on: node, &regions, &maker, seed: seed)
            case 4..<8:
                let origin = maker.random.below(members)
                for _ in 0..<maker.random.below(24) { regions.simulation.deliver(from: origin, to: node) }
            case 8: regions.beat()
            default:
                let before = try tree(on: node, &regions)
                regions.simulation.maintain(node)
                try #require(try tree(on: node, &regions)?.text == before?.text, "seed \(seed)")
            }
        }
        regions.synchronize()
        let shown = regions.answers("JSON.GET k")
        regions.settleDocuments()
        #expect(shown.count == 1 && regions.answers("JSON.GET k") == shown, "seed \(seed)")
        #expect(regions.digests().count == 1 && regions.documentCellCounts().count == 1, "seed \(seed)")
        regions.simulation.checkMemory()
        #expect(regions.simulation.failures == [], "seed \(seed)")
    }
}
