/// The last step of `a2 migrate`. At no moment do both sides accept writes, even if the tool is killed: the source is
/// closed for good before the cluster opens.
import A2DataTools
import A2Migration
import A2OS
import A2RESP
import A2RESPClient
import A2ToolSupport

struct Switch {
    let sources: [Connection]
    let node: FollowingNode
    let tool: Tool

    private static let pauseMilliseconds: Int64 = 10_000
    /// The shares of the second for which writes may be paused.
    private static let catchUpMilliseconds: Int64 = 400
    private static let verifyMilliseconds: Int64 = 250
    private static let attemptsMax = 5
    private static let replyMilliseconds = 30_000
    /// For a source that refuses CONFIG: thirty days.
    private static let lastingPauseMilliseconds: Int64 = 30 * 86_400_000
    /// With more replicas than it can have, a primary rejects every write and keeps its data.
    private static let closing = [("min-replicas-max-lag", "10"), ("min-replicas-to-write", "1000000")]

    /// `verify` runs while the source's writes are paused, and should end at the given monotonic time.
    func run(verify: (_ untilMilliseconds: Int64) throws -> Void) throws {
        for source in sources { try requirePrimary(source) }
        if let absent = try node.awaitMembers() {
            throw ToolFailure.refused(
                "not switched: \(absent) lacks the latest writes, and would serve stale keys. See a2 cluster status")
        }
        var undoing = sources.map { (source: $0, command: [[UInt8]](words: "CLIENT", "UNPAUSE")) }
        var isClosed = true
        let start: Int64
        do {
            start = try pauseWithoutLag()
            try verify(SystemClock.monotonicMilliseconds + Self.verifyMilliseconds)
            for source in sources where try !close(source, &undoing) { isClosed = false }
            for source in sources where !isClosed { _ = try pause(source, Self.lastingPauseMilliseconds) }
            // A failover may have demoted one meanwhile.
            for source in sources { try requirePrimary(source) }
            // In case the pause has run out meanwhile.
            try node.catchUp(withinMilliseconds: Self.pauseMilliseconds / 2)
        } catch {
            for (source, command) in undoing.reversed() { _ = try? source.call(command) }
            tool.warn("not switched: the source accepts writes, and the cluster does not")
            throw error
        }
        do { _ = try node.connection.ask("REPLICAOF", "NO", "ONE") } catch {
            tool.warn(
                "the source rejects writes, and the cluster may too: run REPLICAOF NO ONE on \(node.connection.endpoint)"
            )
            throw error
        }
        let elapsed = SystemClock.monotonicMilliseconds - start
        for source in sources where isClosed { _ = try? source.call("CLIENT", "UNPAUSE") }
        _ = try? node.connection.call("CONFIG", "SET", "masterauth", "", "masteruser", "")
        if let absent = try node.awaitMembers() {
            tool.warn("\(absent) has not heard of the switch, and rejects writes until it does. See a2 cluster status")
        }
        tool.print("switched: writes were paused for \(elapsed) ms. Point the clients at the a2 cluster now")
        tool.print(
            isClosed
                ? "the source rejects writes until it restarts, or until CONFIG SET min-replicas-to-write 0"
                : "the source refuses CONFIG SET: if it allows CLIENT PAUSE, it holds writes until CLIENT UNPAUSE")
    }

    /// Pausing a server stops only the writes that its own clients make.
    private func requirePrimary(_ source: Connection) throws {
        guard let text = SourceCheck.otherWriter(of: try source.info("default")) else { return }
        if tool.has("writers-stopped") { return }
        throw ToolFailure.refused("not switched: \(source.endpoint) \(text)")
    }

    /// Returns the time at which the pause began. If the node is too far behind, writes continue for another attempt.
    private func pauseWithoutLag() throws -> Int64 {
        for _ in 1..<Self.attemptsMax {
            let start = try pauseAll()
            if try node.catchesUp(withinMilliseconds: Self.catchUpMilliseconds) { return start }
            for source in sources {
                _ = try source.call("CLIENT", "UNPAUSE", timeoutMilliseconds: Self.replyMilliseconds)
            }
        }
        tool.warn("the cluster keeps falling behind the source, so the switch may pause writes for some seconds")
        let start = try pauseAll()
        try node.catchUp(withinMilliseconds: Self.pauseMilliseconds / 2)
        return start
    }

    private func pauseAll() throws -> Int64 {
        // Each round leaves only the writes that were made during it.
        for _ in 0..<10 {
            let start = SystemClock.monotonicMilliseconds
            try node.catchUp(withinMilliseconds: 600_000, Progress(tool, "catching up"))
            if SystemClock.monotonicMilliseconds - start < Self.catchUpMilliseconds / 4 { break }
        }
        let start = SystemClock.monotonicMilliseconds
        let arePaused = try sources.map { try pause($0, Self.pauseMilliseconds) }
        guard !arePaused.contains(false) || tool.has("writers-stopped") else {
            throw ToolFailure.refused("the source refuses CLIENT PAUSE: stop its writers, then add --writers-stopped")
        }
        return start
    }

    private func pause(_ source: Connection, _ milliseconds: Int64) throws -> Bool {
        try !source.call("CLIENT", "PAUSE", "\(milliseconds)", "WRITE", timeoutMilliseconds: Self.replyMilliseconds)
            .isError
    }

    private func close(_ source: Connection, _ undoing: inout [(source: Connection, command: [[UInt8]])]) throws -> Bool
    {
        for (name, value) in Self.closing {
            guard
                let former = try source.call("CONFIG", "GET", name, timeoutMilliseconds: Self.replyMilliseconds)[name]?
                    .text
            else { return false }
            undoing.append((source, .init(words: "CONFIG", "SET", name, former)))
            if try source.call("CONFIG", "SET", name, value, timeoutMilliseconds: Self.replyMilliseconds).isError {
                return false
            }
        }
        return true
    }
}
