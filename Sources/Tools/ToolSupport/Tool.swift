/// The context of every verb: its arguments and output settings.
import A2Base
import A2OS
import A2Options
import A2RESPClient
import A2Storage

public struct Tool {
    public let arguments: ParsedArguments
    public let isJSON: Bool
    public let isQuiet: Bool
    /// If true, `print` writes to standard error. For a long run whose standard output is only the JSON document at its
    /// end.
    public var printsTextAsError = false
    /// If false, `print` prints nothing. For --quiet in a run whose text only reports its steps.
    public var printsText = true
    private let output = Output()

    /// Records whether a JSON document has been printed. A class, so that all copies of a `Tool` share it.
    private final class Output {
        var hasDocument = false
    }

    /// The schema version of every verb's `--json` output.
    public static let schemaVersion = 1

    public init(_ arguments: ParsedArguments) {
        self.arguments = arguments
        isJSON = arguments.has("json")
        isQuiet = arguments.has("quiet")
    }

    public var verb: String { arguments.verb?.name ?? "" }

    public func value(_ flag: String) -> String? { arguments.value(flag) }
    public func has(_ flag: String) -> Bool { arguments.has(flag) }

    // MARK: output

    /// One document on standard output.
    public func printJSON(_ body: (inout JSONWriter) -> Void) {
        output.hasDocument = true
        var json = JSONWriter()
        json.object {
            $0.field("schema_version", Self.schemaVersion)
            body(&$0)
        }
        var bytes = json.bytes.array
        bytes.append(10)
        Terminal.write(bytes, to: 1)
    }

    /// Only a sentence is wrapped on a terminal, because any other line may be data or a command.
    public func print(_ text: String) {
        guard printsText else { return }
        let shown = text.last == "." ? Self.fitted(text, to: printsTextAsError ? 2 : 1) : text
        if printsTextAsError { Terminal.printError(shown + "\n") } else { Terminal.print(shown + "\n") }
    }

    /// Prints prose after a head, such as a name, and continues it below its own start.
    public func print(_ head: String, prose: String) {
        let width = Terminal.columns(of: printsTextAsError ? 2 : 1).map { max($0 - head.count, 30) } ?? .max
        let margin = "\n" + String(repeating: " ", count: head.count)
        let lines = prose.wrapped(toColumns: width).split(separator: "\n", omittingEmptySubsequences: false)
        print(head + lines.joined(separator: margin))
    }

    private static func fitted(_ text: String, to descriptor: Int32, indent: Int = 0) -> String {
        Terminal.columns(of: descriptor).map { text.wrapped(toColumns: $0, indent: indent) } ?? text
    }

    /// Names and values in aligned columns.
    public func print(_ rows: [(String, String)]) {
        let width = rows.map { $0.0.count }.max() ?? 0
        for (name, value) in rows { print(name.padded(to: width) + "  " + value) }
    }

    /// The first row has the titles.
    public func print(table rows: [[String]], margin: String = "") {
        let widths = (rows.first ?? []).indices.map { column in rows.map { $0[column].count }.max() ?? 0 }
        for row in rows {
            var line = zip(row, widths).map { $0.padded(to: $1) }.joined(separator: "  ")
            while line.last == " " { line.removeLast() }
            print(margin + line)
        }
    }

    public func printJSON(document: JSONValue) {
        output.hasDocument = true
        let head: JSONValue = ["schema_version": .number(Self.schemaVersion)]
        Terminal.write(Array((head.adding(document).text + "\n").utf8), to: 1)
    }

    /// Prints a remark for people on standard error, unless --quiet is given.
    public func note(_ text: String) { if !isQuiet { warn(text) } }

    public func warn(_ text: String) { Self.printError(text) }

    public static func printError(_ text: String) {
        Terminal.printError(fitted("a2: " + text, to: 2, indent: 4) + "\n")
    }

