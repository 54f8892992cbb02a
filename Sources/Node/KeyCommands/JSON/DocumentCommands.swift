/// The JSON commands that write, replace and remove values. `DocumentCells` explains how their edits merge.
import A2Base
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2NodeState
import A2RESP

private let setConflict: StaticString =
    "the later value of one place wins whole, and different places do not conflict; replacing a value discards concurrent edits inside it, including increments, unlike SET of a string; equal values that are written where nothing was are one value, and keep the edits of both regions"
private let deleteConflict: StaticString =
    "concurrent edits inside a removed value are discarded, unlike the fields of a hash; a concurrent JSON.SET of the same member or of the root survives"
private let writeCost: StaticString = "O(N) for the N values that the path visits and the command writes."

let documentCommands: [Command] = [
    Command(
        name: "JSON.SET", arity: -4, flags: [.write, .denyOutOfMemory], claims: .byOption(after: 2),
        keys: [.one("RW ACCESS UPDATE")],
        arguments: "key path value [NX | XX]",
        summary:
            "Stores a JSON value as a document, at each match of a path, or as a new member of an object. The key keeps its TTL.",
        since: "8.0.0", group: "json", complexity: writeCost, conflict: setConflict, handler: set),
    Command(
        name: "JSON.MSET", arity: -4, flags: [.write, .denyOutOfMemory], spread: .split(.allSucceed, step: 3),
        keys: [KeySpec(1, -1, step: 3, "RW ACCESS UPDATE")], arguments: "key path value [key path value ...]",
        summary: "Works like several JSON.SET commands, and writes nothing if one of them is invalid.", since: "8.0.0",
        group: "json", complexity: "As JSON.SET, for each key.", conflict: "each value merges like JSON.SET",
        handler: setSeveral),
    Command(
        name: "JSON.MERGE", arity: 4, flags: [.write, .denyOutOfMemory], keys: [.one("RW ACCESS UPDATE")],
        arguments: "key path value",
        summary: "Applies a merge patch (RFC 7396) to each match: objects are merged, and null removes a member.",
        since: "8.0.0", group: "json", complexity: writeCost,
        conflict:
            "each member of the patch merges like JSON.SET or JSON.DEL, also in a key or an object that the patch creates",
        handler: merge),
    Command(
        name: "JSON.DEL", arity: -2, flags: [.write], keys: [.one("RW ACCESS DELETE")], arguments: "key [path]",
        summary: "Removes each match and replies with their number. Removing the root removes the key.", since: "8.0.0",
        group: "json", complexity: writeCost, conflict: deleteConflict, handler: delete),
    Command(
        name: "JSON.FORGET", arity: -2, flags: [.write], keys: [.one("RW ACCESS DELETE")], arguments: "key [path]",
        summary: "Works like JSON.DEL.", since: "8.0.0", group: "json", complexity: writeCost,
        conflict: "merges like JSON.DEL", handler: delete),
    Command(
        name: "JSON.CLEAR", arity: -2, flags: [.write], keys: [.one("RW ACCESS UPDATE")], arguments: "key [path]",
        summary:
            "Empties each matching array or object and sets each matching number to 0. Replies with how many changed.",
        since: "8.0.0", group: "json", complexity: writeCost,
        conflict: "concurrently added members and elements survive; a number merges like JSON.SET", handler: clear),
]

/// JSON.SET or JSON.MERGE of one key.
private struct DocumentWrite {
    enum Condition { case none, ifAbsent, ifPresent }

    let keyIndex: Int
    let path: DocumentPath
    let value: ParsedValue
    var condition = Condition.none
    var merges = false

    init(_ call: borrowing Invocation, keyIndex: Int) throws(CommandError) {
        self.keyIndex = keyIndex
        path = try call.path(keyIndex + 1)
        value = try ParsedValue(text: call.arguments[keyIndex + 2], grant: call.grant)
        try value.requireStorable()
        try call.requireMemory(valueBytes: value.packed.count)
    }

    private func requireRoot() throws(CommandError) {
        guard path.isRoot else { throw .fixed("ERR new objects must be created at the root") }
    }

    /// Throws what `run` would throw, and writes nothing. Returns the memory that the write would keep, and all that
    /// it would take meanwhile.
    func trial(_ call: borrowing Invocation) throws(CommandError) -> (valueBytes: Int, workingBytes: Int) {
        guard var editor = try call.editor(keyIndex, isTrial: true) else {
            try requireRoot()
            return (value.packed.count, 3 * value.packed.count)
        }
        var evaluator = call.evaluator(editor.root)
        _ = try edit(&editor, &evaluator)
        try call.requireShortName(at: keyIndex, writes: editor.cellCount)
        return (editor.writtenBytes, editor.workingBytes)
    }

