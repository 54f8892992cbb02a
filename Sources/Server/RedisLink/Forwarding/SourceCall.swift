/// One piece of a batch in the form that the source needs, and its reply in the form that the client needs.
import A2Base
import A2Commands
import A2NodeState
import A2Remote

struct SourceCall {
    let piece: Int
    let isTransaction: Bool
    private(set) var commands: [[[UInt8]]] = []
    /// The indexes of the primaries that run the call.
    private(set) var shards: [Int]
    /// The database that a transaction selects.
    private(set) var selectedDatabase: Int?
    /// The timeout of a blocking command; 0 for none.
    private(set) var timeoutMilliseconds: Int64 = 0
    /// The index of the timeout argument, and the text that makes that timeout a tenth of a second.
    private var shortWait: (index: Int, text: String)?
    /// For a blocking XREAD, the index of each id argument that means "after the last entry", with the index of its
    /// key.
    private(set) var streamEnds: [(id: Int, key: Int)] = []
    /// The first argument of each script call: a script's text or hash, or the name of a function.
    private var scriptArguments: [[UInt8]] = []
    private var merge = ReplyMerge.single
    /// For a scan: the shard of its cursor, and the shard that is scanned after that one; nil after the last.
    private var scan: (shard: Int, next: Int?)?

    /// Builds the call for one piece of the batch. It goes to the shard of its key, channel or scan cursor, or to all
    /// shards if its command concerns them all. Any other call goes to `usualShard`.
    init(piece: Int, of batch: RemoteBatch, primaries: [SourcePrimary], usualShard: Int, reader: inout BodyReader) {
        let body = batch.requestBody(of: [piece])
        self.piece = piece
        isTransaction = BodyReader.beginsWithTransaction(body)
        shards = [min(usualShard, primaries.count - 1)]
        body.withView { bytes in
            reader.begin(bytes)
            for _ in 0..<(reader.nextItem()?.commandCount ?? 0) {
                reader.withNextCommand { command, arguments in
                    commands.append(arguments.words)
                    if let command { examine(command, arguments, primaries) }
                }
            }
        }
    }

    private mutating func examine(_ command: Command.Reference, _ arguments: Arguments, _ primaries: [SourcePrimary]) {
        let flags = command.pointee.flags
        if primaries.count > 1 {
            var key: Int? = flags.contains(.pubsub) && !isTransaction ? 1 : nil
            command.pointee.forEachKey(arguments) { index, _ in key = key ?? index }
            if let slot = key.map({ Slots.slot(of: arguments[$0]) }) {
                shards = [primaries.firstIndex { $0.slots.contains { $0 ~= slot } } ?? 0]
            }
        }
        if command.pointee.reach == .select {
            selectedDatabase = arguments[1].databaseNumber ?? selectedDatabase
        }
        if flags.contains(.runsScript) { scriptArguments.append(commands[commands.count - 1][1]) }
        // A transaction stays on one shard. So does a search command, which any shard answers for its whole cluster.
        if isTransaction || command.pointee.reach == .index { return }
        if case .everyHome(let rule) = command.pointee.spread {
            shards = Array(primaries.indices)
            merge = ReplyMerge(rule, order: [])
        } else if flags.contains(.managesFunctions) {
            shards = Array(primaries.indices)
            merge = .allSucceed
        } else if command.pointee.reach == .scan, let cursor = unwrapCursor(at: 1) {
            shards = [min(cursor.shard, primaries.count - 1)]
            scan = (shards[0], shards[0] + 1 < primaries.count ? shards[0] + 1 : nil)
        } else if ["hscan", "sscan", "zscan"].contains(where: { arguments.isWord(0, $0) }), unwrapCursor(at: 2) != nil {
            scan = (0, nil)
        } else if CommandReach.mayBlock(command, arguments) {
            examineBlocking(flags, arguments)
        }
    }

    /// Replaces the client's `SourceCursor` in the command with the source's own cursor, and returns the former. Nil if
    /// the argument is not a number; the source then rejects it.
    private mutating func unwrapCursor(at index: Int) -> SourceCursor? {
        guard let number = UInt64(commands[0][index].text) else { return nil }
        let cursor = SourceCursor(number) ?? SourceCursor()
        commands[0][index] = Array("\(cursor.inner)".utf8)
        return cursor
    }

