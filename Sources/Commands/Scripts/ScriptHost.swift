/// What a running script asks of the node.
///
/// LuaJIT calls functions of C, which cannot be generic: so they find this class, and the executor's is its heir.
import Base
import CLua

open class ScriptHost {
    /// What the library that loads has registered so far.
    var registered: [LibraryFunction] = []

    public init() {}

    /// Runs a command. The reply is valid until the next call; nil ends the script.
    open func run(_ call: a2_script_call) -> ByteView? { nil }
    /// `redis.acl_check_cmd`.
    open func permits(_ call: a2_script_call) -> a2_script_permission { .denied }
    /// Asked during a long run. False ends the script.
    open func goesOn() -> Bool { true }
    /// The text of a library is about to run, which has its own time limit.
    open func beginLoading() {}
    open func log(_ level: Int32, _ text: ByteView) {}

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
            permits: { ScriptHost.of($0).permits($1.pointee) },
            registers: { context, function in
                ScriptHost.of(context).register(function.pointee).map {
                    UnsafeRawPointer($0.utf8Start).assumingMemoryBound(to: CChar.self)
                }
            })
    }

    /// Nil, or why the function is refused.
    private func register(_ given: a2_script_function) -> StaticString? {
        let name = ByteView(given.name)
        guard LibraryText.isName(name) else { return LibraryText.badName }
        if registered.contains(where: { $0.name.withView { $0.equalsIgnoringCase(name) } }) {
            return "Function already exists in the library"
        }
        var rules = ScriptRules.isDeclared
        for word in ByteView(given.flags).string.lowercased().split(separator: ",") {
            guard let rule = ScriptRules(word: word) else { return "unknown flag given" }
            rules.formUnion(rule)
        }
        registered.append(
            LibraryFunction(
                name: name.array, description: given.description.start.map { _ in ByteView(given.description).array },
                code: CompiledCode(function: given.function, rules: rules)))
        return nil
    }

    @inline(__always)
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
        self = bytes.start.map { ByteView(start: $0, count: bytes.count) } ?? .empty
    }
}
