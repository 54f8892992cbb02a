/// Traits for the tests that are too slow for Swift's cooperative thread pool, and for `.ci/quick`.
///
/// That pool has one thread per core, so on two cores two tests that wait for a server stop all others. A lane runs its
/// tests on threads of its own. With A2_TEST_TIMES=FILE it appends the duration of each test case to that file.
import Foundation
import Testing

public struct TestLane: SuiteTrait, TestTrait, TestScoping {
    fileprivate let threads: TestThreads

    public var isRecursive: Bool { true }

    public func prepare(for test: Test) async throws {
        try await ConditionTrait.disabled(if: TestEnvironment.isQuick, "A2_QUICK is set").prepare(for: test)
    }

    /// Suites move to the lane too. A serialized one would otherwise queue for the cooperative pool after each test.
    public func scopeProvider(for test: Test, testCase: Test.Case?) -> TestLane? { self }

    public func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        try await withTaskExecutorPreference(threads) {
            if testCase == nil { return try await function() }
            let start = ContinuousClock.now
            defer { Self.record(test, seconds: start.duration(to: .now) / .seconds(1)) }
            try await PortReservations.$current.withValue(PortReservations()) { try await function() }
        }
    }

    /// Swift Testing's own durations include the time that a test has waited for a thread.
    private static func record(_ test: Test, seconds: Double) {
        guard let path = TestEnvironment.variable("A2_TEST_TIMES"), let file = fopen(path, "ae") else { return }
        defer { fclose(file) }
        fputs("\(seconds) \(test.id.moduleName).\(test.id.nameComponents.joined(separator: "/"))\n", file)
    }
}

extension Trait where Self == TestLane {
    /// For tests that start processes, or wait for sockets and timers. Several run on each core.
    public static var blocking: TestLane { TestLane(threads: .blocking) }

    /// For tests that compute for long, such as those that run many seeds.
    public static var longRunning: TestLane { TestLane(threads: .longRunning) }
}

private final class TestThreads: TaskExecutor, @unchecked Sendable {
    private static let cores = ProcessInfo.processInfo.activeProcessorCount

    static let blocking = TestThreads(count: min(3 * cores, 16), niceness: 0)
    /// At a lower priority, so that the servers of blocking tests stay responsive.
    static let longRunning = TestThreads(count: cores, niceness: 5)

    private let condition = NSCondition()
    private var jobs: [UnownedJob] = []

    private init(count: Int, niceness: Int32) {
        for _ in 0..<count {
            let thread = Thread { [self] in
                // On Linux this applies to the calling thread alone.
                _ = nice(niceness)
                while true { nextJob().runSynchronously(on: asUnownedTaskExecutor()) }
            }
            thread.stackSize = 8 << 20
            thread.start()
        }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        condition.lock()
        defer { condition.unlock() }
        jobs.append(job)
        condition.signal()
    }

    /// The newest job first, so that a suite that has begun continues before another begins.
    private func nextJob() -> UnownedJob {
        condition.lock()
        defer { condition.unlock() }
        while jobs.isEmpty { condition.wait() }
        return jobs.removeLast()
    }
}
