/// The exact conversion of plain decimals, against that of the standard library.
import A2Base
import Testing

@Suite struct PlainDecimalTests {
    private func check(_ text: String) {
        guard let decimal = text.withBytes({ PlainDecimal($0) }) else { return }
        #expect(decimal.double.bitPattern == Double(text)?.bitPattern, "\(text)")
        let shortest = decimal.double.description
        if decimal.isShortest, text.first != ".", !shortest.contains("e") { #expect(shortest == text) }
    }

    @Test("Random digits, and the shortest forms of doubles and their neighbours") func random() {
        var random = SeededRandom(seed: 1)
        var shortestCount = 0
        for _ in 0..<20_000 {
            let digits = String(random.next() >> UInt64(random.below(30)))
            let point = random.below(digits.count)
            check(
                point == 0
                    ? "0." + String(repeating: "0", count: random.below(7)) + digits
                    : "\(digits.prefix(point)).\(digits.dropFirst(point))")
            let text = (Double(random.next() >> 11) / Double(1 << (48 + random.below(8)))).description
            if text.withBytes({ PlainDecimal($0) })?.isShortest == true { shortestCount += 1 }
            for last in [String(text.suffix(1)), "1", "5", "9"] { check("-\(text.dropLast())\(last)") }
        }
        #expect(shortestCount > 19_000)
        for text in ["9007199254740993.0", "0.0", "-0.0", "5.", ".5", "9999999999999999999"] { check(text) }
    }
}
