/// Tracks the memory that the commands of one transaction or script have allocated so far.
///
/// The node counts a draft only at commit, and admits a transaction or a script as a whole. Without this count each of
/// a hundred small commands could take the maximum allowed for one.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

struct DraftGrowth {
    private var bytes: Int
    private var commandCount = 0
    /// The size of all arguments so far, for the check of log space. A value that replaces another is logged, although
    /// it takes no further memory.
    private var argumentBytes = 0

    /// A script mostly uses a key several times, so cold values stay loaded up to this size.
    private static var borrowedBytesMax: Int { workLimit(4 << 20, small: 0) }

    /// Excludes the request's own bytes, which already count as client memory.
    init(requestBytes: Int = 0) { bytes = -requestBytes }

    /// Whether a command with these flags can grow the draft's memory, and so is measured and may be rejected. Commands
    /// that remove or read cannot. On a node with a tier they are measured anyway, because they may load cold values.
    static func counts(_ flags: CommandFlags) -> Bool {
        !flags.isDisjoint(with: [.denyOutOfMemory, .copiesElements]) || flags.contains([.pubsub, .mayReplicate])
    }

    /// Runs a command and adds the memory that it takes to the total. Throws instead if the earlier commands have taken
    /// too much memory, or if the log has no room.
    mutating func measure(_ call: inout Invocation, in named: PartitionSet, _ run: (inout Invocation) -> Void)
        throws(CommandError)
    {
        if bytes > RequestMemory.bytesMin {
            let memory = RequestMemory(call.node)
            if bytes > memory.valueBytesMax { throw memory.refusal }
        }
        commandCount += 1
        if call.command.pointee.flags.contains(.denyOutOfMemory) {
            argumentBytes += call.arguments.totalBytes
            try call.requireLogSpace(bytes: max(argumentBytes, bytes))
        }
        // The commit adds the records, and a peer needs as much again.
        try call.requireGrant(toWrite: commandCount, bytes: max(bytes, 0))
        let before = Self.footprintBytes(call.context, call.partitions, named)
        run(&call)
        if call.node.memory.hasTier, bytes > Self.borrowedBytesMax {
            named.forEach { call.partitions[$0].pointee.returnBorrowedValues() }
        }
        bytes += Self.footprintBytes(call.context, call.partitions, named) - before
        // A published message is buffered until the commit.
        if call.command.pointee.flags.contains(.pubsub) { bytes += call.arguments.totalBytes }
    }

    private static func footprintBytes(
        _ context: UnsafeMutablePointer<ExecutionContext>, _ partitions: PartitionArray, _ named: PartitionSet
    ) -> Int {
        var bytes = context.pointee.draftedPatchBytes
        named.forEach { bytes += partitions[$0].pointee.footprintBytes }
        return bytes
    }
}
