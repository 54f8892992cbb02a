/// Evicts keys for a command whose `MemoryGrant` was refused, so that a full cache runs what an empty one would.
///
/// A handler asks for memory while it holds its partitions, and cannot evict there. So it is handed over to the script
/// thread, which evicts and runs it again. The size of a large argument is known in advance, and a loop evicts for it.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState

/// The handling of a refused grant.
public enum RoomRequest: Equatable {
    /// The command gets OOM.
    case unavailable
    /// The command is handed over.
    case available
    /// The last command was handed over, because it lacked this much memory.
    case made(missingBytes: Int)
}

extension Executor {
    /// Evicted beyond the need, for what other clients write before the command runs.
    private static var slackBytes: Int { 2 << 20 }
    /// A command in more partitions than this may lose its own keys to eviction, or else too few could go.
    private static var sparedPartitionsMax: Int { 16 }

    private var mayEvict: Bool {
        node.memory.evictionPolicy != .noEviction && node.memory.limitBytes > 0 && !node.memory.canSpill && takesWrites
            && node[gate: .following] == nil
    }

    /// Whether the work that has failed with `error` is to be handed over. The caller must have written nothing, or
    /// roll back.
    mutating func requestsRoom(after error: CommandError) -> Bool {
        guard case .lacksMemory(let neededBytes, let freeBytes) = error, roomRequest != .unavailable, mayEvict else {
            return false
        }
        roomRequest = .made(missingBytes: neededBytes - freeBytes)
        return true
    }

    /// Evicts until `missingBytes` more can be granted, outside the `named` partitions of the command. Returns false,
    /// and evicts nothing, if all evictable keys would not be enough. No partition may be locked.
    public mutating func evict(missingBytes: Int, sparing named: PartitionSet = PartitionSet()) -> Bool {
        let excessBytes = node.memory.excessBytes(forMissing: missingBytes)
        if excessBytes <= 0 { return true }
        let former = reserved
        if named.count <= Self.sparedPartitionsMax { reserved.formUnion(named) }
        defer { reserved = former }
        guard mayEvict, hasEvictable(bytes: excessBytes) else { return false }
        probe("a cache evicts for one command")
        let client = writer.take()
        defer { writer = client }
        // The bytes are counted here, because the writes of other clients could keep the total from falling.
        var leftBytes = excessBytes + Self.slackBytes
        // While a member is away, some deletions free nothing.
        var futileCount = 0
        while leftBytes > 0, futileCount < 16 {
            let freedBytes = max(evictOne() ?? 0, 0)
            leftBytes -= freedBytes
            futileCount = freedBytes > 0 ? 0 : futileCount + 1
        }
        return true
    }

    /// Whether the keys that the policy may evict outside the reserved partitions take at least `bytes`.
    private func hasEvictable(bytes: Int) -> Bool {
        var leftBytes = bytes
        for index in 0..<Slots.partitionCount where leftBytes > 0 && !reserved.contains(index) {
            let partition = partitions[index]
            var count = VolatileCount()
            var found: Int?
            while found == nil {
                var bucketsLeft = Self.walkBucketsMax
                found = slice(of: index) {
                    guard partition.pointee.phase.takesClients else { return 0 }
                    guard node.memory.evictionPolicy.considersVolatileOnly else { return partition.pointee.usedBytes }
                    return count.step(&partition.pointee, bucketsLeft: &bucketsLeft)
                }
            }
            leftBytes -= found ?? 0
        }
        return leftBytes <= 0
    }

    /// Takes a memory grant for a write with megabytes of arguments, which its frame copies. With `evicts`, a cache
    /// makes room for it. Returns nil if the log and the memory have room, and otherwise the error.
    public mutating func refusal(ofLargeWrite bytes: Int, evicts: Bool) -> CommandError? {
        if let refusal = node.refusal(ofLoggedBytes: bytes) { return refusal }
        let grant = CommandGrant(on: node, context, for: .work)
        if (try? grant.grow(to: 2 * bytes)) != nil { return nil }
        if evicts { _ = evict(missingBytes: 2 * bytes - node.memory.grantableBytes(for: .work)) }
        do { try grant.grow(to: 2 * bytes) } catch { return error }
        return nil
    }
}
