/// One node without threads or sockets: a test runs commands on one session, at a time that it sets.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP
import A2TestSupport

/// Advances by `step`, so a test sets how long commands seem to take.
final class SteppingClock: @unchecked Sendable {
    var now: UInt64 = 0
    /// The time that each reading of the clock adds.
    var step: UInt64 = 0

    /// The harness has one thread, so these lock nothing.
    var locks: PartitionLocks {
        var locks = PartitionLocks.unshared
        locks.readTicks = { [self] in
            now += step
            return now
        }
        return locks
    }
}

final class NodeHarness {
    private let memory: UnsafeMutableRawPointer
    private let backlogMemory: UnsafeMutableRawPointer
    private static let stride = (MemoryLayout<Partition>.size + 63) & ~63
    private let partitions: PartitionArray
    var executor: Executor
    private let reply: UnsafeMutablePointer<ReplyWriter>
    let session: UnsafeMutablePointer<Session>
    let ticks = SteppingClock()
    let node: Node
    /// The last reply passed its limit: a server would disconnect the client.
    private(set) var hasOverflowed = false
    private(set) var requests: [HostRequest] = []
    /// The requests to the server that the last EXEC with any such requests has left unanswered.
    private(set) var ordered: [OrderedRequest] = []
    /// The size of a slice of KEYS, SCAN and other walks.
    var walkBucketsMax = 4

    init(
        seed: UInt64 = 1, settings: Settings = Settings(), process: ProcessInterface = ProcessInterface(),
        databaseCount: Int = 16, log: LogBuffer? = nil,
        coldStore: ColdStore? = nil
    ) {
        let pages = PageSource.heap(coldStore: coldStore)
        memory = .allocate(byteCount: Self.stride * Slots.partitionCount, alignment: 64)
        let replica = Replica(node: 1)
        for index in 0..<Slots.partitionCount {
            (memory + index * Self.stride).bindMemory(to: Partition.self, capacity: 1).initialize(
                to: Partition(index: index, replica: replica, hashSeed: seed, pages: pages))
        }
        partitions = PartitionArray(first: memory, strideBytes: Self.stride)
        backlogMemory = .allocate(byteCount: 1 << 20, alignment: 64)
        backlogMemory.initializeMemory(as: UInt8.self, repeating: 0, count: 1 << 20)
        let statistics = LoopStatistics(rowCount: CommandTable.shared.rowCount)
        node = Node(
            replica: replica, commands: .shared, databaseCount: databaseCount, partitions: partitions,
            backlog: Backlog(capacity: 1 << 20, memory: backlogMemory, log: log), statistics: [statistics],
            settings: settings,
            identity: NodeIdentity(), process: process)
        executor = Executor(node: node, locking: ticks.locks, statistics: statistics, random: SeededRandom(seed: seed))
        executor.context.pointee.nowMilliseconds = 1_800_000_000_000
        session = .allocate(capacity: 1)
        session.initialize(to: Session(id: 7, isAuthenticated: settings.text(.requirepass).isEmpty))
        session.pointee.address = Array("127.0.0.1:5000".utf8)
        reply = .allocate(capacity: 1)
        reply.initialize(to: ReplyWriter())
        reply.pointee.admits = { [node] in RequestMemory(node).admits($0) }
    }

    deinit {
        for index in 0..<Slots.partitionCount { partitions[index].deinitialize(count: 1) }
        memory.deallocate()
        backlogMemory.deallocate()
        session.deinitialize(count: 1)
        session.deallocate()
        reply.deinitialize(count: 1)
        reply.deallocate()
    }

    var nowMilliseconds: Int64 {
        get { executor.context.pointee.nowMilliseconds }
        set { executor.context.pointee.nowMilliseconds = newValue }
    }

    var longScripts: LongScriptPolicy {
        get { executor.longScripts }
        set { executor.longScripts = newValue }
    }

    var replyCapacityBytes: Int { reply.pointee.buffer.capacity }

    var seconds: UInt32 {
        get { executor.context.pointee.access.seconds }
        set { executor.context.pointee.access.seconds = newValue }
    }

