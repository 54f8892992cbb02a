/// Chooses the key to evict from samples of random partitions, as Redis samples its table.
import A2Base
import A2Keyspace
import A2NodeState

public struct EvictionChooser {
    /// A candidate with less coldness than this is much warmer than the last one chosen, so more samples are taken.
    private var coldnessMin = 0
    /// The length of the last pause of the background eviction, in rounds; `pauseRoundsLeft` is what remains of it. A
    /// round is due at each tick.
    private var pauseRounds = 0
    private var pauseRoundsLeft = 0

    private static let pauseRoundsMax = 100

    public init() {}

    mutating func beginBackgroundRound() -> Bool { exchange(&pauseRoundsLeft, with: max(pauseRoundsLeft - 1, 0)) == 0 }

    /// Backs off exponentially after a round that freed no memory. While a member is away some deletions free nothing,
    /// and repeating them at full speed would empty the cache.
    mutating func endBackgroundRound(hasFreedMemory: Bool) {
        pauseRounds = hasFreedMemory ? 0 : min(2 * pauseRounds + 1, Self.pauseRoundsMax)
        pauseRoundsLeft = pauseRounds
    }

    /// Samples the partitions and returns the best key to evict; nil if there is none.
    public mutating func choose(
        on node: Node, locking: PartitionLocks, skipping reserved: PartitionSet = PartitionSet(),
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) -> EvictionCandidate? {
        let policy = node.memory.evictionPolicy
        let samples = node.memory.evictionSamples
        var sampler = EvictionSampler(policy)
        sampler.sparesColdKeys = node.memory.isFullOfUnsettledValues
        let start = context.pointee.random.below(Slots.partitionCount)
        for step in 0..<Slots.partitionCount {
            let index = (start + step * 97) & (Slots.partitionCount - 1)
            if reserved.contains(index) { continue }
            locking.acquire(index)
            let partition = node.partitions[index]
            if partition.pointee.phase.takesClients {
                sampler.sample(&partition.pointee, keysMax: samples, &context.pointee)
            }
            locking.release(index)
            // A sample may have only hot keys, above all in a partition that has few others left.
            let rounds = (sampler.best?.coldness ?? 0) < coldnessMin ? 4 : 1
            if sampler.sampledCount >= rounds * samples { break }
        }
        guard let best = sampler.best else { return nil }
        // Lower the threshold to two thirds for LRU, but not for LFU, whose counter is logarithmic.
        coldnessMin = policy.countsFrequency ? best.coldness : policy.readsAccess ? best.coldness * 2 / 3 : 0
        return best
    }
}
