/// Sends one backup of a running node. After a failure it continues from its last complete object.
import A2Base
import A2Consensus
import A2OS
import A2Storage

public struct BackupWriter {
    private struct Shipment {
        let files: [LiveDirectory.File]
        /// The state of the data directory after `files` were listed.
        let directory: LiveDirectory
        let times: ObjectTimes
        let scope: BackupScope
        let endedKeyspaces: [String]
        let monotonicTime: MonotonicTime
    }

    public var index: BackupIndex
    private var directory: LiveDirectory
    private let store: any ObjectStore
    private let keys: BackupKeys
    /// The scope that was observed at the end of the previous shipment.
    private var observed: BackupScope
    private var lastShipment: MonotonicTime?
    /// The shipment whose upload has failed. The store may still complete it, so the next attempt must have the same
    /// contents.
    private var unconfirmed: Shipment?
    public private(set) var hasStoredIndex = false

    private static let shipmentsPerMilestone = 32

    /// Uploads the full backup, which is restorable only once the first shipment has followed. `betweenParts` is called
    /// with the bytes sent so far. If the directory still has the history since the end of `previous`, the new backup
    /// covers that too.
    public init(
        _ index: BackupIndex, of path: String, after previous: BackupIndex?, scope: BackupScope,
        to store: any ObjectStore, keys: BackupKeys, betweenParts: (Int) throws -> Void
    ) throws {
        self.index = index
        self.store = store
        self.keys = keys
        observed = scope
        let end = previous?.untilUnixMilliseconds ?? .max
        // A process of 0.12 has dated the directory's snapshots by the node's own clock.
        let last = previous?.scope(at: end).flatMap {
            $0.clockLeadMilliseconds == 0 && end < index.fromUnixMilliseconds ? $0 : nil
        }
        directory = LiveDirectory(path, sinceUnixMilliseconds: last == nil ? .max : end, isForBackup: true)
        let files = try directory.listChanges()
        if var last, let previous, directory.hasHistory(since: previous.keyspaceSnapshots) {
            last.endedKeyspaces = previous.endedKeyspaces
            // A process dates its log by its own clock until it hears a peer.
            last.uncertaintyMilliseconds = max(last.uncertaintyMilliseconds, scope.uncertaintyMilliseconds)
            var earlier = scope.extended(backTo: last)
            earlier.heldKeyspaces = directory.heldKeyspaces.map(\.description)
            earlier.uncertaintyMilliseconds = max(scope.uncertaintyMilliseconds, last.uncertaintyMilliseconds)
            self.index.scopes = [(end, earlier)]
        }
        self.index.keyID = keys.encryption.map(BackupIndex.id) ?? ""
        self.index.signer = keys.signing?.publicKey
        let times = ObjectTimes(listed: index.fromUnixMilliseconds, until: 0)
        let encoder = try ObjectEncoder(index.objectName(0), files: files, in: directory, times: times, keys: keys)
        try store.upload(index.objectName(0)) {
            try betweenParts(encoder.byteCount)
            return try encoder.next()
        }
        self.index.bytes = encoder.byteCount
    }

    /// This backup's id and number of shipments, including an upload whose outcome is unknown.
    public var position: BackupPosition {
        BackupPosition(id: index.id, shipmentCount: index.shipmentCount + (unconfirmed == nil ? 0 : 1))
    }

    /// The removed keyspaces whose folders this backup no longer needs.
    public var shippedKeyspaces: [KeyspaceID] { directory.retiredKeyspaces }

    /// False once the index is gone or has expired, as after a long outage. The backup must not be continued then.
    public func isInStore() throws -> Bool {
        try !hasStoredIndex
            || store.read("index/\(index.id)", 0..<32 << 20).flatMap(BackupIndex.init(decoding:))?.isExpired == false
    }

    #if DEBUG
        public func checkInvariants() {
            let starts = index.scopes.map(\.afterUnixMilliseconds)
            invariant(zip(starts, starts.dropFirst()).allSatisfy(<), "the periods of a backup are out of order")
            invariant(
                index.shipmentCount == 0 || starts.last.map { $0 < index.untilUnixMilliseconds } == true,
                "a backup has no scope for its last shipment")
            invariant(index.shipmentCount > 0 || !hasStoredIndex, "a backup is listed before its first shipment")
            invariant(
                index.milestones.count == (index.shipmentCount + Self.shipmentsPerMilestone - 1)
                    / Self.shipmentsPerMilestone,
                "a backup lacks a milestone")
        }
    #endif

    /// Repeats an upload that has failed, if there is one. That includes the first index, because readers take a second
    /// shipment without an index for damage.
    public mutating func resume() throws {
        if let unconfirmed { return try send(unconfirmed) }
        if index.shipmentCount > 0, !hasStoredIndex { try storeIndex() }
    }

    private mutating func storeIndex() throws {
        try index.write(to: store, keys: keys)
        hasStoredIndex = true
    }

    /// Uploads what the files have gained as the next shipment. The caller must ensure that they contain all writes
    /// before `time`. `scope` is observed after that time, and `endedKeyspaces` before it. `willSend` is called with the
    /// new `position` before the upload.
    public mutating func ship(
        untilUnixMilliseconds time: Int64, scope: BackupScope, endedKeyspaces: [String],
        willSend: (BackupPosition) -> Void
    ) throws {
        invariant(unconfirmed == nil, "a shipment overtakes one that may still arrive")
        invariant(index.shipmentCount == 0 || hasStoredIndex, "a second shipment precedes the index")
        var advanced = directory
        let files = try advanced.listChanges()
        let now = SystemClock.monotonicTime
        let times = ObjectTimes(
            listed: SystemClock.clusterMilliseconds, until: max(time, index.untilUnixMilliseconds + 1))
        unconfirmed = Shipment(
            files: files, directory: advanced, times: times, scope: scope, endedKeyspaces: endedKeyspaces,
            monotonicTime: now)
        willSend(position)
        try resume()
    }

    private mutating func send(_ shipment: Shipment) throws {
        let name = index.objectName(index.shipmentCount + 1)
        let encoder = try ObjectEncoder(
            name, files: shipment.files, in: shipment.directory, times: shipment.times, keys: keys)
        try store.upload(name, next: encoder.next)
        probe("a shipment of a backup is stored, and its index is not")
        unconfirmed = nil
        directory = shipment.directory
        var scope = shipment.scope.extended(backTo: exchange(&observed, with: shipment.scope))
        // A keyspace that ended just before the observation still had keys at the start of the next period.
        observed.endedKeyspaces = shipment.endedKeyspaces
        let shortened = directory.shortenedKeyspaces.map(\.description)
        scope.heldKeyspaces = directory.heldKeyspaces.map(\.description).filter { !shortened.contains($0) }
        scope.allKeyspaces += scope.endedKeyspaces.filter(shortened.contains)
        if index.shipmentCount == 0 || index.scopes.last?.scope != scope {
            index.scopes.append((index.untilUnixMilliseconds, scope))
        }
        if index.shipmentCount % Self.shipmentsPerMilestone == 0 {
            index.milestones.append((index.shipmentCount + 1, shipment.times.until))
        }
        index.shipmentCount += 1
        index.bytes += encoder.byteCount
        index.untilUnixMilliseconds = shipment.times.until
        index.endedKeyspaces = observed.endedKeyspaces
        index.keyspaceSnapshots = directory.keyspaceSnapshots
        let now = shipment.monotonicTime
        index.runningMilliseconds += now - (exchange(&lastShipment, with: now) ?? now)
        // The index is written last, so that it never lists an object that the store has not received.
        try storeIndex()
    }
}
