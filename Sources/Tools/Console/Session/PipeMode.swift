/// `--pipe`: streams the commands of standard input to the server unchanged, and counts the replies.
///
/// A final ECHO of a random word marks the last reply.
import A2Base
import A2CEdit
import A2OS
import A2Options
import A2RESP
import A2RESPClient

/// Holds back a command until all of it has been read. Otherwise the final ECHO would complete a command that the input
/// cuts short, and the server would store a part of it as a value.
private struct WholeCommands: ~Copyable {
    private var parser = RequestParser()
    private var arguments = ArgumentList()
    private var unsent = ByteBuffer(capacity: 1 << 16)
    private let limits = ParserLimits(bulkBytesMax: 1 << 30, blockArgumentBytesMin: .max)

    var isInsideCommand: Bool { unsent.count > 0 }

    /// Returns the commands that `piece` completes. Malformed input is returned too, so that the server names the fault.
    /// The line end that `finish` adds is not input, so a command that it spoils is held back.
    mutating func take(_ piece: [UInt8], isInput: Bool = true) -> [UInt8] {
        unsent.append(piece)
        while true {
            switch parser.next(unsent.view, into: &arguments, limits: limits) {
            case .command: continue
            case .failure: return isInput ? removeFirst(unsent.count) : []
            case .incomplete, .largeBulk: return removeFirst(parser.finishBatch(&arguments))
            }
        }
    }

    /// Returns the last command if it lacks only its line end.
    mutating func finish() -> [UInt8] {
        guard isInsideCommand else { return [] }
        return take(unsent.view[unsent.count - 1] == 0x0D ? [0x0A] : [0x0D, 0x0A], isInput: false)
    }

    private mutating func removeFirst(_ count: Int) -> [UInt8] {
        defer { unsent.consume(count) }
        return unsent.view.slice(0, count).array
    }
}

enum PipeMode {
    private static let waitingBytesMax = 1 << 20

    static func run(_ session: ConsoleSession) throws(CallFailure) -> Int32 {
        if session.settings.isReadOnly {
            return session.fail("read-only: --pipe sends its input unread", ExitStatus.negative)
        }
        guard let connection = session.connection else { throw .client(.closed("not connected")) }
        let end = Entropy.bytes(20).map { UInt8(ascii: "a") + $0 % 26 }
        var replies = 0
        var errors = 0
        var isSent = false
        var input = WholeCommands()
        while true {
            var interests = [
                Readiness(connection.descriptor, wantsWrite: connection.wantsWrite), Readiness(session.signals),
            ]
            // Backpressure: stop reading while the server is behind.
            if !isSent, connection.bytesWaiting < waitingBytesMax { interests.append(Readiness(0)) }
            _ = Readiness.wait(&interests, timeoutMilliseconds: -1)
            try session.throwOnSignal()
            var failure: ClientError?
            do throws(ClientError) {
                if interests.count > 2, interests[2].isReadable, let piece = StandardInput.piece() {
                    if piece.isEmpty {
                        isSent = true
                        connection.append(raw: input.finish(), expecting: 0)
                        connection.append(
                            raw: Array("*2\r\n$4\r\nECHO\r\n$20\r\n".utf8) + end + [0x0D, 0x0A], expecting: 0)
                    } else {
                        connection.append(raw: input.take(piece), expecting: 0)
                    }
                }
                try connection.flush()
                while try connection.receive() != nil {}
            } catch { failure = error }
            for reply in connection.takePushes() {
                if isSent, reply == .bulk(end) {
                    let status = finish(session, replies, errors)
                    guard input.isInsideCommand else { return status }
                    return session.fail("the input ends inside a command, which was not sent", ExitStatus.negative)
                }
                replies += 1
                guard let error = reply.errorText else { continue }
                errors += 1
                if errors <= 100 { Terminal.printError(error + "\n") }
            }
            if let failure {
                Terminal.printError("a2: \(replies) replies had come, \(errors) of them errors\n")
                throw .client(failure)
            }
        }
    }

    private static func finish(_ session: ConsoleSession, _ replies: Int, _ errors: Int) -> Int32 {
        if session.format == .json {
            session.output.append("{\"schema_version\":1,\"replies\":\(replies),\"errors\":\(errors)}\n")
        } else {
            session.output.append("errors: \(errors), replies: \(replies)\n")
        }
        session.output.flush()
        return errors > 0 && !session.settings.goesOnAfterErrors ? ExitStatus.negative : ExitStatus.success
    }
}
