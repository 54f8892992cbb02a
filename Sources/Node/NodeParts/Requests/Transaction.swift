/// The commands queued between MULTI and EXEC, their bytes kept in one buffer.
import A2Base
import A2RESP

public final class Transaction {
    public struct Queued {
        public let command: CommandSpec.Reference
        let firstRange: Int
        let count: Int
    }

    public private(set) var queue: [Queued] = []
    /// A command was refused while queueing: EXEC will abort.
    public private(set) var isBroken = false
    /// The union of the queued commands' flags.
    public private(set) var flags: CommandFlags = []
    /// The partitions of all queued keys; all partitions if a queued command scans.
    public private(set) var partitions = PartitionSet()
    /// Each queued command has exactly one key.
    public private(set) var hasOnlySingleKeys = true
    /// The `KeyspaceRegistry.generation` under which every queued command was found to concern no strong keyspace. It
    /// is 0 if that is not known, as in a transaction that another node has queued.
    public var plainGeneration: UInt64 = 0
    private var ranges: [ArgumentRange] = []
    private var bytes = ByteBuffer(capacity: 256)
    private var blocks: [CountedBlock] = []
    private var blockBytes = 0

    public init() {}

    /// Copies one command so that it outlives its request.
    public convenience init(keeping command: CommandSpec.Reference, _ arguments: Arguments) {
        self.init()
        append(command, arguments)
    }

    /// Builds one command that the node issues itself.
    public convenience init(_ command: CommandSpec.Reference, words: [[UInt8]]) {
        self.init()
        for word in words { word.withView { keep($0) } }
        queue = [Queued(command: command, firstRange: 0, count: words.count)]
        flags = command.pointee.flags
        hasOnlySingleKeys = false
        forEach { partitions = $0.pointee.partitions(of: $1) }
    }

    deinit { releaseBlocks() }

    private func releaseBlocks() {
        for block in blocks { block.release() }
        blocks = []
        blockBytes = 0
    }

    /// Marks the transaction as failed and frees its queue. Later commands are not stored.
    public func breakOff() {
        isBroken = true
        queue = []
        ranges = []
        bytes = ByteBuffer(capacity: 16)
        releaseBlocks()
    }

    /// Queues a copy of the command, unless the transaction is broken. `partition` is that of the command's only key,
    /// if the caller knows it.
    public func append(_ command: CommandSpec.Reference, _ arguments: Arguments, partition: Int? = nil) {
        if isBroken { return }
        flags.formUnion(command.pointee.flags)
        let first = ranges.count
        for index in 0..<arguments.count {
            if let block = arguments.block(index) {
                block.retain()
                keep(block)
            } else {
                keep(arguments[index])
            }
        }
        queue.append(Queued(command: command, firstRange: first, count: arguments.count))
        if command.pointee.flags.contains(.walks) { partitions = .all }
        if let partition { return partitions.insert(partition) }
        if !command.pointee.hasSingleKey { hasOnlySingleKeys = false }
        partitions.formUnion(command.pointee.partitions(of: arguments))
    }

    /// Resets it for the client's next MULTI.
    func startOver() {
        queue.removeAll(keepingCapacity: true)
        ranges.removeAll(keepingCapacity: true)
        bytes.removeAll()
        if !blocks.isEmpty { releaseBlocks() }
        isBroken = false
        hasOnlySingleKeys = true
        plainGeneration = 0
        flags = []
        partitions = PartitionSet()
    }

    /// Whether the session should keep this object for its next MULTI. Only small buffers are kept, since the client
    /// may never send another.
    var isWorthKeeping: Bool { bytes.capacity <= 1024 && queue.capacity <= 32 && blocks.isEmpty }

    @inline(__always)
    private func keep(_ view: ByteView) {
        guard bytes.count + view.count <= Int(Int32.max) else { return keep(.copying(view)) }
        ranges.append(ArgumentRange(offset: Int32(bytes.count), count: view.count))
        bytes.append(view)
    }

    private func keep(_ block: CountedBlock) {
        ranges.append(ArgumentRange(offset: 0, count: block.count, block: Int32(blocks.count)))
        blocks.append(block)
        blockBytes += block.footprintBytes
    }

    public var hasWrites: Bool { flags.mayWrite }

    public var queuedBytes: Int { bytes.count + blockBytes + ranges.count * 16 + queue.count * 32 }

    /// Visits each queued command. The arguments are valid only during the call.
    public func forEach(_ body: (CommandSpec.Reference, Arguments) -> Void) {
        ranges.withUnsafeBufferPointer { ranges in
            blocks.withUnsafeBufferPointer { blocks in
                withUnsafeTemporaryAllocation(of: CountedBlock.self, capacity: 1) { none in
                    guard let rangeStart = ranges.baseAddress, let noBlocks = none.baseAddress else { return }
                    for queued in queue {
                        body(
                            queued.command,
                            Arguments(
                                ranges: rangeStart + queued.firstRange, count: queued.count, buffer: bytes.view.start,
                                side: bytes.view.start, blocks: blocks.baseAddress ?? UnsafePointer(noBlocks)))
                    }
                }
            }
        }
    }
}
