/// Finds the code that a call of a script needs at another node.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState

struct CodeLookup {
    enum Need {
        case nothing
        case script(Script)
        case unknownScript
        case libraries(VersionVector)
    }

    /// This cache of scripts and `versions` are valid only while `ScriptStore.generation` equals `generation`.
    private var loaded: [ScriptHash: Script] = [:]
    private var versions: VersionVector?
    private var generation: UInt64 = 0

    private static let loadedMax = 1000

    /// The call's arguments with a hash that no script has, so that the other node replies NOSCRIPT. With the real hash
    /// it might run the script, which it may have from a third node's EVAL.
    static func withUnknownHash(_ arguments: Arguments) -> [[UInt8]] {
        var words = arguments.words
        words[1] = Array(repeating: UInt8(ascii: "0"), count: 40)
        return words
    }

    mutating func need(
        of call: ScriptCall, _ arguments: Arguments, _ executor: inout Executor
    ) -> Need {
        let node = executor.node
        if generation != node.scripts.generation || loaded.count > Self.loadedMax {
            loaded = [:]
            versions = nil
            generation = node.scripts.generation
        }
        let isReserved = executor.reserved.contains(StoredCode.partition)
        switch call.source {
        case .text(let hash):
            if node.scripts.find(hash) == nil { executor.rememberIfValid(arguments[1], hash) }
            return .nothing
        case .hash(let hash):
            if let script = loaded[hash] ?? node.scripts.find(hash) { return .script(script) }
            if isReserved { return .nothing }
            executor.locking.acquire(StoredCode.partition)
            executor.withStoredCode { loaded[hash] = $0.loadedScript(hash).flatMap { try? Script($0, hash) } }
            executor.locking.release(StoredCode.partition)
            return loaded[hash].map(Need.script) ?? .unknownScript
        case .function:
            if versions == nil, !isReserved { versions = executor.versions(StoredCode.partition) }
            return versions.map(Need.libraries) ?? .nothing
        }
    }
}
