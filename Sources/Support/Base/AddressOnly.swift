/// A field that makes the compiler handle a large noncopyable struct by its address.
///
/// Otherwise each method that borrows the struct copies it first, and the ownership checker needs seconds for it.
import Synchronization

public struct AddressOnly: ~Copyable, Sendable {
    private let unused = Atomic(false)

    @inline(__always)
    public init() {}
}
