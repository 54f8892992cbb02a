/// The JSON commands that read. For a legacy path they reply for its first match.
import A2Base
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2NodeState
import A2RESP

private let pathCost: StaticString = "O(N) for the N values that the path visits."

let documentReadingCommands: [Command] = [
    Command(
        name: "JSON.GET", arity: -2, flags: [.readOnly, .relayable], keys: [.one("RO ACCESS")],
        arguments: "key [INDENT indent] [NEWLINE newline] [SPACE space] [path [path ...]]",
        summary:
            "Reads values of a document as JSON text: all matches of a path that begins with $, the first match of any other, or an object with one member for each of several paths.",
        since: "8.0.0", group: "json", complexity: "O(N) for the N values that the paths visit and the reply holds.",
        handler: get),
    Command(
        name: "JSON.MGET", arity: -3, flags: [.readOnly], spread: .split(.values, step: 1),
        keys: [KeySpec(1, -2, "RO ACCESS")], arguments: "key [key ...] path",
        summary: "Reads one path from several documents. A key that is missing or holds another type yields null.",
        since: "8.0.0", group: "json", complexity: "As JSON.GET, for each key.", handler: getSeveral),
    reading("JSON.TYPE", "Reports the JSON type of each match.", handler: type),
    reading("JSON.STRLEN", "Reports the size of each matching string in bytes.", handler: stringLength),
    reading("JSON.ARRLEN", "Reports how many elements each matching array has.", handler: arrayLength),
    reading("JSON.OBJLEN", "Reports how many members each matching object has.", handler: objectLength),
    reading("JSON.OBJKEYS", "Lists the member names of each matching object.", handler: memberNames),
    reading("JSON.RESP", "Reads each match as nested replies instead of JSON text.", handler: getAsReplies),
    Command(
        name: "JSON.ARRINDEX", arity: -4, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: "key path value [start [stop]]",
        summary:
            "Finds the first index of a value in each matching array, or -1. The stop index is excluded, and 0 means the end.",
        since: "8.0.0", group: "json", complexity: "O(N) for arrays of N bytes.", handler: arrayIndex),
    Command(
        name: "JSON.DEBUG", arity: -2, summary: "Groups the commands that describe how a document is stored.",
        since: "8.0.0", group: "json", complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "8.0.0", group: "json",
                handler: { (call) throws(CommandError) in call.replyHelpFromRows() }),
            Command(
                name: "MEMORY", arity: -3, flags: [.readOnly], keys: [.one("RO", at: 2)], arguments: "key [path]",
                summary:
                    "Reports the packed size of each match in bytes. MEMORY USAGE also counts the key and its edits.",
                since: "8.0.0", group: "json", complexity: pathCost, handler: memory),
        ]),
]

private func reading(_ name: StaticString, _ summary: StaticString, handler: @escaping Handler) -> Command {
    Command(
        name: name, arity: -2, flags: [.readOnly], keys: [.one("RO ACCESS")], arguments: "key [path]", summary: summary,
        since: "8.0.0", group: "json", complexity: pathCost, handler: handler)
}

// MARK: JSON.GET

@Sendable
private func get(_ call: inout Invocation) throws(CommandError) {
    var style = PrintStyle()
    // Only one parsed path is kept, because thousands of them would take far more memory than their arguments.
    var lastPath = DocumentPath.legacyRoot
    var pathIndices: [Int] = []
    var areAllLegacy = true
    var index = 2
    func operand() throws(CommandError) -> ByteView {
        index += 1
        guard index < call.arguments.count else { throw .wrongArity(call.commandName) }
        return call.arguments[index]
    }
    while index < call.arguments.count {
        if call.arguments.isWord(index, "indent") {
            style.indent = try operand()
        } else if call.arguments.isWord(index, "newline") {
            style.newline = try operand()
        } else if call.arguments.isWord(index, "space") {
            style.space = try operand()
        } else if call.arguments.isWord(index, "format") {
            let format = try operand()
            guard call.arguments.isWord(index, "string") else {
                throw .quoting("ERR a2's JSON does not support FORMAT ", format, "")
            }
        } else if !call.arguments.isWord(index, "noescape") {
            // NOESCAPE from old clients is ignored: only quotes, backslashes and control characters are ever escaped.
            lastPath = try call.path(index)
            try call.requireMemory(temporaryBytes: lastPath.footprintBytes)
            pathIndices.append(index)
            areAllLegacy = areAllLegacy && lastPath.isLegacy
        }
        index += 1
    }
    guard let root = try call.document() else { return call.reply.null() }
    if pathIndices.count > 1 { return try call.reply(valuesAt: pathIndices, isLegacy: areAllLegacy, in: root, style) }
    guard try call.reply(valueOf: lastPath, in: root, style) else { throw .noMatch(lastPath.standardText) }
}

