/// Bugs of earlier systems, and the test that keeps each from coming back. Those that had none are
/// below; the others:
///
///     a delete, then a new value within the time peers lag
///         ReplicationScenarioTests "DEL and then SET while …"
///     a delete of a key with a TTL, INCR after expiry
///         ReplicationScenarioTests "DEL, expiry and a new key …"
///     a TTL shortened diverges, one taken away comes back
///         ReplicationScenarioTests "A TTL shortened …"; ConflictTable
///     clocks apart: a later write loses, or the nodes differ
///         ConflictTable "Seen and then written wins"; ClusterClockTests
///     equal times, different values, for good
///         TimedConflictTests "At the same instant the lower …"
///     types that clash are dropped
///         TimedConflictTests "U6"
///     deltas lost in a full channel or to a peer that is down
///         ReplicationScenarioTests "A peer that has fallen out …"
///     two dial each other and send all twice; everything again
///         ReplicationScenarioTests "Two nodes that dial each …"
///     unread acknowledgements, a comparison that never starts
///         ReplicationScenarioTests "Acknowledgements are used, …"
///     healthy peers suspected, the suspected never asked
///         FailureDetectorTests
///     who joined is never dialled; a name looked up once
///         ReplicationScenarioTests "A peer that is not there …"
///     what one wrote counted again, as the receiver's
///         RestoreTests; FormerRunTests; ReplicationScenarioTests
///     sequences that begin anew after a restart
///         CrashTests (no stamp twice); MeshTests "killed and started empty"
///     what came from peers is not in the log
///         ClusterTests (disks); CrashTests beside a peer
///     no flush at the end; a write lost in between
///         DurabilityTests; CrashTests; LinkTests "A node that stops …"
///     a log that only grows; a half-written set that loads
///         DurabilityTests "A snapshot shortens …"; DamageTests
///     garbage collection under what still hangs from it
///         ConvergenceTests, MutationTests (history forgotten, and not)
///     values that are no UTF-8, empty, or larger than a buffer
///         StringTranscripts; LargeValueTests; below
///     SCAN by position
///         WalkCommandsTests
///     settings that nothing reads, or that defaults win over
///         SettingsTests; OperationTests
///     command lines of the manual that do not run
///         ReadmeTests; ExitStatusTests
///     `EX n` a second short, TTL rounded, INCR that drops it,
///     a negative DECRBY, GET of another type, no WRONGTYPE
///         RandomCommandsTests (difference from Redis); below
///     counters in INFO that stay 0
///         InfoReplicationTests; PeerCommandsTests
///
/// Quotas, lists, sets and hashes are not here yet, and neither are their bugs.
import A2TestSupport
import Foundation
import Glibc
import Testing

@Suite(.blocking) struct PriorBugsTests {
    @Test("A small database comes back, and one of nothing but decrements, from the log and from a snapshot")
    func smallDatabases() throws {
        for saves in [false, true] {
            let directory = try TemporaryDirectory()
            var server = try ServerProcess.durable(in: directory)
            var client = try server.connect()
            for number in 1...20 {
                #expect(try client.call("DECRBY", "down:\(number)", "\(number)") == .integer(Int64(-number)))
            }
            for _ in 0..<2 {
                if saves { #expect(try client.call("SAVE") == .ok) }
                server.end(SIGTERM)
                server = try ServerProcess.durable(in: directory)
                client = try server.connect()
                #expect(try client.call("DBSIZE") == .integer(20))
                for number in 1...20 { #expect(try client.call("GET", "down:\(number)").string == "\(-number)") }
            }
        }
    }

    @Test("A node that is started again and again counts nothing twice")
    func restarts() throws {
        let directory = try TemporaryDirectory()
        var expected: Int64 = 0
        for life in 0..<5 {
            let server = try ServerProcess.durable(in: directory, ["--fsync", "always"])
            let client = try server.connect()
            if life > 0 { #expect(try client.call("GET", "count").string == "\(expected)") }
            for _ in 0..<(life + 1) * 7 {
                expected += 1
                #expect(try client.call("INCR", "count") == .integer(expected))
            }
            if life == 2 { #expect(try client.call("SAVE") == .ok) }
            server.end(SIGKILL)
        }
    }

    @Test("Values that are empty, no text, or larger than any buffer are the same after a restart")
    func values() throws {
        let directory = try TemporaryDirectory()
        var server = try ServerProcess.durable(in: directory)
        var client = try server.connect()
        let values: [(key: String, value: [UInt8])] = [
            ("empty", []), ("bytes", (0...255).map { UInt8($0) }), ("lines", Array("a\r\nb\n\u{0}".utf8)),
            ("wide", [0xC3, 0x28, 0xFF, 0xFE]), ("large", [UInt8](repeating: 0xEE, count: 5_000_000)),
            ("64k", [UInt8](repeating: 10, count: 65537)),
        ]
        for (key, value) in values { #expect(try client.call(bytes: [bytes("SET"), bytes(key), value]) == .ok) }
        for saves in [false, true] {
            if saves { #expect(try client.call("SAVE") == .ok) }
            server.end(SIGTERM)
            server = try ServerProcess.durable(in: directory)
            client = try server.connect()
            for (key, value) in values { #expect(try client.call("GET", key) == .bulk(value), "\(key)") }
        }
    }

    @Test("Of many writes in one moment the last one stays, everywhere")
    func oneMoment() throws {
        let mesh = try Mesh(2)
        try mesh.waitUntilAllWritable()
        let first = try mesh.connect(0)
        let writes = (0..<2000).map { [bytes("SET"), bytes("k"), bytes("\($0)")] }
        #expect(try first.pipeline(writes).allSatisfy { $0 == .ok })
        try mesh.waitUntilEqual()
        for number in 0..<2 { #expect(try mesh.connect(number).call("GET", "k").string == "1999") }
    }

    @Test("A second is a second, an increment keeps it, and a number is no text of another type")
    func smallThings() throws {
        let server = try ServerProcess.start(.a2)
        let client = try server.connect()
        #expect(try client.call("SET", "k", "5", "EX", "1") == .ok)
        guard case .integer(let left) = try client.call("PTTL", "k") else { throw TestSupportError("PTTL") }
        #expect(isTimely(left > 500) && left <= 1000)
        let soon = Deadline(seconds: 0.89)
        #expect(try client.call("SET", "soon", "1", "PX", "900") == .ok)
        let exists = try client.call("EXISTS", "soon")
        #expect(exists == .integer(1) || soon.hasPassed)
        #expect(try client.call("SET", "n", "5", "PXAT", "4000000000123") == .ok)
        #expect(try client.call("INCR", "n") == .integer(6))
        #expect(try client.call("DECRBY", "n", "-4") == .integer(10))
        #expect(try client.call("PEXPIRETIME", "n") == .integer(4_000_000_000_123))
        #expect(try client.call("SET", "n", "1") == .ok)
        #expect(try client.call("TTL", "n") == .integer(-1))
        #expect(poll(forSeconds: 40) { (try? client.call("EXISTS", "k")) == .integer(0) })
        #expect(try client.call("INCR", "k") == .integer(1))
        #expect(try client.call("TTL", "k") == .integer(-1))
    }
}
