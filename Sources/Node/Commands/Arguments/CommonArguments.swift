/// Arguments that commands of several families take: patterns, slots, databases and timeouts.
import A2Base
import A2CRDT
import A2JSON
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

extension Arguments {
    /// Returns the glob pattern at `index`. Throws if the pattern cannot be matched in linear time.
    public func pattern(_ index: Int) throws(CommandError) -> ByteView {
        guard GlobPattern(self[index]).isTooComplex else { return self[index] }
        throw .built("ERR the pattern has more than \(GlobPattern.innerSegmentElementsMax) characters between two '*'")
    }
}

extension Arguments {
    public func slot(_ index: Int) throws(CommandError) -> Int {
        guard let slot = self[index].canonicalInteger, 0..<Int64(Slots.count) ~= slot else {
            throw .fixed("ERR Invalid or out of range slot")
        }
        return Int(slot)
    }
}

extension Invocation {
    /// Parses a database index. As in Redis, it is checked first as a 32-bit integer and then for range.
    public func database(at index: Int) throws(CommandError) -> Int {
        let number = try arguments.integer(index)
        guard let narrow = Int32(exactly: number) else {
            throw .fixed("ERR value is out of range, value must between -2147483648 and 2147483647")
        }
        guard narrow >= 0, narrow < node.configuration.selectableCount else { throw .databaseOutOfRange }
        return Int(narrow)
    }
}

extension Invocation {
    /// Parses a timeout in milliseconds, with Redis' error texts.
    public func timeoutMilliseconds(_ index: Int) throws(CommandError) -> Int64 {
        guard let timeout = arguments[index].canonicalInteger else {
            throw .fixed("ERR timeout is not an integer or out of range")
        }
        guard timeout >= 0 else { throw .fixed("ERR timeout is negative") }
        return timeout
    }
}
