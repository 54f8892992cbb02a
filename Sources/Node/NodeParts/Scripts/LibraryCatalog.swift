/// The stored libraries and the functions that each registers, shared by all threads of a node.
///
/// A library's functions are known only after running it, which can take half a second. So a node examines each library
/// once, without a partition lock if possible, and a thread loads it only to call one of its functions. A library that
/// fails on this node stays stored and replicated, and affects only its own functions.
import A2Base
import Synchronization

public final class LibraryCatalog: Sendable {
    public enum Lookup {
        case found(Library, ScriptRules)
        /// This library has to be examined first, because it may have the function.
        case unexamined(Library)
        /// The catalog's generation differs from the caller's, possibly because of an uncommitted transaction.
        case outdated
        case missing(CommandError)
    }

    public enum Selection: Sendable {
        case all
        /// Only these libraries, named by their `LibraryText.field`.
        case fields([String])
    }

    public struct Census {
        public var libraries = 0
        public var functions = 0
        public var loadedScripts = 0
        public var textBytes = 0
        /// Libraries that do not load, and functions shadowed by a later library.
        public var troubles = 0
    }

    private let contents = Guarded(CatalogContents())
    private let lastID = Atomic<Int>(0)

    public var census: Census { contents.withLock { $0.census } }
    /// The `ScriptStore` generation at which the stored texts were last read.
    public var generation: UInt64 { contents.withLock { $0.generation } }
    public var hasUnexamined: Bool { nextUnexamined != nil }
    public var nextUnexamined: Library? { contents.withLock { $0.nextUnexamined() } }

    /// In the order in which they were written.
    public var all: [Library] { contents.withLock { Array($0.libraries.values) }.sorted { $0.precedes($1) } }

    public func library(_ field: String) -> Library? { contents.withLock { $0.libraries[field] } }

    public func makeLibrary(_ source: LibraryText) -> Library {
        Library(id: lastID.add(1, ordering: .relaxed).newValue, source: source)
    }

    /// The fields of the libraries that register a function of this name.
    public func owners(of foldedName: String) -> [String] {
        contents.withLock { $0.owners[foldedName]?.map(\.field) ?? [] }
    }

    /// The library whose function FCALL runs.
    public func owner(of foldedName: String) -> Library? { contents.withLock { $0.owner(of: foldedName)?.library } }

    public func registeredBytes(except fields: Set<String>) -> Int {
        contents.withLock { contents in
            fields.reduce(contents.registeredBytes) { $0 - (contents.libraries[$1]?.registeredBytes ?? 0) }
        }
    }

    public func lookUp(_ foldedName: String, generation: UInt64) -> Lookup {
        contents.withLock { contents in
            guard contents.generation == generation else { return .outdated }
            if let library = contents.nextUnexamined() { return .unexamined(library) }
            if let (library, rules) = contents.owner(of: foldedName) { return .found(library, rules) }
            guard let library = contents.failed.min().flatMap({ contents.libraries[$0] }),
                case .failed(let failure) = library.state
            else { return .missing(.fixed("ERR Function not found")) }
            return .missing(.built("ERR Function not found; \(library.source.doesNotLoad(failure))"))
        }
    }

    /// The flags of the function; nil if it is missing, if libraries must be examined first, or if the catalog is not
    /// at `generation`.
    public func rules(ofFunction name: ByteView, generation: UInt64) -> ScriptRules? {
        guard case .found(_, let rules) = lookUp(LibraryFunction.fold(name), generation: generation) else { return nil }
        return rules
    }

    /// Marks these libraries so that the next `update` reads their stored texts again.
    func markStale(_ selection: Selection) {
        contents.withLock { contents in
            switch selection {
            case .all: contents.staleFields = nil
            case .fields(let fields): contents.staleFields?.formUnion(fields)
            }
        }
    }

    /// Replaces the stale libraries. `read` gets their fields, or nil for all, and visits those that are stored.
    public func update(
        examined: [Library], loadedScripts: Int, generation: UInt64,
        read: (_ fields: [String]?, _ visit: (_ field: String, Stamp, _ text: ByteView) -> Void) -> Void
    ) {
        let examined = Dictionary(examined.map { ($0.source.field, $0) }) { _, last in last }
        let staleFields = contents.withLock { exchange(&$0.staleFields, with: []) }
        var removed = staleFields ?? contents.withLock { Set($0.libraries.keys) }
        var changed: [Library] = []
        read(staleFields?.sorted()) { field, stamp, text in
            countVisit()
            let known = library(field).flatMap { known in known.source.text.withView { $0 == text } ? known : nil }
            guard var library = examined[field] ?? known ?? (try? LibraryText(text)).map(makeLibrary),
                library.source.field == field
            else { return }
            removed.remove(field)
            if library.id == known?.id, library.stamp == stamp { return }
            library.stamp = stamp
            changed.append(library)
        }
        changed.sort { $0.precedes($1) }
        contents.withLock { [removed, changed] contents in
            for field in removed.sorted() { contents.remove(field) }
            for library in changed { contents.insert(library) }
            contents.loadedScripts = loadedScripts
            contents.generation = generation
        }
    }

