/// One command call: its arguments, session, reply writer and execution context.
///
/// Lives on the executor's stack and is passed `inout`; everything it points to outlives it. Only the partitions of the
/// command's keys are locked while the handler runs.
import A2Base
import A2Keyspace
import A2NodeState
import A2RESP

public struct Invocation: ~Copyable {
    public let arguments: Arguments
    public let command: Command.Reference
    public let replyPointer: UnsafeMutablePointer<ReplyWriter>
    public let sessionPointer: UnsafeMutablePointer<Session>
    public let context: UnsafeMutablePointer<ExecutionContext>
    public let partitions: PartitionArray
    /// Node-wide state: configuration, statistics, logs.
    public unowned(unsafe) let node: Node
    /// Work that remains after the handler returns.
    public var effect = Effect.none
    /// Inside MULTI: the command must not block, and its effect is deferred until after EXEC.
    public var isInTransaction = false
    /// Set when the command is rerun after `CommandError.takesLong`.
    public var mayTakeLong = false
    /// For a command that `managesScripts`; nil if scripting is disabled.
    public var scriptState: Unmanaged<ScriptState>?
    /// Set when the command is rerun for a blocked client.
    public var serving: UnsafeMutablePointer<Serving>?
    /// The hash of the first key. Valid only if `firstKeyPartition` is not negative, which means that the executor has
    /// computed both.
    public let firstKeyHash: UInt64
    public let firstKeyPartition: Int
    @usableFromInline let addressOnly: AddressOnly

    @inline(always)
    public init(
        arguments: Arguments, command: Command.Reference, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>, context: UnsafeMutablePointer<ExecutionContext>,
        partitions: PartitionArray, node: Node, firstKeyHash: UInt64 = 0, firstKeyPartition: Int = -1
    ) {
        self.arguments = arguments
        self.command = command
        replyPointer = reply
        sessionPointer = session
        self.context = context
        self.partitions = partitions
        self.node = node
        self.firstKeyHash = firstKeyHash
        self.firstKeyPartition = firstKeyPartition
        addressOnly = AddressOnly()
    }

    @inline(__always)
    public var reply: ReplyWriter {
        _read { yield replyPointer.pointee }
        nonmutating _modify {
            // Two steps, because the compiler miscomputes the address under ThreadSanitizer otherwise.
            let place = replyPointer
            yield &place.pointee
        }
    }

    @inline(__always)
    public var session: Session {
        _read { yield sessionPointer.pointee }
        nonmutating _modify {
            let place = sessionPointer
            yield &place.pointee
        }
    }

    @inline(__always)
    public var nowMilliseconds: Int64 { context.pointee.wallMilliseconds }

    /// See `ExecutionContext.unixMilliseconds`.
    public var unixMilliseconds: Int64 { context.pointee.unixMilliseconds }

    /// The time that a command's time argument counts from: now if it is relative, and otherwise the Unix epoch on this
    /// executor's clock.
    @inline(__always)
    public func timeOrigin(isRelative: Bool) -> Int64 {
        isRelative ? nowMilliseconds : context.pointee.clockOffsetMilliseconds
    }

    /// Converts a deadline for a reply: to the milliseconds left if `isRelative`, and otherwise to Unix milliseconds.
    public func milliseconds(until deadline: Int64, isRelative: Bool) -> Int64 {
        let (difference, overflow) = deadline.subtractingReportingOverflow(timeOrigin(isRelative: isRelative))
        return overflow ? max(deadline, 0) : max(difference, 0)
    }

    /// Whether a key with this deadline would expire at once. Never true for a command replicated from a Redis primary.
    @inline(__always)
    public func hasPassed(_ deadline: Int64) -> Bool { deadline <= context.pointee.nowMilliseconds }

    /// The command comes from the Redis server that the cluster follows.
    public var replaysPrimary: Bool { context.pointee.replaysPrimary }

    var hasPreparedStore: Bool { context.pointee.preparedStore != nil }

    /// The command's memory grant. Nil for a command replicated from a Redis primary, because refusing it would end the
    /// replication.
    func grant(for purpose: MemoryGrant.Purpose) -> CommandGrant? {
        replaysPrimary ? nil : CommandGrant(on: node, context, for: purpose)
    }

    public var accessClock: AccessClock {
        get { context.pointee.access }
        nonmutating set { context.pointee.access = newValue }
    }

