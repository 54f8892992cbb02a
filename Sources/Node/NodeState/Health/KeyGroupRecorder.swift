/// Notices when one command, transaction or script uses keys of different stems, so that no plan puts them into
/// different keyspaces.
///
/// Each executor has one. It sees every such call, because the rare ones are those that a sample would miss. Only a
/// combination that is new to it costs an allocation or a lock.
import A2Base
import Synchronization

public struct KeyGroupRecorder: ~Copyable {
    /// The distinct stems of the current group, each after a byte with its length.
    private var stems = ByteBuffer(capacity: 256)
    private var stemCount = 0
    private var database = 0
    /// The hashes of the groups that the `ConflictLog` has had since its reset number `resetCount`.
    private var recorded: Set<UInt64> = []
    private var resetCount = 0

    private static let stemsMax = 32
    /// With more combinations than this, the log has long merged them into their common prefix.
    private static let recordedMax = 4096

    public init() {}

    /// Adds the keys of a call to the current group.
    public mutating func add(_ command: CommandSpec.Reference, _ arguments: Arguments, database: Int) {
        self.database = database
        if command.pointee.flags.contains(.pubsub) { return }
        if command.pointee.hasSingleKey { return add(arguments[command.pointee.firstKey]) }
        command.pointee.forEachKey(arguments) { index, _ in add(arguments[index]) }
    }

    private mutating func add(_ key: ByteView) {
        let stem = key.slice(0, WorkloadSummary.stemLength(of: key))
        var known = ByteReader(stems.view)
        while !known.isAtEnd { if known.view(Int(known.byte())) == stem { return } }
        // Too many stems count as the empty one, which stands for the whole database.
        if stemCount == Self.stemsMax, !stem.isEmpty { return add(.empty) }
        stems.append(UInt8(stem.count))
        stems.append(stem)
        stemCount += 1
    }

    @inline(__always)
    public mutating func endGroup(on node: Node) {
        if stemCount > 1 { record(in: node.health.conflicts) }
        stemCount = 0
        stems.removeAll()
    }

    @inline(never)
    private mutating func record(in log: ConflictLog) {
        let count = log.resetCount.load(ordering: .relaxed)
        if exchange(&resetCount, with: count) != count { recorded = [] }
        let hash = keyHash(stems.view, seed: 0) &+ UInt64(database)
        guard recorded.count < Self.recordedMax, recorded.insert(hash).inserted else { return }
        var known = ByteReader(stems.view)
        let keys = (0..<stemCount).map { _ in known.view(Int(known.byte())).array }
        log.add(group: WorkloadSummary.Use(.together, database: database, example: "a command", keys: keys))
    }
}
