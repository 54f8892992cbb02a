/// The memory of handlers whose values, replies or working memory can be much larger than their arguments.
///
/// A handler asks before it writes anything. `RequestMemory` bounds what it may take, and a grant makes sure that the
/// process has it. The estimates are upper bounds of what the script memory_sweep.py measures, on the node and on a peer.
import A2Backlog
import A2Base
import A2Keyspace
import A2NodeState

extension Invocation {
    /// The working memory for each element that is written or removed: its entry in the draft, and its record.
    private static var bytesPerWrittenElement: Int { 256 }
    /// The working memory for each element that is copied to an array of its own, to be sorted.
    private static var bytesPerListedElement: Int { 128 }
    /// The working memory for each stream entry that is listed, and then changed with a record for each of its cells.
    private static var bytesPerChangedEntry: Int { 640 }
    /// The estimated memory for each key that a blocked client waits for.
    private static var bytesPerAwaitedKey: Int { 512 }
    /// A command with fewer arguments than this needs no memory grant for them.
    @inline(__always) public static var ungrantedArgumentsMax: Int { 8192 }

    /// How much this command may grow the data. The size of its arguments is added to the limit, because they are
    /// already counted as client memory.
    public var valueBytesMax: Int { min(RequestMemory(node).valueBytesMax, .max / 8) + arguments.totalBytes }

    /// Raises the command's grant to `bytes`.
    @inline(__always)
    public func requireGrant(bytes: Int, for purpose: MemoryGrant.Purpose = .work) throws(CommandError) {
        if bytes > MemoryGrant.ungrantedBytesMax { try grant(for: purpose)?.grow(to: bytes) }
    }

    /// The command's memory grant, for code that finds out step by step how much memory it needs.
    public var grant: CommandGrant? { grant(for: purpose) }

    private var purpose: MemoryGrant.Purpose {
        let flags = command.pointee.flags
        return flags.contains(.write) && !flags.contains(.denyOutOfMemory) ? .removal : .work
    }

    /// Call before a value grows by more than the command's arguments. Four times its size is requested, because a peer
    /// holds it in a frame, in its key, and in a message whose buffer is copied as it grows.
    @inline(__always)
    public func requireMemory(valueBytes: Int) throws(CommandError) {
        guard valueBytes > MemoryGrant.ungrantedBytesMax / 4 else { return }
        if valueBytes > RequestMemory.bytesMin, valueBytes > valueBytesMax { throw RequestMemory(node).refusal }
        try requireLogSpace(bytes: valueBytes)
        try requireGrant(bytes: 4 * valueBytes)
    }

    /// To be called before a string of `length` bytes is changed in part, up to the offset `end`.
    @inline(__always)
    public func requireMemory(toPatch key: KeyHandle, length: Int, end: Int) throws(CommandError) {
        try requireMemory(valueBytes: end - length)
        guard length > MemoryGrant.ungrantedBytesMax / 4 else { return }
        try requireGrant(bytes: key.copiedBytes(ofPatchTo: max(length, end)))
    }

    /// Throws if the log has no room for a large write. A write from a Redis primary is exempt and waits for disk space
    /// instead, because the primary would not repeat it.
    @inline(__always)
    public func requireLogSpace(bytes: Int) throws(CommandError) {
        guard bytes > 64 << 10, !replaysPrimary, command.pointee.flags.mayWrite else { return }
        if let refusal = node.refusal(ofLoggedBytes: bytes, isStrong: session.strong.isHosted) { throw refusal }
    }

    public func requireMemory(temporaryBytes: Int) throws(CommandError) {
        if temporaryBytes > RequestMemory.bytesMin, temporaryBytes > RequestMemory(node).temporaryBytesMax {
            throw RequestMemory(node).refusal
        }
        try requireGrant(bytes: temporaryBytes)
    }

    /// Requests the log space and the memory to write `count` new elements of `bytes` in total.
    public func requireMemory(toWrite count: Int, bytes: Int) throws(CommandError) {
        try requireLogSpace(bytes: bytes + 8 * count)
        try requireGrant(toWrite: count, bytes: bytes)
    }

    public func requireGrant(toWrite count: Int, bytes: Int) throws(CommandError) {
        try requireGrant(bytes: count * Self.bytesPerWrittenElement + 4 * bytes)
    }

    /// Requests the memory to copy `count` elements of `bytes` in total.
    public func requireMemory(toList count: Int, bytes: Int) throws(CommandError) {
        try requireGrant(bytes: count * Self.bytesPerListedElement + 2 * bytes)
    }

