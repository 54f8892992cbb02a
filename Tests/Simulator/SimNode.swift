/// One whole node of the shipping core: 256 partitions in plain memory, an executor that is lent them without
/// locks, one client, and a backlog that peers read. Time is what the simulation says it is.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP
import A2Replication
import Glibc

/// A key as clients see it at some time.
public struct KeyView: Equatable, Sendable {
    public var value: VisibleValue?
    public var deadline: Int64?
}

/// A frame as it is stored in its origin's backlog.
public struct SentFrame: Sendable {
    public let position: UInt64
    /// The frame's index among those at this position.
    public let number: Int
    public let header: FrameHeader
    /// The keys that the frame changes, without those whose patches it only packs.
    public let keys: [DatabaseKey]
    public let packs: [(key: DatabaseKey, range: ClosedRange<Stamp>)]
}

/// A heartbeat as it is stored among its origin's frames.
public struct Beat: Sendable {
    public let framesBefore: Int
    public let fences: VersionVector
    public let cut: Stamp
}

/// An entry of a log.
public struct SimEntry: Equatable, Sendable {
    public let kind: Int
    public let content: [UInt8]
    /// The position in the backlog after the entry.
    public let end: UInt64
    /// The next entry is logged atomically with this one.
    public var continues = false
}

/// The reader of the log buffer: the node itself, where one thread does everything.
private final class Reader: @unchecked Sendable {
    weak var node: SimNode?
}

public final class SimNode {
    public let replica: Replica
    public let node: Node
    public var executor: Executor
    /// If set, every COPY, RENAME and STORE runs in parts, and this closure is called before the last step of each.
    public var afterParts: ((inout Executor) -> Void)?
    /// The time that the node's monotonic clock shows to a command.
    public var monotonicTime: MonotonicTime = .zero
    public private(set) var sent: [SentFrame] = []
    /// For each partition, the stamps of all frames sent.
    public private(set) var stamps: [Int: Set<Stamp>] = [:]
    /// The errors from reading back the node's own backlog.
    public private(set) var failures: [String] = []
    public var packsWritten: Int { sent.reduce(0) { $0 + $1.packs.count } }
    public private(set) var beats: [Beat] = []
    public private(set) var fences = VersionVector()
    private var stability = Stability()
    /// The members that this node treats as connected. Patches are packed only after these members have acknowledged
    /// them; nil disables packing.
    public var linked: [Replica]?

    private let memory: UnsafeMutableRawPointer
    private let backlogMemory: UnsafeMutableRawPointer
    let session: UnsafeMutablePointer<Session>
    private let reply: UnsafeMutablePointer<ReplyWriter>
    private let noBlocks = UnsafeMutablePointer<CountedBlock>.allocate(capacity: 1)
    private var query = ByteBuffer()
    private var parser = RequestParser()
    private var list = ArgumentList()
    private var readPosition: UInt64
    /// The log entries that have not been taken yet.
    private var entries: [SimEntry] = []
    private var openGroups = 0

    private static let strideBytes = (MemoryLayout<Partition>.stride + 63) & ~63
    private static let databases = 2
    public static let backlogBytes = 1 << 20

