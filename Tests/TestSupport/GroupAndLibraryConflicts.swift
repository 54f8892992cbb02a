/// The outcomes when two regions use one stream, one group or one library at the same time.

public struct GroupOrLibraryConflict: Sendable, CustomStringConvertible {
    public let description: String
    /// The commands that the first node runs before the link is cut. `sides` has those of each side during the cut; the
    /// second side writes later.
    public let before: [[String]]
    public let sides: [[[String]]]
    /// After the link has healed, on any node: a command, and the texts of its reply.
    public let answers: [(command: [String], texts: String)]

    /// Commands are separated by semicolons. `lib:f=1` is a library whose function f returns 1; `s` is the row's own
    /// key.
    private init(
        _ name: String, before: String, first: String, second: String, answers: KeyValuePairs<String, String>
    ) {
        func commands(_ text: String) -> [[String]] {
            text.split(separator: ";").map { command in
                command.split(separator: " ").map { word in
                    let parts = word.split { $0 == ":" || $0 == "=" }
                    guard parts.count == 3 else { return word == "s" ? name : String(word) }
                    return
                        "#!lua name=\(parts[0])\nredis.register_function('\(parts[1])', function() return \(parts[2]) end)"
                }
            }
        }
        description = name
        self.before = commands(before)
        sides = [commands(first), commands(second)]
        self.answers = answers.map { (commands($0.key)[0], $0.value) }
    }

    private static let group = "XADD s 1 f a; XGROUP CREATE s g 0"
    private static let read = "XREADGROUP GROUP g c STREAMS s >"

    private static func state(consumers: Int, pending: Int, last: String, read: String, lag: Int) -> String {
        "name g consumers \(consumers) pending \(pending) last-delivered-id \(last) entries-read \(read)lag \(lag)"
    }

