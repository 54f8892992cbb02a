/// HRANDFIELD and ZRANDMEMBER with a count: random elements, optionally with their values or scores.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

extension Invocation {
    /// `option` is the keyword that requests values or scores, which `replySecond` writes.
    mutating func replyRandomPairs(
        _ type: ValueType, _ option: StaticString, _ replySecond: (inout Invocation, CollectionElement) -> Void
    ) throws(CommandError) {
        let wanted = try arguments.signedCount(2)
        let withSecond = arguments.count == 4 && arguments.isWord(3, option)
        guard arguments.count == 3 || withSecond else { throw .syntax }
        if withSecond, !(-(Int.max / 2)...Int.max / 2 ~= wanted) { throw .fixed("ERR value is out of range") }
        guard let collection = try collection(1, type), wanted != 0 else { return reply.array(0) }
        // Pairs are nested arrays in RESP3 and flattened in RESP2.
        let isNested = withSecond && reply.protocolVersion >= 3
        let length = reply.beginDeferredArray()
        var count = 0
        func show(_ element: CollectionElement) {
            count += withSecond && !isNested ? 2 : 1
            if isNested { reply.array(2) }
            reply.bulk(element.name)
            if withSecond { replySecond(&self, element) }
        }
        if wanted > 0 {
            collection.randomElements(wanted, show)
        } else {
            for _ in 0..<(-wanted) where !reply.hasOverflowed { collection.randomElement().map(show) }
        }
        reply.endDeferred(length, count: count)
    }
}
