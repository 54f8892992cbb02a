/// The DEBUG subcommands that Redis client tests use. Available only if the operator enables them.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire
import A2RESP
import Synchronization

let debugCommands: [Command] = [
    Command(
        name: "DEBUG", arity: -2, impact: .endangers("may stop or change the server", unless: ["help", "object"]),
        flags: [.admin, .noScript, .loading, .stale, .protected, .walks, .mayReplicate],
        reach: .debug,
        arguments: "subcommand [arg [arg ...]]",
        summary: "Provides test aids, which DEBUG HELP lists. Available only if enable-debug-command allows it.",
        since: "1.0.0",
        group: "server", handler: debug)
]

@Sendable
private func debug(_ call: inout Invocation) throws(CommandError) {
    let count = call.arguments.count
    if call.arguments.isWord(1, "help"), count == 2 {
        replyDebugHelp(&call)
    } else if call.arguments.isWord(1, "sleep"), count == 3 {
        try debugSleep(&call)
    } else if call.arguments.isWord(1, "set-active-expire"), count == 3 {
        call.node.memory.sweepsExpired.store((call.arguments[2].canonicalInteger ?? 0) != 0, ordering: .relaxed)
        call.reply.ok()
    } else if call.arguments.isWord(1, "object"), count == 3 {
        let holding = call.node.cluster.holdings.view.own
        guard holding[Slots.partition(of: call.arguments[2])].takesClients else {
            throw .fixed("ERR DEBUG OBJECT describes this node's copy of a key, and another node holds this one")
        }
        call.effect = .walk(
            ObjectWalk(
                key: call.arguments[2].array, database: call.session.database,
                partition: call.partitions.index(of: call.arguments[2]), EncodingThresholds(call.node.settings)))
    } else if call.arguments.isWord(1, "error"), count == 3 {
        call.reply.error(call.arguments[2])
    } else if call.arguments.isWord(1, "protocol"), count == 3 {
        try debugProtocol(&call)
    } else if call.arguments.isWord(1, "populate"), 3...5 ~= count {
        if call.node.cluster.holdings.isSpread {
            throw .fixed("ERR DEBUG POPULATE is not available while copies is set")
        }
        call.effect = .walk(try PopulateWalk(call))
    } else {
        throw .badSubcommand(call)
    }
}

/// Only this client sleeps; its event loop keeps serving others.
private func debugSleep(_ call: inout Invocation) throws(CommandError) {
    let seconds = call.arguments[2].string
    let milliseconds = (Double(seconds) ?? 0) * 1000
    guard milliseconds > 0, milliseconds.isFinite, !call.isInTransaction else { return call.reply.ok() }
    call.effect = .host(.sleep(milliseconds: Int(min(milliseconds.rounded(.up), 1e12))))
}

/// DEBUG OBJECT has no key spec, so it runs as a scan of the key's partition alone.
private final class ObjectWalk: Walk {
    private let key: [UInt8]
    private let database: Int
    private let thresholds: EncodingThresholds
    private var text: String?

    init(key: [UInt8], database: Int, partition: Int, _ thresholds: EncodingThresholds) {
        self.key = key
        self.thresholds = thresholds
        self.database = database
        super.init()
        self.partition = partition
    }

    override func visit(_ visit: inout PartitionVisit) {
        partition = nil
        key.withView { name in
            let handle = visit.key(name, database: database)
            guard let description = handle.describe() else { return }
            let idle = visit.accessClock.idleSeconds(description.accessWord)
            let length = handle.bytes(of: handle.peek())?.count ?? description.footprintBytes
            let address = String(UInt(bitPattern: description.entry.address), radix: 16)
            text =
                "Value at:0x\(address) refcount:1 encoding:\(handle.encodingName(isRaw: description.isRaw, thresholds))"
                + " serializedlength:\(length + 1)"
                + " lru:\(description.accessWord & 0xFF_FFFF) lru_seconds_idle:\(idle)"
        }
    }

    override func finish(_ call: inout Invocation) {
        if let text {
            text.withBytes { call.reply.simple($0) }
        } else {
            call.reply.error("ERR no such key")
        }
    }
}

/// Writes the keys a thousand at a time, grouped by partition.
private final class PopulateWalk: Walk {
    private unowned let node: Node
    private let database: Int
    private let count: Int
    private let prefix: [UInt8]
    /// Values are cut or padded with zero bytes to this size; 0 leaves them as they are.
    private let valueBytes: Int
    private var nextNumber = 0
    private var pending: [(partition: Int, number: Int)] = []
    private var failure: CommandError?

