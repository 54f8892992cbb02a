/// Glob patterns as arguments of commands.
import Base
import NodeState
import RESP

extension Arguments {
    /// Refuses a pattern that cannot be matched in linear time.
    func pattern(_ index: Int) throws(CommandError) -> ByteView {
        guard GlobPattern(self[index]).isTooComplex else { return self[index] }
        throw .built("ERR the pattern has more than \(GlobPattern.innerSegmentElementsMax) characters between two '*'")
    }
}
