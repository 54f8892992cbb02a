/// The rules themselves: each finds what is planted for it, on the right line, and nothing more.
import Testing

@Suite struct PlantedViolationTests {
    private let layout = PackageLayout(
        SourceFile(
            path: "Package.swift",
            text: """
                .c("CBits", .pure), .swift("Base", .pure, .hot, uses: ["CBits"]),
                .swift("Middle", .pure, .hot, uses: ["Base"]), .swift("Core", .pure, .hot, uses: ["Middle"]),
                .swift("OS", .system, .hot, uses: []), .swift("Shell", .system, .cold, uses: ["Core", "OS"]),
                .executable("App", uses: ["Shell"]), .tests("BaseTests", uses: ["Base"]),
                """))

    private func lines(_ violations: [Violation]) -> [Int] { violations.map(\.line) }

    private func source(_ text: String, path: String = "Sources/Base/Planted.swift") -> SourceFile {
        SourceFile(path: path, text: text)
    }

    @Test("Command names in literals")
    func commandNames() {
        let file = source(
            "// EXEC\nif name == \"EXEC\" {}\nlog(\"exec\", \"EXEC failed\")\nif name.isWord(\"exec\") {}")
        #expect(lines(CodeRules.commandNames(["EXEC"], file)) == [2, 4])
    }

    @Test(
        "Tuple assignments",
        arguments: [
            ("(a, b) = (1, 2)", true), ("let (a, b) = (\nf(1), [2, 3]\n)", true),
            ("case .c: (self.a, b[0]) = (b[0], a)", true), ("var (a, b): (Int, Int) = (1, 2)", true),
            ("let (a, b) = f(1, 2)", false), ("var pair: (Int, Int) = (1, 2)", false),
            ("if case (1, 2) = (a, b) {}", false), ("(a, b) == (1, 2)", false),
        ])
    func tupleAssignments(text: String, isFound: Bool) {
        #expect(lines(CodeRules.tupleAssignments(source("start()\n" + text))) == (isFound ? [2] : []))
    }