    /// Requests the memory to remove `count` elements, with one record for each, and calls `requireTime(toRemove:)`.
    @inline(__always)
    public func requireMemory(toRemove count: Int, from collection: CollectionHandle) throws(CommandError) {
        guard count > 64 else { return }
        // The extra quarter covers the highest peak that memory_sweep.py has measured, on a busy machine.
        let bytes = count * Self.bytesPerWrittenElement * 5 / 4 + 2 * collection.footprintBytes(ofElements: count)
        try requireGrant(bytes: bytes, for: .removal)
        try requireTime(toRemove: count)
    }

    /// Leaves a removal of more than about 20 ms to the script thread, so that the loop serves its other clients. Call
    /// after the request for memory, because a cache does not evict for a handler that runs again.
    public func requireTime(toRemove count: Int) throws(CommandError) {
        guard count > 16_384, !mayTakeLong else { return }
        if command.pointee.hasSingleKey, !command.pointee.flags.contains(.blocking) { throw .takesLong }
    }

    /// Requests working memory in proportion to the number of arguments, each of which may be a key or an element.
    /// Writes are estimated for the costliest case, a sorted set, where two arguments make a member.
    @inline(never)
    public func requireMemoryForArguments() throws(CommandError) {
        let flags = command.pointee.flags
        let bytesPerArgument =
            flags.contains(.blocking)
            ? Self.bytesPerAwaitedKey
            : flags.contains(.denyOutOfMemory) ? 2 * Self.bytesPerWrittenElement : Self.bytesPerListedElement
        try requireGrant(
            bytes: arguments.count * bytesPerArgument + (flags.contains(.write) ? 2 * arguments.totalBytes : 0),
            for: purpose)
    }

    /// Requests the memory to remove, claim or release `count` stream entries, together with their pending entries.
    @inline(__always)
    public func requireMemory(toChangeEntries count: Int) throws(CommandError) {
        if count > 64 { try requireGrant(bytes: count * Self.bytesPerChangedEntry, for: purpose) }
    }

    /// Calls `memory` and returns how many of `wanted` elements the command may take. A blocked client is served during
    /// another client's write, which must not fail, so it gets at most 64 elements instead of OOM.
    @inline(__always)
    public func count(upTo wanted: Int, requiring memory: () throws(CommandError) -> Void) throws(CommandError) -> Int {
        do { try memory() } catch {
            if serving == nil { throw error }
            return min(wanted, 64)
        }
        return wanted
    }

    /// Requests memory for `wanted` pending entries, and returns how many the command may write. Each stores its group
    /// and consumer names, which take `nameBytes`.
    public func grantPendingEntries(_ wanted: Int, nameBytes: Int) -> Int {
        let entryBytes = 2 * (nameBytes + Self.bytesPerWrittenElement)
        let ungrantedCount = max(MemoryGrant.ungrantedBytesMax / entryBytes, 1)
        guard wanted > ungrantedCount else { return wanted }
        let bytesMax = max(node.memory.grantableBytes(for: .work) / 2, MemoryGrant.ungrantedBytesMax)
        let count = min(wanted, max(min(valueBytesMax, bytesMax) / entryBytes, 1))
        return (try? requireGrant(bytes: count * entryBytes)) == nil ? ungrantedCount : count
    }

    /// An empty list, limited to `valueBytesMax`, for the parts of a collection that the command will write.
    public func boundedList() -> NameList { NameList(bytesMax: valueBytesMax, overheadBytes: 32) }
}

extension Node {
    /// The error for a write that the log has no room for, which would get no reply until space is freed; otherwise
    /// nil. Writes up to 64 KB always pass. With `isStrong`, the space reserved for the main log does not count,
    /// because a strong keyspace has a log of its own.
    public func refusal(ofLoggedBytes bytes: Int, isStrong: Bool = false) -> CommandError? {
        guard bytes > 64 << 10, isStrong || backlog.log?.hasReservedSpace(upTo: backlog.end + UInt64(bytes)) == false,
            let freeBytes = persistence.withLock({ $0.diskSpace?.freeBytes }), freeBytes < bytes + bytes / 16
        else { return nil }
        return .built(
            "MISCONF The write-ahead log has no room for a write of \(String(humanBytes: bytes)), because only "
                + "\(String(humanBytes: freeBytes)) is free on its disk")
    }
}

extension KeyHandle {
    public var footprintBytes: Int { describe()?.footprintBytes ?? 0 }
}

extension CollectionHandle {
    /// The memory of this many elements of average size.
    public func footprintBytes(ofElements wanted: Int) -> Int {
        wanted >= count ? key.footprintBytes : (key.footprintBytes / count + 1) * wanted
    }
}
