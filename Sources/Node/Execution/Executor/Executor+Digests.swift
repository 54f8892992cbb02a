/// Anti-entropy: digests of a partition's data, and the states of single keys that differ.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState

extension Executor {
    /// Locks the partition for one slice of the survey. Returns true if the survey has ended, or if the partition is
    /// parked.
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

    /// Merges a peer's states of single keys, and logs those that win. `winsTie` decides whether the peer's state wins
    /// a tie, and runs while the partition is locked.
    public mutating func adoptKeyStates(
        _ partition: Int, _ states: ByteView, limit: Stamp,
        winsTie: (CellPlace, _ own: KeyState, _ theirs: KeyState) -> Bool
    ) -> StateJoinOutcome {
        Self.reserving(node.backlog.log, upTo: limit) { limit in
            locking.acquire(partition)
            defer { locking.release(partition) }
            var adopted = ByteBuffer()
            let outcome = KeyStates(states).adopt(
                in: partitions[partition], limit: limit, adopted: &adopted, context, winsTie: winsTie)
            if case .joined(let count) = outcome, count > 0 { enterKeyStates(partition, adopted.view) }
            notifyListeners()
            return outcome
        }
    }
}
