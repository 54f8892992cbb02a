/// The watchdog of a service manager beside a disk that hangs.
import A2TestSupport
import Foundation
import Testing

@Suite(.blocking) struct WatchdogTests {
    @Test("With `always` a disk that does not answer holds back every reply, and the watchdog does not mind")
    func hangingSync() throws {
        let directory = try TemporaryDirectory()
        let manager = try NotifySocket(in: directory)
        let still = directory.file("still")
        let server = try ServerProcess.durable(
            in: directory, ["--fsync", "always", "--threads", "2"],
            environment: [
                "LD_PRELOAD": try Shim.still.build(in: directory), "STILL_SYNC_WHILE": still,
                "NOTIFY_SOCKET": manager.path, "WATCHDOG_USEC": "200000",
            ])
        let clients = try (0..<4).map { _ in try server.connect() }
        for client in clients { #expect(try client.call("INCR", "counter").integerValue != nil) }
        _ = try directory.write("", to: "still")
        for client in clients {
            client.enqueue(["INCR", "counter"].map { Array($0.utf8) })
            try client.flush()
        }
        // Twelve more watchdog messages take long enough that a stalled loop would have been noticed.
        #expect(manager.hears("WATCHDOG=1", count: manager.messages.count + 12))
        for client in clients { #expect(client.takeAvailable().isEmpty) }
        #expect(!server.process.output.contains("event loops are stalled"))

        try FileManager.default.removeItem(atPath: still)
        var seen: [Int64] = []
        for client in clients {
            client.timeoutSeconds = 20
            seen.append(try #require(try client.receive().integerValue))
        }
        #expect(seen.sorted() == [5, 6, 7, 8])
        // The disk was slow a moment ago, and is quick again.
        for number in 9..<40 { #expect(try clients[number % 4].call("INCR", "counter") == .integer(Int64(number))) }
        server.end(SIGKILL)
        let restarted = try ServerProcess.durable(in: directory)
        #expect(try restarted.connect().call("GET", "counter").string == "39")
        restarted.end(SIGTERM)
    }
}
