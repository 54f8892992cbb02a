/// What two regions get that use one stream, one group or one library at the same time.

public struct GroupOrLibraryConflict: Sendable, CustomStringConvertible {
    public let description: String
    /// Before the link is cut, on the first node; then on each side, the second later.
    public let before: [[String]]
    public let sides: [[[String]]]
    /// After the link has healed, on any node: a command, and the texts of its reply.
    public let answers: [(command: [String], texts: String)]

    /// Commands stand between semicolons. `lib:f=1` is a library whose function f returns 1; `s` is the row's own key.
    private init(
        _ name: String, _ before: String, _ first: String, _ second: String, _ answers: KeyValuePairs<String, String>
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

    /// They can all run in one cut; the FLUSH stands first, so that it has seen no later row's write.
    public static let all = [
        Self(
            "F4", "FUNCTION LOAD old:f0=1", "FUNCTION FLUSH; FUNCTION LOAD two:f2=1", "FUNCTION LOAD new:f4=2",
            ["FCALL f0 0": "ERR Function not found", "FCALL f4 0": "2"]),
        Self("F1", "", "FUNCTION LOAD REPLACE one:f1=1", "FUNCTION LOAD REPLACE one:f1=2", ["FCALL f1 0": "2"]),
        Self(
            "F2", "FUNCTION LOAD two:f2=1", "FUNCTION DELETE two", "FUNCTION LOAD REPLACE two:f2=2", ["FCALL f2 0": "2"]
        ),
        Self(
            "F3", "", "FUNCTION LOAD z:f3=1", "FUNCTION LOAD y:f3=2",
            [
                "FCALL f3 0": "2",
                "FUNCTION LIST LIBRARYNAME z":
                    "library_name z engine LUA functions name f3 description flags shadowed_by y",
            ]),
        Self(
            "loaded", "", "SCRIPT LOAD return('loaded')", "",
            ["EVALSHA 2a50d6e0371d2970cc44f71a0f6ba0cd2429ec33 0": "loaded"]),
        Self(
            "script", "", "EVAL redis.call('incr',KEYS[1]) 1 s", "EVAL redis.call('incr',ARGV[1]) 0 s", ["GET s": "2"]),
        Self("X1", "", "XADD s 5-* f a", "XADD s 5-* f b", ["XRANGE s - +": "5-1 f a 5-2 f b"]),
        Self("X2", "XADD s 1 f a", "DEL s", "XADD s 2 f b", ["XRANGE s - +": "2-0 f b"]),
        Self("X3", "", "XADD s 100-1 f a", "XADD s 100-1 f b", ["XREVRANGE s + -": "100-1 f b 100-1 f a"]),
        Self(
            "X4", "", "XADD s 110 f a; XADD s 120 f b", "XADD s 115 f c",
            ["XREAD COUNT 2 STREAMS s 0": "X4 110-0 f a 115-0 f c"]),
        Self(
            "X5", "XADD s 1 f a", "XGROUP CREATE s g 0", "XGROUP CREATE s h 0",
            ["XPENDING s g": "0", "XPENDING s h": "0"]),
        Self("X6", group, "DEL s", "XGROUP CREATE s h 0", ["EXISTS s": "0"]),
        Self(
            "both anew", group, "XGROUP DESTROY s g; XGROUP CREATE s g 0", "XGROUP DESTROY s g; XGROUP CREATE s g 0",
            ["XPENDING s g": "0"]),
        Self(
            "anew and set", group, "XGROUP DESTROY s g; XGROUP CREATE s g 0", "XGROUP SETID s g 0",
            ["XPENDING s g": "0"]),
        Self("replaced", group, "SET s v", read, ["GET s": "v"]),
        Self(
            "anew", group, "DEL s; \(group)", read,
            ["XINFO GROUPS s": state(consumers: 0, pending: 0, last: "0-0", read: "", lag: 1)]),
        Self(
            "X7 with CREATE", "XADD s 1 f a", "XGROUP CREATE s g 0; XGROUP DESTROY s g", "XGROUP CREATE s g 0",
            ["XINFO GROUPS s": ""]),
        Self(
            "made twice", "", "XGROUP CREATE s g 0 MKSTREAM", "XGROUP CREATE s h 0 MKSTREAM",
            ["XPENDING s g": "0", "XPENDING s h": "0"]),
        Self("X7", group, "XGROUP DESTROY s g", read, ["XINFO GROUPS s": "", "EXISTS s": "1"]),
        Self("X8", group, read, "", ["XPENDING s g": "1 1-0 1-0 c 1"]),
        Self("X9", group, "XADD s 2 f b; XADD s 3 f c; \(read); XACK s g 1 3", "", ["XPENDING s g": "1 2-0 2-0 c 1"]),
        Self("G1", "\(group); \(read)", "XACK s g 1", "XCLAIM s g d 0 1", ["XPENDING s g": "0"]),
        Self(
            "G2", group, "XGROUP SETID s g 0", "\(read); XACK s g 1",
            ["XINFO GROUPS s": state(consumers: 1, pending: 0, last: "0-0", read: "", lag: 1)]),
        Self(
            "G3", "XADD s 1 f a; XADD s 3 f b", "XTRIM s MAXLEN 1", "XADD s 4 f c", ["XRANGE s - +": "3-0 f b 4-0 f c"]),
        Self(
            "G4", "XGROUP CREATE s g 0 MKSTREAM", "XADD s 2 f a; \(read)", "XADD s 1 f b; \(read)",
            [
                "XINFO GROUPS s": state(consumers: 1, pending: 2, last: "2-0", read: "2 ", lag: 0)
            ]),
        Self(
            "late", "XGROUP CREATE s g 0 MKSTREAM", "XADD s 9 f a; \(read)", "XADD s 1 f b",
            [
                "XINFO GROUPS s": state(consumers: 1, pending: 1, last: "9-0", read: "1 ", lag: 1)
            ]),
        Self("G5", "\(group); \(read)", "", "XAUTOCLAIM s g d 0 0", ["XPENDING s g": "1 1-0 1-0 d 1"]),
        Self(
            "G6", "\(group); XGROUP CREATECONSUMER s g c", "XGROUP DELCONSUMER s g c", read,
            ["XPENDING s g": "1 1-0 1-0 c 1"]),
    ]

    /// Runs the table; returns what came out otherwise. `call` gives the texts of a reply, `setLinks` returns when all is across.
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
