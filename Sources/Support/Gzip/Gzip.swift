/// The gzip format, for data that fits in memory.
import A2CZlib

public enum Gzip {
    /// The largest window. Adding 16 selects the header of gzip instead of that of zlib.
    private static let windowBits = MAX_WBITS + 16
    private static let streamBytes = Int32(MemoryLayout<z_stream>.size)

    /// Nil if zlib has no memory.
    public static func compressed(_ bytes: [UInt8]) -> [UInt8]? {
        var stream = z_stream()
        return withUnsafeMutablePointer(to: &stream) { stream in
            guard
                deflateInit2_(
                    stream, Z_DEFAULT_COMPRESSION, Z_DEFLATED, windowBits, MAX_MEM_LEVEL, Z_DEFAULT_STRATEGY,
                    ZLIB_VERSION,
                    streamBytes) == Z_OK
            else { return nil }
            defer { deflateEnd(stream) }
            let result = run(deflate, stream, on: bytes, bytesMax: Int(deflateBound(stream, uLong(bytes.count))))
            return result.status == Z_STREAM_END ? result.output : nil
        }
    }

    /// Decompresses `bytes`; nil unless they are valid gzip. If the input is cut off or the contents exceed `bytesMax`,
    /// the result has only the start of the contents, and `isWhole` is false. It is also false if more input follows
    /// the gzip stream.
    public static func decompressed(_ bytes: [UInt8], bytesMax: Int) -> (bytes: [UInt8], isWhole: Bool)? {
        guard bytes.starts(with: [0x1F, 0x8B]) else { return nil }
        var stream = z_stream()
        return withUnsafeMutablePointer(to: &stream) { stream in
            guard inflateInit2_(stream, windowBits, ZLIB_VERSION, streamBytes) == Z_OK else { return nil }
            defer { inflateEnd(stream) }
            let (output, status) = run(inflate, stream, on: bytes, bytesMax: bytesMax)
            guard status == Z_STREAM_END || status == Z_BUF_ERROR && !output.isEmpty else { return nil }
            return (output, status == Z_STREAM_END && stream.pointee.avail_in == 0)
        }
    }

    private static func run(
        _ transform: (z_streamp?, Int32) -> Int32, _ stream: z_streamp, on bytes: [UInt8], bytesMax: Int
    ) -> (output: [UInt8], status: Int32) {
        var status = Z_OK
        let output = [UInt8](unsafeUninitializedCapacity: bytesMax) { output, count in
            bytes.withUnsafeBufferPointer { input in
                stream.pointee.next_in = UnsafeMutablePointer(mutating: input.baseAddress)
                stream.pointee.avail_in = uInt(input.count)
                stream.pointee.next_out = output.baseAddress
                stream.pointee.avail_out = uInt(bytesMax)
                status = transform(stream, Z_FINISH)
            }
            count = bytesMax - Int(stream.pointee.avail_out)
        }
        return (output, status)
    }
}
