/// The place where cold values are kept, as the partitions see it: immutable records, each under a number.
///
/// The server's store is a file. No operation can fail, because a value that cannot be read must never look like a
/// missing key. The process ends instead.
import A2Base
import Synchronization

/// The number of a record. It may be given to another record once this one is released.
public struct ColdID: Hashable, Sendable {
    public let rawValue: UInt32

    public init(rawValue: UInt32) { self.rawValue = rawValue }
}

public final class ColdStore: Sendable {
    public enum Room: UInt8, Sendable {
        case available
        /// There will be room once the disk has caught up.
        case behind
        /// There will be room only after records are released.
        case full
    }

    /// Any thread may call these. A record is a multiple of eight bytes.
    public struct Operations: Sendable {
        /// Stores a record and returns its number; nil if there is no room. Never waits.
        public var append: @Sendable (ByteView) -> ColdID? = { _ in nil }
        /// Returns the record's contents. Waits for the disk, unless the record is pinned.
        public var read: @Sendable (ColdID) -> [UInt64] = { _ in [] }
        public var release: @Sendable (ColdID) -> Void = { _ in }
        /// Reads the records, and keeps them in memory until `unpin`. Without a completion it waits for them. Records
        /// may be released meanwhile, so no partition has to stay locked.
        public var pin: @Sendable ([ColdID], _ completion: (@Sendable () -> Void)?) -> Void = { $1?() }
        public var unpin: @Sendable ([ColdID]) -> Void = { _ in }
        /// Where each record lies. Reading records in that order takes fewer and longer reads.
        public var offsets: @Sendable ([ColdID]) -> [Int] = { $0.map { Int($0.rawValue) } }
        public var room: @Sendable () -> Room = { .available }
        /// Returns after a short time, in which a store that is behind may catch up.
        public var pause: @Sendable () -> Void = {}
        public var statistics: @Sendable () -> TierStatistics = { TierStatistics() }

        public init() {}
    }

    let operations: Operations
    /// The hash key of the value fingerprints that stubs store.
    let fingerprintKey: (UInt64, UInt64)
    let recordBytesMax: Int
    /// For tests: every eligible key, however small, is spilled after every command and frame.
    public let spillsAll: Bool

    public init(_ operations: Operations, fingerprintKey: (UInt64, UInt64), recordBytesMax: Int, spillsAll: Bool) {
        self.operations = operations
        self.fingerprintKey = fingerprintKey
        self.recordBytesMax = recordBytesMax
        self.spillsAll = spillsAll
    }

    public var room: Room { operations.room() }
    public var statistics: TierStatistics { operations.statistics() }
    public func pause() { operations.pause() }

    /// Waits for the records, so no partition may be locked. Nil for an empty request.
    public func fetch(_ request: ColdRequest) -> ColdFetch? {
        if request.isEmpty { return nil }
        operations.pin(request.ids, nil)
        let fetch = ColdFetch(request, self)
        fetch.hasRecords.store(true, ordering: .releasing)
        return fetch
    }

    /// Never waits. `completion` is called once, on any thread, and possibly before this returns.
    public func beginFetch(_ request: ColdRequest, completion: @escaping @Sendable () -> Void) -> ColdFetch {
        let fetch = ColdFetch(request, self)
        operations.pin(request.ids) {
            fetch.hasRecords.store(true, ordering: .releasing)
            completion()
        }
        return fetch
    }
}

/// Keeps records in memory for as long as it exists, so that loading them does not wait for the disk.
public final class ColdFetch: Sendable {
    public let request: ColdRequest
    private let store: ColdStore
    fileprivate let hasRecords = Atomic(false)

    public var isComplete: Bool { hasRecords.load(ordering: .acquiring) }

    fileprivate init(_ request: ColdRequest, _ store: ColdStore) {
        self.request = request
        self.store = store
    }

    deinit { store.operations.unpin(request.ids) }
}

public struct TierStatistics: Equatable, Sendable {
    public var recordCount = 0
    /// The total size of the live records. `liveBytesMax` is the store's limit for it.
    public var liveBytes = 0
    public var liveBytesMax = 0
    public var fileBytes = 0
    public var fileBytesMax = 0
    public var appendedRecords: UInt64 = 0
    /// Includes the copies that compaction makes.
    public var writtenBytes: UInt64 = 0
    public var reads: UInt64 = 0
    public var readMicroseconds: UInt64 = 0
    /// Reads for which a partition was locked, because nothing had fetched the record ahead.
    public var blockingLoads: UInt64 = 0
    public var blockingMicroseconds: UInt64 = 0

    public init() {}
}

#if DEBUG
    extension ColdStore {
        /// A store in memory, for tests without a disk. Every read that is not pinned counts as a blocking load.
        public static func inMemory(fingerprintKey: (UInt64, UInt64), spillsAll: Bool, bytesMax: Int = .max)
            -> ColdStore
        {
            let memory = MemoryTierRecords()
            var operations = Operations()
            operations.append = { memory.append($0) }
            operations.read = { memory.read($0) }
            operations.release = { memory.release($0) }
            operations.pin = { ids, completion in
                memory.changePins(ids, by: 1)
                completion?()
            }
            operations.unpin = { memory.changePins($0, by: -1) }
            operations.room = { memory.statistics.liveBytes >= bytesMax ? .full : .available }
            operations.statistics = { memory.statistics }
            return ColdStore(operations, fingerprintKey: fingerprintKey, recordBytesMax: 2 << 20, spillsAll: spillsAll)
        }
    }

    private final class MemoryTierRecords: Sendable {
        private struct State {
            var records: [ColdID: [UInt64]] = [:]
            var pins: [ColdID: Int] = [:]
            var statistics = TierStatistics()
        }

        private let state = Guarded(State())

        var statistics: TierStatistics { state.withLock { $0.statistics } }

        func append(_ bytes: ByteView) -> ColdID {
            let words = (0..<bytes.count / 8).map { bytes.word64(at: $0 * 8) }
            return state.withLock {
                let id = ColdID(rawValue: UInt32(truncatingIfNeeded: $0.statistics.appendedRecords))
                $0.records[id] = words
                $0.statistics.appendedRecords += 1
                $0.statistics.recordCount += 1
                $0.statistics.liveBytes += words.count * 8
                return id
            }
        }

        func read(_ id: ColdID) -> [UInt64] {
            state.withLock {
                guard let words = $0.records[id] else { preconditionFailure("a released record is read") }
                $0.statistics.reads += 1
                if $0.pins[id, default: 0] == 0 { $0.statistics.blockingLoads += 1 }
                return words
            }
        }

        func release(_ id: ColdID) {
            state.withLock {
                guard let words = $0.records.removeValue(forKey: id) else {
                    preconditionFailure("a record is released twice")
                }
                $0.statistics.recordCount -= 1
                $0.statistics.liveBytes -= words.count * 8
            }
        }

        func changePins(_ ids: [ColdID], by change: Int) {
            state.withLock { for id in ids { $0.pins[id, default: 0] += change } }
        }
    }
#endif
