/// The replica's side of Redis' replication protocol: the handshake, the dump, the stream, and acknowledgements.
///
/// Input is read as it arrives, and waits on disk beyond a few megabytes, because a primary drops a replica that leaves
/// its stream unread while it loads the dump.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2RDB
import A2RESP
import A2RESPClient

final class PrimaryLink {
    enum Answer {
        case fullTransfer(StreamPosition)
        /// The primary continues its stream. The position has the stream's replication id, which is new after a
        /// failover.
        case resumption(StreamPosition)
        /// The server does not let this client be a replica.
        case refusal(String)
    }

    /// How the end of a dump is recognized.
    enum DumpEnd {
        case after(bytes: Int)
        /// The dump ends with these random bytes, which its header has announced.
        case mark([UInt8])
    }

    private let connection: Connection
    private let client: ReplicationClient
    private let run: FollowRun
    /// The next bytes of the stream. `overflow` has those that follow.
    var input = ByteBuffer(capacity: 64 << 10)
    private var overflow: SpoolFile?
    private var overflowStart = 0
    private var arrived = ByteBuffer(capacity: 64 << 10)
    private var lastAcknowledgement = MonotonicTime.longAgo
    /// The link's failure. It is thrown only when all input that arrived before it has been used.
    private var failure: FollowFailure?
    /// The replication offset that is acknowledged to the primary; zero until the dump has been loaded.
    var appliedOffset: Int64 = 0

    /// Redis' default for repl-timeout. A primary sends a PING every ten seconds.
    private static let silenceMillisecondsMax: Int64 = 60_000
    private static let inputBytesMax = 8 << 20
    private static let overflowBytesMax = 16 << 30
    private static let markBytes = 40

    init(_ connection: Connection, _ run: FollowRun) {
        self.connection = connection
        self.run = run
        client = ReplicationClient(
            id: run.host.nextClientID(), type: .master, socket: connection.descriptor,
            user: run.host.node.users.standard)
        run.host.clients.add(client)
    }

    deinit { run.host.clients.remove(client) }

    var endpoint: Endpoint { connection.endpoint }

    func synchronize(from position: StreamPosition?) throws(FollowFailure) -> Answer {
        // Announce the port 0, because Sentinel connects to the port that a replica announces: after the switch it
        // would take this node for a stray replica and close its clients. Announce a version, because otherwise Valkey
        // sends a format that cannot hold the deadlines of fields. Error replies are ignored.
        for option in ["listening-port 0", "capa eof capa psync2", "version 9.1.0"] {
            let words = "REPLCONF \(option)".split(separator: " ").map { Array($0.utf8) }
            _ = try FollowFailure.linking { try connection.call(words) }
        }
        let next = position.map { "\($0.offset + 1)" } ?? "-1"
        try send(.init(words: "PSYNC", position?.replicationID ?? "?", next))
        let line = try nextLine()
        let words = line.split(separator: " ")
        if words.count == 3, words[0] == "+FULLRESYNC",
            let start = StreamPosition(replicationID: words[1], offset: words[2])
        {
            return .fullTransfer(start)
        }
        if words.first == "+CONTINUE", let position,
            let same = StreamPosition(
                replicationID: words.count > 1 ? words[1] : position.replicationID[...],
                offset: "\(position.offset)", database: position.database)
        {
            return .resumption(same)
        }
        if line.hasPrefix("-"), SourceServer.isRefusal(line) { return .refusal(line) }
        throw .link("\(endpoint) answered PSYNC with \(line.withBytes(\.quoted))")
    }

    /// The next line that is not empty. A primary sends empty lines while it prepares its answer.
    private func nextLine() throws(FollowFailure) -> String {
        while true {
            guard let end = input.view.firstIndex(of: 10) else {
                if input.count > 4096 { throw .link("\(endpoint) does not speak the replication protocol") }
                try awaitInput(acknowledges: false)
                continue
            }
            let line = input.view.slice(0, end > 0 && input.view[end - 1] == 13 ? end - 1 : end).string
            input.consume(end + 1)
            if !line.isEmpty { return line }
        }
    }