    /// A small backlog sometimes overruns a slow reader.
    /// With `packing` nil the seed chooses, so that the nodes of one cluster differ.
    public init(
        replica: Replica, counted: [Replica], seed: UInt64, backlogBytes: Int = SimNode.backlogBytes,
        start: UInt64 = 0, keepsLog: Bool = false, hasQuotas: Bool = false, hasAllDatabases: Bool = false,
        packing: Packing? = .standard
    ) {
        self.replica = replica
        readPosition = start
        let reader = Reader()
        let log = keepsLog ? LogBuffer(hastenReader: { reader.node?.drainBacklog() }) : nil
        memory = .allocate(byteCount: Self.strideBytes * Slots.partitionCount, alignment: 64)
        backlogMemory = .allocate(byteCount: backlogBytes, alignment: 64)
        backlogMemory.initializeMemory(as: UInt8.self, repeating: 0, count: backlogBytes)
        let partitions = PartitionArray(first: memory, strideBytes: Self.strideBytes)
        let pages = Self.pages(seed: seed)
        for index in 0..<Slots.partitionCount {
            partitions[index].initialize(
                to: Partition(
                    index: index, replica: replica,
                    databases: hasAllDatabases || StoredCode.partition == index
                        || hasQuotas && index == Workload.partitions[0]
                        ? Limits.storedDatabases : Self.databases, hashSeed: seed, pages: pages))
            if counted != [replica] { partitions[index].pointee.startCounting() }
            #if DEBUG
                partitions[index].pointee.setPacking(packing ?? [.tiny, .standard, .tiny, .tiny, .off][Int(seed % 5)])
            #endif
        }
        let statistics = LoopStatistics(rowCount: CommandTable.shared.rowCount)
        var process = ProcessInterface()
        process.monotonicTime = { reader.node?.monotonicTime ?? .zero }
        process.rawMilliseconds = { reader.node?.monotonicTime.milliseconds ?? 0 }
        node = Node(
            replica: replica, commands: .shared, databaseCount: Self.databases, partitions: partitions,
            backlog: Backlog(capacity: backlogBytes, memory: backlogMemory, start: start, log: log),
            statistics: [statistics], process: process)
        executor = Executor(
            node: node, locking: .unshared, statistics: statistics, random: SeededRandom(seed: seed))
        #if DEBUG
            executor.rehearsesRollback = true
            executor.compactionRehearsal.isOn = getenv("A2_SIM_MOVE_BLOCKS") != nil
        #endif
        session = .allocate(capacity: 1)
        session.initialize(to: Session(id: 1, isAuthenticated: true))
        reply = .allocate(capacity: 1)
        reply.initialize(to: ReplyWriter())
        // A node that no member counts applies everything and never settles.
        if counted.contains(replica) { stability.count(counted) }
        reader.node = self
    }

    /// With A2_SIM_SPILL, two nodes of three spill every eligible value after every command and frame.
    static let spillsValues = getenv("A2_SIM_SPILL") != nil

    private static func pages(seed: UInt64) -> PageSource {
        #if DEBUG
            if spillsValues, seed % 3 != 0 {
                let key = Array("simulated".utf8).withView { Fingerprint.key(named: $0) }
                return .heap(coldStore: .inMemory(fingerprintKey: key, spillsAll: true))
            }
        #endif
        return .heap
    }

    deinit {
        for index in 0..<Slots.partitionCount { node.partitions[index].deinitialize(count: 1) }
        memory.deallocate()
        backlogMemory.deallocate()
        session.deinitialize(count: 1)
        session.deallocate()
        reply.deinitialize(count: 1)
        reply.deallocate()
        noBlocks.deallocate()
    }

    public func setClock(_ unixMilliseconds: Int64) {
        executor.context.pointee.nowMilliseconds = unixMilliseconds
        executor.context.pointee.access.seconds = UInt32(truncatingIfNeeded: unixMilliseconds / 1000)
    }

    public func partition(_ index: Int) -> UnsafeMutablePointer<Partition> { node.partitions[index] }

    /// The time that determines what clients see.
    public var now: Int64 { executor.context.pointee.nowMilliseconds }

    /// The latest of the node's time and the clocks of these partitions, whose stamps may be ahead of it. No node can
    /// have judged the expiry of their contents by a later time.
    public func moment(_ partitions: [Int]) -> Int64 {
        partitions.reduce(now) {
            max($0, node.partitions[$1].pointee.momentMilliseconds)
        }
    }

    // MARK: the client

    /// Runs one command as a client would send it. With `plainly`, it may take the server's shortcut for commands with
    /// one key.
    public func run(_ arguments: [[UInt8]], plainly: Bool = false) -> ReplyValue {
        query.append("*\(arguments.count)\r\n")
        for argument in arguments {
            query.append("$\(argument.count)\r\n")
            query.append(argument)
            query.append("\r\n")
        }
        guard case .command(let range, _) = parser.next(query.view, into: &list, limits: ParserLimits()) else {
            preconditionFailure("the simulator sent a request that is none")
        }
        let call = Arguments(
            ranges: list.pointer(at: range.lowerBound), count: range.count, buffer: query.view.start,
            side: list.sideStart, blocks: UnsafePointer(noBlocks))
        let found = CommandTable.shared.find(call[0])
        if plainly, let found, found.pointee.hasSingleKey, found.pointee.accepts(argumentCount: call.count),
            executor.admitsPlainly(found, call, session)
        {
            let key = call[found.pointee.firstKey]
            let partition = Slots.partition(of: key)
            _ = executor.runSingleKey(
                found, call, partition: partition, hash: node.partitions[partition].pointee.hash(of: key),
                reply: reply, session: session)
        } else if let afterParts, let found, found.pointee.flags.contains(.copiesElements),
            found.pointee.accepts(argumentCount: call.count), session.pointee.transaction == nil
        {
            executor.runInParts(
                found, call, session, announce: {},
                run: {
                    afterParts(&$0)
                    _ = $0.dispatch(found, call, reply: reply, session: session)
                })
        } else {
            carryOut(executor.dispatch(found, call, reply: reply, session: session), found, call)
        }
        query.consume(parser.finishBatch(&list))
        drainBacklog()
        var replies = ReplyParser()
        guard case .reply(let value) = replies.next(&reply.pointee.buffer), reply.pointee.buffer.isEmpty else {
            preconditionFailure("not exactly one reply")
        }
        return value
    }

