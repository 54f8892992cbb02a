/// The commands of a request to another node.
///
///     body = item …          item = flags(1) [count] command …          command = count (length bytes) …
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP

/// For MONITOR: the commands that scripts have called.
public typealias ScriptCalls = [(database: Int, words: [[UInt8]])]

/// The flags of an item, which is one command or one transaction of a request, and has one reply.
struct ItemFlags: OptionSet, Sendable {
    let rawValue: UInt8

    static let isTransaction = ItemFlags(rawValue: 1)
    /// A WATCH that extends the request's watch, or an EXEC that depends on it.
    static let usesWatch = ItemFlags(rawValue: 2)
    /// A home tracks the keys that this item reads.
    static let isTracked = ItemFlags(rawValue: 4)
}

/// Reads the commands of a request's body in place.
public struct BodyReader: ~Copyable {
    public struct Item {
        let flags: ItemFlags
        public let commandCount: Int

        public var isTransaction: Bool { flags.contains(.isTransaction) }
    }

    public private(set) var bytes = ByteReader(.empty)
    private let exec = Transaction.exec
    private var ranges: [ArgumentRange] = []
    private let noBlocks = UnsafeMutablePointer<CountedBlock>.allocate(capacity: 1)

    public init() {}

    /// The maximum size of a body. It is limited because the offsets of arguments have 32 bits.
    public static let bytesMax = Int(Int32.max) - (16 << 20)

    deinit { noBlocks.deallocate() }

    public mutating func begin(_ body: ByteView) {
        bytes = ByteReader(body)
        if body.count > Self.bytesMax { bytes.fail() }
    }

    public static func beginsWithTransaction(_ body: [UInt8]) -> Bool {
        ItemFlags(rawValue: body[0]).contains(.isTransaction)
    }

    /// The command of an encoded item, which is EXEC for a transaction. Nil unless applications send it.
    static func applicationCommand(of item: ByteView) -> Command.Reference? {
        var bytes = ByteReader(item)
        if ItemFlags(rawValue: bytes.byte()).contains(.isTransaction) {
            return CommandTable.shared.allRows.first { $0.pointee.flags.contains(.runsTransaction) }
        }
        _ = bytes.count()
        let length = bytes.count()
        let row = CommandTable.shared.find(bytes.view(length))
        return row?.pointee.flags.contains(.ofApplications) == true ? row : nil
    }

    /// Reads the header of the next item; nil at the end of the body.
    public mutating func nextItem() -> Item? {
        if bytes.isAtEnd { return nil }
        let flags = ItemFlags(rawValue: bytes.byte())
        return Item(flags: flags, commandCount: flags.contains(.isTransaction) ? bytes.count() : 1)
    }

    /// Reads the next command, and calls `body` with its row of the command table and its arguments. The row is nil if
    /// this build does not know the command, or does not accept that number of arguments.
    public mutating func withNextCommand(_ body: (Command.Reference?, Arguments) -> Void) {
        ranges.removeAll(keepingCapacity: ranges.capacity <= 4096)
        for _ in 0..<bytes.count() {
            let length = bytes.count()
            ranges.append(ArgumentRange(offset: Int32(bytes.offset), count: length))
            _ = bytes.view(length)
        }
        let start = bytes.bytes.start
        let noBlocks = noBlocks
        let isValid = bytes.isValid && !ranges.isEmpty
        if !isValid { ranges = [ArgumentRange(offset: 0, count: 0)] }
        ranges.withUnsafeBufferPointer { ranges in
            guard let first = ranges.baseAddress else { return }
            let arguments = Arguments(ranges: first, count: ranges.count, buffer: start, side: start, blocks: noBlocks)
            let row = CommandTable.shared.row(of: arguments)
            body(row?.pointee.accepts(argumentCount: arguments.count) == true ? row : nil, arguments)
        }
    }
}

extension BodyReader {
    /// The receiver's action for an item.
    public enum Step {
        case refuse(CommandError)
        case run
        /// Run a WATCH that no earlier one of the client precedes.
        case beginWatch
        /// Run an EXEC that depends on the watch.
        case runGuarded
    }

    /// Applies the rules of WATCH and MULTI to an item, at a home and at a keyspace's voter alike. For a transaction,
    /// the command of `perform` is EXEC, and the session has the queue. An item that has lost its watch is answered
    /// here.
    ///
    /// `holdsWatch`: this receiver has seen every write since the client's first WATCH. `refusal` rejects commands that
    /// may not run here; the origin has made the same check, unless it runs another version.
    public mutating func read(
        _ item: Item, session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>,
        holdsWatch: Bool, endWatch: () -> Void, refusal: (Command.Reference) -> CommandError?,
        perform: (Step, Command.Reference?, Arguments) -> Void
    ) {
        let usesWatch = item.flags.contains(.usesWatch)
        guard item.isTransaction else {
            return withNextCommand { command, arguments in
                guard let command else { return perform(.refuse(.unsupportedElsewhere), nil, arguments) }
                if let error = refusal(command) { return perform(.refuse(error), command, arguments) }
                guard command.pointee.reach == .watch else { return perform(.run, command, arguments) }
                // UNWATCH is not forwarded, so a client's first WATCH ends any earlier watch here.
                if !usesWatch { endWatch() }
                // The client's earlier keys are not watched here, so its EXEC will fail whatever happens to these.
                if usesWatch, !holdsWatch { return reply.pointee.ok() }
                perform(usesWatch ? .run : .beginWatch, command, arguments)
            }
        }
        session.pointee.beginTransaction()
        var failure: CommandError?
        for _ in 0..<item.commandCount {
            withNextCommand { command, arguments in
                guard let command else {
                    failure = .unsupportedElsewhere
                    return
                }
                failure = failure ?? refusal(command)
                session.pointee.transaction?.append(command, arguments)
            }
        }
        let runs = failure == nil && (holdsWatch || !usesWatch)
        if !usesWatch || !runs { endWatch() }
        if !runs { _ = session.pointee.endTransaction() }
        guard runs || failure != nil else { return reply.pointee.nullArray() }
        let step = failure.map { Step.refuse($0.discardingTransaction) } ?? (usesWatch ? .runGuarded : .run)
        exec.forEach { perform(step, $0, $1) }
    }
}

extension CommandError {
    public static let unsupportedElsewhere = CommandError.fixed(
        "ERR the node that holds this data does not support this command: finish the upgrade of the cluster")
}

extension ByteBuffer {
    public mutating func append(command arguments: Arguments) {
        append(varint: arguments.count)
        for index in 0..<arguments.count { appendCounted(arguments[index]) }
    }

    /// Begins an item with one command, which is neither tracked nor watched.
    public mutating func appendPlainItemFlags() { append(ItemFlags().rawValue) }

    public mutating func append(calls: ScriptCalls) {
        append(varint: calls.count)
        for call in calls {
            append(UInt8(call.database))
            append(words: call.words)
        }
    }
}

extension ByteReader {
    public mutating func calls() -> ScriptCalls { (0..<count()).map { _ in (Int(byte()), words()) } }
}
