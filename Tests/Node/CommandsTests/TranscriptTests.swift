/// Replays the files of Tests/Transcripts, whose README.md describes the format. They are read at run time.
import A2Execution
import A2Keyspace
import A2TestSupport
import Foundation
import Testing

extension Transcript {
    static func shown(_ reply: [UInt8]) -> String {
        let lines = reply.split(separator: [0x0D, 0x0A], omittingEmptySubsequences: false)
        return (lines.last?.isEmpty == true ? lines.dropLast() : lines[...]).map { line in
            line.map { byte in
                0x20..<0x7F ~= byte && !#"|\"#.utf8.contains(byte)
                    ? String(Unicode.Scalar(byte)) : String(format: #"\x%02x"#, byte)
            }.joined()
        }.joined(separator: "|")
    }

    /// What happens to the data after every command.
    enum Disturbance: CaseIterable {
        case none, movesBlocks, spillsAll
    }

    /// One message for each line whose reply differs or is missing. Each begins with the line's number.
    static func failures(of text: String, _ disturbance: Disturbance = .none) -> [String] {
        let node = NodeHarness(
            coldStore: disturbance == .spillsAll ? .inMemory(fingerprintKey: (1, 2), spillsAll: true) : nil)
        node.executor.compactionRehearsal.isOn = disturbance == .movesBlocks
        return text.split(separator: "\n", omittingEmptySubsequences: false).enumerated().compactMap { index, line in
            if line.isEmpty || line.hasPrefix("#") { return nil }
            let parts = line.split(separator: " => ", maxSplits: 1, omittingEmptySubsequences: false)
            let reply = node.line(String(parts[0]))
            // The reply to HELLO names the server and its version.
            if line == "HELLO 3", reply.hasPrefix("%") { return nil }
            guard parts.count == 2 else { return "\(index + 1): \(line) has no reply; a2 gives \(reply)" }
            return parts[1] == reply ? nil : "\(index + 1): \(line)\n    but a2 gives \(reply)"
        }
    }
}

@Suite struct TranscriptTests {
    @Test(
        "Replies are as recorded, also if all blocks move or all values spill after every command",
        arguments: Transcript.names, Transcript.Disturbance.allCases)
    func replay(name: String, disturbance: Transcript.Disturbance) throws {
        let text = try String(contentsOfFile: "\(Transcript.folder)/\(name)", encoding: .utf8)
        #expect(text.contains(" => "))
        for failure in Transcript.failures(of: text, disturbance) {
            Issue.record("Tests/Transcripts/\(name):\(failure)")
        }
    }

    @Test("Every data type has a transcript")
    func types() {
        let types = [
            "strings", "counters", "bitmaps", "hyperloglogs", "hashes", "sets", "lists", "sorted-sets", "geo",
            "streams",
            "quotas", "json",
        ]
        #expect(types.filter { !Transcript.names.contains($0 + ".txt") } == [])
    }

    @Test("A wrong reply and a missing one are both reported")
    func planted() {
        let text = "# comment\n\nECHO a\\x20\\x7c => $3|a \\x7c\nECHO '' => $0|\nPING => +PING\nPING\n"
        #expect(Transcript.failures(of: text).map { $0.prefix(2) } == ["5:", "6:"])
    }
}
