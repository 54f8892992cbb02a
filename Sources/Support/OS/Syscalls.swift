/// A failed system call, as a typed error that names the operation.
///
/// The CLinux wrappers return the negated errno, so that it cannot be overwritten before it is read.
import A2CLinux
import Glibc

public struct SystemError: Error, Equatable {
    /// The operation, worded to follow "cannot": "listen on 127.0.0.1:6379".
    public let operation: String
    public let errno: Int32

    public init(operation: String, errno: Int32) {
        self.operation = operation
        self.errno = errno
    }
}

extension SystemError: CustomStringConvertible {
    public var description: String { "cannot \(operation): \(reason)" }

    /// The system's message: "Address already in use".
    public var reason: String {
        if -errno <= Int32(A2_RESOLVE_FAILED) + 100 { return String(cString: a2_resolve_error_text(-errno)) }
        return withUnsafeTemporaryAllocation(of: CChar.self, capacity: 256) { text in
            guard let start = text.baseAddress else { return "error \(errno)" }
            a2_error_text(errno, start, text.count)
            return String(cString: start)
        }
    }
}

extension SystemError {
    /// The process or the machine has reached its limit of open files. The call has changed nothing.
    public var lacksDescriptor: Bool { errno == EMFILE || errno == ENFILE }

    /// Pauses before a call that lacked a descriptor is repeated. It throws any other error.
    public func awaitDescriptor() throws(SystemError) {
        guard lacksDescriptor else { throw self }
        MachineFacts.pause(milliseconds: 50)
    }
}

/// The errors that are caused by a path, not by a failing system.
public enum PathProblem: Sendable {
    case missing, exists, notDirectory, isDirectory, accessDenied, notPermitted, readOnly, nameTooLong, linkLoop

    public init?(errno: Int32) {
        switch errno {
        case ENOENT: self = .missing
        case EEXIST: self = .exists
        case ENOTDIR: self = .notDirectory
        case EISDIR: self = .isDirectory
        case EACCES: self = .accessDenied
        case EPERM: self = .notPermitted
        case EROFS: self = .readOnly
        case ENAMETOOLONG: self = .nameTooLong
        case ELOOP: self = .linkLoop
        default: return nil
        }
    }
}

/// Returns the result of a CLinux call, or throws its error.
@discardableResult
func check(_ result: Int32, _ operation: @autoclosure () -> String) throws(SystemError) -> Int32 {
    if result < 0 { throw SystemError(operation: operation(), errno: -result) }
    return result
}

/// Error numbers the hot path compares raw results with, negated as CLinux returns them.
public enum Errno {
    /// Nothing to read, no room to write: EAGAIN.
    public static let wouldBlock = -11
    /// A signal arrived first: EINTR.
    public static let interrupted = -4
    public static let protocolError = -71
    public static let connectionReset = -104
    public static let brokenPipe = -32
    /// The peer gave up before it was accepted: ECONNABORTED.
    public static let connectionAborted = -103
}
