/// Keys so large that the script thread copies them in parts and a peer joins them in slices.
import A2TestSupport
import Glibc
import Testing

extension EndToEnd {
    @Suite struct LargeStores {
        @Test("A RENAME beside a writer loses no member, at the peer and after a crash of both") func rename() throws {
            let mesh = try Mesh.durable(2, extra: ["--fsync", "always"])
            for number in 0..<2 { try mesh.waitUntilWritable(number) }
            let caller = try mesh.connect(0)
            let writer = try mesh.connect(0)
            let padding = String(repeating: "m", count: 60)
            for batch in 0..<17 {
                try caller.texts("SADD a " + (0..<1000).map { "\(batch)\(padding)\($0)" }.joined(separator: " "))
            }
            try caller.start("RENAME a b")
            for number in 0..<50 { try writer.texts("SADD a late\(number)") }
            #expect(try caller.receive() == .ok)
            #expect(try caller.texts("SUNIONSTORE c a b") == ["17050"])
            try mesh.waitUntilEqual()
            for number in 0..<2 { mesh.end(number, SIGKILL) }
            for number in 0..<2 { try mesh.start(number) }
            for number in 0..<2 { try mesh.waitUntilWritable(number) }
            try mesh.waitUntilEqual()
            let replies = try mesh.connect(1).pipeline(["SCARD c", "SINTERCARD 2 a b"].map(words))
            #expect(replies == [.integer(17_050), .integer(0)])
        }
    }
}
