/// A protocol turns a client's bytes into commands, and the replies into bytes.
///
/// A protocol never touches the socket and never runs a command, so TLS, admission, limits and the wait for the disk
/// are the same for all protocols. RESP has no object of this kind: `Batch` parses it in place, and handlers write it.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP

/// The interface that the loop needs of every protocol but RESP.
protocol ProtocolDriver: AnyObject {
    /// The bytes for the client.
    var output: UnsafeMutablePointer<ReplyWriter> { get }
    /// Once this much input is buffered, `serve` makes progress without more.
    var inputBytesMax: Int { get }
    var memoryBytes: Int { get }
    var loginState: LoginState { get }
    var work: ProtocolWork { get }

    func tick(at now: MonotonicTime)
    func hasTimedOut(at now: MonotonicTime) -> Bool
    /// The loop is closing the connection.
    func close()
}

/// The form in which a protocol offers its work to the loop.
enum ProtocolWork {
    case commands(any ClientProtocol)
    case calls(GRPCConnection)
    case hosted(HostedClient)
}

/// A protocol whose commands the loop runs one at a time. The loop sends `output` before it asks for another command.
protocol ClientProtocol: ProtocolDriver {
    /// The connection is to be closed once `output` is sent.
    var hasEnded: Bool { get }

    /// Consumes input and returns the commands that have not run. The first command stays in the queue until `advance`
    /// removes it.
    func decode(_ input: inout ByteBuffer) -> CommandQueue
    func advance()
    /// The loop has run all that it can for now.
    func endRun()
    /// Consumes the replies, which handlers have written in RESP. False if they cannot be translated.
    func encode(_ replies: inout ReplyWriter) -> Bool
}

extension ClientProtocol {
    var work: ProtocolWork { .commands(self) }

    func endRun() {}
    func tick(at now: MonotonicTime) {}
    func close() {}
}

extension EventLoop {
    /// Runs the pending work of a connection that does not speak RESP, as `Batch.execute` does for one that does.
    func execute(_ work: ProtocolWork, _ connection: UnsafeMutablePointer<ClientConnection>) {
        switch work {
        case .commands(let clientProtocol):
            executeDecoded(clientProtocol, connection)
            clientProtocol.endRun()
            // A client without a socket, such as a gRPC call, never reaches a send, so its wait is recorded here.
            if !connection.pointee.hasSocket, !connection.pointee.isSuspended {
                scheduler.waits.noteReplies(to: connection)
            }
        case .calls(let calls):
            calls.serve(limits: limits, isStopping: scheduler.isStopping) { runner in
                if runner.slot < 0 { sockets.attach(runner) }
                execute(runner)
            }
        case .hosted(let client):
            executeHosted(client)
            scheduler.waits.ignore(connection)
        }
    }

    private func executeDecoded(
        _ clientProtocol: some ClientProtocol, _ connection: UnsafeMutablePointer<ClientConnection>
    ) {
        while !connection.pointee.isSuspended {
            guard clientProtocol.encode(&connection.reply.pointee) else { return connection.pointee.abort() }
            guard !connection.pointee.closesAfterReply, !connection.output.pointee.hasOutput else { break }
            let commands = clientProtocol.decode(&connection.pointee.query)
            guard commands.count > 0 else { break }
            executor.startTiming()
            if commands.withFirstArguments({
                runSlowPath(CommandTable.shared.find($0[0]), arguments: $0, connection: connection)
            }) {
                clientProtocol.advance()
            }
        }
        if clientProtocol.hasEnded { connection.pointee.closesAfterReply = true }
        connection.pointee.isBackpressured = connection.output.pointee.hasOutput
        connection.pointee.query.shrink(to: 2 * ClientConnection.queryBytesKept)
        connection.pointee.queryBytesMax = clientProtocol.inputBytesMax
        scheduler.continueReading(connection)
    }
}

extension CommandQueue {
    fileprivate func withFirstArguments(_ body: (Arguments) -> Bool) -> Bool {
        withFirst { words in
            let blockBytes = MemoryLayout<CountedBlock>.stride
            let bytes = blockBytes + words.count * MemoryLayout<ArgumentRange>.stride
            return withUnsafeTemporaryAllocation(byteCount: bytes, alignment: 16) { memory in
                guard let base = memory.baseAddress else { preconditionFailure("no memory for the arguments") }
                let noBlocks = base.bindMemory(to: CountedBlock.self, capacity: 1)
                let ranges = (base + blockBytes).bindMemory(to: ArgumentRange.self, capacity: words.count)
                let start = words.name.start
                for (index, word) in words.enumerated() {
                    ranges[index] = ArgumentRange(offset: Int32(word.start - start), count: word.count)
                }
                return body(Arguments(ranges: ranges, count: words.count, buffer: start, side: start, blocks: noBlocks))
            }
        }
    }
}
