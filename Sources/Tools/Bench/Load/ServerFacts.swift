/// A server's INFO before and after a run, and the differences.
import A2Base
import A2LoadGenerator
import A2OS
import A2RESP
import A2RESPClient
import A2ToolSupport

extension InfoText {
    func number(_ name: String) -> Double? { self[name].flatMap { Double($0) } }

    /// Processor time the server has used.
    var cpuMicroseconds: Double? {
        guard let user = number("used_cpu_user"), let system = number("used_cpu_sys") else { return nil }
        return (user + system) * 1e6
    }

    var version: String {
        if let version = self["a2_version"] { return "a2 \(version)" }
        if let version = self["valkey_version"] { return "valkey \(version)" }
        return "redis \(self["redis_version"] ?? "unknown")"
    }
}

/// A server's state around a run.
struct ServerFacts: Sendable {
    let target: LoadTarget
    let before: InfoText?
    var after: InfoText?

    /// The processor time that the server used between `before` and `after`; nil if either lacks the figure.
    var cpuMicroseconds: Double? {
        guard let before = before?.cpuMicroseconds, let after = after?.cpuMicroseconds else { return nil }
        return after - before
    }

    /// Reads all sections of the server's INFO; nil if it has no INFO. Warns once about a server that is not a release
    /// build.
    static func read(_ target: LoadTarget) throws(ToolFailure) -> InfoText? {
        let connection = try ControlConnection(target)
        guard case .bulk(let text) = try info(connection) else { return nil }
        let information = InfoText(String(decoding: text, as: UTF8.self))
        if let build = information["a2_build"], build != "release",
            slowServers.withLock({ $0.insert(target.name).inserted })
        {
            Terminal.printError(
                "a2 bench: warning: the server at \(target.name) is \(ControlCharacters.escaped(build))\n")
        }
        return information
    }

    /// The servers that have been warned about for not being release builds, so that each is reported once.
    private static let slowServers = Guarded<Set<String>>([])

    private static func info(_ connection: ControlConnection) throws(ToolFailure) -> ReplyValue {
        let reply = try connection.call("INFO", "everything")
        if case .verbatim(_, let text) = reply { return .bulk(text) }
        if case .error(let text) = reply {
            let text = String(decoding: text, as: UTF8.self)
            if text.hasPrefix("NOAUTH") {
                throw ToolFailure(4, "\(connection.target.name): \(text)")
            }
        }
        return reply
    }

    /// The commands of `names` that the server does not have.
    static func missing(_ names: [String], at target: LoadTarget) throws(ToolFailure) -> Set<String> {
        if names.isEmpty { return [] }
        let connection = try ControlConnection(target)
        let reply = try connection.call((["COMMAND", "INFO"] + names).map { Array($0.utf8) })
        // Without COMMAND, assume that all exist.
        guard let rows = reply.elements, rows.count == names.count else { return [] }
        return Set(zip(names, rows).filter { $1.elements == nil || $1.elements?.isEmpty == true }.map(\.0))
    }
}
