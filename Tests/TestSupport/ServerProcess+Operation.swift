/// A node as an operator sees it: flags, an environment, a configuration file, a data directory and a log.
import Foundation
import Glibc

extension ServerProcess.Options {
    /// For a node that is watched through its log, and killed when the test releases it.
    public static func operated(_ arguments: [String], in directory: TemporaryDirectory? = nil) -> Self {
        var options = Self()
        options.arguments = arguments
        options.directory = directory
        options.readiness = .logsServing
        options.finalSignal = SIGKILL
        return options
    }
}

extension ServerProcess {
    /// Starts an ephemeral node. `configuration` is the text of its configuration file, if it has one.
    public static func serving(
        configuration: String? = nil, _ arguments: [String] = [], environment: [String: String] = [:],
        in directory: TemporaryDirectory? = nil, readiness: Readiness = .logsServing
    ) throws -> ServerProcess {
        let directory = try directory ?? TemporaryDirectory()
        var options = Options.operated(arguments, in: directory)
        options.environment = environment
        options.readiness = readiness
        if let configuration { options.settings = [("config", try directory.write(configuration, to: "a2.toml"))] }
        return try start(.a2, options)
    }

    /// Starts a node whose data outlives it, in the folder "data" of `directory`.
    public static func durable(
        in directory: TemporaryDirectory, _ arguments: [String] = [], environment: [String: String] = [:]
    ) throws -> ServerProcess {
        var options = Options.operated(arguments, in: directory)
        options.environment = environment
        options.threads = nil
        options.settings = [("data-dir", directory.file("data"))]
        return try start(.a2, options)
    }

    /// The lines of the log that contain `text`.
    public func lines(_ text: String) -> [Substring] { log.split(separator: "\n").filter { $0.contains(text) } }

    public func waitForLog(_ text: String, count: Int = 1) throws {
        let isThere = poll(forSeconds: 40) { lines(text).count >= count || !process.isRunning }
        guard isThere, lines(text).count >= count else { throw TestSupportError("no '\(text)' in the log:\n\(log)") }
    }

    /// Waits until A2.READY succeeds. A node that was given a peer listens at once, but answers LOADING until it has
    /// joined, even to PING.
    public func waitUntilReady() throws {
        let isReady = try poll(forSeconds: 40) { try connect().call("A2.READY") == .ok }
        guard isReady else { throw TestSupportError("the node is not ready:\n\(log)") }
    }

    /// Writes `configuration` if given, sends SIGHUP, and waits for a new log line that contains `text`.
    public func reload(_ configuration: String? = nil, says text: String = "configuration reloaded") throws {
        if let configuration { _ = try directory.write(configuration, to: "a2.toml") }
        let before = lines(text).count
        process.signal(SIGHUP)
        try waitForLog(text, count: before + 1)
    }

    public var configuration: String { (try? String(contentsOfFile: directory.file("a2.toml"), encoding: .utf8)) ?? "" }

    /// The value of a field of INFO; empty if the section has no such field.
    public func info(_ field: String, section: String = "persistence") throws -> String {
        let text = try connect().call("INFO", section).string ?? ""
        let line = text.split(whereSeparator: \.isNewline).first { $0.hasPrefix(field + ":") }
        return line.map { String($0.dropFirst(field.count + 1)) } ?? ""
    }
}
