/// Steps and readings that several directed stories share.
import A2Base
import A2RESP
import A2RESPClient
import A2Simulator

@testable import A2Storage

extension SimulatedCluster {
    /// The value of a numeric field of INFO at node `id`; -1 if there is no such field.
    func figure(_ name: String, at id: Int) -> Int64 { info(self[id], "everything").integer(name) ?? -1 }

    /// Sends the command once. `expected` is the first words of the reply, or the start of an error.
    func expect(_ line: String, at id: Int, gives expected: String) {
        let reply = client(id).call(line)
        let found = reply.errorText ?? reply.leaves.joined(separator: " ")
        expect(
            reply.isError && !expected.isEmpty ? found.hasPrefix(expected) : (found + " ").hasPrefix(expected + " "),
            "node \(id) answers \(line) with \(found.prefix(300)), not \(expected)")
    }

    func awaitEqualData(_ ids: [Int]? = nil, milliseconds: Int64 = 5000) {
        wait(milliseconds: milliseconds) {
            let digests = (ids ?? members.map(\.id)).map { ask(self[$0], "A2.DIGEST").text }
            return Set(digests).count == 1 ? nil : "the nodes differ"
        }
    }

    /// Sets `policy` with A2.LINK on both ends of each link between node `id` and another member.
    func setLinks(of id: Int, _ policy: String) {
        for other in members where other.id != id {
            ask(self[id], "A2.LINK \(other.id) \(policy)")
            ask(other, "A2.LINK \(id) \(policy)")
        }
    }

    /// Runs `body` while a client of node `id` sends `commands(0)`, `commands(1)` and so on, with a pause between them.
    func writing(
        at id: Int, everyMilliseconds pause: Int = 2, _ commands: @escaping (Int) -> [String], during body: () -> Void
    ) {
        var isWriting = true
        let join = concurrently { [self] in
            let writer = client(id)
            for number in 0... {
                guard isWriting else { return }
                expect(!writer.run(commands(number).map(\.words)).contains(where: \.isError), "a write has failed")
                pass(milliseconds: pause)
            }
        }
        body()
        isWriting = false
        join()
    }

    /// Increments the key, and returns the time of that write's stamp.
    func stampOfIncrement(_ key: String, at id: Int) -> Int64 {
        ask(self[id], [["INCR", key], ["A2.META", key]])[1]["written-ms"]?.integer ?? 0
    }

    func milliseconds(of body: () -> Void) -> Int64 {
        let start = nowMilliseconds
        body()
        return nowMilliseconds - start
    }
}

extension SimulatedNode {
    /// The contents of the node's identity file, whether they are synced or not.
    var identity: Identity? {
        machine.disk.bytes(of: "/data/identity")?.withView { try? IdentityFormat.decode($0, path: "").identity }
    }

    var leaseMilliseconds: Int64 { Int64(identity?.leaseUnixMilliseconds ?? 0) }
}
