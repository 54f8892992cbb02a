/// How the shards of a source are found, from replies that a real cluster gives only at rare moments.
import A2RESPClient
import Glibc
import Testing

@testable import A2Migration
@testable import A2RedisLink

@Suite struct SourceShardTests {
    /// The replies wait in the socket before the first request, so no thread has to play the source.
    private func shards(replies: [String]) throws -> [SourceShard] {
        var ends: [Int32] = [-1, -1]
        try #require(socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0, &ends) == 0)
        defer { close(ends[1]) }
        let bytes = replies.flatMap { "$\($0.utf8.count)\r\n\($0)\r\n".utf8 }
        try #require(write(ends[1], bytes, bytes.count) == bytes.count)
        return try SourceShard.all(of: Connection(socket: ends[0], name: "source"))
    }

    private func cluster(slots: [String], servedCount: Int = 16384) throws -> [SourceShard] {
        let nodes = slots.enumerated().map { index, ranges in
            "id\(index) 10.0.0.1:700\(index)@1700\(index) master - 0 0 1 connected \(ranges)\n"
        }
        return try shards(replies: ["cluster_enabled:1\r\n", "cluster_slots_ok:\(servedCount)\r\n", nodes.joined()])
    }

    @Test(
        "A single server and an a2 node have all slots",
        arguments: ["cluster_enabled:0\r\n", "cluster_enabled:1\r\na2_version:1\r\n"])
    func single(info: String) throws {
        #expect(try shards(replies: [info]).map(\.hasAllSlots) == [true])
    }

    @Test("Shards are ordered by their slots, and keep their names at another address") func order() throws {
        let found = try cluster(slots: ["100-16382", "16383 0-99"])
        #expect(found.map(\.slots) == [[0...99, 16383...16383], [100...16382]])
        #expect(Set(found.map(\.name)).count == 2)
        #expect(try cluster(slots: ["0-99 16383", "100-16382"]).map(\.name) == found.map(\.name))
    }

    @Test("A moving or invalid slot is refused", arguments: ["0-16383 [5->-id1]", "16383-0", "1-16384", "0-1-16383"])
    func invalid(slots: String) {
        let error = #expect(throws: ClientError.self) { try cluster(slots: [slots]) }
        #expect(String(describing: error).contains("is moving a slot"))
    }

    @Test("A slot without a working primary is refused", arguments: [("0-16382", 16384), ("0-16383", 16383)])
    func incomplete(slots: String, servedCount: Int) {
        let error = #expect(throws: ClientError.self) { try cluster(slots: [slots], servedCount: servedCount) }
        #expect(String(describing: error).contains("serves only 16383"))
    }
}
