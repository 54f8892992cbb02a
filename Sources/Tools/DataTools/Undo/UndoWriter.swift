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
    /// The encoded commands of the next round, their number, and the elements in them.
    private var round = ByteBuffer(capacity: 1 << 16)
    private var commands = 0
    private var parts = 0
    private var payload = ByteBuffer(capacity: 1024)
    private(set) var written = 0
    /// Keys that a client has written since the plan was made.
    private(set) var kept = 0
    private(set) var firstError: String?

    /// The node runs this many in under a millisecond, then serves other clients.
    private static let partsPerRound = 256
    private static let bytesPerRound = 1 << 20
    /// Compressing a shorter string costs more than sending it.
    private static let compressedBytesMin = 4096

    init(_ connection: Connection) throws {
        self.connection = connection
        _ = try connection.ask("SELECT", "0")
    }

    func restore(_ key: VisibleKey, replaces: Bool) throws(ToolFailure) {
        if key.database != database {
            try flush()
            do { _ = try connection.ask("SELECT", "\(key.database)") } catch { throw .refused("\(error)") }
            database = key.database
        }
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
        commands += 1
        if parts >= Self.partsPerRound || round.count >= Self.bytesPerRound { try flush() }
    }

    private func append(_ word: ByteView) {
        round.append(UInt8(ascii: "$"))
        round.append(decimal: word.count)
        round.append(ByteView("\r\n"))
        round.append(word)
        round.append(ByteView("\r\n"))
    }

    /// Fails after an error that later keys would also get. TRYAGAIN affects only one quota.
    func flush() throws(ToolFailure) {
        guard commands > 0 else { return }
        connection.append(raw: round.array, expecting: commands)
        round.removeAll()
        var lastingError: String?
        do throws(ClientError) {
            try connection.flush()
            let deadline = SystemClock.monotonicMilliseconds + 60_000
            for _ in 0..<commands {
                guard let error = try connection.next(before: deadline).errorText else {
                    written += 1
                    continue
                }
                if error.hasPrefix("BUSYKEY") {
                    kept += 1
                } else {
                    firstError = firstError ?? "A2.RESTORE: \(error)"
                    if !error.hasPrefix("TRYAGAIN") { lastingError = lastingError ?? error }
                }
            }
        } catch { throw ToolFailure(error.exitStatus, error.description) }
        commands = 0
        parts = 0
        if let lastingError { throw .refused(lastingError) }
    }
}
