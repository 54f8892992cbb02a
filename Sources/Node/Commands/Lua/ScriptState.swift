/// One thread's Lua state. It is opened by the first script and caches compiled code.
import A2Base
import A2CLua
import A2NodeState
import A2RESP

/// A compiled script or function in one thread's Lua state.
public struct CompiledCode {
    let function: Int32
    public let rules: ScriptRules
}

public final class ScriptState {
    private let state: OpaquePointer
    /// The Lua state holds an unretained pointer to it.
    private let host: ScriptHost
    /// The compiled scripts, each with the `ScriptStore.generation` at which it was last known to exist.
    private var scripts: [ScriptHash: (code: CompiledCode, generation: UInt64)] = [:]
    public let libraries: LibraryLoader

    /// Bounds the cache, for clients that generate a new script for every call.
    private static let scriptsMax = 1000
    private var memoryBytesMax: Int { libraries.memoryBytesMax }

    public init?(_ host: ScriptHost, _ node: Node, memoryBytesMax: Int) {
        guard let state = a2_script_open(host.functions, memoryBytesMax) else { return nil }
        self.state = state
        self.host = host
        libraries = LibraryLoader(state, host, node, memoryBytesMax: memoryBytesMax)
    }

    deinit { a2_script_close(state) }

    public var memoryBytes: Int { a2_script_memory(state) }

    public func limitMemory(toBytes bytes: Int) {
        if bytes < memoryBytesMax { a2_script_collect(state) }
        libraries.memoryBytesMax = bytes
        a2_script_set_memory_max(state, bytes)
    }

    /// Collects Lua's garbage between scripts, but only if the heap is so small that this takes microseconds.
    public func collectGarbage() { if memoryBytes < 1 << 20 { a2_script_collect(state) } }

    public func known(_ hash: ScriptHash, generation: UInt64) -> CompiledCode? {
        guard let found = scripts[hash], found.generation == generation else { return nil }
        return found.code
    }

    public func compile(_ script: Script, generation: UInt64) throws(CommandError) -> CompiledCode {
        if let code = scripts[script.hash]?.code {
            scripts[script.hash] = (code, generation)
            return code
        }
        if scripts.count >= Self.scriptsMax || memoryBytes > memoryBytesMax / 4 {
            for script in scripts.values { a2_script_forget(state, script.code.function) }
            scripts.removeAll()
            a2_script_collect(state)
            libraries.unloadIfCrowded()
        }
        var failure = a2_script_bytes(start: nil, count: 0)
        let function = script.text.withView {
            a2_script_compile(state, a2_script_bytes($0.dropFirst(script.codeStart)), &failure)
        }
        guard function >= 0 else {
            throw .bytes(Array("ERR Error compiling script (new function): ".utf8) + ByteView(failure).array)
        }
        let code = CompiledCode(function: function, rules: script.rules)
        scripts[script.hash] = (code, generation)
        return code
    }

    /// Runs a script or function. The reply is RESP-encoded for the client, and valid until the next run.
    public func run(
        _ code: CompiledCode, _ call: ScriptCall, _ arguments: Arguments, protocolVersion: UInt8, seed: UInt64
    ) -> (outcome: a2_script_outcome, reply: ByteView) {
        var reply = a2_script_bytes(start: nil, count: 0)
        let outcome = withUnsafeTemporaryAllocation(of: a2_script_bytes.self, capacity: arguments.count) { texts in
            for index in 3..<arguments.count {
                texts.initializeElement(at: index, to: a2_script_bytes(arguments[index]))
            }
            return call.withName(arguments) { name in
                var run = a2_script_run(
                    function: code.function, is_library_function: call.kind == .function,
                    protocol: Int32(protocolVersion), seed: seed, name: a2_script_bytes(name),
                    keys: texts.baseAddress.map { $0 + call.keys.lowerBound }, key_count: call.keys.count,
                    arguments: texts.baseAddress.map { $0 + call.keys.upperBound },
                    argument_count: arguments.count - call.keys.upperBound)
                return a2_script_execute(state, &run, &reply)
            }
        }
        return (outcome, ByteView(reply))
    }
}