@Sendable
private func getSeveral(_ call: inout Invocation) throws(CommandError) {
    let path = try call.path(call.arguments.count - 1)
    call.reply.array(call.arguments.count - 2)
    for index in 1..<call.arguments.count - 1 {
        // The reply's array has begun, so an error for one key becomes an element of it.
        do {
            if case .found(let document) = call.key(index).readCollection(.json),
                try call.reply(valueOf: path, in: DocumentNode(document), PrintStyle())
            {
                continue
            }
            call.reply.null()
        } catch {
            error.text.withView { call.reply.error($0) }
        }
    }
}

extension Invocation {
    /// Replies with a path's matches as JSON text. Returns false, and does not reply, if a legacy path has no match.
    fileprivate func reply(valueOf path: DocumentPath, in root: DocumentNode, _ style: PrintStyle) throws(CommandError)
        -> Bool
    {
        let matches = try matches(of: path, in: root)
        if path.isLegacy {
            try matches.first?.withValue { (value) throws(CommandError) in try reply(json: value, style) }
            return !matches.isEmpty
        }
        var builder = PackedBuilder()
        try append(matches, to: &builder)
        try reply(built: builder, style)
        return true
    }

    /// Replies with an object that has the matches of each path. `indices` are the paths' positions among the arguments.
    fileprivate func reply(valuesAt indices: [Int], isLegacy: Bool, in root: DocumentNode, _ style: PrintStyle)
        throws(CommandError)
    {
        var evaluator = evaluator(root)
        var names = Set<[UInt8]>()
        var builder = PackedBuilder()
        let start = builder.beginContainer()
        for index in indices {
            let path = try path(index)
            guard names.insert(path.text).inserted else { continue }
            let matches = try evaluator.matches(of: path)
            path.text.withView { builder.append(name: $0) }
            if isLegacy {
                guard let first = matches.first else { throw .noMatch(path.text) }
                try append(first, to: &builder)
            } else {
                try append(matches, to: &builder)
            }
        }
        builder.endContainer(.object, at: start, count: names.count)
        try reply(built: builder, style)
    }

    private func reply(built builder: borrowing PackedBuilder, _ style: PrintStyle) throws(CommandError) {
        try reply(json: PackedValue(builder.view), style)
    }

    private func append(_ matches: [DocumentNode], to builder: inout PackedBuilder) throws(CommandError) {
        let start = builder.beginContainer()
        for match in matches { try append(match, to: &builder) }
        builder.endContainer(.array, at: start, count: matches.count)
    }

    private func append(_ match: DocumentNode, to builder: inout PackedBuilder) throws(CommandError) {
        builder.append(match)
        if builder.count > RequestMemory.bytesMin, builder.count > documentBytesMax {
            throw RequestMemory(node).refusal
        }
    }

    /// The path and matches of a command with the arguments `key [path]`. The matches are nil if the key is missing.
    fileprivate func selection(keyAt index: Int = 1) throws(CommandError) -> (DocumentPath, [DocumentNode]?) {
        try requireArguments(atMost: index + 2)
        let path = try path(index + 1)
        guard let root = try document(index) else { return (path, nil) }
        return (path, try matches(of: path, in: root))
    }

    /// An array with a reply for each match of one kind, and null for the others. It ends early once the reply is too long.
    fileprivate func reply(
        each matches: [DocumentNode], of kind: PackedValue.Kind? = nil, _ write: (DocumentNode) -> Void
    ) {
        reply.array(matches.count)
        for match in matches where !reply.hasOverflowed {
            if kind == nil || match.kind == kind { write(match) } else { reply.null() }
        }
    }
}

// MARK: Properties of values

@Sendable
private func type(_ call: inout Invocation) throws(CommandError) {
    let (path, matches) = try call.selection()
    if call.reply.protocolVersion == 3 { call.reply.array(1) }
    if let matches, !path.isLegacy { return call.reply(each: matches) { call.reply.bulk($0.kind.name) } }
    guard let first = matches?.first else { return call.reply.null() }
    call.reply.bulk(first.kind.name)
}

@Sendable
private func stringLength(_ call: inout Invocation) throws(CommandError) {
    let (path, matches) = try call.selection()
    if matches == nil, path.isLegacy { return call.reply.null() }
    guard let matches else { throw .noDocument }
    guard path.isLegacy else { return call.reply(each: matches, of: .string) { call.reply.integer($0.length) } }
    guard let first = matches.first else { throw .noMatch(path.standardText) }
    guard first.kind == .string else { throw .wrongKind("string", first) }
    call.reply.integer(first.length)
}

