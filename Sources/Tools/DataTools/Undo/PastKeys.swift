/// Reads the keys of a replayed partition as a client would. Exporting its state and decoding that again would take
/// several times as long as the replay.

import A2Base
import A2CRDT
import A2Execution
import A2JSON
import A2Keyspace
import A2Migration
import A2ToolSupport

extension PastSnapshot {
    /// The selected keys, as they were at the moment. `body` must not keep their names.
    func forEachKey(in index: Int, _ body: (VisibleKey) throws(ToolFailure) -> Void) throws(ToolFailure) {
        let node = try node(holding: index)
        let time = moment.end.unixMilliseconds
        let partition = node.partitions[index]
        let context = UnsafeMutablePointer<ExecutionContext>.allocate(capacity: 1)
        context.initialize(to: ExecutionContext(random: SeededRandom(seed: 1)))
        defer { context.deinitialize(count: 1).deallocate() }
        context.pointee.nowMilliseconds = time
        var special: Set<DatabaseKey> = []
        // Strong keys do not depend on the partitions that a node holds.
        for database in try holds(index) ? keys.databases.sorted() : [] {
            // Reading may reclaim expired entries, so the scan is finished first.
            var names = [UInt8]()
            var ends = [Int]()
            var position: UInt64? = 0
            while let at = position {
                position = partition.pointee.visitKeys(database: database, from: at, nowMilliseconds: time) { key in
                    guard keys.matches(key.name) else { return }
                    names.append(contentsOf: key.name.raw)
                    ends.append(names.count)
                }
            }
            try names.withView { (names) throws(ToolFailure) in
                var start = 0
                for end in ends {
                    let name = names.slice(start, end - start)
                    start = end
                    let handle = KeyHandle(
                        partition: partition, context: context, database: database,
                        hash: partition.pointee.hash(of: name), name: name)
                    let value: VisibleValue?
                    if let collection = handle.peekCollection() {
                        guard collection.type != .quota, !collection.hasFieldDeadlines else {
                            special.insert(DatabaseKey(database: database, key: name.array))
                            continue
                        }
                        value = handle.exportedValue
                    } else {
                        value = handle.bytes(of: handle.peek()).map { .string($0.array) }
                    }
                    guard let value else { continue }
                    try body(
                        VisibleKey(database: database, name: name, value: value, deadline: handle.deadlineMilliseconds))
                }
            }
        }
        if let state = strong.keys.state(of: index) { try keys.forEach(in: state, partition: index, at: time, body) }
        guard !special.isEmpty else { return }
        // A quota needs its ledger, and a hash the deadlines of its fields, which the state has.
        try keys.forEach(in: node.state(index), partition: index, at: time) { (key) throws(ToolFailure) in
            if special.contains(DatabaseKey(database: key.database, key: key.name.array)) { try body(key) }
        }
    }
}
