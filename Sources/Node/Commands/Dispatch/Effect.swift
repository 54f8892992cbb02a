/// Work that a handler leaves to the executor or the event loop.
import A2Base
import A2Keyspace
import A2NodeState

/// Large payloads are indirect. Every command resets its effect, and inline payloads would turn that reset into a
/// function call that releases them.
public enum Effect {
    case none
    /// Run what MULTI queued.
    case exec
    /// Visit the partitions one by one, then reply.
    case walk(Walk)
    /// WATCH the keys of the call; UNWATCH all.
    case watch
    case unwatch
    /// A request that only the server can carry out.
    indirect case host(HostRequest)
    /// The server requests made by a transaction's commands, in order.
    case hostList([OrderedRequest])
    /// Nothing was executed. A script, or a command that copies many elements, is slow or needs a reserved partition,
    /// so the script thread must run it.
    indirect case handOver(PartitionSet)
    /// Block the client on keys.
    case block(Waiter)
    /// No tokens were spent and nothing was replied: run the command again later.
    indirect case awaitTokens(TokenWait)
    /// The command has failed, and so does the transaction around it, as a whole.
    indirect case rollBack(CommandError)
    /// Close the connection once the reply is sent.
    case close
}

/// A command that scans all partitions in slices: KEYS, SCAN, FLUSHALL, DBSIZE, RANDOMKEY.
///
/// The executor locks one partition at a time and serves other clients between slices, so the data may change between
/// visits. Inside MULTI all partitions are locked and the scan runs to completion.
open class Walk {
    /// The partition to visit next, nil when done.
    public var partition: Int? = 0
    /// See `PartitionArray.count`.
    public var partitionCount = Slots.partitionCount

    /// Nil for all partitions.
    public private(set) var covered: PartitionSet?

    /// The cold values that the next visit needs. Unless the walk's caller fetches them first, that visit waits for the
    /// disk.
    public var wantedValues: ColdRequest?
    public var fetch: ColdFetch?
    /// The time that the walk's command has taken so far, if it is added to the statistics only at the end; otherwise
    /// nil.
    public var uncountedTicks: UInt64?

    public init() {}

    /// Processes about `bucketsMax` buckets of the locked partition and sets `partition` to the one to visit next.
    open func visit(_ partition: inout PartitionVisit) {}

    /// Tries to move past the current partition without its lock, using its summary in `ParkedPartitions`. Returns
    /// whether it did.
    open func passParked() -> Bool { false }

    /// Writes the reply once `partition` is nil.
    open func finish(_ call: inout Invocation) {}

    public func advance() { if let at = partition { move(to: at + 1) } }

    /// Continues with the first covered partition from `first` on.
    public func move(to first: Int) {
        partition = (min(first, partitionCount)..<partitionCount).first { covered?.contains($0) ?? true }
    }

    /// Restricts the walk to the partitions in `scope`; nil means all. Call before the first visit.
    public func limited(to scope: PartitionSet?) -> Self {
        covered = scope
        if let at = partition { move(to: at) }
        return self
    }
}
