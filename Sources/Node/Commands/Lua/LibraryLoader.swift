/// Runs libraries in one thread's Lua state, to examine them for the catalog and to call their functions.
import A2Base
import A2CLua
import A2NodeState

public final class LibraryLoader {
    private struct Loaded {
        let field: String
        /// The functions' references in the Lua state, by lowercase name. Nil while the library is not loaded.
        var numbers: [String: Int32]?
        /// How often loading exceeded the time allowed on an event loop.
        var interruptions = 0
    }

    private let state: OpaquePointer
    private let host: ScriptHost
    private unowned let node: Node
    public var memoryBytesMax: Int
    /// By `Library.id`.
    private var loaded: [Int: Loaded] = [:]
    /// The functions that this thread has called since it adopted `generation`, by lowercase name.
    private var called: [String: CompiledCode] = [:]
    /// The last generation of the catalog that this thread has seen while it held `StoredCode.partition`.
    private var generation: UInt64 = 0

    /// After this many interrupted loads of a library, a loop hands its calls to the script thread without trying. A
    /// single interruption may be due to a stall of the machine.
    private static let interruptionsMax = 3
    /// Bounded because a library's error can contain any of its values, and the catalog stores it.
    private static let failureBytesMax = 1024
    /// The error of an interrupted load. The client never sees it, because the executor rolls the command back.
    private static let interrupted = CommandError.fixed("ERR Loading a library was interrupted")

    init(_ state: OpaquePointer, _ host: ScriptHost, _ node: Node, memoryBytesMax: Int) {
        self.state = state
        self.host = host
        self.node = node
        self.memoryBytesMax = memoryBytesMax
    }

    private var catalog: LibraryCatalog { node.scripts.libraries }

    // MARK: calling

    /// Whether this thread may still have removed libraries loaded.
    public var isBehind: Bool { !loaded.isEmpty && generation != node.scripts.generation }

    /// Adopts the generation returned by `readLibraries`, and unloads removed libraries.
    public func follow(generation: UInt64) {
        if generation == self.generation { return }
        self.generation = generation
        called.removeAll()
        for (id, library) in loaded where catalog.library(library.field)?.id != id { unload(id) }
    }

    /// Looks up a function, and loads its library if necessary. Nil if the caller has to `follow` the catalog first.
    public func function(named name: ByteView) throws(CommandError) -> CompiledCode? {
        guard generation == node.scripts.generation else { return nil }
        let foldedName = LibraryFunction.fold(name)
        if let code = called[foldedName] { return code }
        while true {
            switch catalog.lookUp(foldedName, generation: generation) {
            case .outdated: return nil
            case .missing(let error): throw error
            case .unexamined(let library): try examine(library)
            case .found(let library, let rules):
                guard let number = try numbers(of: library)[foldedName] else {
                    throw .built("ERR Library \(library.source.name) registers different functions each time it runs")
                }
                let code = CompiledCode(function: number, rules: rules)
                called[foldedName] = code
                return code
            }
        }
    }

    private func numbers(of library: Library) throws(CommandError) -> [String: Int32] {
        if let numbers = loaded[library.id]?.numbers { return numbers }
        var registered: [String: Int32]
        do { registered = try runStored(library).numbers } catch {
            throw .built("ERR \(library.source.doesNotLoad(error))")
        }
        // Keep only the functions that the catalog lists, because only those count against the node's limit.
        var numbers: [String: Int32] = [:]
        for name in library.functions.map(\.foldedName) { numbers[name] = registered.removeValue(forKey: name) }
        forget(registered)
        loaded[library.id] = Loaded(field: library.source.field, numbers: numbers)
        return numbers
    }

    // MARK: validation

    /// The functions that a text registers. Leaves nothing behind in this thread's Lua state.
    public func functions(of text: LibraryText) throws(CommandError) -> [LibraryFunction] { discard(try run(text)) }

    /// Examines all unexamined libraries. Throws if the command is interrupted.
    public func examineStored() throws(CommandError) {
        while let library = catalog.nextUnexamined { try examine(library) }
    }

    /// Examines one library that is new or due for a retry. Returns whether there was one.
    public func examineNext() -> Bool {
        guard let library = catalog.takeDue() else { return false }
        let bytesBefore = a2_script_memory(state)
        guard (try? examine(library)) != nil else { return false }
        if a2_script_memory(state) > 2 * bytesBefore { a2_script_collect(state) }
        return true
    }

    private func examine(_ library: Library) throws(CommandError) {
        var examined = library
        do { examined.state = .loaded(discard(try runStored(library))) } catch {
            if host.isInterrupted {
                host.awaitsLibraries = true
                throw Self.interrupted
            }
            examined.state = .failed(error)
        }
        for warning in catalog.record(examined, memoryBytesMax: memoryBytesMax) { node.process.log(3, warning) }
        // After a successful retry, the library may shadow functions that threads have cached.
        if case .failed = library.state, case .loaded = examined.state { node.scripts.noteChange(of: .fields([])) }
    }

    private func discard(_ registration: Registration) -> [LibraryFunction] {
        forget(registration.numbers)
        return registration.functions
    }

    // MARK: running source code

    private func runStored(_ library: Library) throws(CommandError) -> Registration {
        let interruptions = loaded[library.id]?.interruptions ?? 0
        if interruptions >= Self.interruptionsMax, host.handOver() { throw Self.interrupted }
        do { return try run(library.source) } catch {
            if host.isInterrupted {
                loaded[library.id] = Loaded(field: library.source.field, interruptions: interruptions + 1)
            }
            throw error
        }
    }

    /// Runs a library's source and returns the functions that it registers. The caller must keep them or `forget` them.
    private func run(_ library: LibraryText) throws(CommandError) -> Registration {
        unloadIfCrowded()
        var failure = a2_script_bytes(start: nil, count: 0)
        host.registration = Registration(textBytes: library.text.count)
        host.setLoading(true)
        let isLoaded = library.text.withView {
            a2_script_load_library(state, a2_script_bytes($0.dropFirst(library.codeStart)), &failure)
        }
        host.setLoading(false)
        guard let registration = host.registration.take() else { preconditionFailure("two libraries load at once") }
        guard isLoaded else {
            failure.count = min(failure.count, Self.failureBytesMax)
            let text = Array("ERR ".utf8) + ByteView(failure).array
            forget(registration.numbers)
            throw .bytes(text)
        }
        if registration.functions.isEmpty { throw .fixed("ERR No functions registered") }
        return registration
    }

    // MARK: memory

    /// Unloads all libraries if Lua uses more than half of its memory limit after a collection, so that one library's
    /// variables cannot starve scripts and other libraries. A library is reloaded at its next call.
    public func unloadIfCrowded() {
        guard a2_script_memory(state) > memoryBytesMax / 2 else { return }
        a2_script_collect(state)
        guard a2_script_memory(state) > memoryBytesMax / 2 else { return }
        called.removeAll()
        for id in loaded.keys { unload(id) }
        a2_script_collect(state)
    }

    private func unload(_ id: Int) { forget(loaded.removeValue(forKey: id)?.numbers ?? [:]) }

    private func forget(_ numbers: [String: Int32]) { for number in numbers.values { a2_script_forget(state, number) } }
}
