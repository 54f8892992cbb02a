/// A NUL-terminated copy of a string, for a C library that keeps the pointer after a call.
import Glibc

public struct CString: ~Copyable {
    /// Valid until this value is destroyed or replaced. Nil if there was no memory.
    public let pointer: UnsafeMutablePointer<CChar>?

    public init(_ text: String) { pointer = strdup(text) }

    deinit { free(pointer) }
}