    init(_ call: borrowing Invocation) throws(CommandError) {
        node = call.node
        database = call.session.database
        count = try call.arguments.positiveInteger(2)
        prefix = (call.arguments.count > 3 ? call.arguments[3].array : Array("key".utf8)) + [UInt8(ascii: ":")]
        valueBytes = call.arguments.count > 4 ? try call.arguments.positiveInteger(4) : 0
        guard Limits.admitsValue(bytes: valueBytes), prefix.count <= 1 << 16 else { throw .stringTooLong }
        if prefix.withView({ call.overlapsStrongKeyspace($0) }) {
            throw .fixed("ERR DEBUG POPULATE cannot write to a strong keyspace: choose another prefix")
        }
        try call.requireMemory(valueBytes: valueBytes)
        super.init()
        choosePartition()
    }

    private func name(_ number: Int) -> [UInt8] { prefix + String(number).utf8 }

    private func choosePartition() {
        if pending.isEmpty {
            let numbers = nextNumber..<nextNumber + min(count - nextNumber, 1024)
            pending = numbers.map { number in (name(number).withView { Slots.partition(of: $0) }, number) }
            pending.sort { $0 > $1 }
            nextNumber = numbers.upperBound
        }
        partition = pending.last?.partition
    }

    override func visit(_ visit: inout PartitionVisit) {
        failure = node.shutGate.map { .built($0.text) } ?? (node.isLoading ? .loading : nil)
        if failure == nil, node.memory.isOverLimit { failure = .outOfMemory }
        guard failure == nil else {
            partition = nil
            return
        }
        var bytesLeft = 1 << 16
        while let next = pending.last, next.partition == partition, bytesLeft > 0 {
            pending.removeLast()
            var value = Array("value:\(next.number)".utf8.prefix(valueBytes == 0 ? .max : valueBytes))
            value += repeatElement(0, count: max(valueBytes - value.count, 0))
            bytesLeft -= value.count + prefix.count
            name(next.number).withView { name in
                let key = visit.key(name, database: database)
                key.openDraft()
                if !key.exists { value.withView { key.set(.bytes($0)) } }
            }
        }
        choosePartition()
    }

    override func finish(_ call: inout Invocation) {
        if let failure { failure.text.withView { call.reply.error($0) } } else { call.reply.ok() }
    }
}

/// Replies with a sample of the requested RESP type, for client tests.
private func debugProtocol(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.isWord(2, "string") {
        call.reply.bulk("Hello World")
    } else if call.arguments.isWord(2, "integer") {
        call.reply.integer(12345)
    } else if call.arguments.isWord(2, "double") {
        call.reply.double(3.141)
    } else if call.arguments.isWord(2, "null") {
        call.reply.null()
    } else if call.arguments.isWord(2, "array") {
        call.reply.array(3)
        for number in 0..<3 { call.reply.integer(number) }
    } else if call.arguments.isWord(2, "set") {
        call.reply.set(3)
        for number in 0..<3 { call.reply.integer(number) }
    } else if call.arguments.isWord(2, "map") {
        call.reply.map(3)
        for number in 0..<3 {
            call.reply.integer(number)
            call.reply.boolean(number == 1)
        }
    } else if call.arguments.isWord(2, "bignum") {
        call.reply.bigNumber(ByteView("1234567999999999999999999999999999999"))
    } else if call.arguments.isWord(2, "true") {
        call.reply.boolean(true)
    } else if call.arguments.isWord(2, "false") {
        call.reply.boolean(false)
    } else if call.arguments.isWord(2, "verbatim") {
        call.reply.verbatim("txt", ByteView("This is a verbatim\nstring"))
    } else {
        throw .fixed(
            "ERR Wrong protocol type name. Please use one of the following: string|integer|double|null|array|set|map|bignum|verbatim|true|false"
        )
    }
}

private func replyDebugHelp(_ call: inout Invocation) {
    call.replyHelp([
        "ERROR text",
        "    Replies with the text as an error, to test a client's error handling.",
        "OBJECT key",
        "    Shows a key's address, encoding, size and idle time on one line.",
        "POPULATE count [prefix [size]]",
        "    Stores the strings key:0, key:1 and so on, except those that exist.",
        "PROTOCOL type",
        "    Sends a sample of one RESP type, to test a client's parser. The types are",
        "    array, bignum, double, false, integer, map, null, set, string, true and verbatim.",
        "SET-ACTIVE-EXPIRE <0 | 1>",
        "    Stops (0) or resumes (1) this node's background sweep of expired keys.",
        "    Reads treat expired keys as missing in either case.",
        "SLEEP seconds",
        "    Delays the reply by that long, for example 0.5. Other clients are served meanwhile.",
    ])
}
