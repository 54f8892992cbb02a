/// The rule that tells writes in flight from diverged data, and the views' formatting of text and numbers.
import A2Base
import A2Health
import A2RESP
import Testing

@testable import A2Console

@Suite struct ViewAgreementTests {
    private func look(_ fingerprints: [String?], _ versions: [[Stamp]]) -> AgreementLook {
        AgreementLook(fingerprints: fingerprints, versions: versions.map { VersionVector($0) })
    }

    private let early = ViewFixtures.stamp(1000, 1)
    private let late = ViewFixtures.stamp(2000, 1)

    @Test("A node without a copy of the partition neither differs nor lags")
    func nonHolders() {
        let versions = VersionVector([Stamp(tick: 5, replica: Replica(node: 1))])
        var sample = AgreementLook(
            fingerprints: ["a", nil, "a"], versions: [versions, VersionVector(), versions], nonHolders: [1])
        #expect(sample.isEqual && sample.hasEqualVersions)
        sample.fingerprints[2] = "b"
        #expect(sample.agreement(after: sample) == .diverged && sample.outliers == [2])
    }

    @Test("A key has diverged if it differs although every node has applied all earlier writes")
    func diverged() {
        let first = look(["a", "b"], [[early], [early]])
        #expect(first.agreement(after: first) == .diverged)
        // Writes in flight to other keys of the partition do not excuse the difference in this key.
        #expect(look(["a", "b"], [[late], [early]]).agreement(after: first) == .diverged)
    }

    @Test("A key is in flight if it has changed since, or a node still lacks its write")
    func inFlight() {
        let first = look(["a", "b"], [[late], [early]])
        #expect(look(["a", "b"], [[late], [early]]).agreement(after: first) == .inFlight)
        #expect(look(["a", "c"], [[late], [late]]).agreement(after: first) == .inFlight)
        #expect(look(["a", nil], [[late], []]).agreement(after: look(["a", nil], [[late], []])) == .inFlight)
        #expect(look(["a", "a"], [[late], [late]]).agreement(after: first) == .equal)
    }

    @Test("The odd ones are those that differ from what most show")
    func outliers() {
        #expect(look(["a", "b", "a"], []).outliers == [1])
        #expect(look([nil, "b", "b"], []).outliers == [0])
        #expect(look(["a", "b"], []).outliers == [1])
        #expect(look(["a", "a"], []).outliers.isEmpty)
    }

