/// Memory that work takes from the node's budget before it allocates it, so that the process stays within its limit.
///
/// Measuring the process is too slow for work that allocates hundreds of megabytes in a moment. Such work asks first, in
/// steps if it does not know its size, and fails with OOM if the memory is not free. A command's grant is in its
/// `ExecutionContext`; see `CommandGrant`. This class is for work that lasts longer, and returns the memory when it is
/// destroyed.
import A2Base
import A2Keyspace

public final class MemoryGrant {
    public enum Purpose: Sendable {
        case work
        /// The command removes data, so it may also take the memory that is set aside for that.
        case removal
    }

    /// Each thread may take this much without asking.
    public static let ungrantedBytesMax = 4 << 20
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

/// The grant of the running command. The executor returns it after the commit.
public struct CommandGrant {
    private unowned(unsafe) let node: Node
    private let context: UnsafeMutablePointer<ExecutionContext>
    private let purpose: MemoryGrant.Purpose

    public init(on node: Node, _ context: UnsafeMutablePointer<ExecutionContext>, for purpose: MemoryGrant.Purpose) {
        self.node = node
        self.context = context
        self.purpose = purpose
    }

    @inline(__always)
    public func grow(to bytes: Int) throws(CommandError) {
        if bytes > MemoryGrant.ungrantedBytesMax { try askBudget(for: bytes) }
    }

    @inline(never)
    private func askBudget(for bytes: Int) throws(CommandError) {
        var heldBytes = context.pointee.grantedBytes
        guard node.memory.grant(bytes, held: &heldBytes, for: purpose) else {
            throw .lacksMemory(neededBytes: bytes, freeBytes: heldBytes + node.memory.grantableBytes(for: purpose))
        }
        context.pointee.grantedBytes = heldBytes
    }
}

extension CommandError {
    public var isLackOfMemory: Bool { if case .lacksMemory = self { true } else { false } }
}
