/// Mistakes that Redis, Valkey or KeyDB have published, tried here. Memory before AUTH is in ClientLimitsTests, the
/// peer port in PeerFuzzTests, Lua in ScriptAndStreamTests.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct Advisories {
        /// Commands, and how the last one's reply begins.
        private static let rows: [(advisory: String, commands: [String], answer: String)] = [
            ("CVE-2023-41053", ["ACL SETUSER u on nopass ~a* +@all", "AUTH u x", "SORT_RO b"], "NOPERM"),
            ("its kin", ["ACL SETUSER u on nopass ~a* +@all", "AUTH u x", "SORT a STORE b GET store alpha"], "NOPERM"),
            ("CVE-2024-31227", ["ACL SETUSER u (%~)"], "ERR Error in ACL SETUSER"),
            ("CVE-2024-51741", ["ACL SETUSER u %"], "ERR Error in ACL SETUSER"),
            ("CVE-2024-31228", ["SET \(many("a", 60_000)) 1", "KEYS \(many("*?", 50_000))", "PING"], "PONG"),
            ("CVE-2022-36021", ["SET \(many("a", 100)) 1", "KEYS \(many("a*", 40))b", "PING"], "PONG"),
            ("CVE-2023-22458", ["HSET h f v", "HRANDFIELD h -9223372036854770000 WITHVALUES"], "ERR"),
            ("CVE-2023-25155", ["SADD s m", "SRANDMEMBER s -9223372036854775808"], "ERR"),
            ("CVE-2022-35977", ["SETRANGE k 9223372036854775807 x"], "ERR"),
            (
                "CVE-2022-35951", ["XGROUP CREATE x g 0 MKSTREAM", "XAUTOCLAIM x g c 0 0 COUNT 8070450532247928833"],
                "ERR"
            ),
            ("CVE-2023-28425", ["MSETNX k 1 k 2"], "1"),
            ("CVE-2023-28856", ["HINCRBYFLOAT h f inf", "EXISTS h"], "0"),
            ("CVE-2025-62507", ["XGROUP CREATE x g 0 MKSTREAM", "XACKDEL x g IDS 5000\(many(" 1-1", 5000))"], "-1"),
            ("CVE-2025-67733", [#"EVAL error('a\r\n+injected') 0"#, "PING"], "PONG"),
            ("CVE-2024-31449", ["EVAL return(bit.tohex(65535,-2147483648)) 0", "PING"], "PONG"),
        ]

        private static func many(_ text: String, _ count: Int) -> String { String(repeating: text, count: count) }

        @Test("The node answers, and keeps running") func published() throws {
            let server = try startSubject()
            for row in Self.rows {
                let replies = try server.connect().pipeline((["FLUSHALL"] + row.commands).map(words))
                #expect(replies.last?.leaves.first?.hasPrefix(row.answer) == true, "\(row.advisory)")
            }
        }
    }
}
