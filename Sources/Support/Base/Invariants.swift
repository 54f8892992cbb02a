/// Assertions about a node's own state, which hold in every build. Input from a client or a peer is validated instead.
import A2CIntrinsics

/// Ends the process unless `condition` holds. `message` describes the violation.
///
/// A test that observes violations continues instead, with the result false. Use it to skip code that would trap.
@inline(always) @discardableResult
public func invariant(
    _ condition: Bool, _ message: @autoclosure () -> String, file: StaticString = #fileID, line: UInt = #line
) -> Bool {
    if !condition { Invariants.report(message(), file: file, line: line) }
    return condition
}

public enum Invariants {
    @inline(never) @usableFromInline
    static func report(_ message: String, file: StaticString, line: UInt) {
        #if DEBUG
            if let address = a2_invariant_observer().pointee {
                let observer = Unmanaged<Observer>.fromOpaque(address).takeUnretainedValue()
                return observer.handler("violated invariant: \(message) (\(file):\(line))")
            }
        #endif
        Activity.noteViolation(file: file, line: line)
        // An optimized precondition would drop the message.
        fatalError("violated invariant: \(message). Please report this bug", file: file, line: line)
    }

    #if DEBUG
        private final class Observer {
            let handler: (String) -> Void

            init(_ handler: @escaping (String) -> Void) { self.handler = handler }
        }

        /// Whether this thread has an observer. State machines then check their whole state after each turn.
        public static var isObserved: Bool { a2_invariant_observer().pointee != nil }

        /// Passes this thread's violations to `handler` while `body` runs. Only the innermost observer gets them.
        public static func observe<Result>(
            _ handler: @escaping (String) -> Void, during body: () throws -> Result
        ) rethrows -> Result {
            let observer = Unmanaged.passRetained(Observer(handler))
            let outer = exchange(&a2_invariant_observer().pointee, with: observer.toOpaque())
            defer {
                a2_invariant_observer().pointee = outer
                observer.release()
            }
            return try body()
        }
    #else
        /// In a release build every violation ends the process.
        public static func observe<Result>(_: (String) -> Void, during body: () throws -> Result) rethrows -> Result {
            try body()
        }
    #endif
}