    func awaitDump() throws(FollowFailure) -> DumpEnd {
        let header = try nextLine()
        if header.hasPrefix("$EOF:"), header.utf8.count == 5 + Self.markBytes {
            return .mark(Array(header.utf8.dropFirst(5)))
        }
        guard header.hasPrefix("$"), let length = Int(header.dropFirst()), length >= 0 else {
            throw .link("\(endpoint) sent \(header.withBytes(\.quoted)) in place of its dump")
        }
        return .after(bytes: length)
    }

    /// Returns the number of bytes read; 0 at the end of the dump.
    func readDump(_ end: inout DumpEnd, into bytes: UnsafeMutablePointer<UInt8>, count wanted: Int)
        throws(FollowFailure) -> Int
    {
        while true {
            let count: Int
            switch end {
            case .after(let left):
                if left == 0 { return 0 }
                count = min(left, input.count, wanted)
                end = .after(bytes: left - count)
            // The mark ends the input, because the primary sends nothing after it until the first acknowledgement.
            case .mark(let mark) where mark.withView({ $0 == input.view }):
                input.consume(mark.count)
                end = .after(bytes: 0)
                return 0
            case .mark(let mark): count = min(input.count - mark.count, wanted)
            }
            if count > 0 {
                bytes.update(from: input.view.start, count: count)
                input.consume(count)
                return count
            }
            try awaitInput(acknowledges: false)
        }
    }

    /// Returns when `input` has grown.
    func awaitInput(acknowledges: Bool = true) throws(FollowFailure) {
        let count = input.count
        while true {
            guard run.isActive else { throw .cancelled }
            if acknowledges { keepAlive() } else { receive() }
            if let overflow {
                // Read back at least as much as `input` holds, so that a huge command is parsed only a few times.
                let wanted = max(input.count, 1 << 20)
                overflowStart += try FollowFailure.linking {
                    try overflow.read(at: overflowStart, into: &input, count: wanted)
                }
                if overflowStart == overflow.count {
                    self.overflow = nil
                    overflowStart = 0
                }
            }
            if input.count > count { return }
            if let failure { throw failure }
            guard client.silentMilliseconds < Self.silenceMillisecondsMax else {
                throw .link("\(endpoint) has sent nothing for \(Self.silenceMillisecondsMax / 1000) seconds")
            }
            _ = Readiness.wait(connection.descriptor, writing: connection.wantsWrite, timeoutMilliseconds: 50)
        }
    }

    /// Reads without waiting, and acknowledges once a second.
    func keepAlive() {
        receive()
        if SystemClock.monotonicTime - lastAcknowledgement >= 1000 { acknowledge() }
    }

    func acknowledge() {
        lastAcknowledgement = SystemClock.monotonicTime
        // Send nothing while output is pending: a primary that is not reading needs only the latest offset later.
        guard failure == nil, connection.bytesWaiting == 0 else { return }
        do { try send(.init(words: "REPLCONF", "ACK", "\(appliedOffset)")) } catch { failure = error }
    }

    private func send(_ command: [[UInt8]]) throws(FollowFailure) {
        try FollowFailure.linking { try connection.sendUnanswered(command) }
    }

    private func receive() {
        if client.isKilled, failure == nil { failure = .link("CLIENT KILL has closed the link to \(endpoint)") }
        guard failure == nil, (overflow?.count ?? 0) < Self.overflowBytesMax else { return }
        do {
            if connection.wantsWrite { try connection.flush() }
            for _ in 0..<256 {
                guard try connection.receiveBytes(into: &arrived), arrived.count < 4 << 20 else { break }
            }
        } catch { failure = .link(error.description) }
        if arrived.isEmpty { return }
        client.noteInput()
        do throws(SystemError) {
            if overflow == nil, input.count > Self.inputBytesMax {
                overflow = try SpoolFile(in: run.host.spoolDirectory)
            }
            if let overflow { try overflow.append(arrived.view) } else { input.append(arrived.view) }
        } catch { failure = .link(error.description) }
        arrived.removeAll()
    }
}