    /// All rows can run in one network partition; the FLUSH is first, so that it has seen no later row's write.
    public static let all = [
        Self(
            "F4", before: "FUNCTION LOAD old:f0=1", first: "FUNCTION FLUSH; FUNCTION LOAD two:f2=1",
            second: "FUNCTION LOAD new:f4=2", answers: ["FCALL f0 0": "ERR Function not found", "FCALL f4 0": "2"]),
        Self(
            "F1", before: "", first: "FUNCTION LOAD REPLACE one:f1=1", second: "FUNCTION LOAD REPLACE one:f1=2",
            answers: ["FCALL f1 0": "2"]),
        Self(
            "F2", before: "FUNCTION LOAD two:f2=1", first: "FUNCTION DELETE two",
            second: "FUNCTION LOAD REPLACE two:f2=2", answers: ["FCALL f2 0": "2"]
        ),
        Self(
            "F3", before: "", first: "FUNCTION LOAD z:f3=1", second: "FUNCTION LOAD y:f3=2",
            answers: [
                "FCALL f3 0": "2",
                "FUNCTION LIST LIBRARYNAME z":
                    "library_name z engine LUA functions name f3 description flags shadowed_by y",
            ]),
        Self(
            "loaded", before: "", first: "SCRIPT LOAD return('loaded')", second: "",
            answers: ["EVALSHA 2a50d6e0371d2970cc44f71a0f6ba0cd2429ec33 0": "loaded"]),
        Self(
            "script", before: "", first: "EVAL redis.call('incr',KEYS[1]) 1 s",
            second: "EVAL redis.call('incr',ARGV[1]) 0 s", answers: ["GET s": "2"]),
        Self(
            "X1", before: "", first: "XADD s 5-* f a", second: "XADD s 5-* f b",
            answers: ["XRANGE s - +": "5-1 f a 5-2 f b"]),
        Self(
            "X2", before: "XADD s 1 f a", first: "DEL s", second: "XADD s 2 f b", answers: ["XRANGE s - +": "2-0 f b"]),
        Self(
            "X3", before: "", first: "XADD s 100-1 f a", second: "XADD s 100-1 f b",
            answers: ["XREVRANGE s + -": "100-1 f b 100-1 f a"]),
        Self(
            "X4", before: "", first: "XADD s 110 f a; XADD s 120 f b", second: "XADD s 115 f c",
            answers: ["XREAD COUNT 2 STREAMS s 0": "X4 110-0 f a 115-0 f c"]),
        Self(
            "X5", before: "XADD s 1 f a", first: "XGROUP CREATE s g 0", second: "XGROUP CREATE s h 0",
            answers: ["XPENDING s g": "0", "XPENDING s h": "0"]),
        Self("X6", before: group, first: "DEL s", second: "XGROUP CREATE s h 0", answers: ["EXISTS s": "0"]),
        Self(
            "both anew", before: group, first: "XGROUP DESTROY s g; XGROUP CREATE s g 0",
            second: "XGROUP DESTROY s g; XGROUP CREATE s g 0", answers: ["XPENDING s g": "0"]),
        Self(
            "anew and set", before: group, first: "XGROUP DESTROY s g; XGROUP CREATE s g 0",
            second: "XGROUP SETID s g 0", answers: ["XPENDING s g": "0"]),
        Self("replaced", before: group, first: "SET s v", second: read, answers: ["GET s": "v"]),
        Self(
            "anew", before: group, first: "DEL s; \(group)", second: read,
            answers: ["XINFO GROUPS s": state(consumers: 0, pending: 0, last: "0-0", read: "", lag: 1)]),
        Self(
            "X7 with CREATE", before: "XADD s 1 f a", first: "XGROUP CREATE s g 0; XGROUP DESTROY s g",
            second: "XGROUP CREATE s g 0", answers: ["XINFO GROUPS s": ""]),
        Self(
            "made twice", before: "", first: "XGROUP CREATE s g 0 MKSTREAM", second: "XGROUP CREATE s h 0 MKSTREAM",
            answers: ["XPENDING s g": "0", "XPENDING s h": "0"]),
        Self(
            "X7", before: group, first: "XGROUP DESTROY s g", second: read,
            answers: ["XINFO GROUPS s": "", "EXISTS s": "1"]),
        Self("X8", before: group, first: read, second: "", answers: ["XPENDING s g": "1 1-0 1-0 c 1"]),
        Self(
            "X9", before: group, first: "XADD s 2 f b; XADD s 3 f c; \(read); XACK s g 1 3", second: "",
            answers: ["XPENDING s g": "1 2-0 2-0 c 1"]),
        Self(
            "G1", before: "\(group); \(read)", first: "XACK s g 1", second: "XCLAIM s g d 0 1",
            answers: ["XPENDING s g": "0"]),
        Self(
            "G2", before: group, first: "XGROUP SETID s g 0", second: "\(read); XACK s g 1",
            answers: ["XINFO GROUPS s": state(consumers: 1, pending: 0, last: "0-0", read: "", lag: 1)]),
        Self(
            "G3", before: "XADD s 1 f a; XADD s 3 f b", first: "XTRIM s MAXLEN 1", second: "XADD s 4 f c",
            answers: ["XRANGE s - +": "3-0 f b 4-0 f c"]),
        Self(
            "G4", before: "XGROUP CREATE s g 0 MKSTREAM", first: "XADD s 2 f a; \(read)",
            second: "XADD s 1 f b; \(read)",
            answers: [
                "XINFO GROUPS s": state(consumers: 1, pending: 2, last: "2-0", read: "2 ", lag: 0)
            ]),
        Self(
            "late", before: "XGROUP CREATE s g 0 MKSTREAM", first: "XADD s 9 f a; \(read)", second: "XADD s 1 f b",
            answers: [
                "XINFO GROUPS s": state(consumers: 1, pending: 1, last: "9-0", read: "1 ", lag: 1)
            ]),
        Self(
            "G5", before: "\(group); \(read)", first: "", second: "XAUTOCLAIM s g d 0 0",
            answers: ["XPENDING s g": "1 1-0 1-0 d 1"]),
        Self(
            "G6", before: "\(group); XGROUP CREATECONSUMER s g c", first: "XGROUP DELCONSUMER s g c", second: read,
            answers: ["XPENDING s g": "1 1-0 1-0 c 1"]),
    ]

    /// Runs all rows, and returns a message for each wrong answer. `call` returns the texts of a reply.
    /// `setLinks(true)` must return only when all writes have been replicated.
    public static func failures(
        nodes: Int, call: (_ node: Int, [String]) throws -> [String], setLinks: (_ areUp: Bool) throws -> Void
    ) rethrows -> [String] {
        for command in all.flatMap(\.before) { _ = try call(0, command) }
        try setLinks(true)
        try setLinks(false)
        for side in 0..<2 {
            for command in all.flatMap({ $0.sides[side] }) { _ = try call(side, command) }
        }
        try setLinks(true)
        return try (0..<nodes).flatMap { node in
            try all.flatMap { row in
                try row.answers.compactMap { command, texts in
                    let found = try call(node, command).joined(separator: " ")
                    return found == texts
                        ? nil : "\(row) on node \(node + 1): \(command) gives '\(found)', not '\(texts)'"
                }
            }
        }
    }
}

extension Reply {
    /// All texts and numbers in it, in their order.
    public var leaves: [String] {
        if case .error(let text) = self { return [String(decoding: text, as: UTF8.self)] }
        return elements?.flatMap(\.leaves) ?? (integerValue.map { "\($0)" } ?? string).map { [$0] } ?? []
    }
}
