/// What a running script asks of the node.
///
/// LuaJIT calls functions of C, which cannot be generic: so they find this class, and the executor's is its heir.
import Base
import CLua
import NodeState

open class ScriptHost {
    /// Nil unless the text of a library runs.
    var registration: Registration?
    /// The command was interrupted while it examined stored libraries, so the script thread is to finish those first.
    public var awaitsLibraries = false

    public init() {}

    /// Runs a command. The reply is valid until the next call; nil ends the script.
    open func run(_ call: a2_script_call) -> ByteView? { nil }
    /// `redis.acl_check_cmd`.
    open func permits(_ call: a2_script_call) -> a2_script_permission { .denied }
    /// Asked during a long run. False ends the script.
    open func goesOn() -> Bool { true }
    /// Whether the command under way has to end, as opposed to a library that has met its own time limit.
    open var isInterrupted: Bool { false }
    /// Interrupts the command so that the script thread runs it. False if this thread has to run it.
    open func handOver() -> Bool { false }
    /// The text of a library has its own time limit while it runs.
    open func setLoading(_ isLoading: Bool) {}
    /// `os.clock`.
    open func clockSeconds() -> Double { 0 }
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
            clock: { ScriptHost.of($0).clockSeconds() },
            log: { context, level, text in ScriptHost.of(context).log(level, ByteView(text)) },
            permits: { ScriptHost.of($0).permits($1.pointee) },
            registers: { context, function in
                ScriptHost.of(context).registration?.add(function.pointee).map {
                    UnsafeRawPointer($0.utf8Start).assumingMemoryBound(to: CChar.self)
                }
            })
    }

    @inline(__always)
    private static func of(_ context: UnsafeMutableRawPointer?) -> ScriptHost {
        guard let context else { preconditionFailure("a script without a host") }
        return Unmanaged<ScriptHost>.fromOpaque(context).takeUnretainedValue()
    }
}

/// The functions that a library has registered so far.
struct Registration {
    private(set) var functions: [LibraryFunction] = []
    /// Their numbers in this thread's Lua, by name in lower case.
    private(set) var numbers: [String: Int32] = [:]
    private var bytesLeft: Int

    /// Lua holds a description once, however many functions share it, so its memory limit does not cover the copies. This limit
    /// depends on no setting: all nodes agree on it.
    init(textBytes: Int) { bytesLeft = (8 << 20) + 2 * textBytes }

    /// Nil, or why the function is refused.
    mutating func add(_ given: a2_script_function) -> StaticString? {
        let name = ByteView(given.name)
        let bytes = LibraryFunction.bytes(nameBytes: name.count, descriptionBytes: given.description.count)
        guard bytes <= bytesLeft else { return "The library has too many functions, or too long names or descriptions" }
        guard LibraryText.isName(name) else { return LibraryText.badName }
        let foldedName = LibraryFunction.fold(name)
        guard numbers[foldedName] == nil else { return "Function already exists in the library" }
        var rules = ScriptRules.isDeclared
        for word in ByteView(given.flags).string.lowercased().split(separator: ",") {
            guard let rule = ScriptRules(word: word) else { return "unknown flag given" }
            rules.formUnion(rule)
        }
        bytesLeft -= bytes
        numbers[foldedName] = given.function
        let description = given.description.start.map { _ in ByteView(given.description).array }
        functions.append(
            LibraryFunction(name: name.array, foldedName: foldedName, description: description, rules: rules))
        return nil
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
