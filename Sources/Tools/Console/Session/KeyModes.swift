/// `--scan`, `--bigkeys`, `--memkeys`, `--hotkeys`: walks over all keys of a database with SCAN.
import A2Base
import A2OS
import A2Options
import A2RESP
import A2RESPClient

enum KeyModes {
    enum Measure {
        case elements, memory, frequency
    }

    /// Calls `body` for every batch. SCAN may return a key twice.
    private static func walk(
        _ session: ConsoleSession, _ plan: ConsolePlan, _ body: ([[UInt8]], Connection) throws(CallFailure) -> Void
    ) throws(CallFailure) {
        let shards = try session.shardsToWalk()
        guard let own = session.connection else { throw .client(.closed("not connected")) }
        try walk(own, session: session, plan: plan, body: body)
        for shard in shards { try walk(try session.connection(to: shard), session: session, plan: plan, body: body) }
    }

    private static func walk(
        _ holder: Connection, session: ConsoleSession, plan: ConsolePlan,
        body: ([[UInt8]], Connection) throws(CallFailure) -> Void
    ) throws(CallFailure) {
        var cursor: [UInt8] = [0x30]
        repeat {
            var words = [Array("SCAN".utf8), cursor]
            if let pattern = plan.pattern { words += [Array("MATCH".utf8), pattern] }
            if plan.count > 0 { words += [Array("COUNT".utf8), Array("\(plan.count)".utf8)] }
            let reply = try session.ask(words, on: holder)
            guard let elements = reply.elements, elements.count == 2, let next = elements[0].bytes else {
                throw .client(.refused(reply.errorText ?? "SCAN sent no cursor"))
            }
            try body((elements[1].elements ?? []).compactMap(\.bytes), holder)
            try session.throwOnSignal()
            cursor = next
            if plan.intervalMilliseconds > 0, cursor != [0x30], !session.pause(milliseconds: plan.intervalMilliseconds)
            {
                throw .interrupted
            }
        } while cursor != [0x30]
    }

    static func scan(_ session: ConsoleSession, _ plan: ConsolePlan) throws(CallFailure) -> Int32 {
        try walk(session, plan) { keys, _ throws(CallFailure) in
            for key in keys {
                switch session.format {
                case .pretty: session.output.append(ViewText.quoted(key))
                case .typed: session.output.append(Quoting.quoted(key))
                case .json: JSONFormat(output: session.output).write(.bulk(key))
                case .csv: session.output.append(Quoting.quoted(key))
                case .table: session.output.append(key)
                case .raw: session.output.append(raw: key)
                }
                session.output.append(0x0A)
            }
            if session.output.isStopped { throw .interrupted }
        }
        session.output.flush()
        return ExitStatus.success
    }

    private struct Tally {
        var count: Int64 = 0
        var sum: Int64 = 0
        /// The largest first.
        var top: [(size: Int64, key: [UInt8])] = []

        /// Counts a key, and returns whether it is the largest so far. `top` lists a key once even if SCAN repeats it.
        mutating func add(_ size: Int64, _ key: [UInt8], keeping limit: Int) -> Bool {
            count += 1
            sum += size
            if top.count == limit, let last = top.last, last.size >= size { return false }
            if top.contains(where: { $0.key == key }) { return false }
            let place = top.firstIndex { $0.size < size } ?? top.count
            top.insert((size, key), at: place)
            if top.count > limit { top.removeLast() }
            return place == 0
        }
    }

    static let sizes: [String: (command: String, unit: String)] = [
        "string": ("STRLEN", "bytes"), "list": ("LLEN", "items"), "set": ("SCARD", "members"),
        "hash": ("HLEN", "fields"), "zset": ("ZCARD", "members"), "stream": ("XLEN", "entries"),
    ]

