/// Upgrades between releases: real nodes that change their binary under load, and the samples of each format level.
import A2Base
import A2PeerWire
import Foundation
import Testing

extension EndToEnd {
    @Suite struct Upgrades {
        @Test("Nodes are upgraded one by one and one is rolled back, without an error or a lost write")
        func rolling() throws { try runSteps("rolling", of: "upgrades.py") }

        @Test("A node starts from the kept directory of each level, and merges the recorded link as it did then")
        func samples() throws { try runSteps("read", of: "samples.py") }

        @Test("A directory of release 0.9 is refused with the advice to upgrade to 0.11 first")
        func unconverted() throws { try runSteps("unconverted", of: "samples.py") }

        @Test(
            "Every recorded message is read, and is written again with the same bytes",
            arguments: FormatLevel.base.rawValue...FormatLevel.released.rawValue, ["link-upstream", "link-downstream"])
        func recordedMessages(level: UInt8, file: String) throws {
            let bytes = [UInt8](try Data(contentsOf: URL(fileURLWithPath: helper("../Samples/level-\(level)/\(file)"))))
            var offset = 0
            var kinds = Set<MessageKind>()
            while offset < bytes.count {
                let written: [UInt8] = bytes.withView { view in
                    guard let found = try? LinkMessage.decode(view.dropFirst(offset), bytesMax: view.count) else {
                        return []
                    }
                    kinds.insert(found.message.kind)
                    var buffer = ByteBuffer()
                    buffer.append(found.message)
                    return buffer.array
                }
                try #require(!written.isEmpty && bytes[offset...].starts(with: written), "at offset \(offset)")
                offset += written.count
            }
            #expect(kinds.count >= 4, "\(kinds)")
        }
    }
}
