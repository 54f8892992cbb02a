/// A hash table in one block of fixed size, with the stamp of each replica's latest deletion of a key.
///
/// Entries are appended and never removed. The owner copies those that it still needs into a new table.
import A2Base

struct DeletedKeys: ~Copyable {
    struct Item {
        let database: Int
        let name: ByteView
        /// The low bits of the key's hash.
        let hash: UInt32
        let stamp: Stamp

        /// The space that the item takes in a table.
        var bytes: Int { (MemoryLayout<Head>.stride + name.count + 7) & ~7 }
    }

    /// The name follows it.
    private struct Head {
        var stamp: Stamp
        /// The offset of the bucket's previous entry; zero for none.
        let next: UInt32
        let hash: UInt32
        let nameBytes: UInt32
        let database: UInt8
    }

    /// The first eighth has the buckets: the offset of each one's last entry.
    private let block: UnsafeMutableRawPointer
    let blockBytes: Int
    private var end: Int

    /// The size is zero or a power of two.
    init(blockBytes: Int = 0) {
        self.blockBytes = blockBytes
        block = .allocate(byteCount: blockBytes, alignment: 8)
        end = blockBytes / 8
        block.initializeMemory(as: UInt32.self, repeating: 0, count: end / 4)
    }

    deinit { block.deallocate() }

    /// The size of a table that these items fill to at most two thirds.
    static func blockBytes(forItemBytes bytes: Int) -> Int {
        bytes == 0 ? 0 : max(1 << (Int.bitWidth - (bytes * 12 / 7).leadingZeroBitCount), 512)
    }

    @inline(__always)
    private func head(at offset: Int) -> UnsafeMutablePointer<Head> {
        (block + offset).assumingMemoryBound(to: Head.self)
    }

    @inline(__always)
    private func item(at offset: Int) -> Item {
        let head = head(at: offset)
        let name = UnsafeRawPointer(head + 1).assumingMemoryBound(to: UInt8.self)
        return Item(
            database: Int(head.pointee.database), name: ByteView(start: name, count: Int(head.pointee.nameBytes)),
            hash: head.pointee.hash, stamp: head.pointee.stamp)
    }

    @inline(__always)
    private func bucket(of hash: UInt32) -> UnsafeMutablePointer<UInt32> {
        block.assumingMemoryBound(to: UInt32.self) + Int(hash) & (blockBytes / 32 &- 1)
    }

    @inline(__always)
    private func forEachHead(database: Int, name: ByteView, hash: UInt32, _ body: (_ offset: Int) -> Void) {
        var offset = blockBytes == 0 ? 0 : Int(bucket(of: hash).pointee)
        while offset != 0 {
            let item = item(at: offset)
            if item.hash == hash, item.database == database, item.name == name { body(offset) }
            offset = Int(head(at: offset).pointee.next)
        }
    }

    @inline(__always)
    func forEachStamp(database: Int, name: ByteView, hash: UInt32, _ body: (Stamp) -> Void) {
        forEachHead(database: database, name: name, hash: hash) { body(head(at: $0).pointee.stamp) }
    }

    func forEach(_ body: (Item) -> Void) {
        var offset = blockBytes / 8
        while offset < end {
            let item = item(at: offset)
            body(item)
            offset += item.bytes
        }
    }

    /// Adds the item, or raises the stamp of its replica's earlier deletion. Returns false if there is no room.
    @inline(__always)
    mutating func insert(_ item: Item) -> Bool {
        var isKnown = false
        forEachHead(database: item.database, name: item.name, hash: item.hash) { offset in
            guard case let known = head(at: offset), known.pointee.stamp.replica == item.stamp.replica else { return }
            known.pointee.stamp = max(known.pointee.stamp, item.stamp)
            isKnown = true
        }
        if isKnown { return true }
        guard item.bytes <= blockBytes &- end else { return false }
        let added = head(at: end)
        added.initialize(
            to: Head(
                stamp: item.stamp, next: exchange(&bucket(of: item.hash).pointee, with: UInt32(end)), hash: item.hash,
                nameBytes: UInt32(item.name.count), database: UInt8(item.database)))
        UnsafeMutableRawPointer(added + 1).copyMemory(from: item.name.start, byteCount: item.name.count)
        end &+= item.bytes
        return true
    }
}
