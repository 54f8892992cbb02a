/// The statistics of one event loop, or of another thread that runs commands.
///
/// Only that thread counts, and any thread may read or reset the counters. Each counter is a relaxed atomic updated by
/// load and store, which is as cheap as a plain variable.
import A2Base
import Synchronization

public final class LoopStatistics: Sendable {
    /// Per row: calls, ticks, rejected, failed, and a histogram of durations by powers of two of ticks. Further rows
    /// have the waits of clients by cause. Two last words count the calls of all rows, and the ticks overslept.
    private nonisolated(unsafe) let rows: UnsafeMutablePointer<Atomic<UInt64>>
    private let rowCount: Int
    private let totalWord: Int
    /// Error replies by code ("ERR", "WRONGTYPE" …); rare, so a lock-free list is not worth it.
    private let errors = Guarded<[(code: [UInt8], count: UInt64)]>([])
    /// The error replies that applications have got since `takeFailures`.
    private let failures = Guarded(FrequentValues<CommandFailure>())

    /// The counters of the loop's execution context, published once per iteration.
    private let published = LoopCounts()
    /// The counters' values at the last reset.
    private let baseline = LoopCounts()

    /// Errors that do not count as failures, because client libraries and the users of locks and budgets expect them.
    /// LOADING and WRONGPASS have findings of their own.
    private static let routineCodes = [
        "MOVED", "ASK", "NOSCRIPT", "BUSYGROUP", "VERMISMATCH", "EXHAUSTED", "LOADING", "WRONGPASS",
    ]
    .map { Array($0.utf8) }

    public static let histogramBuckets = 44
    private static let wordsPerRow = 4 + histogramBuckets

    public init(rowCount: Int) {
        self.rowCount = rowCount
        totalWord = (rowCount + WaitCause.allCases.count) * Self.wordsPerRow
        rows = .allocate(capacity: totalWord + 2)
        for index in 0...totalWord + 1 { (rows + index).initialize(to: Atomic(0)) }
    }

    deinit {
        rows.deinitialize(count: totalWord + 2)
        rows.deallocate()
    }

    @inline(__always)
    private func bump(_ word: Int, _ amount: UInt64) {
        let value = rows[word].load(ordering: .relaxed)
        rows[word].store(value &+ amount, ordering: .relaxed)
    }

    @inline(__always)
    public func count(_ row: Int, ticks: UInt64) {
        let first = row &* Self.wordsPerRow
        bump(totalWord, 1)
        bump(first, 1)
        bump(first &+ 1, ticks)
        bump(first &+ 4 &+ min(64 &- ticks.leadingZeroBitCount, Self.histogramBuckets &- 1), 1)
    }

    @inline(__always)
    public func countWaits(_ count: Int, ticks: UInt64, cause: WaitCause) {
        let first = (rowCount &+ cause.rawValue) &* Self.wordsPerRow
        let count = UInt64(truncatingIfNeeded: count)
        bump(first, count)
        bump(first &+ 1, ticks &* count)
        bump(first &+ 4 &+ min(64 &- ticks.leadingZeroBitCount, Self.histogramBuckets &- 1), count)
    }

    func addWaits(to sums: inout [WaitCause: Row]) {
        for cause in WaitCause.allCases where callCount(rowCount + cause.rawValue) > 0 {
            add(rowCount + cause.rawValue, to: &sums[cause, default: Row()])
        }
    }

    public func countOverslept(ticks: UInt64) { bump(totalWord + 1, ticks) }

    /// How much later than due the loop has woken up, in total.
    public var oversleptTicks: UInt64 { rows[totalWord + 1].load(ordering: .relaxed) }

    public func countRejected(_ row: Int) { bump(row * Self.wordsPerRow + 2, 1) }

    public func countFailure(_ row: Int) { bump(row * Self.wordsPerRow + 3, 1) }

    /// The request that an error answers.
    public struct FailedRequest {
        let command: CommandSpec.Reference?
        let unknownName: ByteView?
        let session: UnsafeMutablePointer<Session>?
        let address: [UInt8]

        /// `unknownName` is the name of a command that has no row.
        public init(
            _ command: CommandSpec.Reference?, _ session: UnsafeMutablePointer<Session>, unknownName: ByteView? = nil
        ) {
            self.command = command
            self.unknownName = unknownName
            self.session = session
            address = []
        }

        /// A request on its way to another node.
        public init(_ command: CommandSpec.Reference? = nil, address: [UInt8] = []) {
            self.command = command
            unknownName = nil
            session = nil
            self.address = address
        }
    }

    /// `isConstant` means that the text holds no data of a client, so that the health report may show it.
    public func countError(_ text: ByteView, isConstant: Bool = false, of request: FailedRequest) {
        let command = request.command
        let view = text.slice(0, text.firstIndex(of: UInt8(ascii: " ")) ?? text.count)
        let code: [UInt8] = errors.withLock { errors in
            for index in errors.indices where errors[index].code.withView({ $0 == view }) {
                errors[index].count += 1
                return errors[index].code
            }
            let code = view.array
            // A defensive bound on the number of distinct codes.
            if errors.count < 128 { errors.append((code, 1)) }
            return code
        }
        guard command?.pointee.flags.contains(.ofApplications) != false, !Self.routineCodes.contains(code) else {
            return
        }
        // Libraries try the subcommands of newer servers on each new connection, and ignore the error.
        if command?.pointee.flags.contains(.managesClients) == true, code.elementsEqual("ERR".utf8) { return }
        // The node refuses a health check on purpose, and has a finding for the cause.
        if command?.pointee.flags.contains(.checksHealth) == true,
            ["MISCONF", "READONLY"].contains(where: { code.elementsEqual($0.utf8) })
        {
            return
        }
        // The failure has no user name for `User.unrestricted`, because a forwarded request omits the name of a user
        // who may do everything.
        let user = request.session?.pointee.user
        let unknown = request.unknownName.map { CommandFailure.Command.unknown(name: Array($0.raw.prefix(64))) }
        let address = request.address.isEmpty ? nil : ClientOrigin(address: request.address)
        let failure = CommandFailure(
            code: code, text: isConstant ? text.array : [],
            command: command.map { .row($0.pointee.index) } ?? unknown ?? .forwarded,
            client: request.session.map { ClientOrigin($0.pointee) } ?? address,
            user: user === User.unrestricted ? nil : user?.name)
        failures.withLock { $0.add(failure) }
    }

