/// Writes the replies of COMMAND INFO and COMMAND DOCS for a command's row: its flags, key specs and arguments.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

extension CommandFlags {
    /// In the order in which Redis lists them. It never lists `mayReplicate`.
    static let names: [(flag: CommandFlags, name: StaticString)] = [
        (.write, "write"), (.readOnly, "readonly"), (.denyOutOfMemory, "denyoom"), (.admin, "admin"),
        (.pubsub, "pubsub"), (.noScript, "noscript"), (.blocking, "blocking"), (.loading, "loading"),
        (.stale, "stale"), (.skipMonitor, "skip_monitor"), (.skipSlowLog, "skip_slowlog"), (.fast, "fast"),
        (.noAuth, "no_auth"), (.sentinelOnly, "only_sentinel"),
        (.noAsyncLoading, "no_async_loading"), (.noMulti, "no_multi"), (.movableKeys, "movablekeys"),
        (.noMandatoryKeys, "no_mandatory_keys"),
        (.allowBusy, "allow_busy"),
    ]
}

extension CommandSpec {
    /// The ten elements of COMMAND INFO.
    func describe(into reply: inout ReplyWriter) {
        reply.array(10)
        reply.bulk(fullName)
        reply.integer(arity)
        let names = CommandFlags.names.filter { flags.contains($0.flag) }
        reply.set(names.count)
        for (_, name) in names { reply.simple(name) }
        reply.integer(firstKey)
        reply.integer(lastKey)
        reply.integer(keyStep)
        let categories = aclCategories
        reply.set(categories.count)
        for category in categories { category.text.withBytes { reply.simple($0) } }
        let tips = tips.description.split(separator: " ")
        reply.set(tips.count)
        for tip in tips { reply.bulk(String(tip)) }
        reply.set(keys.count)
        for spec in keys { spec.describe(into: &reply) }
        // Redis replies with a set if there are no subcommands, and with an array otherwise.
        if subcommands.isEmpty { reply.set(0) } else { reply.array(subcommands.count) }
        for row in subcommands { row.describe(into: &reply) }
    }
}

extension KeySpec {
    /// Redis spells the access mode in uppercase and the other flags in lowercase.
    var flagNames: [String] {
        flags.description.split(separator: " ").map { word in
            ["RW", "RO", "OW", "RM"].contains(String(word)) ? String(word) : word.lowercased()
        }
    }

    func describe(into reply: inout ReplyWriter) {
        reply.map(notes.isEmpty ? 3 : 4)
        if !notes.isEmpty {
            reply.bulk("notes")
            reply.bulk(notes)
        }
        reply.bulk("flags")
        let names = flagNames
        reply.set(names.count)
        for name in names { name.withBytes { reply.simple($0) } }
        reply.bulk("begin_search")
        describe("type", search.name, into: &reply)
        switch search {
        case .range: describe(["index": first], into: &reply)
        case .number: describe(["index": first - 1], into: &reply)
        case .patterns, .migrated: reply.map(0)
        case .word, .streams:
            reply.map(2)
            reply.bulk("keyword")
            if case .word(let word) = search { reply.bulk(word) } else { reply.bulk("STREAMS") }
            reply.bulk("startfrom")
            reply.integer(first)
        }
        reply.bulk("find_keys")
        switch search {
        case .patterns, .migrated:
            describe("type", "unknown", into: &reply)
            reply.map(0)
        case .number:
            describe("type", "keynum", into: &reply)
            describe(["keynumidx": 0, "firstkey": 1, "keystep": step], into: &reply)
        case .streams:
            describe("type", "range", into: &reply)
            describe(["lastkey": last, "keystep": step, "limit": 2], into: &reply)
        case .range, .word:
            describe("type", "range", into: &reply)
            // In Redis, a "lastkey" that is not negative is relative to the first key.
            let isRange = if case .range = search { true } else { false }
            let last = !isRange ? 0 : last < 0 ? last : last - first
            describe(["lastkey": last, "keystep": step, "limit": 0], into: &reply)
        }
    }

    private var notes: StaticString {
        guard case .patterns = search else { return "" }
        return
            "For the optional BY/GET keyword. It is marked 'unknown' because the key names derive from the content of the key we sort"
    }

    /// Begins a two-entry map; the caller writes the value of its "spec" entry.
    private func describe(_ key: StaticString, _ value: StaticString, into reply: inout ReplyWriter) {
        reply.map(2)
        reply.bulk(key)
        reply.bulk(value)
        reply.bulk("spec")
    }

    private func describe(_ fields: KeyValuePairs<StaticString, Int>, into reply: inout ReplyWriter) {
        reply.map(fields.count)
        for (name, value) in fields {
            reply.bulk(name)
            reply.integer(value)
        }
    }
}

extension KeySpec.Search {
    fileprivate var name: StaticString {
        switch self {
        case .range, .number: "index"
        case .word, .streams: "keyword"
        case .patterns, .migrated: "unknown"
        }
    }
}

// MARK: COMMAND DOCS

extension CommandSpec {
    func document(into reply: inout ReplyWriter) {
        let arguments = ArgumentSyntax.arguments(of: self)
        reply.map(4 + (arguments.isEmpty ? 0 : 1) + (subcommands.isEmpty ? 0 : 1) + (conflict.isEmpty ? 0 : 1))
        reply.bulk("summary")
        reply.bulk(summary)
        reply.bulk("since")
        reply.bulk(since)
        reply.bulk("group")
        reply.bulk(group)
        reply.bulk("complexity")
        reply.bulk(complexity)
        if !conflict.isEmpty {
            reply.bulk("conflict")
            reply.bulk(conflict)
        }
        if !arguments.isEmpty {
            reply.bulk("arguments")
            reply.array(arguments.count)
            for argument in arguments { argument.document(into: &reply) }
        }
        if !subcommands.isEmpty {
            reply.bulk("subcommands")
            reply.map(subcommands.count)
            for row in subcommands {
                reply.bulk(row.fullName)
                row.document(into: &reply)
            }
        }
    }
}

extension StaticString {
    var isEmpty: Bool { utf8CodeUnitCount == 0 }
}

extension ArgumentNode {
    private var isGroup: Bool { kind == .oneof || kind == .block }

    private var flagNames: [StaticString] {
        (isOptional ? ["optional"] : []) + (isMultiple ? ["multiple"] : []) + (repeatsToken ? ["multiple_token"] : [])
    }

    func document(into reply: inout ReplyWriter) {
        let flags = flagNames
        reply.map(
            2 + (isGroup ? 0 : 1) + (keySpecIndex == nil ? 0 : 1) + (token == nil ? 0 : 1) + (flags.isEmpty ? 0 : 1)
                + (children.isEmpty ? 0 : 1))
        reply.bulk("name")
        reply.bulk(name)
        reply.bulk("type")
        reply.bulk(kind.rawValue)
        if !isGroup {
            reply.bulk("display_text")
            reply.bulk(name)
        }
        if let keySpecIndex {
            reply.bulk("key_spec_index")
            reply.integer(keySpecIndex)
        }
        if let token {
            reply.bulk("token")
            reply.bulk(token)
        }
        if !flags.isEmpty {
            reply.bulk("flags")
            // redis-cli asserts that these are simple strings.
            reply.set(flags.count)
            for flag in flags { reply.simple(flag) }
        }
        if !children.isEmpty {
            reply.bulk("arguments")
            reply.array(children.count)
            for child in children { child.document(into: &reply) }
        }
    }
}
