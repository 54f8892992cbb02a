/// The statistics that need the size of each request and reply: the large ones for COMMANDLOG, and a session of
/// HOTKEYS.
///
/// The fast path measures nothing. A loop takes the slow path while its client's input exceeds `unmeasuredBytesMax`.
import A2Base
import A2Options
import Synchronization

public struct CommandLog: ~Copyable, Sendable {
    public let requests = SlowLog()
    public let replies = SlowLog()
    public let unmeasuredBytesMax = Atomic<Int>(.max)
    private let requestBytesMin = Atomic<Int>(.max)
    private let replyBytesMin = Atomic<Int>(.max)
    private let profile = Guarded<KeyProfile?>(nil)

    func adopt(_ settings: Settings) {
        func threshold(_ option: Option) -> Int { settings.integer(option) < 0 ? .max : settings.integer(option) }
        requestBytesMin.store(threshold(.largeRequestBytes), ordering: .relaxed)
        replyBytesMin.store(threshold(.largeReplyBytes), ordering: .relaxed)
        requests.trim(to: settings.integer(.largeRequestLogLength))
        replies.trim(to: settings.integer(.largeReplyLogLength))
        withProfile { _ in }
    }

    /// Lends the session of HOTKEYS, which is nil before START and after RESET. Afterwards it updates
    /// `unmeasuredBytesMax`.
    public func withProfile<Result: Sendable>(_ body: (inout KeyProfile?) -> Result) -> Result {
        profile.withLock { profile in
            let result = body(&profile)
            let measuresAll = profile?.isActive == true || replyBytesMin.load(ordering: .relaxed) != .max
            unmeasuredBytesMax.store(
                measuresAll ? -1 : requestBytesMin.load(ordering: .relaxed) - 1, ordering: .relaxed)
            return result
        }
    }

    public func note(
        _ command: CommandSpec.Reference, _ arguments: Arguments, _ session: borrowing Session, replyBytes: Int,
        nanoseconds: Int64, nowMilliseconds now: Int64
    ) {
        // The size in RESP, however the client has sent it.
        let requestBytes = (0..<arguments.count).reduce(3 + decimalLength(Int64(arguments.count))) {
            $0 + 5 + decimalLength(Int64(arguments[$1].count)) + arguments[$1].count
        }
        if requestBytes >= requestBytesMin.load(ordering: .relaxed), !command.pointee.flags.contains(.skipSlowLog) {
            requests.add(command, arguments, session, amount: UInt64(requestBytes), nowSeconds: now / 1000)
        }
        if replyBytes > 0 { noteReply(bytes: replyBytes, command, arguments, session, nowMilliseconds: now) }
        let cost = KeyProfile.Cost(nanoseconds: nanoseconds, bytes: Int64(requestBytes + max(replyBytes, 0)))
        withProfile { $0?.add(command, arguments, cost, nowMilliseconds: now) }
    }

    /// Logs the command if its reply is large enough for COMMANDLOG. Call it directly for a reply that is written in a
    /// later turn than its command ran.
    public func noteReply(
        bytes: Int, _ command: CommandSpec.Reference, _ arguments: Arguments, _ session: borrowing Session,
        nowMilliseconds now: Int64
    ) {
        guard bytes >= replyBytesMin.load(ordering: .relaxed), !command.pointee.flags.contains(.skipSlowLog) else {
            return
        }
        replies.add(command, arguments, session, amount: UInt64(bytes), nowSeconds: now / 1000)
    }
}
