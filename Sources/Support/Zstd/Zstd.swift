/// Compresses blocks with Zstandard. Each block is independent of the others, and records its original length.
import A2Base
import A2CZstd

public final class Zstd {
    private var compressor: OpaquePointer?
    private var decompressor: OpaquePointer?

    /// The fastest level that has an entropy coder.
    private static let level: Int32 = 1

    public init() {}

    deinit {
        ZSTD_freeCCtx(compressor)
        ZSTD_freeDCtx(decompressor)
    }

    /// Appends the block. Returns false, and appends nothing, unless that saves an eighth.
    public func compress(_ bytes: ByteView, into output: inout ByteBuffer) -> Bool {
        compressor = compressor ?? ZSTD_createCCtx()
        guard let compressor else { return false }
        let room = ZSTD_compressBound(bytes.count)
        output.reserve(room)
        let count = ZSTD_compressCCtx(compressor, output.writable, room, bytes.start, bytes.count, Self.level)
        guard ZSTD_isError(count) == 0, count <= bytes.count - bytes.count / 8 else { return false }
        output.commit(count)
        return true
    }

    /// Appends the original bytes. Returns false, and appends nothing, if the block is invalid or exceeds `bytesMax`.
    public func decompress(_ block: ByteView, bytesMax: Int, into output: inout ByteBuffer) -> Bool {
        decompressor = decompressor ?? ZSTD_createDCtx()
        guard let decompressor, let count = Int(exactly: ZSTD_getFrameContentSize(block.start, block.count)),
            count <= bytesMax
        else { return false }
        output.reserve(count)
        guard ZSTD_decompressDCtx(decompressor, output.writable, count, block.start, block.count) == count else {
            return false
        }
        output.commit(count)
        return true
    }
}
