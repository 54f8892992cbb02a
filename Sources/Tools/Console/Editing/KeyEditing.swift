/// `:edit KEY`: edits a value in the user's editor, and writes it only if the key has not changed.
///
/// WATCH starts after the editor exits, and the value is then read again, so losing the connection during a long edit
/// is harmless. On any failure, the user's text stays in its file.
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

struct KeyEditing {
    private let session: ConsoleSession
    private let key: [UInt8]
    private let file: EditedFile
    /// The value before editing.
    private var base: EditableValue

    private static let elementsMax: Int64 = 100_000
    private static let bytesMax: Int64 = 32 << 20

    @Sendable
    static func run(_ session: ConsoleSession, _ words: [[UInt8]]) -> Int32 {
        guard words.count == 1 else { return session.fail(usageOf: "edit") }
        if session.settings.isReadOnly { return session.fail("read-only: :edit writes", ExitStatus.negative) }
        guard session.prompt.isPlain, !session.prompt.isWatching else {
            return session.fail(":edit cannot write inside WATCH, MULTI, SUBSCRIBE or MONITOR", ExitStatus.usage)
        }
        var path: String?
        do {
            var editing = try KeyEditing(words[0], session)
            path = editing.file.path
            session.output.append(try editing.run() + "\n")
            editing.file.remove()
            session.finishOutput()
            return ExitStatus.success
        } catch {
            let status =
                (error as? CallFailure).map { session.failed($0) } ?? session.fail("\(error)", ExitStatus.negative)
            return path.map { session.fail("the text stays in \($0)", status) } ?? status
        }
    }

    private init(_ key: [UInt8], _ session: ConsoleSession) throws {
        self.key = key
        self.session = session
        let type = try session.askOwner(request("TYPE", key)).text ?? ""
        guard let form = type == "none" ? .string : EditableValue.Form(rawValue: type) else {
            throw EditFailure("a \(ViewText.plain(type)) cannot be edited")
        }
        if form != .string, let words = ValueRequests.size(type: type, key),
            try (session.askOwner(words).integer ?? 0) > Self.elementsMax
        {
            throw EditFailure("a \(type) of more than \(Self.elementsMax) elements cannot be edited")
        }
        if try (session.ask(request("MEMORY USAGE", key)).integer ?? 0) > Self.bytesMax {
            throw EditFailure("a key of more than \(ViewNumber.bytes(Self.bytesMax)) cannot be edited")
        }
        base = EditableValue(form, reply: try session.askOwner(form.readRequest(key)))
        let text = base.text
        if form == .string, text.contains(0) || String(validating: text, as: UTF8.self) == nil { base.form = .binary }
        file = EditedFile(suffix: IndentedJSON.isDocument(text) ? "json" : "txt")
    }

    /// Runs the editor and writes the result. Returns a message for the user.
    private mutating func run() throws -> String {
        let text = try file.edit(base.text)
        if text == base.text { return "nothing changed" }
        // An empty file cancels the edit, as it does for a commit message of git.
        if text.isEmpty { return "nothing changed: an empty file ends the edit, and DEL deletes a key" }
        var wanted = try value(of: text)
        while let current = try write(wanted) {
            let what = current.rows.isEmpty ? "deleted meanwhile, with its time to live" : "changed meanwhile" + author
            switch try choice("\(what): (m)erge, (o)verwrite, (d)rop? ", "mod", else: what) {
            case "d": return "dropped"
            case "m":
                let merged = LineMerge.merge(base: base.text, mine: wanted.text, theirs: current.text)
                wanted = try value(of: LineMerge.hasMarks(merged) ? try file.edit(merged) : merged)
            default: break
            }
            base = current
        }
        return wanted.rows.isEmpty ? "deleted: no element is left" : "written"
    }

    /// Reopens the editor until the text is valid.
    private func value(of first: [UInt8]) throws -> EditableValue {
        var text = first
        while true {
            do throws(EditFailure) {
                if LineMerge.hasMarks(text), !LineMerge.hasMarks(base.text) {
                    throw EditFailure("the marks of the merge are still there")
                }
                return try EditableValue(base.form, text: text)
            } catch {
                guard try choice("\(error): (e)dit again, (q)uit? ", "eq", else: "\(error)") == "e" else {
                    throw EditFailure("not written")
                }
                text = try file.edit(text)
            }
        }
    }

    private func choice(_ question: String, _ letters: String, else reason: String) throws -> Character {
        while let answer = session.askLine?(question) {
            if let letter = answer.lowercased().first, letters.contains(letter) { return letter }
        }
        throw EditFailure("not written: " + reason)
    }

    /// Writes `wanted` if the key still has the value `base`. Nil on success; otherwise the value that another client
    /// wrote meanwhile.
    private func write(_ wanted: EditableValue) throws -> EditableValue? {
        // Retries, because WATCH also fires for a write that leaves the value unchanged.
        for _ in 0..<10 {
            _ = try session.askOwner(request("WATCH", key))
            // Plain `session.ask` would reconnect and lose the WATCH.
            guard let connection = session.connection else { break }
            func ask(_ words: [[UInt8]], undo: String) throws -> ReplyValue {
                let reply = try session.ask(words, on: connection)
                guard let error = reply.errorText ?? reply.elements?.compactMap(\.errorText).first else { return reply }
                _ = try session.ask(request(undo), on: connection)
                throw EditFailure(ViewText.plain(error))
            }
            let current = EditableValue(base.form, reply: try ask(base.form.readRequest(key), undo: "UNWATCH"))
            guard current == base else {
                _ = try session.ask("UNWATCH")
                return current
            }
            var commands = wanted.commands(from: base, key: key)
            if base.form == .hash, session.catalog.find(["HPEXPIRETIME"]) != nil, let change = commands.first,
                change[0].elementsEqual("HSET".utf8)
            {
                // HSET drops the deadline of a field.
                let fields = stride(from: 2, to: change.count, by: 2).map { change[$0] }
                let times = try session.ask(
                    request("HPEXPIRETIME", key) + request("FIELDS \(fields.count)") + fields, on: connection)
                for (field, time) in zip(fields, times.elements ?? []) where (time.integer ?? 0) > 0 {
                    commands.append(request("HPEXPIREAT", key) + request("\(time.integer ?? 0) FIELDS 1", field))
                }
            }
            _ = try ask(request("MULTI"), undo: "UNWATCH")
            for words in commands { _ = try ask(words, undo: "DISCARD") }
            if try !ask(request("EXEC"), undo: "UNWATCH").isNull { return nil }
        }
        throw EditFailure("not written: other clients write the key all the time")
    }

    /// " by node-2", where the server knows it.
    private var author: String {
        guard session.server?.promptName != nil, base.form.type == "string",
            let id = (try? session.ask(request("A2.META", key)))?["replica"]?.text?.prefix(while: \.isNumber)
        else { return "" }
        return " by " + (session.endpoint(named: String(id))?.label ?? "node \(id)")
    }
}