    @inline(__always)
    public var quotaContext: QuotaContext {
        _read { yield context.pointee.quotas }
        nonmutating _modify {
            let place = context
            yield &place.pointee.quotas
        }
    }

    public func randomWord() -> UInt64 { context.pointee.random.next() }

    /// Queues an announcement, which listeners receive after the commit.
    public func announce(_ announcement: Announcement) { context.pointee.announcements.append(announcement) }

    /// Emits a keyspace notification for the key at an argument index.
    @inline(always)
    public func notify(_ kind: KeyEvents, _ event: StaticString, at index: Int = 1) {
        if !context.pointee.audience.events.isEmpty { notifyNow(kind, event, index) }
    }

    @usableFromInline @inline(never)
    func notifyNow(_ kind: KeyEvents, _ event: StaticString, _ index: Int) {
        context.pointee.notify(kind, event: event, database: session.database, key: arguments[index])
    }

    /// Whether the key exists. Counts a hit or a miss, but not an access for eviction.
    public func looksUp(_ key: KeyHandle) -> Bool {
        let before = context.pointee.leavesAccessAlone
        context.pointee.leavesAccessAlone = true
        defer { context.pointee.leavesAccessAlone = before }
        return key.touch()
    }

    /// A handle for the key at an argument index, in the session's database.
    @inline(always)
    public func key(_ index: Int) -> KeyHandle {
        if index == command.pointee.firstKey, firstKeyPartition >= 0 {
            return KeyHandle(
                partition: partitions[firstKeyPartition], context: context, database: session.database,
                hash: firstKeyHash, name: arguments[index])
        }
        return key(named: arguments[index])
    }

    public func key(named name: ByteView) -> KeyHandle {
        let partition = partitions[Slots.partition(of: name)]
        return KeyHandle(
            partition: partition, context: context, database: session.database,
            hash: partition.pointee.hash(of: name), name: name)
    }

    /// A key of a system database, which is in the node's partitions also while a strong keyspace runs the call.
    func systemKey(named name: ByteView, database: Int) -> KeyHandle {
        let partition = node.partitions[Slots.partition(of: name)]
        return KeyHandle(
            partition: partition, context: context, database: database, hash: partition.pointee.hash(of: name),
            name: name)
    }

    /// The key names of the session's database, in order. Only for a call that runs in a strong keyspace.
    public var orderedNames: OrderedNames { partitions[0].pointee.orderedNames(database: session.database) }

    /// Visits every `step`th argument as a key, in order. Prefetches sixteen keys at a time to overlap cache misses.
    @inline(always)
    public func forEachKey<Failure: Error>(
        step: Int = 1, _ body: (_ index: Int, _ key: KeyHandle) throws(Failure) -> Void
    ) throws(Failure) {
        var found = InlineArray<16, (partition: Int, hash: UInt64)>(repeating: (0, 0))
        let database = session.database
        for first in stride(from: 1, to: arguments.count, by: step * found.count) {
            let count = min((arguments.count - first + step - 1) / step, found.count)
            for number in 0..<count {
                let name = arguments[first + number * step]
                let partition = Slots.partition(of: name)
                found[number] = (partition, partitions[partition].pointee.hash(of: name))
                partitions[partition].prefetchBucket(database: database, hash: found[number].hash)
            }
            for number in 0..<count {
                partitions[found[number].partition].prefetchEntry(database: database, hash: found[number].hash)
            }
            for number in 0..<count {
                let index = first + number * step
                let key = KeyHandle(
                    partition: partitions[found[number].partition], context: context, database: database,
                    hash: found[number].hash, name: arguments[index])
                try body(index, key)
            }
        }
    }

    /// The lowercase command name, including its parent's, as in "client|kill".
    public var commandName: String { command.pointee.fullName }
}

extension CommandError {
    /// The error for a subcommand whose arguments match none of its forms.
    public static func badSubcommand(_ call: borrowing Invocation) -> CommandError {
        let name = (call.command.pointee.parent ?? call.command.pointee.name).description
        return .bytes(
            Array("ERR unknown subcommand or wrong number of arguments for '".utf8) + shown(call.arguments[1], 128)
                + Array("'. Try \(name) HELP.".utf8))
    }

    public static func invalidExpireTime(_ call: borrowing Invocation) -> CommandError {
        .built("ERR invalid expire time in '\(call.commandName)' command")
    }
}
