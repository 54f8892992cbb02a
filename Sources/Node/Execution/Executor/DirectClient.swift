/// A client on a thread of the node itself, which reads and writes without admission, a socket or an event loop.
/// Migrations, conversions and the thread that serves a Redis replica use it.
///
/// The client's writes are ordinary frames. Its clock is that of `ExecutionContext.replayPrimary` if it
/// `replaysPrimary`.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

public final class DirectClient {
    private var executor: Executor
    private let client = ScratchClient()
    private let replaysPrimary: Bool

    public init(_ node: Node, locking: PartitionLocks, random: SeededRandom, replaysPrimary: Bool) {
        self.replaysPrimary = replaysPrimary
        executor = Executor(
            node: node, locking: locking, statistics: LoopStatistics(rowCount: CommandTable.shared.rowCount),
            random: random)
    }

    public var database: Int {
        get { client.session.pointee.database }
        set { client.session.pointee.database = newValue }
    }

    public func setClock(_ unixMilliseconds: Int64) {
        let context = executor.context
        context.pointee.nowMilliseconds = unixMilliseconds
        if replaysPrimary { context.pointee.replayPrimary(at: unixMilliseconds) }
        context.pointee.access.seconds = UInt32(truncatingIfNeeded: unixMilliseconds / 1000)
        executor.node.memory.refresh(&context.pointee.access)
    }

    /// Locks one partition, and commits what `body` writes to it as one frame.
    public func visit<Result>(_ partition: Int, _ body: (PartitionVisit) -> Result) -> Result {
        executor.locking.acquire(partition)
        let result = body(held(partition))
        executor.commitOne(partition)
        executor.locking.release(partition)
        return result
    }

    /// Spills values if memory is short, and waits for the tier's disk if it must. No partition may be locked.
    public func makeRoom() { if executor.node.memory.hasTier { executor.spill(downTo: .writer, waitsForDisk: true) } }

    /// Lets the frame of the current `visit` have the writes of several keys.
    public func openDraft() { executor.context.pointee.drafts = true }

    /// Loads the stored users, the other definitions and the followed Redis server. Call before any other thread runs.
    public func loadSystemDatabases() { executor.loadUsers() }

    // MARK: Transactions

    /// Locks all partitions until `commit` or `rollBack`, so a command may touch keys that it does not declare.
    public func begin() {
        executor.held = .all
        executor.held.forEach { executor.locking.acquire($0) }
        executor.context.pointee.drafts = true
        executor.startTiming()
    }

    /// Access to a partition that the transaction has locked; valid until it is unlocked.
    public func held(_ partition: Int) -> PartitionVisit {
        PartitionVisit(partition: executor.partitions[partition], context: executor.context, bucketsMax: .max)
    }

    /// Runs a command in the transaction. Returns its error reply, or nil if it has succeeded.
    public func call(_ command: Command.Reference, _ arguments: Arguments) -> String? {
        guard command.pointee.accepts(argumentCount: arguments.count) else { return "ERR wrong number of arguments" }
        let reply = client.reply
        executor.growth = DraftGrowth(requestBytes: arguments.totalBytes)
        _ = executor.call(command, arguments, reply: reply, session: client.session)
        defer { reply.pointee.removeAll(release: ReplyWriter.release) }
        if let interruption = executor.interruption.take() {
            guard case .failed(let error) = interruption else { return "ERR the command was interrupted" }
            return String(decoding: error.text, as: UTF8.self)
        }
        let bytes = reply.pointee.buffer.view
        guard bytes.count > 3, bytes[0] == UInt8(ascii: "-") else { return nil }
        return bytes.slice(1, bytes.count - 3).string
    }

    /// Commits the transaction and unlocks all partitions. Its frames form a group, which the log replays whole or not
    /// at all.
    public func commit() {
        executor.commitHeld()
        executor.announceFlush()
    }

    public func rollBack() {
        executor.undo(executor.held, client.reply, to: client.reply.pointee.mark)
        executor.held.forEach { executor.locking.release($0) }
    }
}
