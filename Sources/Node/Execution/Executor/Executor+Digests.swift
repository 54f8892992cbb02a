/// Anti-entropy: digests of a partition's data, and the states of single keys that differ.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState

extension Executor {
    /// Locks the partition for one slice. Returns whether the survey has ended.
    public func advance(_ survey: inout PartitionSurvey, _ partition: Int) -> Bool {
        sliceUnlessParked(of: partition) { survey.advance(partitions[partition], stepsMax: 1024) } ?? true
    }

    public func writeKeyStates(
        _ partition: Int, _ keys: [(database: Int, name: [UInt8])], into output: inout ByteBuffer
    ) {
        locking.acquire(partition)
        defer { locking.release(partition) }
        KeyStates.write(keys, of: partitions[partition].pointee, into: &output)
    }

    /// Adopts the states that win.
    public mutating func adoptKeyStates(
        _ partition: Int, _ states: ByteView, limit: Stamp, key: (UInt64, UInt64)
    ) -> StateJoinOutcome {
        Self.reserving(node.backlog.log, upTo: limit) { limit in
            locking.acquire(partition)
            defer { locking.release(partition) }
            let outcome = KeyStates(states).adopt(in: partitions[partition], limit: limit, key: key, context)
            if case .joined(let count) = outcome, count > 0 { enterKeyStates(partition, states) }
            tellListeners()
            return outcome
        }
    }
}