    var countsFrequency: Bool {
        get { executor.context.pointee.access.countsFrequency }
        set { executor.context.pointee.access.countsFrequency = newValue }
    }

    var database: Int {
        get { session.pointee.database }
        set { session.pointee.database = newValue }
    }

    var framesWritten: UInt64 { executor.context.pointee.framesWritten }

    func publishCounters() { executor.publishCounters() }

    /// Returns the reply's bytes. `meanwhile` runs between two slices of a walk.
    func run(_ words: [[UInt8]], meanwhile: () -> Void = {}) -> [UInt8] {
        var request = ByteBuffer()
        request.append("*\(words.count)\r\n")
        for word in words {
            request.append("$\(word.count)\r\n")
            request.append(word)
            request.append("\r\n")
        }
        var parser = RequestParser()
        var list = ArgumentList()
        let view = request.view
        guard case .command(let range, _) = parser.next(view, into: &list, limits: ParserLimits()) else { return [] }
        return withUnsafeTemporaryAllocation(of: CountedBlock.self, capacity: 1) { none in
            guard let blocks = none.baseAddress else { return [] }
            let arguments = Arguments(
                ranges: list.pointer(at: range.lowerBound), count: range.count, buffer: view.start,
                side: list.sideStart, blocks: UnsafePointer(blocks))
            let found = CommandTable.shared.find(arguments[0])
            let effect = executor.dispatch(found, arguments, reply: reply, session: session)
            switch effect {
            case .walk(let walk):
                guard let found else { break }
                precondition(!reply.pointee.hasOutput, "a walk replied before its end")
                while !executor.stepWalk(walk, bucketsMax: walkBucketsMax) { meanwhile() }
                executor.finishWalk(walk, found, arguments, reply: reply, session: session)
            case .host(let request): requests.append(request)
            case .hostList(let list): ordered = list
            default: break
            }
            hasOverflowed = reply.pointee.hasOverflowed
            return takeReply()
        }
    }

    /// Includes large values, which the reply only refers to.
    private func takeReply() -> [UInt8] {
        var bytes: [UInt8] = []
        while reply.pointee.hasOutput {
            let before = bytes.count
            withUnsafeTemporaryAllocation(of: OutputPiece.self, capacity: 16) { pieces in
                pieces.initialize(repeating: OutputPiece(start: nil, count: 0))
                for piece in pieces[..<reply.pointee.gather(into: pieces)] {
                    bytes += UnsafeRawBufferPointer(start: piece.start, count: piece.count)
                }
            }
            reply.pointee.consume(bytes.count - before) { ReplyWriter.release($0) }
        }
        return bytes
    }

    /// A request and its reply in the notation of Tests/Transcripts.
    func line(_ request: String) -> String { Transcript.shown(run(Transcript.words(of: request))) }

    /// The elements of a flat array of bulk strings, after `skipping` lines.
    func names(_ words: String..., skipping: Int = 1) -> [String] {
        Self.names(run(words.map { Array($0.utf8) }), skipping: skipping)
    }

    static func names(_ reply: [UInt8], skipping: Int) -> [String] {
        let lines = String(decoding: reply, as: UTF8.self).split(separator: "\r\n", omittingEmptySubsequences: false)
        return Swift.stride(from: skipping + 1, to: lines.count, by: 2).map { String(lines[$0]) }
    }

    /// The reply as text, line ends shown as spaces.
    func callAsFunction(_ words: String...) -> String { self(words) }

    func callAsFunction(_ words: [String]) -> String {
        let bytes = run(words.map { Array($0.utf8) })
        let text = String(decoding: bytes.map { $0 == 13 ? 32 : $0 }.filter { $0 != 10 }, as: UTF8.self)
        return text.last == " " ? String(text.dropLast()) : text
    }

    /// The text of a bulk reply.
    func text(_ words: String...) -> String {
        let bytes = run(words.map { Array($0.utf8) })
        guard let end = bytes.firstIndex(of: 10) else { return "" }
        return String(decoding: bytes[(end + 1)...].dropLast(2), as: UTF8.self)
    }
}
