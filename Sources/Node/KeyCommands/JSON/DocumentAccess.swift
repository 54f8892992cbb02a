/// Helpers for the JSON commands: finding and editing documents, and Redis' replies for JSONPaths and legacy paths.
import A2Base
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2NodeState
import A2RESP

extension CommandError {
    static let notDocument = CommandError.fixed("Existing key has wrong Redis type")
    static let noDocument = CommandError.fixed("ERR could not perform this operation on a key that doesn't exist")

    /// Redis quotes some paths as they were written, and others in their standard form.
    static func noMatch(_ path: [UInt8], _ suffix: String = "") -> CommandError {
        path.withView { .quoting("ERR Path '", $0, "' does not exist" + suffix) }
    }

    static func wrongKind(_ expected: String, _ found: DocumentNode) -> CommandError {
        .built("WRONGTYPE wrong type of path value - expected \(expected) but found \(found.kind.name)")
    }
}

extension CollectionAccess {
    fileprivate func document() throws(CommandError) -> CollectionHandle? {
        switch self {
        case .missing: return nil
        case .wrongType: throw .notDocument
        case .found(let document): return document
        }
    }
}

extension Invocation {
    /// The path at an argument index, or the root if the arguments end before it.
    func path(_ index: Int) throws(CommandError) -> DocumentPath {
        index < arguments.count ? try DocumentPath(arguments[index]) : .legacyRoot
    }

    func requireArguments(atMost count: Int) throws(CommandError) {
        if arguments.count > count { throw .wrongArity(commandName) }
    }

    /// An index into an array, in a range in which sums cannot overflow.
    func arrayIndex(_ index: Int) throws(CommandError) -> Int {
        guard let integer = arguments[index].canonicalInteger else { throw .fixed("Couldn't parse as integer") }
        return Int(min(max(integer, -1 << 53), 1 << 53))
    }

    /// Parses a JSON argument, and prefixes a parse error with "ERR", as some Redis commands do.
    func valueWithErrorCode(_ index: Int) throws(CommandError) -> ParsedValue {
        do { return try ParsedValue(text: arguments[index], grant: grant) } catch {
            throw error.isLackOfMemory ? error : .bytes(Array("ERR ".utf8) + error.text)
        }
    }

    /// A path evaluator for this call. With `isGranted` it requests no memory. A single-key command evaluates its paths
    /// before it writes or replies, so it can restart on another thread if that takes long.
    func evaluator(_ root: DocumentNode, isGranted: Bool = false) -> PathEvaluator {
        PathEvaluator(
            root: root, memory: RequestMemory(node), grant: isGranted ? nil : grant,
            mayTakeLong: mayTakeLong || !command.pointee.hasSingleKey)
    }

    func matches(of path: DocumentPath, in root: DocumentNode) throws(CommandError) -> [DocumentNode] {
        var evaluator = evaluator(root)
        return try evaluator.matches(of: path)
    }

    /// The root of a document for reading; nil if the key is missing.
    func document(_ index: Int = 1) throws(CommandError) -> DocumentNode? {
        try key(index).readCollection(.json).document().map { DocumentNode($0) }
    }

    /// An editor for the document at an argument index; nil if the key is missing. With `isTrial` the key is left
    /// untouched, and the editor must not commit. `isGranted` says that a trial has already requested the memory, so
    /// none is requested now.
    func editor(_ index: Int = 1, isTrial: Bool = false, isGranted: Bool = false) throws(CommandError)
        -> DocumentEditor?
    {
        let access = isTrial ? key(index).peekCollection(.json) : key(index).changeCollection(.json)
        guard let document = try access.document() else { return nil }
        return DocumentEditor(
            document, bytesMax: valueBytesMax, refusal: RequestMemory(node).refusal, grant: isGranted ? nil : grant)
    }

    func commit(_ editor: DocumentEditor, event: StaticString, at index: Int = 1) throws(CommandError) {
        guard editor.hasChanges else { return }
        try requireShortName(at: index, writes: editor.cellCount)
        editor.commit(foldingWith: grant)
        notify(.module, event, at: index)
    }

    /// Edits each match of a path once, and commits. The result of a match is nil if `edit` returns nil for it, or if
    /// the edit of an ancestor has removed it.
    func editMatches<Result>(
        of path: DocumentPath, event: StaticString,
        _ edit: (DocumentNode, inout DocumentEditor) throws(CommandError) -> Result?
    ) throws(CommandError) -> [Result?] {
        guard var editor = try editor() else { throw .noDocument }
        let matches = try matches(of: path, in: editor.root)
        // Each match is also in `places` and `results`.
        try requireGrant(bytes: 400 * matches.count)
        editor.matchCount = matches.count
        var results: [Result?] = []
        var places: [DocumentNode.ID: Int] = [:]
        for match in matches {
            if matches.count > 1, let earlier = places.updateValue(results.count, forKey: match.id) {
                results.append(results[earlier])
            } else {
                results.append(editor.hasDropped(match) ? nil : try edit(match, &editor))
            }
        }
        try commit(editor, event: event)
        return results
    }

    /// Replies with all results, or for a legacy path with the last one that is not nil; throws `legacyError` if there
    /// is none.
    func reply<Result>(
        _ results: [Result?], for path: DocumentPath, legacyError: @autoclosure () -> CommandError,
        _ write: (Result) -> Void
    ) throws(CommandError) {
        guard path.isLegacy else {
            reply.array(results.count)
            for result in results { if let result { write(result) } else { reply.null() } }
            return
        }
        guard let last = results.compactMap(\.self).last else { throw legacyError() }
        write(last)
    }

    func reply(lengths: [Int?], for path: DocumentPath, legacyError: @autoclosure () -> CommandError)
        throws(CommandError)
    {
        try reply(lengths, for: path, legacyError: legacyError()) { reply.integer($0) }
    }

    /// The limit for a reply that is built before it is written. A packed container cannot be much larger.
    var documentBytesMax: Int { min(RequestMemory(node).temporaryBytesMax, 2 << 30) }

    func reply(json value: PackedValue, _ style: PrintStyle = PrintStyle()) throws(CommandError) {
        guard let text = value.text(style, bytesMax: documentBytesMax) else { throw RequestMemory(node).refusal }
        reply.bulk(text)
    }
}

extension ReplyWriter {
    fileprivate mutating func bulk(_ text: borrowing ByteBuffer) { bulk(text.view) }
}