    /// Runs a verb, turning a failure into a message on standard error and an exit status.
    public static func run(_ arguments: ParsedArguments, _ body: (Tool) throws -> Int32) -> Int32 {
        let tool = Tool(arguments)
        do {
            return try body(tool)
        } catch let failure as ToolFailure {
            return tool.fail(failure.description, failure.status)
        } catch let failure as UsageError {
            return tool.fail(failure.description, ExitStatus.usage)
        } catch let failure as ClientError {
            return tool.fail(failure.description, failure.exitStatus)
        } catch let failure as StorageError {
            return tool.fail(failure.description, ToolFailure.storage(failure).status)
        } catch let failure as SystemError {
            return tool.fail(failure.description, failure.exitStatus)
        } catch { return tool.fail("\(error)", ExitStatus.internalError) }
    }

    private func fail(_ message: String, _ status: Int32) -> Int32 {
        warn(message)
        // Prints no error document with `--output -`, because standard output is then for the data.
        if isJSON, !output.hasDocument, value("output") != "-" {
            printJSON(document: ["error": .text(message), "exit_status": .number(Int(status))])
        }
        return status
    }
}

extension ToolFailure {
    public static func storage(_ error: StorageError) -> ToolFailure {
        switch error.kind {
        case .damaged, .missing, .foreign, .unknownVersion: ToolFailure(ExitStatus.corruptData, error.description)
        case .system(let errno): ToolFailure(SystemError.exitStatus(ofErrno: errno), error.description)
        case .busy, .stopped: ToolFailure(ExitStatus.negative, error.description)
        }
    }
}

extension String {
    public func padded(to width: Int) -> String { self + String(repeating: " ", count: max(width - count, 0)) }
}

/// A progress indicator on standard error, shown on a terminal after two seconds.
public final class Progress {
    private let label: String
    private let isShown: Bool
    private let started = SystemClock.monotonicTime
    private var lastShown: MonotonicTime = .zero
    private var wasShown = false

    private static let patienceMilliseconds: Int64 = 2000
    private static let intervalMilliseconds: Int64 = 200

    public init(_ tool: Tool, _ label: String) {
        self.label = label
        isShown = !tool.isQuiet && Terminal.isTerminal(2) && (Environment.all["CI"] ?? "").isEmpty
    }

    public func show(_ text: @autoclosure () -> String) {
        guard isShown else { return }
        let now = SystemClock.monotonicTime
        guard now - started > Self.patienceMilliseconds, now - lastShown > Self.intervalMilliseconds else { return }
        lastShown = now
        wasShown = true
        Terminal.draw("\r\u{1B}[K" + ControlCharacters.escaped("\(label): \(text())"), to: 2)
    }

    public func end() { if wasShown { Terminal.draw("\r\u{1B}[K", to: 2) } }
}

extension Tool {
    public var dataDirectory: String { value("data-dir") ?? Self.configuredDataDirectory ?? Self.defaultDataDirectory }

    /// The server's default path is relative, so this also tries the directory in which the generated unit runs the
    /// node.
    private static var defaultDataDirectory: String {
        let candidates = ["./a2-data", "/var/lib/a2/a2-data"]
        return candidates.first { Files.permissions($0) != nil } ?? candidates[0]
    }

    /// The directory that `a2 serve` would use on this machine, if its configuration file names one.
    private static var configuredDataDirectory: String? {
        let settings = try? ConfigurationFile.local().map {
            try Settings.load(flags: [], environment: [:], file: $0).settings
        }
        return settings.flatMap { $0.source(of: .dataDir) == .standard ? nil : $0.text(.dataDir) }
    }
}

extension Tool {
    /// Asks before a change that cannot be undone, unless --yes is given.
    public func confirm(_ consequence: String, question: String) throws(ToolFailure) {
        if has("yes") { return }
        guard Terminal.isTerminal(0), !has("no-input") else { throw .refused("\(consequence) Add --yes to confirm") }
        Terminal.printError("\(Self.fitted(consequence, to: 2))\n\(question) (yes/no) ")
        guard ["y", "yes"].contains(readLine()?.lowercased() ?? "") else {
            throw .refused("not confirmed. Nothing was changed")
        }
    }
}
