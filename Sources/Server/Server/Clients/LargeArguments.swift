/// Large arguments: each is read straight from the socket into a block of its own, which SET can keep.
///
/// A block grows as its bytes arrive, so announcing a length alone costs nothing. If memory runs out, the node discards
/// the rest of the request and rejects the command, so the client gets an error and can continue.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP

extension ClientConnection {
    /// From this size on the allocator remaps a growing block instead of copying it.
    private static var firstBlockBytesMax: Int { 32 << 20 }
    private static var receiveBytesMax: Int { 4 << 20 }

    /// Allocates a block for a large argument that the parser has reached, and moves the bytes received so far into it.
    mutating func startBlock(length: Int, payloadOffset: Int, available: Int, on node: Node) {
        blockBytesMissing = length - available
        let capacity = min(length, max(Self.firstBlockBytesMax, available))
        if refusal == nil, let block = CountedBlock.allocateIfPossible(capacity: capacity) {
            let present = query.view.slice(payloadOffset, available)
            block.bytes.update(from: present.start, count: present.count)
            block.count = available
            blocks.append(block)
        } else {
            blocks.append(.allocate(capacity: 0))
            refuseArguments(.noMemoryForArgument, node)
        }
        query.truncate(to: payloadOffset)
    }

    /// Continues reading into the last block, or discards the bytes if the command is rejected.
    mutating func receiveArgument(on node: Node) -> (got: Int, wanted: Int) {
        if refusal == nil {
            if !node.memory.hasRoomForArguments {
                refuseArguments(.outOfMemory, node)
            } else if !blocks.growLast(by: blockBytesMissing) {
                refuseArguments(.noMemoryForArgument, node)
            }
        }
        let isRefused = refusal != nil
        if isRefused { query.reserve(Self.receiveBytesMin) }
        let block = blocks[blocks.count - 1]
        let place = isRefused ? query.writable : block.bytes + block.count
        let room = isRefused ? query.writableCount : block.capacity - block.count
        let wanted = min(blockBytesMissing, room, Self.receiveBytesMax)
        let got = receive(into: place, count: wanted)
        guard got > 0 else { return (got, wanted) }
        if !isRefused { block.count += got }
        blockBytesMissing -= got
        if blockBytesMissing == 0 {
            parser.resumeAfterBlock(Int32(blocks.count - 1), into: &arguments)
        }
        return (got, wanted)
    }

    private mutating func refuseArguments(_ error: CommandError, _ node: Node) {
        if refusal == nil { refusal = error }
        blocks.emptyAll()
        countMemory(on: node)
    }
}

/// A list of blocks whose address is stable while a command runs.
struct BlockList: ~Copyable {
    private(set) var start = UnsafeMutablePointer<CountedBlock>.allocate(capacity: 1)
    private var capacity = 1
    private(set) var count = 0

    deinit {
        for index in 0..<count { start[index].release() }
        start.deallocate()
    }

    var isEmpty: Bool { count == 0 }

    /// The bytes received so far.
    var bytes: Int {
        var sum = 0
        for index in 0..<count { sum += start[index].count }
        return sum
    }

    subscript(index: Int) -> CountedBlock { start[index] }

    mutating func append(_ block: CountedBlock) {
        if count == capacity {
            let larger = UnsafeMutablePointer<CountedBlock>.allocate(capacity: capacity * 2)
            larger.update(from: start, count: count)
            start.deallocate()
            start = larger
            capacity *= 2
        }
        start[count] = block
        count += 1
    }

    /// Grows the last block if it is full: doubles it, or adds the `missing` bytes if those are fewer. Returns false if
    /// the system is out of memory.
    mutating func growLast(by missing: Int) -> Bool {
        let block = start[count - 1]
        guard block.count == block.capacity else { return true }
        guard let larger = block.resized(to: block.count + min(missing, block.count)) else { return false }
        start[count - 1] = larger
        return true
    }

    mutating func releaseAll() {
        for index in 0..<count { start[index].release() }
        count = 0
    }

    /// Frees the blocks' bytes but keeps their indices.
    mutating func emptyAll() {
        for index in 0..<count where start[index].capacity > 0 {
            start[index].release()
            start[index] = .allocate(capacity: 0)
        }
    }
}
