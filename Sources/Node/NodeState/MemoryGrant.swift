/// Memory that work takes from the node's budget before it allocates it, so that the process stays within its limit.
///
/// Measuring the process is too slow for work that allocates hundreds of megabytes in a moment. Such work asks first, in
/// steps if it does not know its size, and fails with OOM if the memory is not free. A command's grant is in its
/// `ExecutionContext`; see `CommandGrant`. This class is for work that lasts longer, and returns the memory when it is
/// destroyed.
import A2Base
import A2Keyspace
import Synchronization

public final class MemoryGrant {
    public enum Purpose: Sendable {
        case work
        /// The command removes data, so it may also take the memory that is set aside for that.
        case removal
    }

    /// Each thread may take this much without asking.
    public static var ungrantedBytesMax: Int { CommandGrant.ungrantedBytesMax }
    /// How long a client's command waits for other grants to end, and for evicted memory to return to the system.
    public static let waitMillisecondsMax: Int64 = 2000

    private let node: Node
    private let purpose: Purpose
    private var heldBytes = 0

    public init(on node: Node, for purpose: Purpose = .work) {
        self.node = node
        self.purpose = purpose
    }

    deinit { end() }

    public func grow(to bytes: Int) throws(CommandError) {
        guard node.memory.grant(bytes, held: &heldBytes, for: purpose) else {
            throw .lacksMemory(neededBytes: bytes, freeBytes: heldBytes + node.memory.grantableBytes(for: purpose))
        }
    }

    public func end() { node.memory.endGrant(held: &heldBytes) }
}

extension CommandGrant {
    /// The node must outlive the grant.
    public init(on node: Node, _ context: UnsafeMutablePointer<ExecutionContext>, for purpose: MemoryGrant.Purpose) {
        let holder = (UnsafeRawPointer(Unmanaged.passUnretained(node).toOpaque()), UnsafeMutableRawPointer(context))
        switch purpose {
        case .work: self.init(holder) { bytes, holder throws(CommandError) in try Self.ask(bytes, holder, for: .work) }
        case .removal:
            self.init(holder) { bytes, holder throws(CommandError) in try Self.ask(bytes, holder, for: .removal) }
        }
    }

    private static func ask(_ bytes: Int, _ holder: Holder, for purpose: MemoryGrant.Purpose) throws(CommandError) {
        let node = Unmanaged<Node>.fromOpaque(holder.node).takeUnretainedValue()
        let context = holder.context.assumingMemoryBound(to: ExecutionContext.self)
        var heldBytes = context.pointee.grantedBytes
        guard node.memory.grant(bytes, held: &heldBytes, for: purpose) else {
            throw .lacksMemory(neededBytes: bytes, freeBytes: heldBytes + node.memory.grantableBytes(for: purpose))
        }
        context.pointee.grantedBytes = heldBytes
    }
}

extension RequestMemory {
    /// `countedBytes` is the part of `MemoryBudget.clientBytes` that belongs to the request itself.
    public init(_ node: Node, countedBytes: Int = 0) {
        self.init(
            limitBytes: node.memory.enforcedBytes, dataBytes: node.memory.dataBytes,
            clientBytes: node.memory.clientBytes.load(ordering: .relaxed) - countedBytes,
            spareBytes: node.memory.spareBytes, makesRoom: node.memory.makesRoom)
    }
}