    /// Records an examination, unless the library was removed or another thread was first. Returns warnings to log.
    public func record(_ examined: Library, memoryBytesMax: Int) -> [String] {
        contents.withLock { contents in
            guard var library = contents.libraries[examined.source.field], library.id == examined.id else { return [] }
            if case .loaded = library.state { return [] }
            let isNew = !contents.failed.contains(library.source.field)
            let fits = examined.registeredBytes <= memoryBytesMax - contents.registeredBytes
            library.state = fits ? examined.state : .failed(Library.tooManyFunctions)
            contents.insert(library)
            if case .failed(let failure) = library.state { return isNew ? [library.source.doesNotLoad(failure)] : [] }
            guard let shared = library.functions.first(where: { contents.owners[$0.foldedName]?.count != 1 }),
                let owner = contents.owner(of: shared.foldedName)?.library
            else { return [] }
            return ["several libraries register \(shared.foldedName): FCALL runs that of \(owner.source.name)"]
        }
    }

    public func scheduleRetries(now: MonotonicTime, memoryBytesMax: Int) {
        contents.withLock { contents in
            if contents.failed.isEmpty || contents.retries.memoryBytesMax != memoryBytesMax {
                contents.retries = RetrySchedule(memoryBytesMax: memoryBytesMax, lastAttempt: now)
            } else if contents.retried.isEmpty,
                now - contents.retries.lastAttempt >= contents.retries.delayMilliseconds
            {
                contents.retries.lastAttempt = now
                contents.retries.delayMilliseconds *= 2
                contents.retried = contents.failed.sorted()[...]
            }
        }
    }

    public var hasDue: Bool { contents.withLock { $0.nextUnexamined() != nil || !$0.retried.isEmpty } }

    /// The next library to examine in the background.
    public func takeDue() -> Library? {
        contents.withLock { contents in
            if let library = contents.nextUnexamined() { return library }
            while let field = contents.retried.popFirst() {
                if contents.failed.contains(field) { return contents.libraries[field] }
            }
            return nil
        }
    }
}

/// Schedules retries of loads that may have failed transiently: a stalled machine, a memory limit, other libraries.
private struct RetrySchedule {
    var memoryBytesMax = 0
    var lastAttempt: MonotonicTime = .zero
    /// Doubles with each retry, so that a library that never loads costs almost nothing.
    var delayMilliseconds = Self.firstDelayMilliseconds

    static let firstDelayMilliseconds: Int64 = 1000
}

private struct CatalogContents {
    /// By `LibraryText.field`.
    private(set) var libraries: [String: Library] = [:]
    /// By function name in lower case.
    private(set) var owners: [String: [(field: String, rules: ScriptRules)]] = [:]
    private(set) var failed: Set<String> = []
    private(set) var registeredBytes = 0
    /// Oldest first. This and `retried` may still name libraries that were removed or already examined.
    private var unexamined: ArraySlice<String> = []
    var retried: ArraySlice<String> = []
    var retries = RetrySchedule()
    /// The libraries whose stored text may differ from the one here; nil for all.
    var staleFields: Set<String>?
    var generation: UInt64 = 0
    var loadedScripts = 0
    private var textBytes = 0
    private var registeredCount = 0

    var census: LibraryCatalog.Census {
        LibraryCatalog.Census(
            libraries: libraries.count, functions: owners.count, loadedScripts: loadedScripts, textBytes: textBytes,
            troubles: failed.count + registeredCount - owners.count)
    }

    mutating func nextUnexamined() -> Library? {
        while let field = unexamined.first {
            if let library = libraries[field], case .unexamined = library.state { return library }
            unexamined.removeFirst()
        }
        unexamined = []
        return nil
    }

    /// If two regions concurrently gave the same function name to different libraries, the later library wins.
    func owner(of foldedName: String) -> (library: Library, rules: ScriptRules)? {
        owners[foldedName]?.compactMap { owner in libraries[owner.field].map { (library: $0, rules: owner.rules) } }
            .max { $0.library.precedes($1.library) }
    }

    mutating func insert(_ library: Library) {
        let field = library.source.field
        remove(field)
        libraries[field] = library
        count(library, sign: 1)
        switch library.state {
        case .unexamined: unexamined.append(field)
        case .failed: failed.insert(field)
        case .loaded(let functions):
            for function in functions { owners[function.foldedName, default: []].append((field, function.rules)) }
        }
    }

    mutating func remove(_ field: String) {
        guard let library = libraries.removeValue(forKey: field) else { return }
        count(library, sign: -1)
        failed.remove(field)
        for function in library.functions {
            owners[function.foldedName]?.removeAll { $0.field == field }
            if owners[function.foldedName]?.isEmpty == true { owners[function.foldedName] = nil }
        }
        // The removal has freed memory and function names, so a library that failed to load is retried soon.
        if !library.functions.isEmpty { retries.delayMilliseconds = RetrySchedule.firstDelayMilliseconds }
        assert(registeredBytes >= 0 && registeredCount >= owners.count)
    }

    private mutating func count(_ library: Library, sign: Int) {
        textBytes += sign * library.source.text.count
        registeredBytes += sign * library.registeredBytes
        registeredCount += sign * library.functions.count
    }
}
