/// The `ColdStore` of a process: a scratch file, a thread that writes and compacts it, and threads that read it.
///
/// The log and the snapshots have every value, so the file need not survive the process. If the file is damaged, the
/// process ends, and its next start fills the file again.
import A2Base
import A2Keyspace
import A2OS
import Synchronization

public final class Tier: Sendable {
    public struct Configuration: Sendable {
        public var directory: String
        public var fileName = "values.a2t"
        /// The file's size limit. Nil means a quarter of the file system, which leaves room for the log and the
        /// snapshots of the same data.
        public var bytesMax: Int?
        /// The cluster-wide key for fingerprints of values; see `Fingerprint`.
        public var fingerprintKey: (UInt64, UInt64)
        /// The file leaves this many bytes of its file system free for the log, but at most a tenth of the file system.
        public var reservedBytes = 0
        public var spillsAll = false

        public init(directory: String, fingerprintKey: (UInt64, UInt64)) {
            self.directory = directory
            self.fingerprintKey = fingerprintKey
        }
    }

    struct State {
        var space: TierSpace
        var pinned: PinnedTierRecords
        var counts = TierStatistics()
    }

    let file: TierFile
    let configuration: Configuration
    let writerWakeUp: WakeUp
    /// Ends the process.
    let fail: @Sendable (TierFailure) -> Never
    private let state: Guarded<State>
    /// A copy of `TierSpace.room` that event loops read once per turn, without the lock.
    private let room = Atomic<UInt8>(ColdStore.Room.behind.rawValue)

    public static var bytesMin: Int { 4 << 20 }
    /// A blocking caller requests at most this many records at once, so that it does not hold up the reads of clients.
    private static var waitedRecordsMax: Int { 64 }

    public init(_ configuration: Configuration, fail: @escaping @Sendable (TierFailure) -> Never) throws(TierFailure) {
        self.configuration = configuration
        self.fail = fail
        file = try TierFile(configuration.fileName, in: configuration.directory)
        do { writerWakeUp = try WakeUp() } catch { throw TierFailure(file.path, error.description) }
        guard let bytesMax = configuration.bytesMax ?? file.space.map({ $0.totalBytes / 4 }) else {
            throw TierFailure(file.path, "its file system does not report a size; set tier-size")
        }
        state = Guarded(
            State(
                space: TierSpace(bytesMax: max(bytesMax, Self.bytesMin)),
                pinned: PinnedTierRecords(batchCountMax: TierReader.batchCountMax)))
    }

    /// Starts the writer and the first reader, which run for the life of the process. `onRoom` is called whenever the
    /// store, having fallen behind, catches up.
    public func start(onRoom: @escaping @Sendable () -> Void) throws(SystemError) {
        _ = try Thread.start(name: "a2-tier-writer") { TierWriter(self).run(onRoom: onRoom) }
        try startReader()
    }

    /// The file's space is freed when the process ends.
    public func removeFile() { _ = RawFile.remove(file.path) }

    public var store: ColdStore {
        var operations = ColdStore.Operations()
        operations.append = { self.append($0) }
        operations.read = { self.load($0) }
        operations.release = { id in
            self.change {
                $0.space.release(id)
                $0.pinned.invalidate(id)
            }
        }
        operations.pin = { ids, completion in
            if let completion { self.pin(ids[...], completion) } else { self.pinAndWait(ids) }
        }
        operations.unpin = { ids in self.state.withLock { for id in ids { $0.pinned.unpin(id) } } }
        operations.offsets = { ids in self.state.withLock { state in ids.map { state.space.table[$0]?.offset ?? 0 } } }
        operations.room = { self.currentRoom }
        operations.pause = { MachineFacts.pause(milliseconds: 1) }
        operations.statistics = { self.statistics }
        return ColdStore(
            operations, fingerprintKey: configuration.fingerprintKey,
            recordBytesMax: state.withLock { $0.space.payloadBytesMax }, spillsAll: configuration.spillsAll)
    }

    var currentRoom: ColdStore.Room { ColdStore.Room(rawValue: room.load(ordering: .relaxed)) ?? .full }

    private var statistics: TierStatistics {
        state.withLock {
            var statistics = $0.counts
            statistics.recordCount = $0.space.table.recordCount
            statistics.liveBytes = $0.space.liveBytes
            statistics.liveBytesMax = $0.space.liveBytesMax
            statistics.fileBytes = $0.space.fileBytes
            statistics.fileBytesMax = $0.space.fileBytesMax
            return statistics
        }
    }

