/// The errors of a client connection to a server, each with a message and the exit status for a tool.
import A2OS
import A2Options

public enum ClientError: Error, Equatable, Sendable, CustomStringConvertible {
    /// An invalid address or argument.
    case usage(String)
    case connect(String)
    case timeout(String)
    /// The other end closed the connection, or it broke.
    case closed(String)
    /// Wrong password, or none where one is needed.
    case authentication(String)
    /// The server rejected the connection setup.
    case refused(String)
    /// Invalid RESP.
    case malformedReply(String)
    /// The user has interrupted the wait for a reply.
    case interrupted

    public var description: String {
        switch self {
        case .usage(let text), .connect(let text), .timeout(let text), .closed(let text), .authentication(let text),
            .refused(let text), .malformedReply(let text):
            text
        case .interrupted: "given up"
        }
    }

    public var exitStatus: Int32 {
        switch self {
        case .usage: ExitStatus.usage
        case .connect, .timeout, .closed, .malformedReply: ExitStatus.network
        case .authentication: ExitStatus.authentication
        case .refused: ExitStatus.negative
        case .interrupted: 130
        }
    }
}

extension SystemError {
    /// For a user-supplied path: a missing or forbidden file is a usage error; any other failure is a negative result.
    public var exitStatus: Int32 { Self.exitStatus(ofErrno: errno) }

    public static func exitStatus(ofErrno errno: Int32) -> Int32 {
        switch PathProblem(errno: errno) {
        case .missing, .notDirectory, .isDirectory, .accessDenied, .nameTooLong, .linkLoop: ExitStatus.usage
        default: ExitStatus.negative
        }
    }
}
