/// Damaged JSON texts, paths and packed values stop nothing, and what is accepted is read as a second parser reads it.
///
/// `A2_SEED` sets the seed, and `A2_SECONDS` how long each fuzzer continues.
import A2Base
import A2JSON
import A2NodeState
import A2TestSupport
import Testing

@Suite(.longRunning) struct DocumentFuzzTests {
    private static let texts = [
        #"{"a":[1,-2.5e3,{"b":null,"a":[true,false,[]]}],"b":"x\n\u00e9\ud83d\ude00é","c":{}}"#,
        "[0.1,1.0,-0,1e16,0.00001,123456789.123456789,9223372036854775807,1E-7]", #" [ {"a" : 1 , "b":2} ] "#,
    ]
    private static let textPieces = [
        "{", "}", "[", "]", ",", ":", "\"", "\\", "\\u", "d800", "0", "9", "-", ".", "e", "e308", "null", " ", "\"a\":",
    ]
    private static let paths = [
        "$.a[0]", "$..*", ".a[-1].b", "$..a[::-1]", "$['a',\"b\"][1:3:2]", "$.a[?(@.b==null&&!(@.a[0]<$.c)||@>=1.5)]",
        "$..[?@..*]", "a[*]",
    ]
    private static let pathPieces = [
        "$", "@", ".", "..", "*", "[", "]", "[?", "(", ")", "'", ":", ",", "-", "9007199254740991", "&&", "||", "!",
        "==",
        "<", "a", "=~", " ", "[*,*]",
    ]

    @Test("The parser agrees with that of configuration files, and reads its own output back")
    func texts() throws {
        try TextFuzzer.run("documents", rounds: 4000) { random, label in
            let text = TextFuzzer.damaged(Array(random.pick(Self.texts).utf8), with: Self.textPieces, &random)
            let reference = String(validating: text, as: UTF8.self).flatMap { try? JSONReader.read($0) }
            guard let value = text.withView({ try? ParsedValue(text: $0) }) else {
                try #require(reference == nil, "\(label): \(String(decoding: text, as: UTF8.self))")
                return false
            }
            let printed = value.withValue(\.text)
            try #require(printed.withView { try? ParsedValue(text: $0) }?.packed == value.packed, "\(label)")
            // The reference, `JSONReader`, refuses repeated names and integers beyond 64 bits, and reads -0 as an
            // integer.
            let isComparable = text.firstRange(of: "-0".utf8) == nil
            guard let reference else {
                let problem = Result { try JSONReader.read(String(decoding: text, as: UTF8.self)) }
                try #require("\(problem)".contains("twice") || "\(problem)".contains("out of range"), "\(label)")
                return true
            }
            let reread = try JSONReader.read(String(decoding: printed, as: UTF8.self))
            try #require(!isComparable || reread.text == reference.text, "\(label)")
            return true
        }
    }

    @Test("Any path gets a reply, and a failed write changes nothing")
    func paths() throws {
        let harness = NodeHarness()
        let writes = [
            ["JSON.DEL"], ["JSON.SET", "[1]"], ["JSON.MERGE", #"{"a":null}"#], ["JSON.ARRINSERT", "3", "1"],
        ]
        try TextFuzzer.run("documents", rounds: 1500) { random, label in
            let path = TextFuzzer.damaged(Array(random.pick(Self.paths).utf8), with: Self.pathPieces, &random)
            _ = harness("JSON.SET", "k", "$", Self.texts[0])
            let before = harness("JSON.GET", "k")
            let key = Array("k".utf8)
            let reply = harness.run([Array("JSON.GET".utf8), key, path])
            let write = random.pick(writes).map { Array($0.utf8) }
            if harness.run([write[0], key, path] + write.dropFirst()).first == UInt8(ascii: "-") {
                try #require(harness("JSON.GET", "k") == before, "\(label)")
            }
            return reply.first == UInt8(ascii: "$")
        }
    }

    @Test("A damaged packed value is read within its bounds")
    func packedValues() throws {
        let samples = try Self.texts.map { text in try Array(text.utf8).withView { try ParsedValue(text: $0).packed } }
        try TextFuzzer.run("documents", rounds: 4000) { random, label in
            let bytes = TextFuzzer.damaged(
                random.pick(samples), with: ["\u{7}", "\u{6}", "\u{7F}", "\0", "é"], &random)
            return try bytes.withView { bytes in
                let value = PackedValue(bytes)
                try #require(value.text.count <= 6 * bytes.count + 4 && value.equals(value), "\(label)")
                return value.withSortedMembers.count > 1
            }
        }
    }
}
