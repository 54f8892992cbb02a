/// The last step of `a2 migrate`. At no moment do both sides accept writes, even if the tool is killed: the source is
/// closed for good before the cluster opens.
import Client
import Migration
import OS
import RESP

struct Switch {
    let sources: [Connection]
    let node: FollowingNode
    let tool: Tool

    private static let pauseMilliseconds: Int64 = 10_000
    /// For a source that refuses CONFIG: thirty days.
    private static let lastingPauseMilliseconds: Int64 = 30 * 86_400_000
    /// With more replicas than it can have, a primary rejects every write and keeps its data.
    private static let closing = [("min-replicas-max-lag", "10"), ("min-replicas-to-write", "1000000")]

    /// `verify` runs while the source's writes are paused.
    func run(verify: () throws -> Void) throws {
        let start = SystemClock.monotonicMilliseconds
        var undoing: [(source: Connection, command: [[UInt8]])] = []
        var isClosed = true
        do {
            let arePaused = try sources.map { try pause($0, Self.pauseMilliseconds) }
            undoing = sources.map { ($0, .init(words: "CLIENT", "UNPAUSE")) }
            guard !arePaused.contains(false) || tool.has("writers-stopped") else {
                throw ToolFailure.refused(
                    "the source refuses CLIENT PAUSE: stop its writers, then add --writers-stopped")
            }
            try node.catchUp(withinMilliseconds: Self.pauseMilliseconds / 2)
            try verify()
            for source in sources where try !close(source, &undoing) { isClosed = false }
            for source in sources where !isClosed { _ = try pause(source, Self.lastingPauseMilliseconds) }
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
        tool.print("switched: writes were paused for \(elapsed) ms. Point the clients at the a2 cluster now")
        tool.print(
            isClosed
                ? "the source rejects writes until it restarts, or until CONFIG SET min-replicas-to-write 0"
                : "the source refuses CONFIG SET: if it allows CLIENT PAUSE, it holds writes until CLIENT UNPAUSE")
    }

    private func pause(_ source: Connection, _ milliseconds: Int64) throws -> Bool {
        try !source.call("CLIENT", "PAUSE", "\(milliseconds)", "WRITE").isError
    }

    private func close(_ source: Connection, _ undoing: inout [(source: Connection, command: [[UInt8]])]) throws -> Bool
    {
        for (name, value) in Self.closing {
            guard let former = try source.call("CONFIG", "GET", name)[name]?.text else { return false }
            undoing.append((source, .init(words: "CONFIG", "SET", name, former)))
            if try source.call("CONFIG", "SET", name, value).isError { return false }
        }
        return true
    }
}
