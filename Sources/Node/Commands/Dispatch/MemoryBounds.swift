/// The bounds of `RequestMemory`, for handlers whose values or replies can be much larger than their arguments.
import A2Base
import A2NodeState

extension Invocation {
    /// How much this command may grow the data. Its arguments are already counted as client memory.
    public var valueBytesMax: Int { min(RequestMemory(node).valueBytesMax, .max / 2) + arguments.totalBytes }

    /// To be called before a value grows by more than its arguments.
    @inline(__always)
    public func requireMemory(valueBytes: Int) throws(CommandError) {
        if valueBytes > RequestMemory.bytesMin, valueBytes > valueBytesMax { throw RequestMemory(node).refusal }
    }

    public func requireMemory(temporaryBytes: Int) throws(CommandError) {
        if temporaryBytes > RequestMemory.bytesMin, temporaryBytes > RequestMemory(node).temporaryBytesMax {
            throw RequestMemory(node).refusal
        }
    }

    /// How many pending entries this command may write. Each stores its group and consumer names.
    public func pendingEntriesMax(nameBytes: Int) -> Int { max(valueBytesMax / max(nameBytes, 1), 1) }

    /// A size-limited list for the parts of a collection that will be stored.
    public func boundedList() -> NameList { NameList(bytesMax: valueBytesMax, overheadBytes: 32) }
}
