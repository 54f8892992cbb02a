/// Glob patterns as arguments of commands.
import A2Base
import A2NodeState
import A2RESP

extension Arguments {
    /// Refuses a pattern that cannot be matched in linear time.
    func pattern(_ index: Int) throws(CommandError) -> ByteView {
        guard GlobPattern(self[index]).isTooComplex else { return self[index] }
        throw .built("ERR the pattern has more than \(GlobPattern.innerSegmentElementsMax) characters between two '*'")
    }
}