    static func largest(_ session: ConsoleSession, _ plan: ConsolePlan, by measure: Measure) throws(CallFailure)
        -> Int32
    {
        var tallies: [String: Tally] = [:]
        var keyCount: Int64 = 0
        var nameBytes = 0
        try walk(session, plan) { keys, holder throws(CallFailure) in
            let types = try ask(holder, keys.map { [Array("TYPE".utf8), $0] })
            let questions = zip(keys, types).map { question(measure, $0, $1.text ?? "") }
            let answers = try ask(holder, questions)
            for (index, key) in keys.enumerated() {
                let type = types[index].text ?? "?"
                // A key that went away meanwhile has no type. An error skips the key for --bigkeys, and ends the walk
                // for the other modes.
                if type == "none" { continue }
                if let error = answers[index].errorText {
                    if measure == .elements { continue }
                    throw .client(.refused(error))
                }
                keyCount += 1
                nameBytes += key.count
                note(
                    &tallies[type, default: Tally()], type: type, key: key, size: answers[index].integer ?? 0,
                    measure: measure, session: session)
            }
        }
        summarize(session, tallies: tallies, keyCount: keyCount, nameBytes: nameBytes, measure: measure)
        return ExitStatus.success
    }

    private static func question(_ measure: Measure, _ key: [UInt8], _ type: String) -> [[UInt8]] {
        switch measure {
        case .elements: [Array((sizes[type]?.command ?? "STRLEN").utf8), key]
        case .memory: [Array("MEMORY".utf8), Array("USAGE".utf8), key]
        case .frequency: [Array("OBJECT".utf8), Array("FREQ".utf8), key]
        }
    }

    private static func ask(_ connection: Connection, _ commands: [[[UInt8]]]) throws(CallFailure) -> [ReplyValue] {
        if commands.isEmpty { return [] }
        do { return try connection.pipeline(commands, timeoutMilliseconds: 60_000) } catch { throw .client(error) }
    }

    private static func amount(_ size: Int64, _ measure: Measure, _ type: String) -> String {
        switch measure {
        case .elements: "\(size) \(sizes[type]?.unit ?? "?")"
        case .memory: "\(size) bytes"
        case .frequency: "frequency \(size)"
        }
    }

    private static func superlative(_ measure: Measure) -> String { measure == .frequency ? "Most used" : "Largest" }

    private static func note(
        _ tally: inout Tally, type: String, key: [UInt8], size: Int64, measure: Measure, session: ConsoleSession
    ) {
        guard tally.add(size, key, keeping: measure == .frequency ? 16 : 5) else { return }
        if session.isTerminalOutput, session.settings.format == nil, !session.settings.isQuiet {
            session.output.append(
                "\(superlative(measure)) \(type) so far: \(Quoting.quoted(key)) with \(amount(size, measure, type))\n")
            session.output.flush()
        }
    }

    private static func summarize(
        _ session: ConsoleSession, tallies: [String: Tally], keyCount: Int64, nameBytes: Int, measure: Measure
    ) {
        let types = tallies.keys.sorted()
        if session.format == .json {
            let rows = types.map { type in
                let tally = tallies[type] ?? Tally()
                let row: JSONValue = [
                    "count": .number(tally.count), "sum": .number(tally.sum),
                    "largest": .integer(tally.top.first?.size ?? 0), "largest_key": .bytes(tally.top.first?.key ?? []),
                    "top": .list(tally.top.map { ["key": .bytes($0.key), "size": .integer($0.size)] }),
                ]
                return JSONValue.Member(type, row)
            }
            let document: JSONValue = [
                "schema_version": .integer(1), "keys": .integer(keyCount), "types": .object(rows),
            ]
            session.output.append(document.text + "\n")
        } else {
            session.output.append("\nSampled \(keyCount) keys; their names take \(nameBytes) bytes.\n\n")
            for type in types {
                var head = "\(superlative(measure)) \(type): "
                for found in tallies[type]?.top ?? [] {
                    session.output.append(
                        "\(head)\(Quoting.quoted(found.key)) with \(amount(found.size, measure, type))\n")
                    head = String(repeating: " ", count: head.count)
                }
            }
            if !types.isEmpty, measure != .frequency { session.output.append("\n") }
            // Frequencies are estimates on their own scale, so a sum is meaningless.
            for type in types where measure != .frequency {
                guard let tally = tallies[type] else { continue }
                let average = String(fixed: Double(tally.sum) / Double(max(tally.count, 1)), decimals: 2)
                session.output.append(
                    "\(tally.count) \(type)s with \(amount(tally.sum, measure, type)), \(average) on average\n")
            }
        }
        session.output.flush()
    }
}
