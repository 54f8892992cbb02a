/// The node that a configuration file describes, as a process in the background of this machine.
import A2Base
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2Storage
import A2ToolSupport

struct BackgroundNode {
    let configurationPath: String
    let settings: Settings
    /// The file that takes the node's standard error.
    let outputPath: String

    var logPath: String { settings.text(.logFile).isEmpty ? outputPath : settings.text(.logFile) }
    var title: String { settings.text(.name).isEmpty ? "The node" : "Node " + settings.text(.name) }

    private static let noteMilliseconds: Int64 = 10_000

    private var endpoint: Endpoint {
        get throws { try NamedNodes.load(["A2_CONFIG": configurationPath]).defaultEndpoint() }
    }

    /// The process that has locked the data directory, or without one, that answers at the node's port. Nil if there is
    /// none.
    func findProcess() throws -> Int32? {
        var found: Int?
        if settings.flag(.ephemeral) {
            found = try? Connection(endpoint).info("server")["process_id"].flatMap { Int($0) }
        } else if Files.permissions(settings.text(.dataDir)) != nil {
            do throws(StorageError) {
                _ = try DataDirectory(settings.text(.dataDir), on: SystemDisk(), for: .reading)
            } catch {
                // Any other state of the directory is left to the node, which may be able to repair it.
                if case .system = error.kind { throw error }
                if case .busy(let holder) = error.kind { found = holder ?? 0 }
            }
        }
        guard let found else { return nil }
        // The id means another process here if the node runs in a container.
        guard let process = Int32(exactly: found), Self.words(in: "cmdline", of: process).dropFirst().first == "serve"
        else {
            throw ToolFailure.refused(
                "the node of \(configurationPath) is in use, but not by an a2 serve that is visible from here. If it "
                    + "runs in a container, manage it through that")
        }
        return process
    }

    /// A file of /proc whose entries end with NUL. Empty once the process has ended.
    static func words(in file: String, of process: Int32) -> [String] {
        ((try? Files.read("/proc/\(process)/\(file)")) ?? []).split(separator: 0).map {
            String(decoding: $0, as: UTF8.self)
        }
    }

    /// Waits without a limit, because the node first brings its last writes to its disk and its peers.
    func stop(_ process: Int32, _ tool: Tool) throws {
        try Signals.send(.terminate, to: process)
        var nextNote = SystemClock.monotonicTime + Self.noteMilliseconds
        while Self.isRunning(process) {
            if SystemClock.monotonicTime >= nextNote {
                nextNote += Self.noteMilliseconds
                tool.note("waiting for process \(process) to end; a2 logs shows what it does")
            }
            MachineFacts.pause(milliseconds: 20)
        }
    }

    /// A zombie has ended once it has no other thread, which might still hold the node's ports and lock.
    private static func isRunning(_ process: Int32) -> Bool {
        guard let status = try? Files.read("/proc/\(process)/status") else { return false }
        let text = String(decoding: status, as: UTF8.self)
        return !(text.contains("State:\tZ") && text.contains("Threads:\t1\n"))
    }

    /// The environment for a first start. The A2 variables are in the file by then, and the node must behave the same at
    /// its next start.
    static var plainEnvironment: [String: String] { Environment.all.filter { !$0.key.hasPrefix("A2_") } }

    /// Starts the node, waits until it is ready, and returns its process id. There is no time limit, because a joiner
    /// copies all data first.
    func start(environment: [String: String], _ tool: Tool) throws -> Int32 {
        let log = try Files.open(outputPath, for: .append, permissions: 0o640)
        let endpoint = try endpoint
        let node = try Subprocess(
            ProcessFacts.executablePath, ["serve", "--config", configurationPath], environment: environment,
            output: log.number, lifetime: .independent)
        var nextNote = SystemClock.monotonicTime + Self.noteMilliseconds
        var connection: Connection?
        while node.exitStatus == nil {
            var obstacle = ""
            do {
                if connection?.isOpen != true { connection = try Connection(endpoint) }
                guard let error = try connection?.call("A2.READY").errorText else { return node.id }
                obstacle = error
            } catch { obstacle = error.description }
            if SystemClock.monotonicTime >= nextNote {
                nextNote += Self.noteMilliseconds
                tool.note("waiting for process \(node.id), which continues after Ctrl-C: \(obstacle)")
            }
            MachineFacts.pause(milliseconds: 50)
        }
        let lines = (try? LogFileTail.end(of: outputPath, lineCount: 3).bytes) ?? []
        throw ToolFailure(
            node.wait() == 0 ? ExitStatus.negative : node.wait(),
            "the node has stopped. Correct \(configurationPath), then run 'a2 restart'. Its log ends with:\n"
                + String(decoding: lines.dropLast(), as: UTF8.self))
    }
}

extension BackgroundNode {
    /// Nil if this machine has no configuration file.
    init?(configuration flag: String?) throws {
        let (paths, mustExist) = ConfigurationFile.candidates(flag: flag, environment: Environment.all)
        guard let found = mustExist ? paths[0] : paths.first(where: { Files.permissions($0) != nil }) else {
            return nil
        }
        configurationPath = NodeSetup.absolute(found)
        let file = ConfigurationFile(path: found, text: String(decoding: try Files.read(found), as: UTF8.self))
        do { settings = try Settings.load(flags: [], environment: [:], file: file).settings } catch {
            throw ToolFailure(ExitStatus.configuration, "\(error). Correct it first; a running node keeps running")
        }
        // The place depends on whether a2 cluster was given the file, which this call need not repeat.
        let directories = [
            try NodeSetup.places(configuration: flag).stateDirectory, Files.directory(of: settings.text(.dataDir)),
            Files.directory(of: configurationPath),
        ]
        let outputs = directories.map { $0 + "/" + NodeSetup.logName }
        outputPath =
            outputs.first { Files.permissions($0) != nil } ?? outputs[Files.permissions(directories[0]) == nil ? 2 : 0]
    }
}
