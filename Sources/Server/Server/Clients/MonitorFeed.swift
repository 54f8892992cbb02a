/// MONITOR: sends every client's commands, one line each, to the monitoring clients.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2RESP
import A2Remote
import Synchronization

struct MonitorFeed {
    private let shared: ProcessState
    /// The monitors among this loop's connections.
    private(set) var slots: [Int] = []

    init(_ shared: ProcessState) { self.shared = shared }

    /// Whether any loop has a monitor.
    var isWanted: Bool { shared.monitorCount.load(ordering: .relaxed) > 0 }

    mutating func add(_ slot: Int, _ session: UnsafeMutablePointer<Session>) {
        if exchange(&session.pointee.isMonitor, with: true) { return }
        session.pointee.refreshNeedsSlowPath()
        slots.append(slot)
        shared.monitorCount.add(1, ordering: .relaxed)
    }

    mutating func remove(_ slot: Int, _ session: UnsafeMutablePointer<Session>) {
        guard exchange(&session.pointee.isMonitor, with: false) else { return }
        session.pointee.refreshNeedsSlowPath()
        slots.removeAll { $0 == slot }
        shared.monitorCount.subtract(1, ordering: .relaxed)
    }

    /// Sends the line of a command that has run to all loops. `transaction` was open when the command arrived.
    func publish(
        _ command: Command.Reference, arguments: Arguments, after transaction: Transaction?,
        connection: UnsafeMutablePointer<ClientConnection>, calls: inout ScriptCalls?
    ) {
        if let transaction, command.pointee.flags.contains(.runsTransaction), !transaction.isBroken,
            connection.session.pointee.transaction == nil
        {
            transaction.forEach { feed($0, arguments: $1, connection: connection, calls: &calls) }
        }
        feed(command, arguments: arguments, connection: connection, calls: &calls)
    }

    /// Sends the lines of the calls of a script that ran elsewhere. The script's own line was sent when it was
    /// forwarded.
    func publish(scriptCalls: ScriptCalls) {
        if scriptCalls.isEmpty { return }
        let lines = scriptCalls.flatMap { monitorLine($0.words, $0.database, "lua") }
        for mailbox in shared.mailboxes { mailbox.post(.monitorLine(lines)) }
    }

    private func feed(
        _ command: Command.Reference, arguments: Arguments, connection: UnsafeMutablePointer<ClientConnection>,
        calls: inout ScriptCalls?
    ) {
        let flags = CommandTable.shared.resolve(command, arguments).pointee.flags
        if flags.contains(.skipMonitor) && !flags.contains(.runsScript) || flags.contains(.admin) { return }
        let words = (0..<arguments.count).map {
            command.pointee.hides($0, of: arguments) ? Array("(redacted)".utf8) : arguments[$0].array
        }
        var lines = monitorLine(words, connection.session.pointee.database, connection.pointee.address)
        if flags.contains(.runsScript) {
            for call in calls.take() ?? [] { lines += monitorLine(call.words, call.database, "lua") }
        }
        for mailbox in shared.mailboxes { mailbox.post(.monitorLine(lines)) }
    }

    private func monitorLine(_ words: [[UInt8]], _ database: Int, _ source: String) -> [UInt8] {
        let micros = SystemClock.wallMicroseconds
        var line = ByteBuffer(capacity: 256)
        line.append("+")
        line.append(decimal: micros / 1_000_000)
        line.append(".")
        let fraction = micros % 1_000_000
        for digit in [100_000, 10_000, 1_000, 100, 10, 1] as [Int64] {
            line.append(48 + UInt8(fraction / digit % 10))
        }
        line.append(" [")
        line.append(decimal: database)
        line.append(" ")
        line.append(source)
        line.append("]")
        for word in words {
            line.append(" ")
            word.withView { line.append(quoted: $0) }
        }
        line.append("\r\n")
        return line.array
    }
}

extension ByteBuffer {
    /// Bytes in double quotes, the unprintable ones escaped as redis-cli shows them.
    mutating func append(quoted bytes: ByteView) {
        let hex: StaticString = "0123456789abcdef"
        append("\"")
        for index in 0..<bytes.count {
            let byte = bytes[index]
            switch byte {
            case UInt8(ascii: "\\"): append("\\\\")
            case UInt8(ascii: "\""): append("\\\"")
            case 10: append("\\n")
            case 13: append("\\r")
            case 9: append("\\t")
            case 7: append("\\a")
            case 8: append("\\b")
            case 32..<127: append(byte)
            default:
                append("\\x")
                append(hex.utf8Start[Int(byte >> 4)])
                append(hex.utf8Start[Int(byte & 15)])
            }
        }
        append("\"")
    }
}
