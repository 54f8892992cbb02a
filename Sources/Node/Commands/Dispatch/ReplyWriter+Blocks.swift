/// Discards or retracts replies, and releases the reference-counted value blocks that they refer to.
import A2Base
import A2Keyspace
import A2RESP

extension ReplyWriter {
    /// Discards everything written since `mark`.
    @inline(__always)
    public mutating func truncate(to mark: Mark) { truncate(to: mark, release: Self.release) }

    /// Removes and returns everything written since `mark`.
    public mutating func take(from mark: Mark) -> [UInt8] { take(from: mark, release: Self.release) }

    public mutating func takeAll() -> [UInt8] { take(from: start) }

    /// Releases the block of a value that a reply was sending.
    public static func release(_ token: UInt) {
        guard let address = UnsafeMutableRawPointer(bitPattern: token) else { return }
        CountedBlock(address: address).release()
    }
}
