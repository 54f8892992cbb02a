/// Calls liblzf, with which Redis compresses strings in dump payloads and RDB files.
///
/// The lengths are untrusted. liblzf checks each read and copy, but takes 32-bit lengths and reads its first bytes
/// without a check.
import A2Base
import A2CLZF

public enum Lzf {
    /// The longest back-reference encodes 264 bytes in three.
    private static let copyLengthMax = 264

    /// Whether `compressed` bytes can expand to `count`. Check this before allocating.
    public static func couldExpand(_ compressed: Int, to count: Int) -> Bool {
        count <= (compressed / 3 + 1) * copyLengthMax
    }

    /// Appends the decompressed `input`. Returns false and appends nothing unless it is exactly `count` bytes.
    public static func expand(_ input: ByteView, count: Int, into output: inout ByteBuffer) -> Bool {
        guard count > 0, !input.isEmpty else { return count == 0 && input.isEmpty }
        guard let inputBytes = UInt32(exactly: input.count), let outputBytes = UInt32(exactly: count),
            couldExpand(input.count, to: count)
        else { return false }
        output.reserve(count)
        guard lzf_decompress(input.start, inputBytes, output.writable, outputBytes) == outputBytes else { return false }
        output.commit(count)
        return true
    }

    /// Appends `input` compressed and returns how many bytes that took, or nil if `bytesMax` is too little room.
    /// liblzf needs 256 KB of stack for its hash table.
    public static func compress(_ input: ByteView, bytesMax: Int, into output: inout ByteBuffer) -> Int? {
        guard input.count > 4, let inputBytes = UInt32(exactly: input.count), bytesMax > 0 else { return nil }
        output.reserve(bytesMax)
        let count = Int(lzf_compress(input.start, inputBytes, output.writable, UInt32(clamping: bytesMax)))
        guard count > 0 else { return nil }
        output.commit(count)
        return count
    }
}
