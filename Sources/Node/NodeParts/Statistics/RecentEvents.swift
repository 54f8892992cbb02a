/// The last thousand notices, warnings and errors in the log, for operators who have a connection but no shell.
import A2Base

public final class RecentEvents: Sendable {
    public struct Event: Sendable {
        public let number: Int
        public let unixMilliseconds: Int64
        public let level: String
        public let text: String
    }

    /// The prefix of the log lines that scripts write with redis.log. Such lines may contain the values of keys.
    public static let scriptPrefix = "a script says: "
    private static let eventsMax = 1000
    /// An event's text is cut to this length, because scripts can log text of any length.
    private static let textBytesMax = 512

    /// Written by every thread that logs.
    private let events = Guarded<[Event]>([])

    public init() {}

    public func add(_ text: String, level: String, unixMilliseconds: Int64) {
        let text = String(decoding: text.utf8.prefix(Self.textBytesMax), as: UTF8.self)
        events.withLock { events in
            if events.count == Self.eventsMax { events.removeFirst() }
            events.append(
                Event(
                    number: (events.last?.number ?? 0) + 1, unixMilliseconds: unixMilliseconds, level: level, text: text
                ))
        }
    }

    /// Oldest first.
    public var all: [Event] { events.withLock { $0 } }
}
