/// Replies that send values out of their counted blocks.
import Engine
import RESP

extension ReplyWriter {
    /// Takes back what was written since `mark`.
    @inline(__always)
    public mutating func truncate(to mark: Mark) { truncate(to: mark, release: Self.release) }

    /// The same, and returns a copy of it.
    public mutating func take(from mark: Mark) -> [UInt8] { take(from: mark, release: Self.release) }

    public mutating func takeAll() -> [UInt8] { take(from: start) }

    /// Lets a value go that a reply has been sending.
    public static func release(_ token: UInt) {
        guard let address = UnsafeMutableRawPointer(bitPattern: token) else { return }
        CountedBlock(address: address).release()
    }
}
