/// A measure of work that does not depend on the machine, for tests that bound the cost of an operation.
import A2CIntrinsics

/// Counts one step of work, such as a visit to a table's bucket or to an element. Does nothing in a release build.
@inline(__always)
public func countVisit() {
    #if DEBUG
        a2_visits().pointee += 1
    #endif
}
