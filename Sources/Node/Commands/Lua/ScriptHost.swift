/// The callbacks from a running script into the node.
///
/// LuaJIT calls C functions, which cannot be generic, so they call this class, which the executor subclasses.
import A2Base
import A2CLua
import A2NodeState

open class ScriptHost {
    /// Nil unless a library is being loaded.
    var registration: Registration?
    /// The command was interrupted while examining stored libraries, so the script thread must finish those first.
    public var awaitsLibraries = false

    public init() {}

    /// Runs a command. The reply is valid until the next call; nil ends the script.
    open func run(_ call: a2_script_call) -> ByteView? { nil }
    /// `redis.acl_check_cmd`.
    open func permits(_ call: a2_script_call) -> a2_script_permission { .denied }
    /// Polled during a long run. Returning false aborts the script.
    open func goesOn() -> Bool { true }
    /// Whether the current command has been interrupted. False if only the loading of a library has reached its own
    /// time limit.
    open var isInterrupted: Bool { false }
    /// Interrupts the command so that the script thread runs it. False if this thread has to run it.
    open func handOver() -> Bool { false }
    /// Called when loading a library begins and ends, because loading has its own time limit.
    open func setLoading(_ isLoading: Bool) {}
    /// `os.clock`.
    open func clockSeconds() -> Double { 0 }
    open func log(_ level: Int32, _ text: ByteView) {}

    /// The C callback table. The host must outlive the Lua state that is opened with it.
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
    /// The functions' references in this thread's Lua state, by lowercase name.
    private(set) var numbers: [String: Int32] = [:]
    private var bytesLeft: Int

    /// Limits the total size of the functions' names and descriptions. Lua stores a shared description once, so its own
    /// memory limit does not cover the per-function copies. The limit depends on no setting, so that all nodes agree on
    /// it.
    init(textBytes: Int) { bytesLeft = (8 << 20) + 2 * textBytes }

    /// Returns an error message if the function is rejected.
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
