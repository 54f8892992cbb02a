/// Sends past keys to a node with A2.RESTORE, so that concurrent writes on other nodes win.

import A2Base
import A2CRDT
import A2Keyspace
import A2Migration
import A2OS
import A2RDB
import A2RESP
import A2RESPClient
import A2ToolSupport

final class UndoWriter {
    private let connection: Connection
    private var database = 0
    /// The encoded commands of the next round, where each ends, and the elements in them.
    private var round = ByteBuffer(capacity: 1 << 16)
    private var commandEnds: [Int] = []
    /// The commands that got TRYAGAIN, as that for a budget does until all members have forgotten the deleted one.
    private var postponed: [(database: Int, command: [UInt8], error: String)] = []
    private var parts = 0
    private var payload = ByteBuffer(capacity: 1024)
    private(set) var written = 0
    /// Keys that a client has written since the plan was made.
    private(set) var kept = 0

    /// The node runs this many in under a millisecond, then serves other clients.
    private static let partsPerRound = 256
    private static let retryMillisecondsMax: Int64 = 30_000
    private static let bytesPerRound = 1 << 20
    /// Compressing a shorter string costs more than sending it.
    private static let compressedBytesMin = 4096

    init(_ connection: Connection) throws {
        self.connection = connection
        _ = try connection.ask("SELECT", "0")
    }

    private func select(_ wanted: Int) throws(ToolFailure) {
        guard wanted != database else { return }
        try flush()
        do { _ = try connection.ask("SELECT", "\(wanted)") } catch { throw .refused("\(error)") }
        database = wanted
    }

    func restore(_ key: VisibleKey, replaces: Bool) throws(ToolFailure) {
        try select(key.database)
        payload.removeAll()
        if case .string(let value) = key.value, value.count < Self.compressedBytesMin {
            payload.append(DumpPayload.typeString)
            RDBString.append(length: value.count, to: &payload)
            payload.append(value)
            DumpPayload.finish(&payload)
            parts += 1
        } else {
            payload.append(WriteCommands.payload(of: key))
            parts += key.value.parts.count
        }
        round.append(ByteView(replaces ? "*6\r\n" : "*5\r\n"))
        append(ByteView("A2.RESTORE"))
        append(key.name)
        if let deadline = key.deadline { "\(deadline)".withBytes { append($0) } } else { append(ByteView("0")) }
        append(payload.view)
        append(ByteView("ABSTTL"))
        if replaces { append(ByteView("REPLACE")) }
        commandEnds.append(round.count)
        if parts >= Self.partsPerRound || round.count >= Self.bytesPerRound { try flush() }
    }

    private func append(_ word: ByteView) {
        round.append(UInt8(ascii: "$"))
        round.append(decimal: word.count)
        round.append(ByteView("\r\n"))
        round.append(word)
        round.append(ByteView("\r\n"))
    }

    /// Sends the rest, and repeats the postponed commands.
    func finish() throws(ToolFailure) {
        try flush()
        let deadline = SystemClock.monotonicMilliseconds + Self.retryMillisecondsMax
        while let error = postponed.first?.error {
            guard SystemClock.monotonicMilliseconds < deadline else { throw .refused("A2.RESTORE: \(error)") }
            MachineFacts.pause(milliseconds: 500)
            for (database, command, _) in exchange(&postponed, with: []) {
                try select(database)
                round.append(command)
                commandEnds.append(round.count)
                if round.count >= Self.bytesPerRound { try flush() }
            }
            try flush()
        }
    }

    /// Fails after an error that later keys would also get.
    private func flush() throws(ToolFailure) {
        guard !commandEnds.isEmpty else { return }
        let sent = round.array
        connection.append(raw: sent, expecting: commandEnds.count)
        round.removeAll()
        var lastingError: String?
        do throws(ClientError) {
            try connection.flush()
            let deadline = SystemClock.monotonicMilliseconds + 60_000
            for (start, end) in zip([0] + commandEnds, commandEnds) {
                guard let error = try connection.next(before: deadline).errorText else {
                    written += 1
                    continue
                }
                if error.hasPrefix("BUSYKEY") {
                    kept += 1
                } else if error.hasPrefix("TRYAGAIN") {
                    postponed.append((database, Array(sent[start..<end]), error))
                } else {
                    lastingError = lastingError ?? error
                }
            }
        } catch { throw ToolFailure(error.exitStatus, error.description) }
        commandEnds = []
        parts = 0
        if let lastingError { throw .refused(lastingError) }
    }
}
