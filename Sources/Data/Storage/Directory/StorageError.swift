/// An I/O failure or corruption. It is the module's main error type, and names the file, the offset if known, and what
/// the operator can do.
import A2OS

public struct StorageError: Error, Equatable, Sendable {
    public enum Kind: Equatable, Sendable {
        /// A system call failed.
        case system(errno: Int32)
        /// The contents are corrupt.
        case damaged
        /// A required file is missing.
        case missing
        /// Written by another version of a2, earlier or later.
        case unknownVersion(found: UInt32, known: UInt32)
        /// Not an a2 file, or a file of another node.
        case foreign
        /// Another process holds the data directory.
        case busy(processIdentifier: Int?)
        /// Writing has stopped for good after an earlier failure.
        case stopped
    }

    public let kind: Kind
    public let path: String
    /// The offset in the file, if known.
    public let offset: Int?
    /// A clause that follows the file's name: "the checksum of the header does not match".
    public let reason: String
    /// Suggestions for the operator, one in each element.
    public let advice: [String]

    public init(_ kind: Kind, _ path: String, at offset: Int? = nil, _ reason: String, advice: [String] = []) {
        self.kind = kind
        self.path = path
        self.offset = offset
        self.reason = reason
        self.advice = advice
    }

    /// The error for a failed system call. In the message, `operation` follows "cannot": "open", "allocate 4096 bytes
    /// for". Public for test disks.
    public static func system(_ operation: String, _ path: String, errno: Int32) -> StorageError {
        StorageError(.system(errno: errno), path, "cannot \(operation) \(path): \(RawFile.reason(errno))")
    }

    static func unknownVersion(_ path: String, found: UInt32, known: UInt32) -> StorageError {
        let whose = found > known ? "a newer" : "an older"
        return StorageError(
            .unknownVersion(found: found, known: known), path,
            "format version \(found), written by \(whose) a2; this a2 reads version \(known), so use the release that wrote the file"
        )
    }

    public var errno: Int32? {
        if case .system(let errno) = kind { return errno }
        return nil
    }

    /// The disk space or the file system's quota is exhausted, which may be temporary.
    public var isFull: Bool { errno == Self.noSpace || errno == Self.quotaExceeded }

    /// The limit of open files is reached, so a file was not opened. That says nothing about the disk.
    public var lacksDescriptor: Bool { errno.map { SystemError(operation: "", errno: $0).lacksDescriptor } ?? false }

    /// Whether the call failed only for lack of disk space or file descriptors, so that the log can repeat it later.
    public var isShortage: Bool { isFull || lacksDescriptor }

    /// Whether what is on disk is at fault, rather than the system or the caller.
    public var isCorruption: Bool { kind == .damaged || kind == .missing || kind == .foreign }

    /// Whether a file that this node has written is corrupt or gone, or the device cannot read it.
    public var isUnreadable: Bool { isCorruption || errno == Self.noEntry || errno == Self.inputOutput }

    /// The description without the advice, for damage that the node repairs by itself.
    public var withoutAdvice: String { StorageError(kind, path, at: offset, reason).description }

    public static let noEntry: Int32 = 2
    public static let inputOutput: Int32 = 5
    public static let exists: Int32 = 17
    public static let noSpace: Int32 = 28
    public static let notEmpty: Int32 = 39
    public static let quotaExceeded: Int32 = 122
}

extension StorageError: CustomStringConvertible {
    public var description: String {
        let place = offset.map { ", byte \($0)" } ?? ""
        let what = errno == nil ? "\(path)\(place): \(reason)" : reason
        return advice.isEmpty ? what : "\(what) (\(advice.joined(separator: "; ")))"
    }
}
