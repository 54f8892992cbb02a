/// Lua on one loop: the first script opens it, and it keeps what it has compiled.
import Base
import CLua
import Commands

final class ScriptState {
    private let state: OpaquePointer
    private let host: ScriptHost
    private var functions: [ScriptHash: Compiled] = [:]
    /// Of the node's scripts, when these were compiled.
    private var generation: UInt64 = 0
    private var runs = 0

    private struct Compiled {
        let script: Script
        let function: Int32
    }

    /// A script made anew for each call must not fill the memory.
    private static let functionsMax = 1000
    private static let runsBetweenCollections = 5000

    init?(_ host: ScriptHost, memoryBytesMax: Int) {
        guard let state = a2_script_open(host.functions, memoryBytesMax) else { return nil }
        self.state = state
        self.host = host
    }

    deinit { a2_script_close(state) }

    /// To be called before a run: the settings may have changed, and the node's scripts may be gone.
    func prepare(memoryBytesMax: Int, generation: UInt64) {
        a2_script_set_memory_max(state, memoryBytesMax)
        runs += 1
        if generation != self.generation || functions.count > Self.functionsMax { forgetAll() }
        self.generation = generation
        if runs % Self.runsBetweenCollections == 0 { a2_script_collect(state) }
    }

    private func forgetAll() {
        for compiled in functions.values { a2_script_forget(state, compiled.function) }
        functions.removeAll()
        a2_script_collect(state)
    }

    func known(_ hash: ScriptHash) -> Script? { functions[hash]?.script }

    func compile(_ script: Script) throws(CommandError) {
        if functions[script.hash] != nil { return }
        var failure = a2_script_bytes(start: nil, count: 0)
        let function = script.text.withView {
            a2_script_compile(state, a2_script_bytes($0.dropFirst(script.codeStart)), &failure)
        }
        guard function >= 0 else {
            throw .bytes(Array("ERR Error compiling script (new function): ".utf8) + ByteView(failure).array)
        }
        functions[script.hash] = Compiled(script: script, function: function)
    }

    /// Runs a script that has been compiled. The reply is as the client reads it, and valid until the next run.
    func run(
        _ call: ScriptCall, _ arguments: Arguments, protocolVersion: UInt8, seed: UInt64
    ) -> (outcome: a2_script_outcome, reply: ByteView) {
        guard let function = functions[call.hash]?.function else { preconditionFailure("a script not compiled") }
        var reply = a2_script_bytes(start: nil, count: 0)
        let outcome = withUnsafeTemporaryAllocation(of: a2_script_bytes.self, capacity: arguments.count) { texts in
            for index in 0..<arguments.count {
                texts.initializeElement(at: index, to: a2_script_bytes(arguments[index]))
            }
            return call.hash.digits.withView { name in
                var run = a2_script_run(
                    function: function, is_library_function: false, protocol: Int32(protocolVersion), seed: seed,
                    name: a2_script_bytes(name), keys: texts.baseAddress.map { $0 + call.keys.lowerBound },
                    key_count: call.keys.count, arguments: texts.baseAddress.map { $0 + call.arguments.lowerBound },
                    argument_count: call.arguments.count)
                return a2_script_execute(state, &run, &reply)
            }
        }
        return (outcome, ByteView(reply))
    }
}