    /// Runs `body` under the lock, and wakes the writer if that has given it work.
    func change<Result: Sendable>(_ body: (inout State) -> Result) -> Result {
        let (result, hasWork) = state.withLock { state in
            let unwrittenCount = state.space.unwritten.count
            let result = body(&state)
            let new = state.space.room
            let hasChanged = new.rawValue != room.load(ordering: .relaxed)
            if hasChanged { room.store(new.rawValue, ordering: .relaxed) }
            return (result, state.space.unwritten.count > unwrittenCount || hasChanged && new == .behind)
        }
        if hasWork { writerWakeUp.signal() }
        return result
    }

    private func append(_ payload: ByteView) -> ColdID? {
        let checksum = StoredTierRecord.checksum(of: payload)
        return change {
            let id = $0.space.append(payload, checksum: checksum)
            if id != nil { $0.counts.appendedRecords &+= 1 }
            return id
        }
    }

    // MARK: Reading

    /// Returns a record's payload, blocking if it is on disk. The caller must hold the record's stub, so that the
    /// record cannot be released meanwhile.
    private func load(_ id: ColdID) -> [UInt64] {
        switch change({ $0.locate(id) }) {
        case .memory(let payload): return payload
        case .released: preconditionFailure("a stub without a record")
        case .disk(let read):
            let (payload, microseconds) = timed { () throws(TierFailure) in try file.readPayload(read) }
            change {
                $0.finish(read, microseconds: microseconds)
                $0.counts.blockingLoads &+= 1
                $0.counts.blockingMicroseconds &+= microseconds
            }
            return payload
        }
    }

    /// Ends the process if `read` fails.
    func timed<Result>(_ read: () throws(TierFailure) -> Result) -> (Result, microseconds: UInt64) {
        let start = SystemClock.monotonicNanoseconds
        do {
            let result = try read()
            return (result, UInt64(clamping: (SystemClock.monotonicNanoseconds - start) / 1000))
        } catch { fail(error) }
    }

    private func pin(_ ids: ArraySlice<ColdID>, _ completion: @escaping @Sendable () -> Void) {
        let group = ReadGroup(completion)
        let readers = change { state in
            var queuedCount = 0
            for id in ids where state.pinned.pin(id, for: group) { queuedCount += 1 }
            return state.pinned.recruit(for: queuedCount)
        }
        for reader in readers { reader.signal() }
        group.leave()
    }

    private func pinAndWait(_ ids: [ColdID]) {
        guard let done = try? WakeUp() else { return pinAndPoll(ids) }
        for start in stride(from: 0, to: ids.count, by: Self.waitedRecordsMax) {
            pin(ids[start...].prefix(Self.waitedRecordsMax)) { done.signal() }
            done.waitAndClear()
        }
    }

    /// Waits for the records by polling, for a process that is at its limit of open files. A walk that continued
    /// without its records would only request them again at once.
    private func pinAndPoll(_ ids: [ColdID]) {
        let isDone = Guarded(false)
        pin(ids[...]) { isDone.withLock { $0 = true } }
        while !isDone.withLock({ $0 }) { MachineFacts.pause(milliseconds: 1) }
    }

    /// Starts another reader if none is idle. Only readers call this, because a new thread inherits its creator's
    /// priority, and a background snapshot has a low one.
    func keepSpareReader() {
        if change({ $0.pinned.addSpareReader() }), (try? startReader()) == nil {
            change { $0.pinned.noteReaderFailed() }
        }
    }

    private func startReader() throws(SystemError) {
        let wakeUp = try WakeUp()
        _ = try Thread.start(name: "a2-tier-reader", stackBytes: 256 << 10) { TierReader(self).run(wakeUp) }
    }
}

extension Tier.State {
    enum Source: Sendable {
        case memory([UInt64])
        /// The record has to be read from the disk. The caller must call `finish` afterwards.
        case disk(TierRecordRead)
        case released
    }

    mutating func locate(_ id: ColdID) -> Source {
        guard let place = space.table[id] else { return .released }
        if let payload = pinned[id] ?? space.unwrittenPayload(at: place) { return .memory(payload) }
        return .disk(TierRecordRead(id: id, place: place, generation: space.beginReading(at: place.offset)))
    }

    mutating func finish(_ read: TierRecordRead, microseconds: UInt64) {
        space.endReading(at: read.place.offset)
        counts.reads &+= 1
        counts.readMicroseconds &+= microseconds
    }
}

extension WakeUp {
    /// Waits until the wake-up is signalled, then clears it. The loop is needed because a Unix signal may end a wait
    /// early.
    func waitAndClear() {
        repeat { wait(timeoutMilliseconds: -1) } while !isPending
        clear()
    }
}