@Sendable
private func arrayLength(_ call: inout Invocation) throws(CommandError) {
    let (path, matches) = try call.selection()
    if matches == nil, path.isLegacy { return call.reply.null() }
    guard let matches else { throw .noDocument }
    guard path.isLegacy else { return call.reply(each: matches, of: .array) { call.reply.integer($0.count) } }
    guard let first = matches.first else { throw .noMatch(path.text) }
    guard first.kind == .array else { throw .noMatch(path.text, " or not an array") }
    call.reply.integer(first.count)
}

@Sendable
private func objectLength(_ call: inout Invocation) throws(CommandError) {
    let (path, matches) = try call.selection()
    guard path.isLegacy else {
        guard let matches else { throw .noMatch(path.text, " or not an object") }
        return call.reply(each: matches, of: .object) { call.reply.integer($0.count) }
    }
    guard let first = matches?.first else { return call.reply.null() }
    guard first.kind == .object else { throw .wrongKind("object", first) }
    call.reply.integer(first.count)
}

@Sendable
private func memberNames(_ call: inout Invocation) throws(CommandError) {
    func write(_ object: DocumentNode) {
        var names: [[UInt8]] = []
        object.forEachChild { names.append($0.withMemberName(\.array)) }
        call.reply.array(names.count)
        for name in names { call.reply.bulk(bytes: name) }
    }
    let (path, matches) = try call.selection()
    guard path.isLegacy else {
        guard let matches else { throw .noDocument }
        return call.reply(each: matches, of: .object, write)
    }
    guard let first = matches?.first else { return call.reply.null() }
    guard first.kind == .object else { throw .noMatch(path.standardText, " or not an object") }
    write(first)
}

@Sendable
private func memory(_ call: inout Invocation) throws(CommandError) {
    func write(_ match: DocumentNode) { call.reply.integer(match.withValue(\.bytes.count)) }
    let (path, matches) = try call.selection(keyAt: 2)
    guard path.isLegacy else { return call.reply(each: matches ?? [], write) }
    guard let matches else { return call.reply.integer(0) }
    guard let first = matches.first else { throw .noMatch(path.standardText) }
    write(first)
}

@Sendable
private func arrayIndex(_ call: inout Invocation) throws(CommandError) {
    try call.requireArguments(atMost: 6)
    let path = try call.path(2)
    let wanted = try call.valueWithErrorCode(3)
    let start = call.arguments.count > 4 ? try call.arrayIndex(4) : 0
    let stop = call.arguments.count > 5 ? try call.arrayIndex(5) : 0
    guard let root = try call.document() else { throw .noMatch(path.text) }
    func write(_ match: DocumentNode) {
        let found = match.withValue { array in
            let first = start < 0 ? max(start + array.count, 0) : min(start, array.count - 1)
            let end = stop == 0 ? array.count : stop < 0 ? stop + array.count : stop
            return wanted.withValue { wanted in
                array.children.enumerated().first { first <= $0 && $0 < end && $1.value.equals(wanted) }?.offset
            }
        }
        call.reply.integer(found ?? -1)
    }
    let matches = try call.matches(of: path, in: root)
    guard path.isLegacy else { return call.reply(each: matches, of: .array, write) }
    guard let first = matches.first else { throw .noMatch(path.standardText) }
    guard first.kind == .array else { throw .wrongKind("array", first) }
    write(first)
}

// MARK: JSON.RESP

@Sendable
private func getAsReplies(_ call: inout Invocation) throws(CommandError) {
    func write(_ match: DocumentNode) { match.withValue { call.reply.value($0, depth: 0) } }
    let (path, matches) = try call.selection()
    guard let matches else { return call.reply.null() }
    guard path.isLegacy else { return call.reply(each: matches, write) }
    guard let first = matches.first else { throw .noMatch(path.standardText) }
    write(first)
}

extension ReplyWriter {
    mutating func number(_ number: DocumentNumber) {
        switch number {
        case .integer(let value): integer(value)
        case .double(let value): double(value)
        }
    }

    /// A container is an array whose first element is its opening bracket.
    fileprivate mutating func value(_ value: PackedValue, depth: Int) {
        if let found = value.number { return number(found) }
        switch value.kind {
        case .false: simple("false")
        case .true: simple("true")
        case .string: bulk(value.body)
        case .array where depth < PackedValue.depthMax, .object where depth < PackedValue.depthMax:
            let isObject = value.kind == .object
            array(1 + value.children.count { _ in true } * (isObject ? 2 : 1))
            simple(isObject ? "{" as StaticString : "[")
            for child in value.children {
                if isObject { bulk(child.name) }
                self.value(child.value, depth: depth + 1)
            }
        default: null()
        }
    }
}