    private func carryOut(_ effect: Effect, _ command: Command.Reference?, _ arguments: Arguments) {
        guard case .walk(let walk) = effect, let command else { return }
        while !executor.stepWalk(walk, bucketsMax: 8) {}
        executor.finishWalk(walk, command, arguments, reply: reply, session: session)
    }

    // MARK: stability

    /// Promises to write nothing more up to now, and reports what has been applied here.
    public func beat() {
        let sinceEpoch = UInt64(max(executor.context.pointee.nowMilliseconds - Stamp.epochMilliseconds, 0))
        let tick = sinceEpoch << Stamp.counterBits
        for partition in Workload.partitions { executor.raiseFence(partition, tick: tick) }
        fences.advance(to: Stamp(tick: tick, replica: replica))
        stability.note(applied: fences, cut: stability.cut, by: replica)
        beats.append(Beat(framesBefore: sent.count, fences: fences, cut: stability.cut))
        adopt()
    }

    /// Applies the heartbeat of a node whose earlier frames have all arrived.
    public func hear(_ beat: Beat, from other: Replica) {
        fences.advance(to: beat.fences[other])
        stability.note(applied: beat.fences, cut: beat.cut, by: other)
        stability.confirm(applied: beat.fences, by: other)
        adopt()
    }

    private func adopt() {
        let shared = linked.map { stability.shared(by: replica, with: $0) } ?? .zero
        for partition in Workload.partitions {
            executor.adopt(
                partition, cut: stability.cut, settleCut: stability.settleCut, fences: fences,
                members: stability.progress, shared: shared)
        }
        if linked != nil { drainBacklog() }
    }

    // MARK: frames

    /// Reads the backlog's new entries, and records the node's own frames in `sent`.
    public func drainBacklog() {
        guard node.backlog.log == nil else { return drainLog() }
        while let (frames, next) = readFrames(at: readPosition) {
            for (number, frame) in frames.enumerated() { note(frame.header, frame.records, number: number) }
            readPosition = next
        }
    }

    /// As the log's pump does: takes all that has been entered, and makes room.
    private func drainLog() {
        guard let log = node.backlog.log else { return }
        while let entry = node.backlog.entryForLog(at: readPosition) {
            if let kind = LogEntryKind(entry.kind)?.rawValue {
                var bytes = ByteBuffer()
                node.backlog.copy(readPosition, entry.length, into: &bytes)
                if let beside = log.takeBeside(readPosition) { bytes.append(beside.view) }
                if entry.kind.isOwn { noteOwn(kind, bytes.view) }
                entries.append(
                    SimEntry(kind: kind, content: bytes.array, end: entry.next, continues: openGroups > 0))
            } else {
                openGroups += entry.kind == .groupBegins ? 1 : -1
                if openGroups == 0, !entries.isEmpty { entries[entries.count - 1].continues = false }
            }
            readPosition = entry.next
            log.consume(upTo: readPosition)
        }
    }

    private func noteOwn(_ kind: Int, _ content: ByteView) {
        switch LogEntryContent(kind: kind, content) {
        case .frames(var rest):
            var number = 0
            while !rest.isEmpty {
                guard let frame = try? FrameCodec.decode(rest) else {
                    preconditionFailure("node \(replica) wrote a frame that nobody can read")
                }
                note(frame.header, frame.records.array, number: number)
                number += 1
                rest = rest.dropFirst(frame.byteCount)
            }
        default: preconditionFailure("an entry of kind \(kind) among those written here")
        }
    }

