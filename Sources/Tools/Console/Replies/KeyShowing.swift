/// `:show KEY`: a key of any type, with its size and TTL. Reads only the start of a large collection, so that it never
/// stalls the server.
import A2Base
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

struct KeyShowing {
    private let key: [UInt8]
    private let type: String
    private var size: Int64?
    private var memoryBytes: Int64?
    private var millisecondsToLive: Int64?
    private var value = ReplyValue.null
    private var groups: [ReplyValue] = []

    @Sendable
    static func run(_ session: ConsoleSession, _ words: [[UInt8]]) -> Int32 {
        let keys = words.filter { [$0] != request("--json") }
        guard keys.count == 1 else { return session.fail(usageOf: "show") }
        guard session.prompt.isPlain else {
            return session.fail(":show cannot ask inside MULTI, SUBSCRIBE or MONITOR", ExitStatus.usage)
        }
        do {
            guard let shown = try KeyShowing(keys[0], session) else {
                return session.fail("there is no key \(ViewText.key(keys[0]))", ExitStatus.negative)
            }
            if session.format == .json || keys.count < words.count {
                ReplyFormat.json.write(shown.document, to: session.output)
            } else {
                session.paged { shown.write(session) }
            }
        } catch { return session.failed(error) }
        session.finishOutput()
        return ExitStatus.success
    }

    private init?(_ key: [UInt8], _ session: ConsoleSession) throws(CallFailure) {
        self.key = key
        type = ViewText.plain(try session.askOwner(request("TYPE", key)).text ?? "none")
        if type == "none" { return nil }
        millisecondsToLive = try session.askOwner(request("PTTL", key)).integer.flatMap { $0 < 0 ? nil : $0 }
        // The user may lack permission for MEMORY USAGE, so an error reply only leaves the size unknown.
        memoryBytes = try session.ask(request("MEMORY USAGE", key)).integer
        if let words = ValueRequests.size(type: type, key) { size = try session.askOwner(words).integer }
        value = try read(session)
        if type == "hash" || type == "zset" { value = .map(PrettyFormat.pairs(of: value) ?? []) }
        guard type == "stream" else { return }
        groups = (try session.askOwner(request("XINFO GROUPS", key)).elements ?? []).map { .map($0.entries ?? []) }
    }

    private func read(_ session: ConsoleSession) throws(CallFailure) -> ReplyValue {
        let limit = ValueRequests.elementsMax
        switch type {
        case "string": return try session.askOwner(request("GET", key))
        case "quota": return try session.askOwner(request("QUOTAGET", key))
        case "stream": return try session.askOwner(request("XREVRANGE", key) + request("+ - COUNT \(limit)"))
        case "hash" where (size ?? 0) > limit, "set" where (size ?? 0) > limit:
            let words = request(type == "set" ? "SSCAN" : "HSCAN", key) + request("0 COUNT \(limit)")
            let found = try session.askOwner(words).elements?.last?.elements ?? []
            return .array(Array(found.prefix(type == "set" ? limit : limit * 2)))
        default:
            guard let words = ValueRequests.read(type: type, key) else { return .null }
            return try session.askOwner(words)
        }
    }

    private var shownCount: Int { value.bytes?.count ?? value.elements?.count ?? value.entries?.count ?? 0 }

    private func write(_ session: ConsoleSession) {
        let output = session.output
        let style = session.style
        var facts = [type]
        if let size, let unit = KeyModes.sizes[type]?.unit {
            facts.append(
                (shownCount < size ? "\(shownCount) of " : "") + "\(size) \(unit)"
                    + (type == "stream" ? ", newest first" : ""))
        }
        if let memoryBytes { facts.append(ViewNumber.bytes(memoryBytes) + " in memory") }
        facts.append(
            millisecondsToLive.map { "expires in " + ViewNumber.duration(milliseconds: $0) } ?? "never expires")
        output.append(painted: [ViewLine(facts.joined(separator: ", "), .dim)].wrapped(style.view).written(style.view))
        for group in groups.map({ ClusterReply($0) }) {
            let text =
                "group \(group.text("name")): \(group.text("pending")) pending; :groups \(ViewText.key(key)) shows where"
            output.append(painted: style.dim(text) + "\n")
        }
        let command = ["hash": "HGETALL", "zset": "ZPOPMIN", "stream": "XRANGE"][type] ?? "GET"
        if value.isNull
            || PrettyFormat(output: output, style: style).write(value, of: request(command), session.catalog)
        {
            return
        }
        // Multi-line text is printed unquoted.
        if let text = value.bytes.flatMap({ String(validating: $0, as: UTF8.self) }), text.utf8.contains(0x0A),
            text.unicodeScalars.allSatisfy({ $0 == "\n" || $0 == "\t" || !ViewText.isHidden($0) })
        {
            return output.append(text.hasSuffix("\n") ? text : text + "\n")
        }
        ReplyFormat.pretty.write(value, to: output, style: style)
    }

    private var document: ReplyValue {
        func text(_ text: String) -> ReplyValue { .bulk(Array(text.utf8)) }
        func number(_ number: Int64?) -> ReplyValue { number.map { .integer($0) } ?? .null }
        let members: KeyValuePairs<String, ReplyValue> = [
            "schema_version": .integer(JSONValue.viewSchemaVersion), "view": text("show"), "key": .bulk(key),
            "type": text(type),
            "size": number(size), "memory_bytes": number(memoryBytes), "ttl_ms": number(millisecondsToLive),
            "whole": .boolean(!value.isNull && shownCount >= (size ?? 0)), "value": value, "groups": .array(groups),
        ]
        return .map(members.map { ReplyPair(key: text($0.key), value: $0.value) })
    }
}
