/// Requests that wait before they run (CLIENT PAUSE, a log that is behind), or after a command that waits, run as they
/// were sent. Their values are requests themselves, so that a value read as a request would show.
import A2TestSupport
import Foundation
import Testing

@Suite(.blocking) struct SuspendedRequestTests {
    /// One client's pipeline of SETs, with values below and above the size from which an argument gets its own buffer.
    private struct Stream {
        private(set) var values: [(key: String, value: [UInt8])] = []
        private(set) var requests: [UInt8] = []
        private(set) var replyCount = 0

        init(client: Int, sizes: [Int]) {
            for (number, size) in sizes.enumerated() {
                var value = bytes("SET smuggled \(client):\(number)\r\n")
                while value.count < size { value += value }
                value.removeLast(value.count - size)
                values.append(("\(client):\(number)", value))
                add([bytes("SET"), bytes("\(client):\(number)"), value])
            }
        }

        mutating func add(_ command: [[UInt8]]) {
            RESPClient.encode(command, into: &requests)
            replyCount += 1
        }
    }

    private static let sizes = [1 << 20, 10, 300_000, 1 << 20, 40_000, 1_200_000, 5, 15]

    private func expectIntact(_ streams: [Stream], _ client: RESPClient) throws {
        for (key, value) in streams.flatMap(\.values) {
            let stored = try client.call("GET", key)
            #expect(stored == .bulk(value), "\(key) of \(value.count) bytes")
        }
        #expect(try client.call("EXISTS", "smuggled") == .integer(0))
    }

    /// Two clients send their streams to a server that the caller has made suspend them. Calls `resume` once both are
    /// suspended, and then checks that the requests ran as they were sent.
    private func expectIntact(port: Int, sizes: [Int], resume: () throws -> Void) throws {
        let streams = (0..<2).map { Stream(client: $0, sizes: sizes) }
        let clients = try streams.map { stream in
            let client = try RESPClient(port: port, timeoutSeconds: 20)
            client.enqueue(raw: stream.requests)
            return client
        }
        let admin = try RESPClient(port: port)
        let areSuspended = try poll(forSeconds: 40) {
            for client in clients { try client.sendEnqueued() }
            // A pause of everything lets CLIENT through, and not INFO.
            return try admin.call("CLIENT", "LIST").string?.split(separator: "flags=b").count == 3
        }
        #expect(areSuspended)
        try resume()
        for (stream, client) in zip(streams, clients) {
            for _ in 0..<stream.replyCount { #expect(try client.receive() == .ok) }
        }
        try expectIntact(streams, admin)
    }

    @Test("Paused requests keep their arguments", arguments: ["WRITE", "ALL"])
    func paused(mode: String) throws {
        let server = try startSubject(.init(threads: 2))
        let admin = try server.connect()
        #expect(try admin.call("CLIENT", "PAUSE", "60000", mode) == .ok)
        try expectIntact(port: server.port, sizes: Self.sizes) { _ = try admin.call("CLIENT", "UNPAUSE") }
    }

    @Test("Requests that wait for the log keep their arguments")
    func logBehind() throws {
        let directory = try TemporaryDirectory()
        let still = directory.file("still")
        let server = try ServerProcess.durable(
            in: directory, ["--window-bytes", "1mb", "--threads", "2"],
            environment: ["LD_PRELOAD": try Shim.still.build(in: directory), "STILL_SYNC_WHILE": still])
        _ = try directory.write("", to: "still")
        try expectIntact(port: server.port, sizes: Self.sizes + Self.sizes) {
            try FileManager.default.removeItem(atPath: still)
        }
        server.end(SIGKILL)
    }

    @Test("Requests after a command that waits keep their arguments")
    func behindWaiting() throws {
        let server = try startSubject()
        let admin = try server.connect()
        for waiting in [["CLIENT", "LIST"], ["WAIT", "1", "20"], ["KEYS", "*"], ["DEBUG", "SLEEP", "0.01"]] {
            var stream = Stream(client: 0, sizes: [])
            var sent: [Stream] = []
            for (number, size) in [10, 1_200_000, 40_000, 1 << 20].enumerated() {
                let next = Stream(client: number, sizes: [size])
                stream.add(waiting.map { bytes($0) })
                stream.add([bytes("SET"), bytes(next.values[0].key), next.values[0].value])
                sent.append(next)
            }
            let client = try server.connect()
            client.enqueue(raw: stream.requests)
            for number in 0..<stream.replyCount {
                let reply = try client.receive()
                #expect(number % 2 == 0 || reply == .ok, "\(waiting)")
            }
            try expectIntact(sent, admin)
        }
    }

    @Test("The large arguments of a long pipeline take memory while their request runs, not longer")
    func releasedArguments() throws {
        let server = try startSubject(.init(threads: 1))
        let client = try server.connect()
        // Each read ends with the beginning of the next request, so that one is always incomplete.
        let head = bytes("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2000000\r\n")
        let request = head + [UInt8](repeating: 120, count: 2_000_000)
        client.enqueue(raw: request)
        let residentBefore = server.process.idleResidentBytes
        for _ in 0..<80 {
            client.enqueue(raw: [13, 10] + request)
            #expect(try client.receive() == .ok)
        }
        let growth = server.process.residentBytes - residentBefore
        #expect(growth < 100 << 20, "\(growth >> 20) MiB")
    }
}
