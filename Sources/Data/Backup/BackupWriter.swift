/// Sends one backup of a running node. After a failure it continues from its last complete object.
import A2Base
import A2OS
import A2Storage

public struct BackupWriter {
    public private(set) var index: BackupIndex
    private var directory: LiveDirectory
    private let store: any ObjectStore
    private let key: PublicKey?
    /// At the end of the previous shipment.
    private var heldPartitions: PartitionSet

    /// Sends the full backup, which counts from the first shipment on. `betweenParts` gets the bytes sent so far.
    public init(
        of path: String, owner: (clusterID: String, node: UInt8, name: String), holding partitions: PartitionSet,
        to store: any ObjectStore, key: PublicKey?, betweenParts: (Int) throws -> Void
    ) throws {
        self.store = store
        self.key = key
        heldPartitions = partitions
        directory = LiveDirectory(path)
        let files = try directory.listChanges()
        index = BackupIndex(
            clusterID: owner.clusterID, node: owner.node, nodeName: owner.name,
            fromUnixMilliseconds: SystemClock.wallMilliseconds)
        index.keyID = key.map(BackupIndex.id) ?? ""
        let encoder = try ObjectEncoder(index.objectName(0), files: files, in: directory, key: key)
        try store.write(index.objectName(0)) {
            try betweenParts(encoder.byteCount)
            return try encoder.next()
        }
        index.bytes = encoder.byteCount
    }

    /// False once the index is gone or has expired, as after a long outage. The backup must not be continued then.
    public func isInStore() throws -> Bool {
        try store.read("index/\(index.id)", 0..<32 << 20).flatMap(BackupIndex.init(decoding:))?.isExpired == false
    }

    /// Sends what the files have gained. They must contain all writes before `time`.
    public mutating func ship(untilUnixMilliseconds time: Int64, scope current: BackupScope) throws {
        var advanced = directory
        let name = index.objectName(index.shipmentCount + 1)
        let encoder = try ObjectEncoder(name, files: try advanced.listChanges(), in: directory, key: key)
        try store.write(name, next: encoder.next)
        var scope = current
        // A partition that moves would otherwise seem to be on neither node. The replay finds the exact moment.
        scope.partitions.formUnion(exchange(&heldPartitions, with: current.partitions))
        if index.scopes.last?.scope != scope { index.scopes.append((index.untilUnixMilliseconds, scope)) }
        directory = advanced
        index.shipmentCount += 1
        index.bytes += encoder.byteCount
        index.untilUnixMilliseconds = max(time, index.untilUnixMilliseconds)
        try index.write(to: store, key: key)
    }
}