    private mutating func examineBlocking(_ flags: CommandFlags, _ arguments: Arguments) {
        guard flags.contains(.blocksByOption) else {
            let index = flags.contains(.movableKeys) ? 1 : arguments.count - 1
            // An invalid timeout is left as it is, for the source to reject.
            guard let seconds = Double(arguments[index].string), seconds >= 0,
                let milliseconds = Int64(exactly: (seconds * 1000).rounded(.up))
            else { return }
            timeoutMilliseconds = milliseconds
            shortWait = (index, "0.1")
            return
        }
        let keys = arguments.streamKeys
        let option = arguments.streamOption("block")
        if let option, let milliseconds = arguments[option + 1].canonicalInteger, milliseconds >= 0 {
            timeoutMilliseconds = milliseconds
            shortWait = (option + 1, "100")
        }
        guard flags.contains(.readOnly) else { return }
        streamEnds = keys.map { (id: $0 + keys.count, key: $0) }.filter { arguments.isWord($0.id, "$") }
    }

    /// The commands with a short timeout instead of the client's, for a source that refuses CLIENT UNBLOCK.
    var commandsWithShortWait: [[[UInt8]]] {
        var commands = commands
        if let shortWait { commands[0][shortWait.index] = Array(shortWait.text.utf8) }
        return commands
    }

    /// The text of a script argument. Nil for the name of a function, and for a hash that only the source knows.
    static func scriptText(for argument: [UInt8], in batch: RemoteBatch) -> [UInt8]? {
        guard let hash = argument.withView({ ScriptHash(digits: $0) }) else {
            return argument.allSatisfy { $0 == UInt8(ascii: "_") || 48...57 ~= $0 || 97...122 ~= asciiLowercased($0) }
                ? nil : argument
        }
        return batch.scripts.first { $0.hash == hash }?.text
    }

    /// Whether the text of a script has, in quotes, the name of a command that reaches another database. The source
    /// would not translate the database numbers in such a call.
    func leavesDatabase(in batch: RemoteBatch) -> Bool {
        scriptArguments.contains { Self.scriptText(for: $0, in: batch).map(Self.leavesDatabase(script:)) == true }
    }

    private static func leavesDatabase(script: [UInt8]) -> Bool {
        let parts: [ArraySlice<UInt8>] = script.split { $0 == UInt8(ascii: "'") || $0 == UInt8(ascii: "\"") }
        var copies = false
        for (index, part) in parts.enumerated() where index > 0 && part.count <= 8 {
            let word = Array(part).text.lowercased()
            if ["select", "flushall", "swapdb"].contains(word) || copies && word == "db" { return true }
            // These words are common in data, so they count only as the first argument of a call.
            guard word == "move" || word == "copy" else { continue }
            let code: [UInt8] = Array(parts[index - 1]).filter { $0 > UInt8(ascii: " ") }
            guard code.suffix(5).elementsEqual("call(".utf8) else { continue }
            if word == "move" { return true }
            copies = true
        }
        return false
    }

    /// Builds the client's reply from `replies`, which has one reply from each shard of the call.
    func reply(from replies: [[UInt8]], mayWrite: Bool, _ random: inout SeededRandom) -> [UInt8] {
        if let scan { return replies[0].withView { Self.wrapCursor(in: $0, of: scan.shard, next: scan.next) } }
        if replies.count == 1 { return replies[0] }
        var merged = ByteBuffer()
        Array(replies.joined()).withView { bytes in
            var start = 0
            let views = replies.map { bytes.slice(exchange(&start, with: start + $0.count), $0.count) }
            merge.write(views, mayWrite: mayWrite, &random, to: &merged)
        }
        return merged.array
    }

    private static func wrapCursor(in reply: ByteView, of shard: Int, next: Int?) -> [UInt8] {
        guard let page = ReplyMerge.Page(reply), let inner = UInt64(page.cursor.string),
            let shard = inner == 0 ? next : shard
        else { return reply.array }
        var cursor = SourceCursor()
        cursor.shard = shard
        cursor.inner = inner
        guard let text = cursor.number?.description else {
            return Array("-ERR the source's cursor is too large\r\n".utf8)
        }
        return Array("*2\r\n$\(text.count)\r\n\(text)\r\n*\(page.keyCount)\r\n".utf8) + page.keys.raw
    }
}
