/// The result list of KEYS, SCAN and queries.
import A2Base
import A2Consensus
import A2Keyspace
import A2NodeState
import A2RESP

/// Collects bulk strings for an array whose length is known only at the end. They are sent directly from the blocks,
/// because concatenating millions of them would stall the event loop.
public final class BulkList {
    public private(set) var count = 0
    private var blocks: [CountedBlock] = []
    private var byteCount = 0
    private let grant: MemoryGrant?
    /// Set once a request for memory has been refused. The list is then incomplete, and the command must reply with
    /// this error.
    public private(set) var failure: CommandError?

    private static let blockBytes = 64 * 1024

    /// With `node`, the list requests a memory grant as it grows. Without it, the caller must bound the size.
    public init(grantedBy node: Node? = nil) { grant = node.map { MemoryGrant(on: $0) } }

    deinit {
        for block in blocks { block.release() }
    }

    public func append(_ name: ByteView) {
        if failure != nil { return }
        count += 1
        let block = block(withRoomFor: name.count + 25)
        var place = block.bytes + block.count
        place[0] = UInt8(ascii: "$")
        place += 1 + writeDecimal(UInt64(name.count), to: place + 1)
        place[0] = 13
        place[1] = 10
        place += 2
        place.update(from: name.start, count: name.count)
        place += name.count
        place[0] = 13
        place[1] = 10
        block.count = place + 2 - block.bytes
    }

    /// Appends the elements of an encoded array of bulk strings.
    public func append(array: ByteView) {
        guard let end = array.firstIndex(of: 10), end > 2, let length = array.slice(1, end - 2).canonicalInteger,
            1...Int64(array.count) ~= length
        else { return }
        append(encoded: array.dropFirst(end + 1), count: Int(length))
    }

    /// Appends `count` elements of any type that are already encoded in RESP.
    public func append(encoded elements: ByteView, count: Int) {
        self.count += count
        let block = block(withRoomFor: elements.count)
        (block.bytes + block.count).update(from: elements.start, count: elements.count)
        block.count += elements.count
    }

    private func block(withRoomFor bytes: Int) -> CountedBlock {
        if let last = blocks.last, last.capacity - last.count >= bytes { return last }
        let block = CountedBlock.allocate(capacity: max(bytes, blocks.isEmpty ? 4096 : Self.blockBytes))
        blocks.append(block)
        byteCount += block.capacity
        do { try grant?.grow(to: byteCount) } catch { failure = error }
        return block
    }

    public func write(to reply: inout ReplyWriter) {
        reply.array(count)
        guard blocks.count > 1 else {
            if let block = blocks.first { reply.append(encoded: block.view) }
            return
        }
        for block in blocks where reply.reserve(blockBytes: block.count, token: UInt(bitPattern: block.address)) {
            block.retain()
            reply.splice(block.bytes, count: block.count, token: UInt(bitPattern: block.address))
        }
    }
}

extension PartitionVisit {
    /// Like `visitKeys`, but skips keys that are not `listable`: those outside the user's ACL patterns, and those that
    /// a conversion hides.
    public func listKeys(
        _ database: Int, from position: UInt64, among listable: ListableKeys?, _ body: (WalkedKey) -> Void
    )
        -> UInt64?
    {
        visitKeys(database, from: position) { if listable?.contains($0.name) != false { body($0) } }
    }
}

extension Invocation {
    /// The keys that this command may list, given the user's ACL and the keys that a conversion hides. Nil means all
    /// keys.
    public var listableKeys: ListableKeys? { withoutHiddenKeys(session.access?.listableKeys(command, arguments)) }

    /// The converted keyspaces whose keys are strong, as seen by the node to which the client is connected.
    public var strongConverted: [KeyspaceID] {
        session.spread.scope == nil ? node.cluster.keyspaces.contents.strongConverted : session.spread.strongAtOrigin
    }

    public func withoutHiddenKeys(_ keys: ListableKeys?) -> ListableKeys? {
        guard node.cluster.keyspaces.generation != 0, !partitions.isSingle else { return keys }
        let strong = strongConverted
        if strong.isEmpty { return keys }
        let database = session.database
        var visible = keys ?? .all
        visible.hidden = node.cluster.keyspaces.contents.hiding(members: node.memberNodes, strong: strong).filter {
            $0.database == database
        }
        return visible.hidden.isEmpty ? keys : visible
    }
}