    /// Performs the write and emits `event`. Returns false if the path or the condition allowed no write.
    func run(_ call: borrowing Invocation, event: StaticString, isGranted: Bool = false) throws(CommandError) -> Bool {
        guard var editor = try call.editor(keyIndex, isGranted: isGranted) else {
            if condition == .ifPresent { return false }
            try requireRoot()
            try create(call)
            call.notify(.module, event, at: keyIndex)
            return true
        }
        var evaluator = call.evaluator(editor.root, isGranted: isGranted)
        guard try edit(&editor, &evaluator) else { return false }
        try call.commit(editor, event: event, at: keyIndex)
        return true
    }

    private func create(_ call: borrowing Invocation) throws(CommandError) {
        guard merges else { return try call.key(keyIndex).setDocument(value) }
        try call.key(keyIndex).setDocument(patch: value) { (cellCount, bytes) throws(CommandError) in
            try call.requireMemory(valueBytes: bytes)
            try call.requireShortName(at: keyIndex, writes: cellCount)
        }
    }

    private func edit(_ editor: inout DocumentEditor, _ evaluator: inout PathEvaluator) throws(CommandError) -> Bool {
        let matches = try evaluator.matches(of: path)
        editor.matchCount = matches.count
        if !matches.isEmpty, condition != .ifAbsent {
            var seen = Set<DocumentNode.ID>()
            for match in matches
            where (matches.count == 1 || seen.insert(match.id).inserted) && !editor.hasDropped(match) {
                if merges { try editor.merge(value, into: match) } else { try editor.replace(match, with: value) }
            }
            return true
        }
        if condition == .ifPresent { return false }
        guard let (name, objects) = try evaluator.vacancies(of: path) else {
            if matches.isEmpty { throw .fixed("ERR array index out of range") }
            return false
        }
        for object in objects {
            try name.withView { (name) throws(CommandError) in
                guard merges else { return try editor.add(value, named: name, to: object) }
                try editor.add(patch: value, named: name, to: object)
            }
        }
        return !objects.isEmpty
    }
}

@Sendable
private func set(_ call: inout Invocation) throws(CommandError) {
    var condition = DocumentWrite.Condition.none
    for index in 4..<call.arguments.count {
        guard condition == .none, call.arguments.isWord(index, "nx") || call.arguments.isWord(index, "xx") else {
            throw .syntax
        }
        condition = call.arguments.isWord(index, "nx") ? .ifAbsent : .ifPresent
    }
    var write = try DocumentWrite(call, keyIndex: 1)
    write.condition = condition
    if try write.run(call, event: "json.set") { call.reply.ok() } else { call.reply.null() }
}

@Sendable
private func merge(_ call: inout Invocation) throws(CommandError) {
    var write = try DocumentWrite(call, keyIndex: 1)
    write.merges = true
    if try write.run(call, event: "json.merge") { call.reply.ok() } else { call.reply.null() }
}

@Sendable
private func setSeveral(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count % 3 == 1 else { throw .wrongArity(call.commandName) }
    var writes: [DocumentWrite] = []
    var valueBytes = 0
    var workingBytes = 0
    for index in stride(from: 1, to: call.arguments.count, by: 3) {
        let write = try DocumentWrite(call, keyIndex: index)
        let needed = try write.trial(call)
        valueBytes += needed.valueBytes + write.path.footprintBytes
        workingBytes += needed.workingBytes
        try call.requireMemory(valueBytes: valueBytes)
        try call.requireGrant(bytes: workingBytes)
        writes.append(write)
    }
    // A write can now fail only because of an earlier write to the same key. It is then skipped, as in Redis.
    for write in writes { _ = try? write.run(call, event: "json.mset", isGranted: true) }
    call.reply.ok()
}

@Sendable
private func delete(_ call: inout Invocation) throws(CommandError) {
    try call.requireArguments(atMost: 3)
    let path = try call.path(2)
    guard var editor = try call.editor() else { return call.reply.integer(0) }
    let matches = try call.matches(of: path, in: editor.root)
    if matches.first?.isRoot == true {
        call.key(1).delete()
        call.notify(.module, "json.del")
        return call.reply.integer(1)
    }
    editor.matchCount = matches.count
    var count = 0
    for match in matches where !editor.hasDropped(match) {
        try editor.remove(match)
        count += 1
    }
    try call.commit(editor, event: "json.del")
    call.reply.integer(count)
}

@Sendable
private func clear(_ call: inout Invocation) throws(CommandError) {
    try call.requireArguments(atMost: 3)
    var count = 0
    _ = try call.editMatches(of: try call.path(2), event: "json.clear") {
        (match, editor) throws(CommandError) -> Void? in
        if match.kind.isContainer, match.count > 0 {
            try editor.clear(match)
        } else if let number = match.number, number.asDouble != 0 {
            try editor.replace(match, with: ParsedValue(.integer(0)))
        } else {
            return nil
        }
        count += 1
        return ()
    }
    call.reply.integer(count)
}
