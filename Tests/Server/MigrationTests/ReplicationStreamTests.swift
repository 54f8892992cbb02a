/// The parts of a Redis replication stream: its position, its spool and its commands.
import A2Base
import A2OS
import A2TestSupport
import Foundation
import Testing

@testable import A2Migration
@testable import A2RedisLink

@Suite struct ReplicationStreamTests {
    @Test("A position needs a whole id, and numbers that cannot overflow") func positions() {
        let id = String(repeating: "a1", count: 20)[...]
        #expect(StreamPosition(replicationID: id, offset: "4611686018427387903")?.offset == 4_611_686_018_427_387_903)
        for offset: Substring in ["", "-1", "1x", "4611686018427387904"] {
            #expect(StreamPosition(replicationID: id, offset: offset) == nil)
        }
        #expect(StreamPosition(replicationID: id.dropLast(), offset: "0") == nil)
        #expect(StreamPosition(replicationID: id.dropLast() + "g", offset: "0") == nil)
        #expect(StreamPosition(replicationID: id, offset: "0", database: -1) == nil)
    }

    @Test("A spool has no name, and is read across appends up to its end") func spool() throws {
        let directory = try TemporaryDirectory()
        let spool = try SpoolFile(in: directory.path)
        try spool.append(ByteView("first"))
        try spool.append(ByteView("second"))
        var buffer = ByteBuffer(capacity: 16)
        let counts = try [3, 7, 11].map { try spool.read(at: $0, into: &buffer, count: $0 == 3 ? 4 : 100) }
        let text = String(decoding: buffer.array, as: UTF8.self)
        #expect(counts == [4, 4, 0] && text == "stsecond")
        #expect(try FileManager.default.contentsOfDirectory(atPath: directory.path) == [])
        #expect(throws: SystemError.self) { _ = try SpoolFile(in: directory.file("missing")) }
    }

    @Test("A replica gets SELECT at first and at each change, and arguments unchanged") func commands() {
        let commands = ReplicaCommands()
        for database in [0, 0, 12] { commands.select(database) }
        commands.append("SET", [13, 10], [], then: ["NX"])
        let text = String(decoding: commands.bytes.array, as: UTF8.self)
        let selections = "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*2\r\n$6\r\nSELECT\r\n$2\r\n12\r\n"
        #expect(text == selections + "*4\r\n$3\r\nSET\r\n$2\r\n\r\n\r\n$0\r\n\r\n$2\r\nNX\r\n")
    }
}
