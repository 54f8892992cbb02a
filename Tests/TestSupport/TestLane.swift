/// Traits for the tests that are too slow for Swift's cooperative thread pool, and for the short suite.
///
/// That pool has one thread per core, so on two cores two tests that wait for a server stop all others. A lane runs its
/// tests on threads of its own. With A2_TEST_TIMES=FILE it appends the duration of each test case to that file.
/// With A2_SKIPPED_TESTS=FILE it appends the tests that the short suite leaves out, which `.ci/run` runs afterwards.
/// With A2_REACHED_PROBES=FILE it appends the probes that the process has reached; see `ProbeList.unreached`.
import Foundation
import Testing

public struct TestLane: SuiteTrait, TestTrait, TestScoping {
    fileprivate let threads: TestThreads
    fileprivate var isInShortSuite = false

    /// The calling test is in a lane.
    @TaskLocal static var isInUse = false

    private static let adviceAtExit: Void = {
        atexit {
            fputs(
                "\nThis was the short suite. The full suite adds the simulations and most tests of real processes: run "
                    + ".ci/run, or for one test .ci/full --filter NAME\n", fdopen(STDERR_FILENO, "w"))
        }
    }()

    private static let probesAtExit: Void = {
        atexit { TestLane.append(ProbeList.reached.joined(separator: "\n"), toFileIn: "A2_REACHED_PROBES") }
    }()

    public var isRecursive: Bool { true }

    public func prepare(for test: Test) async throws {
        Self.probesAtExit
        guard TestEnvironment.isShortSuite else { return }
        Self.adviceAtExit
        if isInShortSuite { return }
        Self.append(Self.name(of: test), toFileIn: "A2_SKIPPED_TESTS")
        try await ConditionTrait.disabled("it is in the full suite").prepare(for: test)
    }

    /// Suites move to the lane too. A serialized one would otherwise queue for the cooperative pool after each test.
    public func scopeProvider(for test: Test, testCase: Test.Case?) -> TestLane? { self }

    public func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        try await withTaskExecutorPreference(threads) {
            if testCase == nil { return try await function() }
            let start = ContinuousClock.now
            // Swift Testing's own durations include the time that a test has waited for a thread.
            defer {
                Self.append(
                    "\(start.duration(to: .now) / .seconds(1)) \(Self.name(of: test))", toFileIn: "A2_TEST_TIMES")
            }
            try await Self.$isInUse.withValue(true) {
                try await PortReservations.$current.withValue(PortReservations()) { try await function() }
            }
        }
    }

    private static func name(of test: Test) -> String {
        "\(test.id.moduleName).\(test.id.nameComponents.joined(separator: "/"))"
    }

    private static func append(_ line: String, toFileIn variable: String) {
        guard let path = TestEnvironment.variable(variable), let file = fopen(path, "ae") else { return }
        defer { fclose(file) }
        fputs(line + "\n", file)
    }
}

extension Trait where Self == TestLane {
    /// For tests that start processes, or wait for sockets and timers. Several run on each core.
    public static var blocking: TestLane { TestLane(threads: .blocking) }

    /// For tests that compute for long, such as those that run many seeds.
    public static var longRunning: TestLane { TestLane(threads: .longRunning) }

    /// The lane of the few blocking tests that are in the short suite.
    public static var smoke: TestLane { TestLane(threads: .blocking, isInShortSuite: true) }
}

extension Trait where Self == ConditionTrait {
    /// For a search that has to find a fault which was put into a2 on purpose.
    public static var mutation: Self { .enabled(if: TestEnvironment.runsMutations, "it needs A2_MUTATIONS=1") }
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