    /// The position up to which the simulator has read this node's backlog.
    public var drainedPosition: UInt64 { readPosition }

    /// Returns the log entries since the last call.
    public func takeEntries() -> [SimEntry] {
        drainBacklog()
        defer { entries = [] }
        return entries
    }

    private func note(_ header: FrameHeader, _ records: [UInt8], number: Int) {
        var keys: [DatabaseKey] = []
        var packs: [(key: DatabaseKey, range: ClosedRange<Stamp>)] = []
        records.withView { bytes in
            var reader = ByteReader(bytes.withoutDeletions)
            while !reader.isAtEnd {
                guard let record = RecordCodec.decode(&reader) else {
                    failures.append("node \(replica) wrote a record that nobody can read")
                    return
                }
                guard case .key(let key, let delta) = record else { continue }
                if delta.packs.isEmpty { keys.append(key) }
                packs += delta.packs.map { (key, $0.first...$0.last) }
            }
        }
        if Set(keys).count != keys.count {
            failures.append("two records of one key in frame \(header.stamp) of partition \(header.partition): \(keys)")
        }
        sent.append(SentFrame(position: readPosition, number: number, header: header, keys: keys, packs: packs))
        stamps[header.partition, default: []].insert(header.stamp)
    }

    /// The next frames that this node wrote, of those at `position` and after it: one, or the several of a MULTI,
    /// decoded from their bytes. Nil after the last.
    public func readFrames(at position: UInt64) -> (frames: [(header: FrameHeader, records: [UInt8])], next: UInt64)? {
        var bytes = ByteBuffer()
        var position = position
        while true {
            switch node.backlog.read(at: position, into: &bytes) {
            case .end: return nil
            case .lost:
                // A node that is alone keeps no large frames.
                guard let entry = node.backlog.entryForLog(at: position), entry.kind == .ownLarge else {
                    preconditionFailure("the simulator's backlog is too small")
                }
                // The checker still needs its stamp. Zeros replace the records, which are gone.
                node.backlog.copy(position, entry.length, into: &bytes)
                bytes.append([UInt8](repeating: 0, count: 1 << 22))
                if let frame = try? FrameCodec.decode(bytes.view) { return ([(frame.header, [])], entry.next) }
                bytes.removeAll()
                position = entry.next
            case .skipped(let next): position = next
            case .frame(let next): return (decodeFrames(bytes.view), next)
            case .largeFrame(let records, let next):
                bytes.append(records.view)
                return (decodeFrames(bytes.view), next)
            }
        }
    }

    private func decodeFrames(_ bytes: ByteView) -> [(header: FrameHeader, records: [UInt8])] {
        var frames: [(header: FrameHeader, records: [UInt8])] = []
        var rest = bytes
        while !rest.isEmpty {
            guard let frame = try? FrameCodec.decode(rest) else {
                preconditionFailure("node \(replica) wrote a frame that nobody can read")
            }
            frames.append((frame.header, frame.records.array))
            rest = rest.dropFirst(frame.byteCount)
        }
        return frames
    }

    public func receive(_ header: FrameHeader, _ records: [UInt8]) -> MergeOutcome {
        defer { drainBacklog() }
        return records.withView { executor.receive(header, records: $0, bytes: .empty) }
    }

    // MARK: looking

    public func view(_ key: [UInt8], at unixMilliseconds: Int64) -> KeyView {
        let context = executor.context
        let now = context.pointee.nowMilliseconds
        defer { context.pointee.nowMilliseconds = now }
        context.pointee.nowMilliseconds = unixMilliseconds
        return key.withView { name in
            let partition = node.partitions[Slots.partition(of: name)]
            let handle = KeyHandle(
                partition: partition, context: context, database: 0, hash: partition.pointee.hash(of: name), name: name)
            let view = KeyView(value: handle.visible, deadline: handle.visibleDeadline)
            if case .string(let bytes) = view.value, !Limits.admitsValue(bytes: bytes.count) {
                failures.append("node \(replica) shows \(bytes.count) bytes, more than a snapshot can hold")
            }
            return view
        }
    }

    #if DEBUG
        public func leaveOut(_ faults: Faults) {
            executor.rehearsesRollback = faults.isEmpty
            for index in 0..<Slots.partitionCount { node.partitions[index].pointee.leaveOut(faults) }
        }
    #endif
}
