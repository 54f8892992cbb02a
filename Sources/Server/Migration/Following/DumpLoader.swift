/// Stores the keys of a dump on several threads.
///
/// A dump is unordered, so storing its keys as they come would miss the cache for every partition and table. The reading
/// thread sorts them into one group per partition, and any thread stores a full group.
import A2Base
import A2CRDT
import A2NodeState
import A2OS
import A2RDB
import Synchronization

/// A key as a source has sent it.
struct SourceKey {
    let database: Int
    let name: ByteView
    /// Nil for a key that does not exist.
    var item: RDBItem?
    var value = ByteView.empty
    var deadline: Int64?
}

extension SourceKey {
    /// The key that `reader` has just read.
    init(_ item: RDBItem, _ reader: RDBReader, database: Int) {
        self.init(
            database: database, name: reader.name, item: item, value: reader.value, deadline: reader.deadline)
    }

    ///     key = database, parts per element (0: a string), [type], has a deadline, [deadline(8)], name, value
    fileprivate func append(to group: inout ByteBuffer) {
        group.append(varint: database)
        if case .collection(let type, let parts) = item {
            group.append(varint: parts)
            group.append(type.rawValue)
        } else {
            group.append(varint: 0)
        }
        group.append(varint: deadline == nil ? 0 : 1)
        if let deadline { group.append(littleEndian: deadline) }
        group.append(varint: name.count)
        group.append(name)
        group.append(varint: value.count)
        group.append(value)
    }

    fileprivate init(_ group: inout ByteReader) {
        let database = Int(group.varint())
        let parts = Int(group.varint())
        let item =
            parts == 0
            ? .string : ValueType(rawValue: group.byte()).map { RDBItem.collection($0, partsPerElement: parts) }
        let deadline = group.varint() == 0 ? nil : group.littleEndian(Int64.self)
        let name = group.lengthPrefixed()
        self.init(database: database, name: name, item: item, value: group.lengthPrefixed(), deadline: deadline)
        precondition(group.isValid, "a group of keys that this process has encoded")
    }
}

final class DumpLoader {
    private final class OpenGroup {
        var bytes = ByteBuffer(capacity: 256)
    }

    private final class Queue: Sendable {
        struct State {
            var groups: [(partition: Int, bytes: [UInt8])] = []
            /// The number of groups that are queued or being stored.
            var unfinishedCount = 0
            var isClosed = false
            var failure: FollowFailure?
        }

        let state = Guarded(State())

        /// Stores one queued group. Returns false if none is queued, or an earlier group has failed.
        func storeNext(with writer: ShardWriter) -> Bool {
            guard let group = state.withLock({ $0.failure == nil ? $0.groups.popLast() : nil }) else { return false }
            var failure: FollowFailure?
            do throws(FollowFailure) {
                try group.bytes.withView { (bytes) throws(FollowFailure) in
                    var reader = ByteReader(bytes)
                    try writer.store(in: group.partition) { reader.isAtEnd ? nil : SourceKey(&reader) }
                }
            } catch { failure = error }
            state.withLock { [failure] in
                $0.unfinishedCount -= 1
                $0.failure = $0.failure ?? failure
            }
            return true
        }
    }

    private let writer: ShardWriter
    private let open = (0..<Slots.partitionCount).map { _ in OpenGroup() }
    private let queue = Queue()
    private var helpers: [Thread] = []

    /// The open and the queued groups together take about 24 MB. All groups fill at about the same time.
    private static let groupBytes = 32 << 10
    private static let queuedCountMax = Slots.partitionCount
    /// More threads would only wait for the thread that reads the dump.
    private static let threadsMax = 8
    /// One thread is used for each this many bytes of the dump. A smaller dump would be stored before a further thread
    /// was of use.
    private static let bytesPerThreadMin = 64 << 10

    /// `writer` belongs to the calling thread.
    init(_ writer: ShardWriter, dumpBytes: Int, threadCount: Int) {
        self.writer = writer
        let queue = queue
        let makeWriter = writer.forAnotherThread
        let count = min(threadCount, Self.threadsMax, dumpBytes / Self.bytesPerThreadMin)
        // Without helpers, this thread stores all groups.
        helpers = (1..<max(count, 1)).compactMap { _ in
            try? Thread.start(name: "a2-dump-loader") {
                let writer = makeWriter()
                while !queue.state.withLock({ $0.isClosed }) {
                    if !queue.storeNext(with: writer) { MigrationHost.sleep(milliseconds: 1) }
                }
            }
        }
    }

    /// Stops the helper threads, and waits for them. They store no key after this has returned.
    func close() {
        queue.state.withLock { $0.isClosed = true }
        for helper in exchange(&helpers, with: []) { helper.join() }
    }

    func add(_ key: SourceKey) throws(FollowFailure) {
        if case .empty = key.item { return }
        guard key.name.count + key.value.count < Self.groupBytes else { return try writer.store(key) }
        let partition = Slots.partition(of: key.name)
        let group = open[partition]
        key.append(to: &group.bytes)
        guard group.bytes.count >= Self.groupBytes else { return }
        submit(partition)
        try work(untilUnfinishedCount: Self.queuedCountMax)
    }

    /// Returns when all keys are stored.
    func finish() throws(FollowFailure) {
        for partition in open.indices where !open[partition].bytes.isEmpty { submit(partition) }
        try work(untilUnfinishedCount: 0)
    }

    private func submit(_ partition: Int) {
        let bytes = open[partition].bytes.array
        open[partition].bytes.removeAll()
        queue.state.withLock {
            $0.groups.append((partition, bytes))
            $0.unfinishedCount += 1
        }
    }

    private func work(untilUnfinishedCount limit: Int) throws(FollowFailure) {
        while true {
            let (count, failure) = queue.state.withLock { ($0.unfinishedCount, $0.failure) }
            if let failure { throw failure }
            if count <= limit { return }
            if queue.storeNext(with: writer) { continue }
            try writer.keepAlive()
            MigrationHost.sleep(milliseconds: 1)
        }
    }
}
