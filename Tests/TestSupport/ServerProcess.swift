/// A server under test, or the redis-server it is compared with: started on a free port of the loopback.
import Foundation
import Glibc

public final class ServerProcess {
    public enum Kind: String, Sendable {
        case redis = "redis-server"
        case a2
    }

    /// What `start` waits for.
    public enum Readiness: Sendable {
        case answersPing
        /// Waits for the log line "serving". This opens no connection, so the server's statistics show only the test's
        /// own clients.
        case logsServing
        case spawned
    }

    public struct Options: Sendable {
        /// Settings both servers know, as `--name value`.
        public var settings: [(name: String, value: String)]
        public var password: String?
        /// The number of event loops of an a2 server; nil leaves the choice to a2.
        public var threads: Int?
        /// An address to bind besides 127.0.0.1, to test behaviour that only a remote client sees.
        public var bindAddress: String?
        /// These come last on the command line, so they override all other options.
        public var arguments: [String] = []
        public var environment: [String: String] = [:]
        /// Another program than the usual one of the server's kind.
        public var program: String?
        /// By default the server gets a free port.
        public var port: Int?
        /// Holds the log and the configuration. By default the server gets a new directory.
        public var directory: TemporaryDirectory?
        public var readiness = Readiness.answersPing
        /// Ends a server that still runs when the test releases it.
        public var finalSignal = SIGTERM

        public init(
            settings: [(name: String, value: String)] = [], password: String? = nil, threads: Int? = 2,
            bindAddress: String? = nil
        ) {
            self.settings = settings
            self.password = password
            self.threads = threads
            self.bindAddress = bindAddress
        }
    }

    public let kind: Kind
    public let port: Int
    public let options: Options
    public let process: ChildProcess
    public let directory: TemporaryDirectory

    /// Starts a server and returns when it is ready.
    public static func start(_ kind: Kind, _ options: Options = Options()) throws -> ServerProcess {
        let server = try ServerProcess(kind, options)
        switch options.readiness {
        case .answersPing: try server.waitUntilAnswering()
        case .logsServing:
            try server.waitForLog("serving")
            guard server.process.isRunning else { throw TestSupportError("the server has ended:\n\(server.log)") }
        case .spawned: break
        }
        return server
    }

    private init(_ kind: Kind, _ options: Options) throws {
        self.kind = kind
        self.options = options
        directory = try options.directory ?? TemporaryDirectory()
        port = try options.port ?? ServerProcess.freePort()
        var arguments: [String]
        let program: String
        switch kind {
        case .redis:
            program = try options.program ?? TestEnvironment.program("redis-server")
            arguments = ["--port", "\(port)", "--save", "", "--appendonly", "no", "--dir", directory.path]
            arguments += ["--bind", "127.0.0.1"] + (options.bindAddress.map { [$0] } ?? [])
            if let password = options.password { arguments += ["--requirepass", password] }
        case .a2:
            program = try options.program ?? TestEnvironment.a2Binary()
            arguments = ["serve", "--port", "\(port)", "--peer-port", "0"]
            if !options.settings.contains(where: { $0.name == "data-dir" }) { arguments.append("--ephemeral") }
            if let threads = options.threads { arguments += ["--threads", "\(threads)"] }
            if let address = options.bindAddress { arguments += ["--bind", "127.0.0.1 \(address)"] }
            if let password = options.password {
                arguments += ["--password-file", try directory.write(password + "\n", to: "password")]
            }
        }
        for setting in options.settings { arguments += ["--\(setting.name)", setting.value] }
        process = try ChildProcess(
            program, arguments + options.arguments, outputPath: directory.file("log-\(UUID().uuidString)"),
            environment: options.environment.merging(["XDG_CONFIG_HOME": directory.path]) { $1 })
    }

    deinit { if end(options.finalSignal) == nil { end(SIGKILL) } }

    private func waitUntilAnswering() throws {
        let isAnswering = poll(forSeconds: 40) {
            if !process.isRunning { return true }
            guard let client = try? RESPClient(port: port, timeoutSeconds: 2) else { return false }
            guard let reply = try? client.call("PING") else { return false }
            // A server that wants a password is up too, and so is one that waits for its peers or rejects writes.
            let isRefused = ["NOAUTH", "LOADING", "READONLY", "MISCONF"].contains {
                reply.string?.hasPrefix($0) == true
            }
            return reply == .simple(Array("PONG".utf8)) || isRefused
        }
        guard isAnswering, process.isRunning else {
            let state = process.exitStatus.map { "ended (\($0))" } ?? "does not answer"
            throw TestSupportError("\(kind.rawValue) on port \(port) \(state). Its log:\n\(log)")
        }
    }

    public var log: String { process.output }

    /// A new connection, authenticated when the server wants a password.
    public func connect(protocolVersion: Int = 2, timeoutSeconds: Double = 40) throws -> RESPClient {
        let client = try RESPClient(port: port, timeoutSeconds: timeoutSeconds)
        if let password = options.password {
            let reply = try client.call("AUTH", password)
            guard reply == .ok else { throw TestSupportError("AUTH: \(reply)") }
        }
        if protocolVersion == 3 {
            let reply = try client.call("HELLO", "3")
            guard !reply.isError else { throw TestSupportError("HELLO 3: \(reply)") }
        }
        return client
    }

    /// Sends SIGTERM, and SIGKILL if the server does not exit.
    public func stop() { if end(SIGTERM) == nil { end(SIGKILL) } }

    /// Sends the signal and waits for the exit. Returns nil if the server still runs after 10 seconds, or 20 with a
    /// data directory.
    @discardableResult
    public func end(_ signal: Int32 = SIGTERM) -> ChildProcess.Exit? {
        process.signal(signal)
        return process.waitForExit(seconds: options.settings.contains { $0.name == "data-dir" } ? 20 : 10)
    }

    public static func freePort() throws -> Int { try PortReservations.current.reserve() }

    /// An address of this machine that is not the loopback, if it has one.
    public static func outsideAddress() -> String? {
        var list: UnsafeMutablePointer<ifaddrs>?
        guard getifaddrs(&list) == 0 else { return nil }
        defer { freeifaddrs(list) }
        var entry = list
        while let current = entry {
            entry = current.pointee.ifa_next
            guard let address = current.pointee.ifa_addr, address.pointee.sa_family == AF_INET else { continue }
            var text = [CChar](repeating: 0, count: 64)
            getnameinfo(
                address, socklen_t(MemoryLayout<sockaddr_in>.size), &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST
            )
            let name = text.withUnsafeBufferPointer {
                String(decoding: $0.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
            }
            if !name.hasPrefix("127.") { return name }
        }
        return nil
    }
}
