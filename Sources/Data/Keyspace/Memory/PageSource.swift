/// The source of the arenas' spans and of bucket arrays of 4 KB and up, shared by all partitions of a node.
///
/// The server passes one that carves them out of huge pages; tests and the simulator use the heap. Called only when an
/// arena or a table changes its size, so closures are cheap enough. It also holds the tier's store, for values that do
/// not fit in memory.
public final class PageSource: Sendable {
    let allocate: @Sendable (_ bytes: Int) -> UnsafeMutableRawPointer
    let release: @Sendable (_ array: UnsafeMutableRawPointer, _ bytes: Int) -> Void
    let allocateSpan: @Sendable () -> UnsafeMutableRawPointer
    let releaseSpan: @Sendable (UnsafeMutableRawPointer) -> Void

    /// Nil without a tier.
    public let coldStore: ColdStore?

    /// The size and the alignment of a span.
    public static var spanBytes: Int { ArenaSpan.bytes }

    public init(
        allocate: @escaping @Sendable (Int) -> UnsafeMutableRawPointer,
        release: @escaping @Sendable (UnsafeMutableRawPointer, Int) -> Void,
        allocateSpan: @escaping @Sendable () -> UnsafeMutableRawPointer,
        releaseSpan: @escaping @Sendable (UnsafeMutableRawPointer) -> Void, coldStore: ColdStore? = nil
    ) {
        self.coldStore = coldStore
        self.allocate = allocate
        self.release = release
        self.allocateSpan = allocateSpan
        self.releaseSpan = releaseSpan
    }

    public static let heap = heap(coldStore: nil)

    public static func heap(coldStore: ColdStore?) -> PageSource {
        PageSource(
            allocate: { .allocate(byteCount: $0, alignment: 64) }, release: { array, _ in array.deallocate() },
            allocateSpan: { .allocate(byteCount: spanBytes, alignment: spanBytes) }, releaseSpan: { $0.deallocate() },
            coldStore: coldStore)
    }
}
