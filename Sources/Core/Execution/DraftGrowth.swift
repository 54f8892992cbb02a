/// The memory that the commands of one transaction or script have taken so far.
///
/// The node counts a draft only when it is committed, and admits a transaction or a script as a whole. Without this count
/// a hundred small commands could each take as much as one may.
import Base
import Commands
import Engine
import NodeState
import RESP

struct DraftGrowth {
    private var bytes: Int

    /// The request's own bytes are not held against it: they count among the clients' already.
    init(requestBytes: Int = 0) { bytes = -requestBytes }

    /// Commands that remove or read are neither counted nor refused.
    static func counts(_ flags: CommandFlags) -> Bool {
        !flags.isDisjoint(with: [.denyOutOfMemory, .copiesElements]) || flags.contains([.pubsub, .mayReplicate])
    }

    /// Runs a command, unless those before it have taken too much already.
    mutating func measure(_ call: inout Invocation, in named: PartitionSet, _ run: (inout Invocation) -> Void)
        throws(CommandError)
    {
        if bytes > RequestMemory.bytesMin {
            let memory = RequestMemory(call.node)
            if bytes > memory.valueBytesMax { throw memory.refusal }
        }
        let before = Self.footprintBytes(call, named)
        run(&call)
        bytes += Self.footprintBytes(call, named) - before
        // A message waits for the commit.
        if call.command.pointee.flags.contains(.pubsub) { bytes += call.arguments.totalBytes }
    }

    private static func footprintBytes(_ call: borrowing Invocation, _ named: PartitionSet) -> Int {
        var bytes = call.context.pointee.draftedPatchBytes
        named.forEach { bytes += call.partitions[$0].pointee.footprintBytes }
        return bytes
    }
}
