/// The socket of a Redis replica. Sending waits for room; the replica's input is only its acknowledgements.
import A2Base
import A2OS
import A2RESP
import A2TLS

public struct ReplicaFailure: Error, CustomStringConvertible {
    public let reason: String

    public var description: String { reason }

    public init(_ reason: String) { self.reason = reason }

    public static func wrapping<Value, Failure: Error>(_ body: () throws(Failure) -> Value) throws(ReplicaFailure)
        -> Value
    {
        do { return try body() } catch { throw ReplicaFailure("\(error)") }
    }
}

/// An event loop creates the link, and from then on only the replica's thread uses it.
public final class ReplicaLink: @unchecked Sendable {
    private let socket: Int32
    private let tls: TLSStream?
    public let client: ReplicationClient
    private var input = ByteBuffer(capacity: 1024)
    private var parser = RequestParser()
    private var arguments = ArgumentList(capacity: 16)
    public private(set) var acknowledgedOffset: Int64 = 0

    /// Redis' default for repl-timeout.
    private static let silenceSecondsMax: Int64 = 60
    private static let inputBytesMax = 16 << 10

    public init(_ socket: Int32, _ tls: TLSStream?, _ client: ReplicationClient) {
        self.socket = socket
        self.tls = tls
        self.client = client
    }

    deinit {
        tls?.end()
        Socket.close(socket)
    }

    public var silentSeconds: Int64 { client.silentMilliseconds / 1000 }

    private func requireNotKilled() throws(ReplicaFailure) {
        if client.isKilled { throw ReplicaFailure("CLIENT KILL has named it") }
    }

    public func send(_ text: String) throws(ReplicaFailure) {
        try Array(text.utf8).withView { (bytes) throws(ReplicaFailure) in try send(bytes) }
    }

    public func send(_ bytes: ByteView) throws(ReplicaFailure) {
        var rest = bytes
        var lastProgress = SystemClock.monotonicTime
        while !rest.isEmpty {
            try requireNotKilled()
            let count = tls?.send(rest) ?? Socket.send(socket, rest)
            if count >= 0 {
                rest = rest.dropFirst(count)
                lastProgress = SystemClock.monotonicTime
                continue
            }
            guard count == Errno.wouldBlock else { throw ReplicaFailure("the connection broke") }
            // Read too: a replica that is loading a dump reads nothing, but sends empty lines to show that it is alive.
            try receive(expectsOffsets: false)
            guard
                (SystemClock.monotonicTime - lastProgress) / 1000 < Self.silenceSecondsMax
                    || silentSeconds < Self.silenceSecondsMax
            else { throw ReplicaFailure("it has read nothing for \(Self.silenceSecondsMax) seconds") }
            _ = Readiness.wait(socket, writing: true, timeoutMilliseconds: 1000)
        }
    }

    public func receive(expectsOffsets: Bool) throws(ReplicaFailure) {
        try requireNotKilled()
        input.reserve(1024)
        let count =
            tls?.receive(into: input.writable, count: input.writableCount)
            ?? Socket.receive(socket, into: input.writable, count: input.writableCount)
        if count == Errno.wouldBlock {
            guard expectsOffsets, silentSeconds >= Self.silenceSecondsMax else { return }
            throw ReplicaFailure("it has sent nothing for \(Self.silenceSecondsMax) seconds")
        }
        guard count > 0 else { throw ReplicaFailure("it has disconnected") }
        input.commit(count)
        client.noteInput()
        while case .command(let range, _) = parser.next(input.view, into: &arguments, limits: ParserLimits()) {
            guard range.count >= 3, arguments.bytes(at: range.lowerBound + 1, in: input.view).equalsIgnoringCase("ack")
            else { continue }
            acknowledgedOffset = max(arguments.bytes(at: range.lowerBound + 2, in: input.view).canonicalInteger ?? 0, 0)
        }
        input.consume(parser.finishBatch(&arguments))
        if input.count > Self.inputBytesMax {
            throw ReplicaFailure("it has sent something other than acknowledgements")
        }
    }

    /// Waits up to a minute for the other end to close. Closing a socket with unread input would reset the connection,
    /// and the end of the dump could be lost.
    public func awaitClose() {
        let end = SystemClock.monotonicTime + Self.silenceSecondsMax * 1000
        while SystemClock.monotonicTime < end, (try? receive(expectsOffsets: false)) != nil {
            _ = Readiness.wait(socket, timeoutMilliseconds: 1000)
        }
    }
}
