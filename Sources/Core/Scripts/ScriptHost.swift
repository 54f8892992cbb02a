/// What a running script asks of the node.
///
/// LuaJIT calls functions of C, which cannot be generic: so they find this class, and the executor's is its heir.
import Base
import CLua

class ScriptHost {
    /// Runs a command. The reply is valid until the next call; nil ends the script.
    func run(_ call: a2_script_call) -> ByteView? { nil }
    /// Asked during a long run. False ends the script.
    func goesOn() -> Bool { true }
    func log(_ level: Int32, _ text: ByteView) {}
    /// Whether there is such a command.
    func knows(_ call: a2_script_call) -> Bool { false }

    /// As C wants it. The host has to outlive the state that is opened with it.
    var functions: a2_script_host {
        a2_script_host(
            context: Unmanaged.passUnretained(self).toOpaque(),
            run: { context, call, reply in
                guard let answer = ScriptHost.of(context).run(call.pointee) else { return false }
                reply.pointee = a2_script_bytes(answer)
                return true
            },
            goes_on: { ScriptHost.of($0).goesOn() },
            log: { context, level, text in ScriptHost.of(context).log(level, ByteView(text)) },
            knows: { context, call in ScriptHost.of(context).knows(call.pointee) })
    }

    private static func of(_ context: UnsafeMutableRawPointer?) -> ScriptHost {
        guard let context else { preconditionFailure("a script without a host") }
        return Unmanaged<ScriptHost>.fromOpaque(context).takeUnretainedValue()
    }
}

extension a2_script_bytes {
    init(_ view: ByteView) { self.init(start: view.start, count: view.count) }
}

extension ByteView {
    init(_ bytes: a2_script_bytes) {
        guard let start = bytes.start else {
            self = .empty
            return
        }
        self.init(start: start, count: bytes.count)
    }
}
