/// Large arguments: each goes straight from the socket into a block of its own, which SET can keep.
///
/// A block grows as its bytes come, so that an announcement alone costs nothing. Where there is no memory for more, the
/// node reads the rest of the request, drops it, and refuses the command: the client learns why, and can go on.
import Base
import Commands
import Core
import Engine
import NodeState
import OS
import RESP
import Synchronization

extension EventLoop {
    /// From this size on the system moves a growing block without copying it.
    private static var firstBlockBytesMax: Int { 32 << 20 }
    private static var receiveBytesMax: Int { 4 << 20 }

    /// The parser has met a large argument: gives it a block of its own and moves what is here into it.
    func startBlock(
        _ connection: UnsafeMutablePointer<Connection>, length: Int, payloadOffset: Int, available: Int
    ) {
        connection.pointee.blockBytesMissing = length - available
        let capacity = min(length, max(Self.firstBlockBytesMax, available))
        if connection.pointee.refusal == nil, let block = CountedBlock.allocateIfPossible(capacity: capacity) {
            let present = connection.pointee.query.view.slice(payloadOffset, available)
            block.bytes.update(from: present.start, count: present.count)
            block.count = available
            connection.pointee.blocks.append(block)
        } else {
            connection.pointee.blocks.append(.allocate(capacity: 0))
            refuseArguments(connection, .noMemoryForArgument)
        }
        connection.pointee.query.truncate(to: payloadOffset)
    }

    /// Reads on in the last block, or past it where the command is refused.
    func receiveArgument(_ connection: UnsafeMutablePointer<Connection>) -> (got: Int, wanted: Int) {
        if connection.pointee.refusal == nil {
            if !node.hasRoomForArguments {
                refuseArguments(connection, .outOfMemory)
            } else if !connection.pointee.blocks.growLast(by: connection.pointee.blockBytesMissing) {
                refuseArguments(connection, .noMemoryForArgument)
            }
        }
        let isRefused = connection.pointee.refusal != nil
        if isRefused { connection.pointee.query.reserve(Self.receiveBytesMin) }
        let block = connection.pointee.blocks[connection.pointee.blocks.count - 1]
        let place = isRefused ? connection.pointee.query.writable : block.bytes + block.count
        let room = isRefused ? connection.pointee.query.writableCount : block.capacity - block.count
        let wanted = min(connection.pointee.blockBytesMissing, room, Self.receiveBytesMax)
        let got = connection.pointee.receive(into: place, count: wanted)
        guard got > 0 else { return (got, wanted) }
        if !isRefused { block.count += got }
        connection.pointee.blockBytesMissing -= got
        if connection.pointee.blockBytesMissing == 0 {
            connection.pointee.parser.resumeAfterBlock(
                Int32(connection.pointee.blocks.count - 1), into: &connection.pointee.arguments)
        }
        return (got, wanted)
    }

    private func refuseArguments(_ connection: UnsafeMutablePointer<Connection>, _ error: CommandError) {
        if connection.pointee.refusal == nil { connection.pointee.refusal = error }
        connection.pointee.blocks.emptyAll()
        countMemory(connection)
    }

    /// Brings up to date what the node counts for this client toward maxmemory.
    @inline(__always)
    func countMemory(_ connection: UnsafeMutablePointer<Connection>) {
        let bytes = connection.pointee.memoryBytes
        let counted = bytes > Connection.uncountedBytes ? bytes : 0
        if counted == connection.pointee.countedBytes { return }
        node.clientBytes.add(counted - connection.pointee.countedBytes, ordering: .relaxed)
        connection.pointee.countedBytes = counted
    }
}

/// Blocks by number, at an address that stays while a command runs.
struct BlockList: ~Copyable {
    private(set) var start = UnsafeMutablePointer<CountedBlock>.allocate(capacity: 1)
    private var capacity = 1
    private(set) var count = 0

    deinit {
        for index in 0..<count { start[index].release() }
        start.deallocate()
    }

    var isEmpty: Bool { count == 0 }

    /// What has arrived of them.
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

    /// Makes room in the last block if it is full: for as much again, or for the `missing` bytes if those are fewer.
    /// False where the system has no memory for that.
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

    /// The numbers stay, the bytes go.
    mutating func emptyAll() {
        for index in 0..<count where start[index].capacity > 0 {
            start[index].release()
            start[index] = .allocate(capacity: 0)
        }
    }
}