    @Test(
        "Returned assignments",
        arguments: [
            ("if a { return b = 1 }", true), ("return b[i] += 1", true), ("return a == b", false),
            ("return if case .a = b { 1 } else { 2 }", false),
            ("return\nb = 1", false), ("return a.map { b = $0 }", false), (#"return "a = b""#, false),
        ])
    func returnedAssignments(text: String, isFound: Bool) {
        #expect(lines(CodeRules.returnedAssignments(source(text))) == (isFound ? [1] : []))
    }

    @Test(
        "Compared defaults",
        arguments: [("a ?? 0 < c", true), ("a ?? .max == c", true), ("(a ?? 0) < c", false), ("a ?? (b < c)", false)])
    func comparedDefaults(text: String, isFound: Bool) {
        #expect(lines(CodeRules.comparedDefaults(source(text))) == (isFound ? [1] : []))
    }

    @Test(
        "Parameters without a label",
        arguments: [
            ("func f<T>(_ a: T, _ b: (T, T), c: T,\n_ d: T, _ e: T) {}", true),
            ("init?(_ a: T, _ b: T, _ c: T, _ d: T) {}", true), ("func f(_ a: T, _ b: T, _ c: T, d: T) {}", false),
            ("func f(_ body: (_ a: T, _ b: T, _ c: T, _ d: T) -> T) {}", false),
        ])
    func unlabelledParameters(text: String, isFound: Bool) {
        #expect(lines(CodeRules.unlabelledParameters(source(text))) == (isFound ? [1] : []))
    }

    @Test("A package whose rows keep the layers passes")
    func goodPackage() { #expect(LayerRules(layout: layout).checkPackage() == []) }

    @Test(
        "A row that uses a later or unknown one, or a pure row that uses the system, does not",
        arguments: [
            #".c("A", .pure, uses: ["B"]), .c("B", .pure)"#, #".c("A", .pure, uses: ["A"])"#,
            #".tests("A", uses: ["Unknown"])"#, #".c("A", .system), .swift("B", .pure, .hot, uses: ["A"])"#,
        ])
    func badPackage(text: String) {
        let rules = LayerRules(layout: PackageLayout(SourceFile(path: "Package.swift", text: text)))
        #expect(lines(rules.checkPackage()) == [1])
    }

    @Test(
        "Imports",
        arguments: [
            ("import A2Base\nimport A2Core", "Sources/Middle/F.swift", [2]),
            ("import Synchronization\n@testable import A2Middle", "Sources/Base/F.swift", [2]),
            ("import Glibc", "Sources/Base/F.swift", [1]), ("import Glibc", "Sources/Shell/F.swift", [1]),
            ("import Glibc", "Sources/OS/F.swift", []), ("import A2Base\nimport A2CBits", "Sources/Core/F.swift", [2]),
            ("import struct Foundation.Date", "Sources/Shell/F.swift", [1]),
            ("#if x\n    public import Dispatch\n#endif", "Sources/Core/F.swift", [2]),
            ("import A2Base\nimport Foundation\nimport A2Core", "Tests/BaseTests/F.swift", [3]),
            ("// import A2Core\nlet x = \"import A2Core\"", "Sources/Base/F.swift", []),
            ("let x = 1", "Sources/Nowhere/F.swift", [1]),
        ])
    func imports(text: String, path: String, expected: [Int]) {
        #expect(lines(LayerRules(layout: layout).check(source(text, path: path))) == expected)
    }

    @Test("Only pure modules must avoid async, await, existentials and package access")
    func determinism() {
        let text = """
            func f() async {}
            let a = await f()
            let b: any Error
            // any Error, async
            let c = "any Error \\(b)"
            package func g() {}
            func h(any: Int, _ x: [any ~Copyable]) { x.any() }
            """
        let rules = LayerRules(layout: layout)
        #expect(lines(rules.check(source(text, path: "Sources/Core/F.swift"))) == [1, 2, 3, 6, 7])
        #expect(rules.check(source(text, path: "Sources/Shell/F.swift")) == [])
    }

    @Test("A long file, from the first line too many")
    func fileLength() {
        let limit = String(repeating: "x\n", count: TextRules.fileLinesMax)
        #expect(TextRules.fileLength(source(limit)) == [])
        #expect(lines(TextRules.fileLength(source(limit + "x\n"))) == [TextRules.fileLinesMax + 1])
    }

    @Test("A long function, at its first line, whatever its kind; braces in text do not count")
    func functionLength() {
        let body = String(repeating: "    x(\"}\") // }\n", count: CodeRules.functionLinesMax - 1)
        for start in [
            "func f<T>(_ a: () -> Void = {}) -> [T] {", "init() {", "deinit {", "var x: Int {",
            "subscript(i: Int) -> Int {",
        ] {
            #expect(lines(CodeRules.functionLength(source("\n" + start + "\n" + body + "}\n"))) == [2], "\(start)")
            let fits = "\n" + start + "\n" + body.dropFirst(16) + "}\n"
            #expect(CodeRules.functionLength(source(fits)) == [], "\(start)")
        }
        let requirement = "protocol P {\n    func f()\n    var x: Int { get }\n    func g()\n}\nlet t = [\n\(body)]\n"
        #expect(CodeRules.functionLength(source(requirement)) == [])
        let c = "struct s { int x; };\nint f(char c) {\n    c = '\"';\n" + body + "}\n"
        #expect(lines(CodeRules.functionLength(source(c, path: "Sources/CBits/f.c"))) == [2])
    }

    @Test("A file that does not say what it is")
    func opening() {
        #expect(TextRules.opening(source("/// What this is.\nimport A2Base\n")) == [])
        for text in ["import A2Base\n", "", "///\n", "\n/// Too late.\n"] {
            #expect(lines(TextRules.opening(source(text))) == [1])
        }
    }

    @Test("Words for unfinished work, as words")
    func unfinishedWork() {
        let words = ["TO" + "DO", "FIX" + "ME", "XX" + "X"]
        for word in words {
            #expect(lines(TextRules.unfinishedWork(source("let x = 1\n// \(word): later"))) == [2])
            #expect(TextRules.unfinishedWork(source("let \(word)4 = \"A\(word)\"")) == [])
        }
    }

    @Test("Paths of one machine")
    func machinePaths() {
        for path in ["work/x", "home/somebody", "root/.ssh", "work", "Users/somebody"] {
            #expect(lines(TextRules.machinePaths(source("\n// see /\(path)"))) == [2], "\(path)")
        }
        let harmless = "a/home/b ~/work/x ./root/y /proc/self /tmp/a2 /homepage read/work https://x/home"
        #expect(TextRules.machinePaths(source(harmless)) == [])
    }

    @Test("Force, in all its forms; negation is none")
    func forcedUnwraps() {
        let text = """
            let a = b!
            let c = f(x)!.y
            let d = try! g()
            let e = h as! Int
            var i: Int!
            let j = k[0]!
            if !a, a != b, (!c) { x = !d ? "e!" : "\\(f!)" }
            #if !os(Linux)
            // b!
            """
        #expect(lines(CodeRules.forcedUnwraps(source(text))) == [1, 2, 3, 4, 5, 6, 7])
    }

    @Test("Promises to the compiler, and words that only listed files may say")
    func listedWords() {
        let text = """
            struct A: @unchecked Sendable {}
            nonisolated(unsafe) let x = y.unsafelyUnwrapped
            unowned(unsafe) let z: A
            // @unchecked Sendable unsafelyUnwrapped
            let t = "@unchecked Sendable unsafelyUnwrapped nonisolated(unsafe)"
            fatalError("no")
            """
        #expect(lines(CodeRules.uncheckedSharing(source(text))) == [1, 2, 3])
        #expect(lines(CodeRules.word("unsafelyUnwrapped", source(text))) == [2])
        #expect(lines(CodeRules.word("fatalError", source(text))) == [6])
    }

    @Test("An exemption excuses its file only, and is reported when nothing needs it")
    func exemptions() {
        let found = [Violation(source("x"), 3, "m"), Violation(source("x", path: "Sources/Base/B.swift"), 4, "m")]
        let exemptions = Exemptions(["Sources/Base/Planted.swift": "r", "Sources/Base/Gone.swift": "r"])
        let reported = exemptions.apply(to: found)
        #expect(reported.count == 2)
        #expect(reported.first == "Sources/Base/B.swift:4: m")
        #expect(reported.last?.hasPrefix("Sources/Base/Gone.swift:1: ") == true)
    }
}
