/// Forwarded commands on a real loop: the test's thread completes their replies, in an order of its choice.
import Base
import Commands
import Engine
import NodeState
import RESP
import TestSupport
import Testing

@testable import Server

@Suite(.blocking) struct ReplyQueueTests {
    /// Records the commands on keys with the tag `{far}`.
    private final class Remote: Sendable {
        private let started = Guarded<[(key: [UInt8], reply: PendingReply)]>([])

        var count: Int { started.withLock { $0.count } }

        func node() throws -> PeerNode {
            let partitions = PartitionSet(Slots.partition(of: ByteView("{far}")))
            let forwarder = Forwarder(partitions: partitions) { command, reply in
                self.started.withLock { $0.append((command[1], reply)) }
            }
            return try PeerNode(servesClients: true, forwarder: forwarder)
        }

        func hasStarted(_ wanted: Int) -> Bool { poll(forSeconds: 40) { count == wanted } }

        /// The reply is the command's key.
        func complete(_ index: Int) {
            let (key, reply) = started.withLock { $0[index] }
            reply.complete { $0.bulk(bytes: key) }
        }
    }

    private let remote = Remote()

    private func send(_ commands: [String], to client: RESPClient) throws {
        for command in commands { client.enqueue(command.split(separator: " ").map { Array($0.utf8) }) }
        try client.flush()
    }

    private func bulk(_ text: String) -> Reply { .bulk(Array(text.utf8)) }

    @Test("A hundred pipelined commands all start before the first completes, and are answered in order")
    func reversed() throws {
        let node = try remote.node()
        let client = try node.client()
        try send((0..<100).map { "GET {far}\($0)" }, to: client)
        try #require(remote.hasStarted(100))
        for index in (0..<100).reversed() { remote.complete(index) }
        for index in 0..<100 { #expect(try client.receive() == bulk("{far}\(index)")) }
        #expect(try client.call("INCR", "n") == .integer(1))
        node.end()
    }

    @Test("Local commands run meanwhile and keep their place; a command without keys waits")
    func mixed() throws {
        let node = try remote.node()
        let (client, other) = (try node.client(), try node.client())
        try send(["INCR n", "GET {far}a", "INCR n", "GET {far}b", "INCR n", "CLIENT GETNAME", "INCR n"], to: client)
        #expect(try client.receive() == .integer(1))
        try #require(poll(forSeconds: 40) { (try? other.call("GET", "n")) == bulk("3") })
        remote.complete(0)
        #expect(try client.receive() == bulk("{far}a"))
        #expect(try client.receive() == .integer(2))
        #expect(try other.call("GET", "n") == bulk("3"))
        remote.complete(1)
        for expected in [bulk("{far}b"), .integer(3), .nullBulk, .integer(4)] {
            #expect(try client.receive() == expected)
        }
        node.end()
    }

    @Test("CLIENT REPLY SKIP drops a late reply, and QUIT waits for one")
    func skippedAndQuit() throws {
        let node = try remote.node()
        let client = try node.client()
        try send(["CLIENT REPLY SKIP", "GET {far}a", "GET {far}b", "QUIT"], to: client)
        for index in 0..<2 {
            try #require(remote.hasStarted(index + 1))
            remote.complete(index)
        }
        #expect(try client.receive() == bulk("{far}b"))
        #expect(try client.receive() == .ok)
        node.end()
    }

    @Test("A command that the user may not run is not forwarded")
    func denied() throws {
        let node = try remote.node()
        let client = try node.client()
        #expect(try client.call("ACL", "SETUSER", "reader", "on", "nopass", "+get", "~{far}a") == .ok)
        #expect(try client.call("AUTH", "reader", "x") == .ok)
        try send(["GET {far}b", "GET {far}a"], to: client)
        guard case .error(let text) = try client.receive() else { throw CancellationError() }
        #expect(text.starts(with: "NOPERM".utf8))
        try #require(remote.hasStarted(1))
        remote.complete(0)
        #expect(try client.receive() == bulk("{far}a"))
        node.end()
    }

    @Test("The reply for a client that has been closed does not reach the next one in its slot")
    func closed() throws {
        let node = try remote.node()
        let (client, other) = (try node.client(), try node.client())
        try send(["GET {far}a"], to: client)
        try #require(remote.hasStarted(1))
        #expect(try other.call("CLIENT", "KILL", "TYPE", "normal") == .integer(1))
        let next = try node.client()
        try send(["GET {far}b"], to: next)
        try #require(remote.hasStarted(2))
        for index in 0..<2 { remote.complete(index) }
        #expect(try next.receive() == bulk("{far}b"))
        node.end()
    }
}
