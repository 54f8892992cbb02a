/// The exchange of counters and settings between a loop and the node, about ten times a second.
import A2Commands
import A2Keyspace
import A2NodeState

extension Executor {
    /// Publishes this loop's counters for INFO and picks up changed settings.
    public mutating func publishCounters() {
        samplePace.tick()
        // Release any leftover memory grant: a command that was admitted with one may have had to wait instead of
        // running.
        endGrant()
        publishCounts()
        node.memory.refresh(&context.pointee.access)
        // Only the first loop samples the node's statistics, on behalf of all loops.
        if statistics === node.statistics.loops.first { node.sample(nowMilliseconds: context.pointee.nowMilliseconds) }
    }

    func publishCounts() {
        var counts = LoopCounts.Values()
        counts.keyspaceHits = context.pointee.keyspaceHits
        counts.keyspaceMisses = context.pointee.keyspaceMisses
        counts.expiredKeys = context.pointee.expiredKeys
        counts.evictedKeys = context.pointee.evictedKeys
        counts.frames = context.pointee.framesWritten
        counts.frameBytes = context.pointee.frameBytes
        statistics.publish(counts)
    }
}
