/// Numbers, ids, HyperLogLogs and DUMP payloads that are well formed and lie at the ends of their ranges.
import A2Base
import A2CRDT

@testable import A2Commands

extension SeededRandom {
    private static let integers: [Int64] = [
        0, 1, 2, 3, -1, -2, 64, 100, 255, 1000, 1 << 31 - 1, 1 << 31, -(1 << 31), 1 << 32 - 1, 1 << 32, 1 << 46 - 1,
        1 << 50, 1 << 52, 1 << 53 + 1, 1 << 62, -(1 << 62), .max / 1000, .max / 2, .max / 16, .max - 1, .max, .min + 1,
        .min, .min / 1000, 1_800_000_000, 1_800_000_000_001, .max - 1_800_000_000_000, .max / 1000 - 1_800_000_000,
    ]
    private static let decimals = [
        "inf", "-inf", "nan", "-0", "0.001", "0.5", "1e308", "-1.7976931348623157e308", "5e-324", "1e-17", "1e19",
        "-9223372036854775809", "9223372036854775807.5", "1.7e21", "-1.7e21", "1e4932", "1e-4951", "0x1p63", "180",
        "-180", "85.05112878", "-85.05112878", "4503599627370495", "9223372036854775.807", "316224000",
    ]

    mutating func extremeInteger() -> Int64 { below(3) == 0 ? Int64(below(4)) : pick(Self.integers) }

    mutating func extremeWord() -> UInt64 { UInt64(bitPattern: extremeInteger()) }

    mutating func extremeDecimal() -> String { below(3) == 0 ? "\(extremeInteger())" : pick(Self.decimals) }

    mutating func extremeStreamID() -> String {
        let time = extremeWord()
        let sequence = extremeWord()
        return pick([
            "\(time)-\(sequence)", "(\(time)-\(sequence)", "\(time)", "\(time)-*", "1-1", "-", "+", "*", "$", ">", "0",
        ])
    }

    mutating func extremeHyperLogLog() -> [UInt8] {
        let count = PayloadMaker.littleEndian(extremeWord())
        if below(3) == 0 {
            return "HYLL".utf8 + [1, 0, 0, 0] + count + [UInt8](repeating: pick([0xFF, 0x83, 0x03]), count: 4096)
        }
        let held = pick([0, 1, 32, 49, 50, 51, 52, 63] as [UInt32])
        var registers = Array(PayloadMaker.littleEndian(held * 0x41041).prefix(3))
        for _ in 0..<12 { registers += registers }
        var value = "HYLL".utf8 + [0, 0, 0, 0] + count + registers
        if below(2) == 0 { value[16 + below(12288)] = UInt8(below(256)) }
        return value
    }

    /// For a string, a member, a field or a value.
    mutating func extremeText() -> [UInt8] {
        switch below(12) {
        case 0: extremeHyperLogLog()
        case 1...5: Array(extremeDecimal().utf8)
        default: Array(pick(["a", "a", "a", "b", "1", "", "*", "\0"]).utf8)
        }
    }

    mutating func extremePayload() -> [UInt8] {
        let type = pick([0, 1, 2, 3, 4, 5, 11, 15, 16, 17, 19, 19, 20, 21, 21, 21, 24, 25, 0xA2] as [UInt8])
        var payload = PayloadMaker(type: type)
        let count = 1 + below(3)
        if type == 24 || type == 25 { payload.append(word: extremeWord()) }
        switch type {
        case 0: payload.append(string: extremeText())
        case 11: payload.append(string: [8, 0, 0, 0, 1, 0, 0, 0] + PayloadMaker.littleEndian(extremeWord()))
        case 15, 19, 21: appendStream(to: &payload, type: type)
        case 16, 17, 20, 25:
            let parts = (0..<count).flatMap { _ in
                [extremeText(), Array(extremeDecimal().utf8)] + (type == 25 ? [Array("\(extremeInteger())".utf8)] : [])
            }
            payload.append(listpack: parts)
        case 0xA2:
            payload.append(length: 2)
            for part in ["rule", extremeQuotaRule(), "left", "\(extremeInteger())"] {
                payload.append(string: Array(part.utf8))
            }
        default:
            payload.append(length: UInt64(count))
            for _ in 0..<count { appendElement(to: &payload, type: type) }
        }
        return payload.sealed
    }

    mutating func extremeQuotaRule() -> String {
        let kind = pick(QuotaRule.Kind.allCases)
        let tokens = [1, 2, QuotaRule.tokensMax]
        let window = kind == .budget ? 0 : pick([1, 60_000, QuotaRule.periodMillisecondsMax])
        return
            "\(kind) \(pick(tokens + [0])) \(window) \(kind == .bucket ? pick(tokens) : 0) \(pick(["strict", "approx"]))"
    }

    private mutating func appendElement(to payload: inout PayloadMaker, type: UInt8) {
        if type == 24 { payload.append(length: extremeWord()) }
        payload.append(string: extremeText())
        let score = extremeDecimal()
        if type == 3 { payload.append(raw: [UInt8(score.utf8.count)] + score.utf8) }
        if type == 5 { payload.append(word: (Double(score) ?? 0).bitPattern) }
        if type == 4 || type == 24 { payload.append(string: extremeText()) }
    }

    private mutating func appendStream(to payload: inout PayloadMaker, type: UInt8) {
        let first = StreamID(extremeWord(), extremeWord())
        let count = below(4)
        let entries = (0..<count).flatMap { ["2", "\(pick([0, 0, extremeInteger()]))", "\(pick([0, $0]))", "1", "4"] }
        payload.append(length: 1)
        payload.append(string: first.bytes)
        payload.append(listpack: (["\(count)", "0", "1", "a", "0"] + entries).map { Array($0.utf8) })
        payload.append(length: UInt64(count))
        for _ in 0..<(type == 15 ? 2 : 7) { payload.append(length: extremeWord()) }
        // One group with one consumer, which has one entry pending.
        payload.append(length: 1)
        payload.append(string: [97])
        for _ in 0..<(type == 15 ? 2 : 3) { payload.append(length: extremeWord()) }
        let pending = pick([first, .max, .zero]).bytes
        payload.append(length: 1)
        payload.append(raw: pending)
        payload.append(word: extremeWord())
        payload.append(length: extremeWord())
        payload.append(length: 1)
        payload.append(string: [97])
        for _ in 0..<(type == 21 ? 2 : 1) { payload.append(word: extremeWord()) }
        payload.append(length: 1)
        payload.append(raw: pending)
    }
}
