/// A measure of work that does not depend on the machine, for tests that bound the cost of an operation.
import A2CIntrinsics

/// Counts one bucket of a table or one entry of an index. Does nothing in a release build.
@inline(__always)
public func countVisit() {
    #if DEBUG
        a2_visits().pointee += 1
    #endif
}
