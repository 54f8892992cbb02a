/// Writes a `PackedValue`. Equal values get equal bytes on every node.
import A2Base
import A2CIntrinsics

public struct PackedBuilder: ~Copyable {
    private var bytes: ByteBuffer

    /// A container begins with room for two varints of this length.
    static var paddedBytes: Int { 5 }
    /// A container of up to this size is moved to close the padding of its header. A larger one keeps the padding, so
    /// that deep nesting does not move its bytes once for each level.
    private static var movedBytesMax: Int { 8 << 10 }

    public init(capacity: Int = 256) { bytes = ByteBuffer(capacity: capacity) }

    public var view: ByteView { bytes.view }
    public var array: [UInt8] { bytes.array }
    public var count: Int { bytes.count }

    public mutating func append(_ kind: PackedValue.Kind, _ text: ByteView = .empty) {
        bytes.append(varint: text.count << 3 | Int(kind.rawValue))
        bytes.append(text)
    }

    public mutating func append(_ value: PackedValue) { bytes.append(value.bytes) }

    public mutating func append(_ number: DocumentNumber) {
        var text = ByteBuffer(capacity: 32)
        switch number {
        case .integer(let integer):
            text.append(decimal: integer)
            append(.integer, text.view)
        case .double(let double):
            text.append(jsonDouble: double)
            append(.double, text.view)
        }
    }

    /// Appends the name of an object's member. Its value must be appended next.
    public mutating func append(name: ByteView) {
        bytes.append(varint: name.count)
        bytes.append(name)
    }

    /// Reserves room for a container's header. Returns its offset, for `endContainer`.
    public mutating func beginContainer() -> Int {
        bytes.reserve(2 * Self.paddedBytes)
        bytes.commit(2 * Self.paddedBytes)
        return bytes.count - 2 * Self.paddedBytes
    }

    public mutating func endContainer(_ kind: PackedValue.Kind, at start: Int, count: Int) {
        var out = bytes.base + start
        let children = out + 2 * Self.paddedBytes
        let length = bytes.writable - children
        guard length <= Self.movedBytesMax else {
            out.write(padded: (length + Self.paddedBytes) << 3 | Int(kind.rawValue))
            return out.write(padded: count)
        }
        // Each child takes at least one byte, so the count's varint needs at most two bytes.
        out.write(varint: UInt64((length + (count < 128 ? 1 : 2)) << 3 | Int(kind.rawValue)))
        out.write(varint: UInt64(count))
        a2_memory_move(out, children, length)
        bytes.truncate(to: out - bytes.base + length)
    }

    mutating func truncate(to count: Int) { bytes.truncate(to: count) }
}

extension UnsafeMutablePointer<UInt8> {
    fileprivate mutating func write(padded number: Int) {
        for index in 0..<PackedBuilder.paddedBytes {
            let continues = index + 1 < PackedBuilder.paddedBytes
            write(UInt8(truncatingIfNeeded: number >> (7 * index) & 127) | (continues ? 128 : 0))
        }
    }
}
