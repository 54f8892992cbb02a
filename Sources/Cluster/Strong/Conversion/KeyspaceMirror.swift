/// Rebuilds whole keys from a keyspace's feed. Only large collections are kept, as the feed sends just their changes.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState

public final class KeyspaceMirror {
    private let state: KeyspaceState
    private let scope: KeyspaceScope
    private let runner: RequestExecutor

    public init(_ keyspace: Keyspace, _ runner: RequestExecutor) {
        self.runner = runner
        state = KeyspaceState(keyspace.definition, on: runner.node)
        scope = KeyspaceScope(keyspace, state.partition)
    }

    /// Calls `show` for each key that is complete after its copy. Returns the names of the keys that it needs whole.
    public func apply(_ batch: CopyBatch, unixMilliseconds: Int64, show: (FedKey) -> Void) -> [[UInt8]] {
        let database = state.definition.database
        var missing: [[UInt8]] = []
        state.time = KeyspaceTime(milliseconds: unixMilliseconds)
        runner.enter(state, scope)
        for copy in batch.copies {
            guard runner.visit({ batch.write(copy, database: database, in: $0) }) else {
                missing.append(copy.key.name)
                continue
            }
            if copy.hasMore { continue }
            copy.key.name.withView { name in
                runner.visit { visit in
                    let key = visit.key(name, database: database)
                    let changed = copy.kind == .changes ? copy.elements.map(\.name) : nil
                    show(
                        FedKey(
                            WaitedKey(database: database, name: copy.key.name), key, in: visit, changedElements: changed
                        ))
                    if (key.peekCollection()?.count ?? 0) <= KeyCopy.smallCountMax { key.delete() }
                }
            }
        }
        while state.maintain(runner.context, sweeps: true) {}
        runner.frames.bytes.removeAll()
        runner.leave()
        return missing
    }
}
