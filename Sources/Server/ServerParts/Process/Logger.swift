/// The server log. Each line is one write, so that lines of several threads never mix.
///
/// Formats: pretty for people, json for collectors, and plain for systemd's journal, which adds the time itself and
/// reads the severity from a prefix such as "<5>". The level can be changed at run time; lines below it cost one load.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import Synchronization

public enum LogLevel: Int, Comparable, Sendable, CaseIterable {
    case trace, debug, info, notice, warning, error

    public static func < (left: LogLevel, right: LogLevel) -> Bool { left.rawValue < right.rawValue }

    /// Parses a value of the log-level option.
    public init?(named name: String) {
        guard let level = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = level
    }

    public var name: String {
        switch self {
        case .trace: "trace"
        case .debug: "debug"
        case .info: "info"
        case .notice: "notice"
        case .warning: "warning"
        case .error: "error"
        }
    }

    /// syslog's number.
    fileprivate var priority: Int {
        switch self {
        case .trace, .debug: 7
        case .info: 6
        case .notice: 5
        case .warning: 4
        case .error: 3
        }
    }

    fileprivate var colour: String {
        switch self {
        case .trace, .debug: "\u{1B}[90m"
        case .info: "\u{1B}[36m"
        case .notice: "\u{1B}[32m"
        case .warning: "\u{1B}[33m"
        case .error: "\u{1B}[31m"
        }
    }
}

public enum LogFormat: Sendable, Equatable {
    case pretty(colour: Bool)
    case json
    case plain

    /// Parses a value of the log-format option; `descriptor` is the output. Colour is used only on a terminal that
    /// supports it, and not with NO_COLOR.
    public init(option: String, descriptor: Int32, environment: [String: String]) {
        switch option {
        case "json": self = .json
        case "plain": self = .plain
        case "auto" where Terminal.isJournal(descriptor, stream: environment["JOURNAL_STREAM"]): self = .plain
        default:
            let isRefused = !(environment["NO_COLOR"] ?? "").isEmpty || environment["TERM"] == "dumb"
            self = .pretty(colour: !isRefused && Terminal.isTerminal(descriptor))
        }
    }
}

/// The value of a field: written bare in JSON when it is a number or a flag.
public enum LogField: Sendable {
    case text(String)
    case number(Int)
    case flag(Bool)
}

extension LogField: ExpressibleByStringInterpolation, ExpressibleByIntegerLiteral, ExpressibleByBooleanLiteral {
    public init(stringLiteral value: String) { self = .text(value) }
    public init(integerLiteral value: Int) { self = .number(value) }
    public init(booleanLiteral value: Bool) { self = .flag(value) }
}

public final class Logger: Sendable {
    /// Keeps recent notices and worse, regardless of the level.
    public let events = RecentEvents()
    /// Read by every thread that logs, written by CONFIG SET: relaxed, it guards nothing.
    private let leastLevel: Atomic<Int>
    private let format: LogFormat
    private let path: String?
    /// Guards against a write to the old file after it was reopened.
    private let lock = Lock()
    private let descriptor: Atomic<Int32>
    private let wallMicroseconds: @Sendable () -> Int64

    /// Appends to the file at `path`, or writes to standard error.
    public init(
        level: LogLevel = .notice, format: String = "auto", path: String? = nil,
        environment: [String: String] = Environment.all,
        wallMicroseconds: @escaping @Sendable () -> Int64 = { SystemClock.wallMicroseconds }
    ) throws(SystemError) {
        var number: Int32 = 2
        if let path { number = try Files.open(path, for: .append, permissions: 0o640).release() }
        leastLevel = Atomic(level.rawValue)
        self.format = LogFormat(option: format, descriptor: number, environment: environment)
        self.path = path
        self.wallMicroseconds = wallMicroseconds
        descriptor = Atomic(number)
    }

    deinit {
        if path != nil { Terminal.close(descriptor.load(ordering: .relaxed)) }
    }

    public var level: LogLevel {
        get { LogLevel(rawValue: leastLevel.load(ordering: .relaxed)) ?? .notice }
        set { leastLevel.store(newValue.rawValue, ordering: .relaxed) }
    }

    @inline(__always)
    public func logs(_ level: LogLevel) -> Bool { level.rawValue >= leastLevel.load(ordering: .relaxed) }

    /// Opens the log file again by its name, after log rotation has moved it away. A file that cannot be opened leaves
    /// the old one in use.
    public func reopen() throws(SystemError) {
        guard let path else { return }
        let number = try Files.open(path, for: .append, permissions: 0o640).release()
        lock.lock()
        let old = descriptor.exchange(number, ordering: .relaxed)
        lock.unlock()
        Terminal.close(old)
    }

