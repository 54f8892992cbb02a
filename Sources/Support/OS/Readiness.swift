/// Waits for a few descriptors with poll(2), for tools and for server threads that have no `Poller`.
import A2CLinux

#if canImport(Glibc)
    import Glibc
#endif

/// A descriptor with its requested events and, after the wait, its ready events.
public struct Readiness: Sendable {
    public let descriptor: Int32
    public var wantsRead: Bool
    public var wantsWrite: Bool
    /// Data, end of stream or an error; the next read shows which.
    public fileprivate(set) var isReadable = false
    public fileprivate(set) var isWritable = false

    public init(_ descriptor: Int32, wantsRead: Bool = true, wantsWrite: Bool = false) {
        self.descriptor = descriptor
        self.wantsRead = wantsRead
        self.wantsWrite = wantsWrite
    }

    public enum Outcome: Equatable, Sendable {
        case ready
        case timedOut
        /// A signal arrived and its handler has run.
        case interrupted
    }

    /// Waits for a ready descriptor, the timeout (−1 for none) or a signal.
    public static func wait(_ all: inout [Readiness], timeoutMilliseconds: Int) -> Outcome {
        var list = all.map { each in
            pollfd(
                fd: each.descriptor, events: Int16((each.wantsRead ? POLLIN : 0) | (each.wantsWrite ? POLLOUT : 0)),
                revents: 0)
        }
        // An empty list still waits.
        let ready =
            simulated.map { poll(&list, on: $0, timeoutMilliseconds: timeoutMilliseconds) }
            ?? a2_poll(&list, Int32(all.count), Int32(clamping: timeoutMilliseconds))
        let ended = Int32(POLLHUP | POLLERR | POLLNVAL)
        for (index, entry) in list.enumerated() {
            let flags = ready > 0 ? Int32(entry.revents) : 0
            all[index].isReadable = all[index].wantsRead && flags & (Int32(POLLIN) | ended) != 0
            all[index].isWritable = all[index].wantsWrite && flags & (Int32(POLLOUT) | ended) != 0
        }
        if ready == -EINTR { return .interrupted }
        precondition(ready >= 0, "poll failed with errno \(-ready)")
        return ready == 0 ? .timedOut : .ready
    }

    private static func poll(_ list: inout [pollfd], on system: any SystemCalls, timeoutMilliseconds: Int) -> Int32 {
        let interests = list.map { PollEvent(token: UInt64(clamping: $0.fd), flags: UInt32($0.events)) }
        let ready = system.poll(interests, timeoutMilliseconds: timeoutMilliseconds)
        for index in list.indices { list[index].revents = Int16(ready[index]) }
        return Int32(ready.count { $0 != 0 })
    }

    /// Waits until one descriptor is ready, or the timeout has passed.
    public static func wait(
        _ descriptor: Int32, reading: Bool = true, writing: Bool = false, timeoutMilliseconds: Int
    ) -> Outcome {
        var one = [Readiness(descriptor, wantsRead: reading, wantsWrite: writing)]
        return wait(&one, timeoutMilliseconds: timeoutMilliseconds)
    }
}
