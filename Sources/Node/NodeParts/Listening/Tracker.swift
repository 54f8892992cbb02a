/// Client-side caching: each client's tracking options, and the client to notify when a key changes.
import A2Base

/// The options of CLIENT TRACKING.
public struct Tracking {
    public enum Mode {
        case everyRead, optIn, optOut, broadcast
    }

    public var mode = Mode.everyRead
    public var redirect: UInt64?
    public var isRedirectBroken = false
    /// NOLOOP: the client gets no invalidations for its own writes.
    public var skipsOwnWrites = false
    public var prefixes: [[UInt8]] = []
    /// Set by CLIENT CACHING for the next command or transaction: its reads are tracked under OPTIN, and not tracked
    /// under OPTOUT.
    public var hasException = false

    public init() {}

    /// Whether the keys that the client reads now are tracked.
    public var remembersReads: Bool { mode != .broadcast && (mode == .optIn) == hasException }
}

public struct Tracker: Hashable, Sendable {
    public let address: ClientAddress
    /// The `Session.writerID` whose writes cause no invalidation for this client: its own under NOLOOP, otherwise nil.
    let skippedWriter: UInt64?

    public func hears(writeOf client: UInt64?) -> Bool { skippedWriter == nil || skippedWriter != client }
}

extension Session {
    /// The reply of CLIENT GETREDIR.
    public var redirection: Int64 { tracking.map { Int64($0.redirect ?? 0) } ?? -1 }

    /// The client to which NOLOOP attributes this session's writes.
    public var writerID: UInt64 { spread.loopbackClient ?? id }

    public var tracker: Tracker {
        Tracker(address: place, skippedWriter: tracking?.skipsOwnWrites == true ? writerID : nil)
    }
}