    @inline(__always)
    public func log(
        _ level: LogLevel, _ message: @autoclosure () -> String,
        _ fields: @autoclosure () -> KeyValuePairs<String, LogField> = [:]
    ) {
        if level >= .notice || logs(level) { write(level, message(), fields()) }
    }

    @inline(__always)
    public func debug(
        _ message: @autoclosure () -> String, _ fields: @autoclosure () -> KeyValuePairs<String, LogField> = [:]
    ) { log(.debug, message(), fields()) }

    @inline(__always)
    public func info(
        _ message: @autoclosure () -> String, _ fields: @autoclosure () -> KeyValuePairs<String, LogField> = [:]
    ) { log(.info, message(), fields()) }

    @inline(__always)
    public func notice(
        _ message: @autoclosure () -> String, _ fields: @autoclosure () -> KeyValuePairs<String, LogField> = [:]
    ) { log(.notice, message(), fields()) }

    @inline(__always)
    public func warning(
        _ message: @autoclosure () -> String, _ fields: @autoclosure () -> KeyValuePairs<String, LogField> = [:]
    ) { log(.warning, message(), fields()) }

    @inline(__always)
    public func error(
        _ message: @autoclosure () -> String, _ fields: @autoclosure () -> KeyValuePairs<String, LogField> = [:]
    ) { log(.error, message(), fields()) }

    /// Logs errors, and lets no thread log after them. The process must end next.
    public func sayLast(_ messages: [String]) {
        let now = wallMicroseconds()
        lock.lock()
        for message in messages {
            let line = LogLine.text(level: .error, message: message, fields: [:], format: format, wallMicroseconds: now)
            Terminal.write(line, to: descriptor.load(ordering: .relaxed))
        }
    }

    @inline(never)
    private func write(_ level: LogLevel, _ message: String, _ fields: KeyValuePairs<String, LogField>) {
        let now = wallMicroseconds()
        if level >= .notice {
            events.add(LogLine.sentence(message, fields), level: level.name, unixMilliseconds: now / 1000)
        }
        guard logs(level) else { return }
        let line = LogLine.text(level: level, message: message, fields: fields, format: format, wallMicroseconds: now)
        lock.withLock { Terminal.write(line, to: descriptor.load(ordering: .relaxed)) }
    }
}

enum LogLine {
    static func text(
        level: LogLevel, message: String, fields: KeyValuePairs<String, LogField>, format: LogFormat,
        wallMicroseconds: Int64
    ) -> [UInt8] {
        var line = ""
        switch format {
        case .json:
            let head: JSONValue = [
                "time": .text(timestamp(wallMicroseconds)), "level": .text(level.name), "message": .text(message),
            ]
            line = head.adding(.object(fields.map { .init($0.key, json($0.value)) })).text
        case .plain:
            line = "<\(level.priority)>" + sentence(message, fields)
        case .pretty(let colour):
            let name = level.name + String(repeating: " ", count: 7 - level.name.count)
            line = timestamp(wallMicroseconds) + " "
            line += colour ? level.colour + name + "\u{1B}[0m " : name + " "
            line += oneLine(message)
            for (name, value) in fields {
                line += colour ? " \u{1B}[90m\(name)=\u{1B}[0m\(readable(value))" : " \(name)=\(readable(value))"
            }
        }
        return Array((line + "\n").utf8)
    }

    static func sentence(_ message: String, _ fields: KeyValuePairs<String, LogField>) -> String {
        oneLine(message) + fields.map { " \($0.key)=\(readable($0.value))" }.joined()
    }

    private static func json(_ value: LogField) -> JSONValue {
        switch value {
        case .text(let text): .text(text)
        case .number(let number): .number(number)
        case .flag(let on): .boolean(on)
        }
    }

    /// Quotes text that would not read back as one word.
    private static func readable(_ value: LogField) -> String {
        guard case .text(let text) = value else { return json(value).text }
        let isWord = !text.isEmpty && text.unicodeScalars.allSatisfy { $0.value > 32 && $0 != "\"" && $0 != "=" }
        return isWord ? oneLine(text) : JSONSpelling.quoted(text)
    }

    /// Escapes control characters, so that client input cannot forge a line or inject terminal commands.
    private static func oneLine(_ text: String) -> String {
        if !text.unicodeScalars.contains(where: JSONSpelling.isControl) { return text }
        return text.unicodeScalars.map { scalar in
            (JSONSpelling.isControl(scalar) ? JSONSpelling.escaped(scalar) : nil) ?? String(scalar)
        }.joined()
    }

    static func timestamp(_ wallMicroseconds: Int64) -> String { String(unixMilliseconds: wallMicroseconds / 1000) }
}
