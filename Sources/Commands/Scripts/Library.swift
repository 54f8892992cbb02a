/// Libraries of functions: their texts, and what one thread has compiled of them.
import Base
import Engine

/// A text whose first line is `#!lua name=…`.
public struct LibraryText {
    let name: String
    public let text: [UInt8]
    /// The end of the first line, so that lines keep their numbers.
    let codeStart: Int

    /// In RDB files and the payload of FUNCTION DUMP it stands before each text.
    public static let rdbCode: UInt8 = 0xF5
    static let badName: StaticString =
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"

    public init(_ text: ByteView) throws(CommandError) {
        guard text.raw.starts(with: "#!".utf8) else { throw .fixed("ERR Missing library metadata") }
        guard let end = text.firstIndex(of: 10) else { throw .fixed("ERR Invalid library metadata") }
        let words = text.slice(0, end).string.split(whereSeparator: \.isWhitespace)
        var name: String?
        for word in words.dropFirst() {
            guard word.lowercased().hasPrefix("name=") else {
                throw .built("ERR Invalid metadata value given: \(word)")
            }
            if name != nil { throw .fixed("ERR Invalid metadata value, name argument was given multiple times") }
            name = String(word.dropFirst(5).filter { $0 != "\"" && $0 != "'" })
        }
        guard let name else { throw .fixed("ERR Library name was not given") }
        guard name.withBytes(Self.isName) else { throw .built("ERR \(Self.badName)") }
        guard words[0].lowercased() == "#!lua" else { throw .built("ERR Engine '\(words[0].dropFirst(2))' not found") }
        self.name = name
        self.text = text.array
        codeStart = end
    }

    /// Its field in `StoredCode.libraries`.
    public var field: String { name.lowercased() }

    static func isName(_ name: ByteView) -> Bool {
        !name.isEmpty && name.raw.allSatisfy { 97...122 ~= asciiLowercased($0) || 48...57 ~= $0 || $0 == 95 }
    }

    /// The texts in a payload of FUNCTION DUMP.
    public static func all(inPayload payload: ByteView) throws(CommandError) -> [LibraryText] {
        guard let body = DumpPayload.body(of: payload) else {
            throw .fixed("ERR DUMP payload version or checksum are wrong")
        }
        var reader = ByteReader(body)
        var texts: [LibraryText] = []
        while !reader.isAtEnd {
            guard reader.byte() == rdbCode else { throw .fixed("ERR given type is not a function") }
            var text = ByteBuffer()
            guard RDBString.read(&reader, into: &text) else { throw .fixed("ERR Failed loading library payload") }
            texts.append(try LibraryText(text.view))
        }
        return texts
    }
}

struct LibraryFunction {
    let name: [UInt8]
    let description: [UInt8]?
    let code: CompiledCode

    var foldedName: String { String(decoding: name, as: UTF8.self).lowercased() }
}

struct Library {
    let source: LibraryText
    var functions: [LibraryFunction] = []
    /// Why a text that another node has loaded does not load here.
    var failure: CommandError?
}

public struct LibrarySet {
    struct Census: Equatable {
        var libraries = 0
        var functions = 0
        var loadedScripts = 0
        var textBytes = 0
        /// For the log: libraries that do not load, functions that two libraries have.
        var troubles: [String] = []
    }

    /// The one written last stands last.
    fileprivate(set) var all: [Library] = []
    /// By name in lower case. Where two regions have given one name to two libraries' functions, the later library's.
    fileprivate(set) var functions: [String: (code: CompiledCode, library: Int)] = [:]
    /// Of `ScriptStore`, when the stored texts were read.
    public fileprivate(set) var generation: UInt64 = 0

    public func function(named name: ByteView) throws(CommandError) -> CompiledCode {
        let folded = String(unsafeUninitializedCapacity: name.count) { bytes in
            for index in 0..<name.count { bytes[index] = asciiLowercased(name[index]) }
            return name.count
        }
        if let found = functions[folded] { return found.code }
        for library in all {
            guard let failure = library.failure else { continue }
            throw .bytes(
                Array("ERR Function not found; library \(library.source.name) does not load: ".utf8) + failure.text)
        }
        throw .fixed("ERR Function not found")
    }
}

extension Invocation {
    /// The Lua of this thread, for a command that `managesScripts`.
    var lua: ScriptState {
        get throws(CommandError) {
            guard let scriptState else { throw .fixed("ERR Scripts are turned off on this node") }
            return scriptState.takeUnretainedValue()
        }
    }

    /// Compiles what has changed among the stored libraries. The caller holds `StoredCode.partition`.
    @discardableResult
    public func currentLibraries() throws(CommandError) -> LibrarySet {
        let lua = try lua
        if lua.libraries.generation == node.scripts.generation { return lua.libraries }
        var former = Dictionary(lua.libraries.all.map { ($0.source.text, $0) }) { first, _ in first }
        var set = LibrarySet()
        var census = LibrarySet.Census(loadedScripts: key(.scripts).peekCollection()?.count ?? 0)
        set.generation = node.scripts.generation
        for source in storedLibraries() {
            var library = former.removeValue(forKey: source.text) ?? Library(source: source)
            if library.functions.isEmpty {
                do { library = Library(source: source, functions: try lua.load(source)) } catch {
                    library.failure = error
                    census.troubles.append("library \(source.name) does not load: \(error.text.withView { $0.string })")
                }
            }
            for function in library.functions {
                guard let other = set.functions.updateValue((function.code, set.all.count), forKey: function.foldedName)
                else { continue }
                census.troubles.append(
                    "libraries \(set.all[other.library].source.name) and \(source.name) both register "
                        + "\(function.foldedName): FCALL runs that of \(source.name)")
            }
            set.all.append(library)
            census.textBytes += source.text.count
        }
        for function in former.values.flatMap(\.functions) { lua.forget(function.code) }
        lua.libraries = set
        (census.libraries, census.functions) = (set.all.count, set.functions.count)
        let logged = node.scripts.census.withLock { [census] in exchange(&$0, with: census).troubles }
        for trouble in census.troubles where !logged.contains(trouble) { node.process.log(3, trouble) }
        return set
    }

    /// In the order in which they were written.
    private func storedLibraries() -> [LibraryText] {
        guard let stored = key(.libraries).peekCollection() else { return [] }
        var found: [(stamp: Stamp, source: LibraryText)] = []
        stored.forEach { element in
            element.withBytes { text in
                if let source = try? LibraryText(text) { found.append((stored.stamp(of: element), source)) }
            }
        }
        return found.sorted { ($0.stamp, $0.source.name) < ($1.stamp, $1.source.name) }.map(\.source)
    }
}