    @Test("Missing writes are reported by node and author, with the age of the oldest")
    func missing() {
        let other = ViewFixtures.stamp(500, 2)
        let before = PartitionLooks(looks: [
            look(["a", "b"], [[late], [early]]), look(["c", "d"], [[late], [other]]),
        ])
        let after = PartitionLooks(looks: [
            look(["a", "b"], [[late], [early]]), look(["c", "d"], [[late, other], [other]]),
        ])
        let missing = after.missing(since: before, unixMilliseconds: 1_764_000_005_000)
        #expect(
            missing == [
                MissingWrites(node: 1, replica: Replica(node: 1), partitions: 2, milliseconds: 3000)
            ])
        #expect(after.missing(since: after, unixMilliseconds: 0).map(\.milliseconds) == [0])
    }

    @Test("Stamps are read as they are spelled, and nothing else is")
    func stamps() {
        for stamp in [early, Stamp(tick: late.tick + 4095, replica: Replica(rawValue: 1023)), .zero] {
            #expect(Stamp(spelled: "\(stamp)") == stamp)
        }
        for text in [
            "", "x", "1+1", "1764000000000+0@0", "1764000000000+4096@1", "1764000000000+0@1.4", "1+0@1", "-+@",
        ] {
            #expect(Stamp(spelled: text) == nil, "\(text)")
        }
        let largest = "\(Int64.min)+0@1"
        #expect(Stamp(spelled: largest) == nil)
    }

    @Test("Text is measured and cut by columns, and steers no terminal")
    func text() {
        #expect(ViewText.width("añ日本") == 6 && ViewText.width("e\u{301}") == 1)
        #expect(ViewText.cut("日本語", to: 5) == "日本…" && ViewText.cut("abc", to: 3) == "abc")
        #expect(ViewText.cut("abcdef", to: 3, isUnicode: false) == "ab>" && ViewText.cut("ab", to: 0) == "")
        #expect(ViewText.plain("a\u{1B}[2Jb\u{9B}c\nd\u{202E}") == "a [2Jb c d ")
        #expect(ViewText.key(Array("user:1".utf8)) == "user:1" && ViewText.key(Array("a b".utf8)) == "\"a b\"")
        #expect(ViewText.key([]) == "\"\"" && ViewText.key([0xFF, 10, 34]) == "\"\\xff\\n\\\"\"")
        #expect(
            ViewText.quoted(Array("é\n".utf8)) == "\"é\\n\""
                && ViewText.quoted(Array("\u{9B}2J".utf8)).hasPrefix("\"\\x"))
    }

    @Test("Columns that are alike are cut alike")
    func cutTable() {
        var table = ViewTable(["a", "b", "c"].map { ViewColumn(title: $0) })
        table.rows = [[40, 40, 10].map { ViewCell(String(repeating: "x", count: $0)) }]
        let widths = table.lines(ViewStyle(width: 50))[1].cells.map { ViewText.width($0.text) }
        #expect(widths == [18, 2, 18, 2, 10])
    }

    @Test("Numbers as people read them")
    func numbers() {
        let durations: [(Int64, String)] = [
            (0, "0 ms"), (999, "999 ms"), (1000, "1.0 s"), (59_999, "59.9 s"), (60_000, "1 m 0 s"),
            (3_600_000, "1 h 0 m"), (90_000_000, "1 d 1 h"), (-5, "-5 ms"),
        ]
        for (value, text) in durations { #expect(ViewNumber.duration(milliseconds: value) == text) }
        #expect(ViewNumber.count(9999) == "9999" && ViewNumber.count(12_345) == "12.3k")
        #expect(ViewNumber.bytes(1023) == "1023 B" && ViewNumber.bytes(1536) == "1.5 KB")
        #expect(ViewNumber.moment(unixMilliseconds: 0) == "1970-01-01 00:00:00.000Z")
        #expect(ViewNumber.moment(unixMilliseconds: 1_709_210_096_007) == "2024-02-29 12:34:56.007Z")
        #expect(ViewNumber.moment(unixMilliseconds: -1) == "1969-12-31 23:59:59.999Z")
    }

    @Test("Documents are JSON whatever the keys are made of")
    func json() {
        let value: JSONValue = ["a": .text("q\"\\\n\u{1}é"), "b": .bytes([0xFF, 0, 0x41, 0x42]), "c": .number(nil)]
        #expect(value.text == #"{"a":"q\"\\\n\u0001é","b":{"b64":"/wBBQg=="},"c":null}"#)
    }

    @Test("Keys of the terminal, arrows in both spellings")
    func keys() {
        let bytes = Array("q\u{1B}[A\u{1B}OB\u{1B}[5~\u{1B}[1;5C+".utf8)
        #expect(
            ScreenKey.all(in: bytes) == [
                .character(113), .up, .down, .pageUp, .right, .character(43),
            ])
        #expect(ScreenKey.all(in: [27]) == [.escape] && ScreenKey.all(in: [27, 91]) == [.escape, .character(91)])
    }

    @Test("The prompt's few characters")
    func status() {
        func text(_ reading: ClusterReading, _ agreements: [Agreement]?) -> String {
            let digests = agreements.map { ClusterWatch.Digests(places: [0, 1, 2], agreements: $0) }
            return PromptStatus.cells(reading, digests).joined(separator: ", ")
        }
        #expect(text(ViewFixtures.well, [.equal]) == "3 nodes, lag 212ms, equal")
        #expect(text(ViewFixtures.well, [.equal, .inFlight, .inFlight]) == "3 nodes, lag 212ms, in flight")
        #expect(text(ViewFixtures.cut, [.inFlight, .diverged]) == "link down 12s, 1 diverged, lag 212ms")
        #expect(text(ViewFixtures.hurt, nil) == "node-3 down 12s")
        var refused = ViewFixtures.well
        refused.nodes[2].condition = .silent("WRONGPASS invalid username-password pair or user is disabled.")
        #expect(text(refused, nil) == "no access to node-3, lag 210ms")
        var full = ViewFixtures.well
        full.nodes[1].take(information: [
            "redis_version": "7.0.15", "maxmemory": "1000", "used_memory": "2048",
            "maxmemory_policy": "noeviction",
        ])
        #expect(text(full, nil) == "memory-full on node-2, lag 212ms")
        #expect(full.health.findings.first?.evidence.contains("2.0 KB of 1000 B") == true)
        #expect(ViewStatus(reading: full).isNegative && !ViewStatus(reading: ViewFixtures.well).isNegative)
        var alone = ViewFixtures.well
        alone.nodes.removeLast(2)
        #expect(text(alone, nil) == "")
        let cells = PromptStatus.cells(ViewFixtures.hurt, nil) + ["1 diverged", "lag 212ms"]
        #expect(PromptStatus.text(cells, columns: 40) == "node-3 down 12s, 1 diverged, lag 212ms")
        #expect(PromptStatus.text(cells, columns: 30) == "node-3 down 12s, 1 diverged")
        #expect(PromptStatus.text(cells, columns: 10) == "")
    }
}
