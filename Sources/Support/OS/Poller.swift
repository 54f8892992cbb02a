/// An edge-triggered epoll instance with a preallocated event array.
///
/// One thread waits; any thread may add, change and remove descriptors. Closing a descriptor removes it.
import A2CLinux

/// One ready descriptor: the token it was added with and what it is ready for.
public struct PollEvent {
    public let token: UInt64
    public let flags: UInt32

    @inlinable
    public init(token: UInt64, flags: UInt32) {
        self.token = token
        self.flags = flags
    }

    /// Data, a new connection, end of stream or an error; the next read shows which.
    @inlinable
    public var isReadable: Bool { flags & Poller.readableMask != 0 }

    @inlinable
    public var isWritable: Bool { flags & Poller.writableMask != 0 }

    /// The peer has closed its side, or the connection is broken.
    @inlinable
    public var isClosed: Bool { flags & Poller.closedMask != 0 }
}

public struct Poller: ~Copyable {
    public struct Interest: OptionSet, Sendable {
        public let rawValue: UInt32

        public init(rawValue: UInt32) { self.rawValue = rawValue }

        public static let read = Interest(rawValue: UInt32(A2_READABLE | A2_PEER_CLOSED))
        public static let write = Interest(rawValue: UInt32(A2_WRITABLE))
    }

    public static let readableMask = UInt32(
        A2_READABLE | A2_PEER_CLOSED | A2_HUNG_UP | A2_FAILED)
    public static let writableMask = UInt32(A2_WRITABLE | A2_HUNG_UP | A2_FAILED)
    public static let closedMask = UInt32(A2_PEER_CLOSED | A2_HUNG_UP | A2_FAILED)
    private static let edgeTriggered: UInt32 = 1 << 31

    private let epoll: Descriptor
    private let events: UnsafeMutableRawPointer
    public let capacity: Int

    public init(capacity: Int = 1024) throws(SystemError) {
        epoll = Descriptor(owning: try check(simulated?.makePoller() ?? a2_epoll_create(), "make an epoll"))
        self.capacity = capacity
        events = .allocate(byteCount: capacity * Int(A2_EVENT_BYTES), alignment: 16)
    }

    deinit { events.deallocate() }

    /// Edge-triggered: the caller must read or write until `Errno.wouldBlock`.
    public func add(
        _ descriptor: Int32, token: UInt64, for interest: Interest = [.read, .write]
    ) throws(SystemError) {
        let flags = interest.rawValue | Self.edgeTriggered
        try add(descriptor, PollEvent(token: token, flags: flags))
    }

    /// Level-triggered, for listeners, which may leave connections unaccepted.
    public func addLevelTriggered(_ descriptor: Int32, token: UInt64) throws(SystemError) {
        let flags = Interest.read.rawValue
        try add(descriptor, PollEvent(token: token, flags: flags))
    }

    private func add(_ descriptor: Int32, _ interest: PollEvent) throws(SystemError) {
        let result =
            simulated?.watch(descriptor, in: epoll.number, for: interest)
            ?? a2_epoll_add(epoll.number, descriptor, interest.flags, interest.token)
        try check(result, "poll descriptor \(descriptor)")
    }

    public func change(_ descriptor: Int32, token: UInt64, for interest: Interest) throws(SystemError) {
        let flags = interest.rawValue | Self.edgeTriggered
        try check(
            simulated?.watch(descriptor, in: epoll.number, for: PollEvent(token: token, flags: flags))
                ?? a2_epoll_change(epoll.number, descriptor, flags, token), "poll descriptor \(descriptor)")
    }

    public func remove(_ descriptor: Int32) {
        _ = simulated?.watch(descriptor, in: epoll.number, for: nil) ?? a2_epoll_remove(epoll.number, descriptor)
    }

    /// Waits for events or the timeout (0 polls, −1 never expires) and returns the number of events. The next wait
    /// overwrites them. A failure is a bug, since we own the epoll instance.
    @inline(__always)
    public func wait(timeoutMilliseconds: Int) -> Int {
        if let simulated {
            return wait(on: simulated, nanoseconds: Int64(Int32(clamping: timeoutMilliseconds)) * 1_000_000)
        }
        let count = a2_epoll_wait(
            epoll.number, events, Int32(truncatingIfNeeded: capacity), Int32(clamping: timeoutMilliseconds))
        precondition(count >= 0, "epoll_wait failed with errno \(-count)")
        return Int(count)
    }

    /// Like `wait(timeoutMilliseconds:)`, with microsecond precision if the thread has called
    /// `Thread.keepTimersPrecise`.
    @inline(__always)
    public func wait(timeoutNanoseconds: Int64) -> Int {
        if let simulated { return wait(on: simulated, nanoseconds: max(timeoutNanoseconds, 0)) }
        let count = a2_epoll_wait_precisely(
            epoll.number, events, Int32(truncatingIfNeeded: capacity), max(timeoutNanoseconds, 0))
        precondition(count >= 0, "epoll_wait failed with errno \(-count)")
        return Int(count)
    }

    private func wait(on system: any SystemCalls, nanoseconds: Int64) -> Int {
        let ready = system.wait(in: epoll.number, countMax: capacity, timeoutNanoseconds: nanoseconds)
        for (index, event) in ready.enumerated() { a2_event_store(events, Int32(index), event.flags, event.token) }
        return ready.count
    }

    @inline(__always)
    public subscript(index: Int) -> PollEvent {
        assert(index >= 0 && index < capacity, "event \(index) of \(capacity)")
        let index = Int32(truncatingIfNeeded: index)
        return PollEvent(token: a2_event_token(events, index), flags: a2_event_flags(events, index))
    }
}
