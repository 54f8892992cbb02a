/// Summaries, complexity notes and HELP texts describe a2, so none may be copied from redis-server.
import A2TestSupport
import Testing

/// The prose that a server returns about its commands.
private struct Documentation {
    struct Text {
        let origin: String
        let words: [Substring]

        /// Ignores case and punctuation.
        init(_ text: String, origin: String) {
            self.origin = origin
            words = text.lowercased().split { !$0.isLetter && !$0.isNumber }
        }
    }

    private(set) var notes: [Text] = []
    private(set) var helpLines: [Text] = []
    /// The first line of each HELP reply, by command.
    private(set) var headings: [String: String] = [:]

    init(_ kind: ServerProcess.Kind) throws {
        let server = try ServerProcess.start(kind, .init(settings: [(name: "enable-debug-command", value: "yes")]))
        defer { server.stop() }
        let client = try server.connect()
        // DEBUG parses its subcommands itself, so COMMAND DOCS does not list its HELP.
        var containers = ["DEBUG"]
        var commands = Self.fields(try client.call("COMMAND", "DOCS")).map { ($0.key, $0.value) }
        while let (name, reply) = commands.popLast() {
            let fields = Self.fields(reply)
            for field in ["summary", "complexity"] {
                if let text = fields[field]?.string { notes.append(Text(text, origin: "\(field) of \(name)")) }
            }
            commands += Self.fields(fields["subcommands"]).map { ($0.key, $0.value) }
            if name.hasSuffix("|help") { containers.append(name.dropLast("|help".count).uppercased()) }
        }
        for name in containers {
            // redis-server answers CLUSTER HELP with an error unless it runs in cluster mode.
            let lines = try client.call(name, "HELP").elements?.compactMap(\.string) ?? []
            headings[name] = lines.first
            helpLines += lines.dropFirst().map { Text($0, origin: "\(name) HELP") }
        }
    }

    private static func fields(_ reply: Reply?) -> [String: Reply] {
        let elements = reply?.elements ?? []
        return Dictionary(
            uniqueKeysWithValues: stride(from: 1, to: elements.count, by: 2).map {
                (elements[$0 - 1].string ?? "", elements[$0])
            })
    }
}

extension EndToEnd {
    @Suite struct OriginalTexts {
        @Test("No summary, complexity note or HELP line of more than five words equals one of redis-server")
        func noneIsCopied() throws {
            let ours = try Documentation(.a2)
            let theirs = try Documentation(.redis)
            for documentation in [ours, theirs] {
                #expect(documentation.notes.count > 600 && documentation.helpLines.count > 200)
            }
            let known = Set((theirs.notes + theirs.helpLines).map(\.words))
            let copied = (ours.notes + ours.helpLines).filter { $0.words.count > 5 && known.contains($0.words) }
                .map { "\($0.origin): \($0.words.joined(separator: " "))" }
            #expect(copied == [])
            // Test suites of Redis and its clients match the heading.
            for (name, heading) in theirs.headings { #expect(ours.headings[name] == heading, "\(name) HELP") }
        }
    }
}
