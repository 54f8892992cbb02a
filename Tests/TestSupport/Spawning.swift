/// Starting a program with no signal blocked or ignored, whatever the test runner does with its own.
import Foundation
import Glibc

/// Glibc has it since 2.34, but Swift's module of Glibc does not declare it.
private let addCloseFrom = dlsym(nil, "posix_spawn_file_actions_addclosefrom_np").map {
    unsafeBitCast($0, to: (@convention(c) (UnsafeMutablePointer<posix_spawn_file_actions_t>, Int32) -> Int32).self)
}

/// Starts the program, and returns its pid. `files` adds the actions that open the program's descriptors, and
/// `environment` is added to the runner's own.
func spawn(
    _ program: String, _ arguments: [String], environment: [String: String], isSessionLeader: Bool = false,
    files: (inout posix_spawn_file_actions_t) -> Void
) throws -> pid_t {
    if TestEnvironment.isShortSuite, !TestLane.isInUse {
        throw TestSupportError("this test starts \(program): give it the trait .blocking")
    }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    files(&actions)
    // A child that inherited a socket of another test would keep that connection open.
    _ = addCloseFrom?(&actions, 3)
    var attributes = posix_spawnattr_t()
    posix_spawnattr_init(&attributes)
    defer { posix_spawnattr_destroy(&attributes) }
    var none = sigset_t()
    var all = sigset_t()
    sigemptyset(&none)
    sigfillset(&all)
    posix_spawnattr_setsigmask(&attributes, &none)
    posix_spawnattr_setsigdefault(&attributes, &all)
    // 0x80 is POSIX_SPAWN_SETSID, whose name Swift does not import.
    let newSession: Int32 = isSessionLeader ? 0x80 : 0
    posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | newSession))
    var merged = ProcessInfo.processInfo.environment
    // Removes the test runner's own variables, because the server would warn that it does not know them.
    let own = [
        "A2_TESTS", "A2_BUILD", "A2_MUTATIONS", "A2_TEST_TIMES", "A2_SKIPPED_TESTS", "A2_REACHED_PROBES", "A2_BINARY",
    ]
    for name in own + Search.variables { merged[name] = nil }
    merged.merge(environment) { _, new in new }
    let environmentStrings = merged.map { "\($0.key)=\($0.value)" }.sorted()
    var argumentPointers: [UnsafeMutablePointer<CChar>?] = ([program] + arguments).map { strdup($0) } + [nil]
    var environmentPointers: [UnsafeMutablePointer<CChar>?] = environmentStrings.map { strdup($0) } + [nil]
    defer { for pointer in argumentPointers + environmentPointers { free(pointer) } }
    var started: pid_t = 0
    let failure = posix_spawn(&started, program, &actions, &attributes, &argumentPointers, &environmentPointers)
    guard failure == 0 else {
        throw TestSupportError("cannot start \(program): \(String(cString: strerror(failure)))")
    }
    return started
}