    /// The number of commands that this loop has run.
    public var commandCount: UInt64 { rows[totalWord].load(ordering: .relaxed) }

    func callCount(_ row: Int) -> UInt64 { rows[row * Self.wordsPerRow].load(ordering: .relaxed) }

    /// Makes the counters of the loop's execution context readable from other threads. Only the loop's own thread calls
    /// it.
    public func publish(_ counts: LoopCounts.Values) { published.values = counts }

    public var counts: LoopCounts.Values { published.values - baseline.values }

    public struct Row: Sendable {
        public var calls: UInt64 = 0
        public var ticks: UInt64 = 0
        public var rejected: UInt64 = 0
        public var failed: UInt64 = 0
        /// Bucket b counts durations from 2^(b-1) up to, but excluding, 2^b ticks.
        public var histogram = [UInt64](repeating: 0, count: LoopStatistics.histogramBuckets)
    }

    /// Adds this loop's counts of a row to `sum`.
    public func add(_ row: Int, to sum: inout Row) {
        let first = row * Self.wordsPerRow
        sum.calls &+= rows[first].load(ordering: .relaxed)
        sum.ticks &+= rows[first + 1].load(ordering: .relaxed)
        sum.rejected &+= rows[first + 2].load(ordering: .relaxed)
        sum.failed &+= rows[first + 3].load(ordering: .relaxed)
        for bucket in 0..<Self.histogramBuckets {
            sum.histogram[bucket] &+= rows[first + 4 + bucket].load(ordering: .relaxed)
        }
    }

    func rejectedCount(_ row: Int) -> UInt64 { rows[row * Self.wordsPerRow + 2].load(ordering: .relaxed) }

    public func takeFailures() -> FrequentValues<CommandFailure> {
        failures.withLock { exchange(&$0, with: FrequentValues()) }
    }

    public var errorCounts: [(code: [UInt8], count: UInt64)] { errors.withLock { $0 } }

    /// CONFIG RESETSTAT. A counter that the loop's thread is updating concurrently may survive the reset.
    public func reset() {
        for index in 0...totalWord + 1 { rows[index].store(0, ordering: .relaxed) }
        errors.withLock { $0.removeAll() }
        baseline.values = published.values
    }
}

/// The counters of a loop's execution context, readable from other threads.
public final class LoopCounts: Sendable {
    public struct Values: Sendable {
        public var keyspaceHits: UInt64 = 0
        public var keyspaceMisses: UInt64 = 0
        public var expiredKeys: UInt64 = 0
        public var evictedKeys: UInt64 = 0
        public var frames: UInt64 = 0
        public var frameBytes: UInt64 = 0

        public init() {}

        static func + (left: Values, right: Values) -> Values { left.combined(right) { $0 &+ $1 } }
        static func - (left: Values, right: Values) -> Values { left.combined(right) { $0 &- $1 } }

        private func combined(_ other: Values, _ operation: (UInt64, UInt64) -> UInt64) -> Values {
            var result = Values()
            result.keyspaceHits = operation(keyspaceHits, other.keyspaceHits)
            result.keyspaceMisses = operation(keyspaceMisses, other.keyspaceMisses)
            result.expiredKeys = operation(expiredKeys, other.expiredKeys)
            result.evictedKeys = operation(evictedKeys, other.evictedKeys)
            result.frames = operation(frames, other.frames)
            result.frameBytes = operation(frameBytes, other.frameBytes)
            return result
        }
    }

    private let keyspaceHits = Atomic<UInt64>(0)
    private let keyspaceMisses = Atomic<UInt64>(0)
    private let expiredKeys = Atomic<UInt64>(0)
    private let evictedKeys = Atomic<UInt64>(0)
    private let frames = Atomic<UInt64>(0)
    private let frameBytes = Atomic<UInt64>(0)

    var values: Values {
        get {
            var values = Values()
            values.keyspaceHits = keyspaceHits.load(ordering: .relaxed)
            values.keyspaceMisses = keyspaceMisses.load(ordering: .relaxed)
            values.expiredKeys = expiredKeys.load(ordering: .relaxed)
            values.evictedKeys = evictedKeys.load(ordering: .relaxed)
            values.frames = frames.load(ordering: .relaxed)
            values.frameBytes = frameBytes.load(ordering: .relaxed)
            return values
        }
        set {
            keyspaceHits.store(newValue.keyspaceHits, ordering: .relaxed)
            keyspaceMisses.store(newValue.keyspaceMisses, ordering: .relaxed)
            expiredKeys.store(newValue.expiredKeys, ordering: .relaxed)
            evictedKeys.store(newValue.evictedKeys, ordering: .relaxed)
            frames.store(newValue.frames, ordering: .relaxed)
            frameBytes.store(newValue.frameBytes, ordering: .relaxed)
        }
    }
}
