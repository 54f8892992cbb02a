/// The times that --until and --from take.

import A2Options
import Testing

@testable import A2ToolSupport

@Suite struct TimeTextTests {
    /// 2026-03-01T02:14:07.113Z.
    private let now: Int64 = 1_772_331_247_113

    @Test(arguments: [
        ("10m", "2026-03-01T02:04:07.113Z"), ("02:14Z", "2026-03-01T02:14:00.000Z"),
        ("23:59:01.5Z", "2026-02-28T23:59:01.500Z"),
        ("03:10+01:00", "2026-03-01T02:10:00.000Z"), ("2024-02-29 20:00-05:30", "2024-03-01T01:30:00.000Z"),
        ("1772331247113", "2026-03-01T02:14:07.113Z"), ("2026-03-01T02:14:07.113Z", "2026-03-01T02:14:07.113Z"),
    ])
    func read(text: String, meant: String) throws {
        #expect(TimeText.utc(try TimeText.past(text, flag: "until", now: now)) == meant)
    }

    @Test(arguments: [
        "", "Z", "02:14", "10", "1772331247", "-5m", "25:00Z", "02:14.5Z", "2026-02-30T01:00Z", "2026-03-02T01:00Z",
        "02:14Zx",
    ])
    func refused(text: String) {
        #expect(throws: UsageError.self) { try TimeText.past(text, flag: "until", now: now) }
    }
}
