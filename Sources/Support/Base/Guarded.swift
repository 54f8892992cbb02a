/// A mutex-protected value that ThreadSanitizer understands.
///
/// ThreadSanitizer does not see the futex in `Synchronization.Mutex` and reports every access as a race, so its build
/// annotates acquire and release explicitly. In other builds this is a plain mutex.
import A2CIntrinsics
import Synchronization

public struct Guarded<Value: ~Copyable>: ~Copyable, Sendable {
    private let mutex: Mutex<Value>
    #if A2_THREAD_SANITIZER
        /// A stable address that identifies the lock. It is never freed, so no later lock gets the same one.
        private nonisolated(unsafe) let token = UnsafeMutableRawPointer.allocate(byteCount: 8, alignment: 8)
    #endif

    public init(_ value: consuming sending Value) { mutex = Mutex(value) }

    @inline(__always)
    public borrowing func withLock<Result: ~Copyable, Failure: Error>(
        _ body: (inout sending Value) throws(Failure) -> sending Result
    ) throws(Failure) -> sending Result {
        #if DEBUG
            let simulation = SimulationHooks.current
            let address = withUnsafePointer(to: mutex) { UnsafeRawPointer($0) }
            simulation?.enter(lock: address)
            defer { simulation?.leave(lock: address) }
        #endif
        #if A2_THREAD_SANITIZER
            let token = token
            return try mutex.withLock { value throws(Failure) in
                a2_sanitizer_acquire(token)
                defer { a2_sanitizer_release(token) }
                return try body(&value)
            }
        #else
            return try mutex.withLock(body)
        #endif
    }
}
