/// Glob patterns: Redis' rules, agreement with the definition, and a bound on what they cost.
import A2Base
import A2CIntrinsics
import Testing

@Suite struct GlobPatternTests {
    private func matches(_ pattern: [UInt8], _ text: [UInt8], ignoresCase: Bool = false) -> Bool {
        pattern.withView { pattern in
            text.withView { GlobPattern(pattern, ignoresCase: ignoresCase).matchesName($0) }
        }
    }

    /// Replies of a redis-server to KEYS.
    @Test(
        "Patterns match what Redis matches",
        arguments: [
            ("*", "", true), ("**", "", false), ("", "", true), ("", "a", false), ("?", "", false), ("a*", "a", true),
            ("*a", "a", true), ("*a*", "bab", true), ("h?llo", "hello", true), ("h?llo", "hllo", false),
            ("h*llo", "hllo", true), ("h[ae]llo", "hallo", true), ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true), ("h[^e]llo", "hello", false), ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hbllo", true), ("h[a-b]llo", "hcllo", false), ("\\*", "*", true), ("\\*", "a", false),
            ("a\\", "a\\", true), ("\\", "\\", true), ("[", "[", false), ("[", "a", false), ("[^", "a", true),
            ("[^", "^", true), ("[a", "a", true), ("[a", "b", false), ("[a-", "a", true), ("[a-", "-", true),
            ("[a-]", "b", false), ("[a-]", "_", true), ("[a-]x", "_", true), ("[]a]", "a]", false),
            ("[\\]]", "]", true), ("[\\a-c]", "b", false), ("[\\a-c]", "-", true), ("[]", "a", false),
            ("[^]", "a", true), ("a**b", "ab", true), ("*b*d", "abcd", true), ("*b*d", "abdc", false),
            ("a[^a-b]*", "ac", true), ("*[a-c]", "xxb", true), ("*?*?*", "a", false), ("*?*?*", "ab", true),
            ("[abc]*[x-z]", "bay", true), ("a\\?c", "a?c", true), ("a\\?c", "abc", false),
        ])
    func redis(_ pattern: String, _ text: String, _ expected: Bool) {
        #expect(matches(Array(pattern.utf8), Array(text.utf8)) == expected, "\(pattern) on \(text)")
    }

    @Test("Ranges compare signed bytes")
    func signedRanges() {
        #expect(matches([0x5B, 0x01, 0x2D, 0xFF, 0x5D], [0x00]))
        #expect(!matches([0x5B, 0x01, 0x2D, 0xFF, 0x5D], [0x61]))
        #expect(matches([0x5B, 0x80, 0x2D, 0x61, 0x5D], [0xC3]))
    }

    @Test("Case can be ignored")
    func ignoringCase() {
        #expect(matches(Array("MaxMem*[P-Q]".utf8), Array("maxmemory-p".utf8), ignoresCase: true))
        #expect(!matches(Array("MaxMem*".utf8), Array("maxmemory".utf8)))
    }

    @Test("A pattern matches with a thousand runs of stars, and not with more")
    func hostile() {
        let pattern = Array(String(repeating: "a*", count: 200).utf8) + [98]
        let text = [UInt8](repeating: 97, count: 3000)
        #expect(!matches(pattern, text))
        #expect(matches(Array(String(repeating: "*a", count: 1000).utf8), text))
        #expect(!matches(Array(String(repeating: "*a", count: 1001).utf8), text))
    }

    #if DEBUG
        @Test(
            "A long segment is not compared at every position of the text",
            arguments: ["a", "?", "[ab]", "\\a", "[^b]"], ["", "*"])
        func longSegment(element: String, end: String) {
            let pattern = Array("*\(String(repeating: element, count: 300))b\(end)".utf8)
            let text = [UInt8](repeating: 97, count: 10_000)
            let before = a2_visits().pointee
            #expect(!matches(pattern, text))
            #expect(matches(pattern, text + [98]))
            #expect(matches(pattern, text + [98, 97]) == (end == "*"))
            #expect(Int(a2_visits().pointee - before) < text.count)
        }
    #endif

    @Test("Long segments are found at their leftmost position, across the words of the search")
    func randomSegments() {
        var random = SeededRandom(seed: 12)
        var hits = 0
        for round in 0..<100 {
            let text: [UInt8] = (0..<600).map { _ in random.below(60) == 0 ? 98 : 97 }
            let segments: [[UInt8]] = (0..<2).map { _ in
                let count = 40 + random.below(160)
                return text[random.below(400)...].prefix(count).map { random.below(5) == 0 ? 63 : $0 }
            }
            var end: Int? = 0
            for segment in segments {
                let starts = stride(from: end ?? text.count, through: text.count - segment.count, by: 1)
                let start = starts.first { start in zip(segment, text[start...]).allSatisfy { $0 == 63 || $0 == $1 } }
                end = start.map { $0 + segment.count }
            }
            if end != nil { hits += 1 }
            #expect(matches([42] + segments.flatMap { $0 + [42] }, text) == (end != nil), "seed 12, round \(round)")
        }
        #expect(hits > 10 && hits < 90)
    }

    @Test("Only a segment between two stars can be too long")
    func complexity() {
        let long = String(repeating: "?", count: GlobPattern.innerSegmentElementsMax)
        let cases = [("*\(long)*", false), ("*\(long)a*", true), ("a\(long)*a\(long)", false), ("*[a\(long)]*", false)]
        for (pattern, expected) in cases {
            #expect(Array(pattern.utf8).withView { GlobPattern($0).isTooComplex } == expected)
        }
    }

    /// A reference implementation that follows the definition, and may take exponential time.
    private func matchesSlowly(_ pattern: ArraySlice<UInt8>, _ text: ArraySlice<UInt8>) -> Bool {
        guard let first = pattern.first else { return text.isEmpty }
        if first == 42 {
            return matchesSlowly(pattern.dropFirst(), text)
                || !text.isEmpty && matchesSlowly(pattern, text.dropFirst())
        }
        guard let byte = text.first, first == 63 || first == byte else { return false }
        return matchesSlowly(pattern.dropFirst(), text.dropFirst())
    }

    @Test("Random patterns of stars, marks and letters agree with the definition")
    func randomly() {
        var random = SeededRandom(seed: 11)
        var hits = 0
        for _ in 0..<8000 {
            let pattern = (0..<random.below(9)).map { _ in Array("a*?b*".utf8)[random.below(5)] }
            let text = (0...random.below(9)).map { _ in Array("ab".utf8)[random.below(2)] }
            let expected = matchesSlowly(pattern[...], text[...])
            if expected { hits += 1 }
            #expect(matches(pattern, text) == expected, "\(pattern) on \(text)")
        }
        #expect(hits > 400)
    }
}
