/// The backups in a store: reading their indexes, checking and unpacking their objects, and deleting them.
import A2Base
import A2Storage

public struct BackupCatalog {
    public private(set) var backups: [BackupIndex] = []
    /// By the id of a backup, what is wrong with it. Its intact beginning, if any, is still among `backups`.
    public private(set) var damage: [String: String] = [:]
    /// Full backups whose node has not written their index.
    private var unfinished: [String] = []
    /// By the id of a backup that is damaged or ignored, the times that it should cover.
    private var omitted: [String: ClosedRange<Int64>] = [:]
    private let store: any ObjectStore

    /// Reads the indexes of the backups whose cluster id begins with `clusterID`. The caller passes in `known` the
    /// indexes that no longer change; these are not read again.
    public init(_ store: any ObjectStore, clusterID: String = "", known: [BackupIndex] = []) throws {
        self.store = store
        let indexed = Set(try store.listOwn("index", where: BackupIndex.isID))
        for id in try indexed.union(store.listOwn("full", where: BackupIndex.isID)).sorted()
        where id.hasPrefix(clusterID) {
            if indexed.contains(id), let index = known.first(where: { $0.id == id }) {
                backups.append(index)
                continue
            }
            // If the index is missing, look for shipment 2, which is written only after the index, and only then read
            // the index again.
            var contents = id.hasSuffix(unfinishedSuffix) ? nil : try store.read("index/\(id)", 0..<32 << 20)
            if contents == nil {
                guard try store.read("log/\(id)/2", 0..<1) != nil else {
                    unfinished.append(id)
                    continue
                }
                contents = try store.read("index/\(id)", 0..<32 << 20)
            }
            if let index = contents.flatMap(BackupIndex.init(decoding:)), index.id == id {
                backups.append(index)
            } else {
                let state = contents == nil ? "missing" : "damaged, or of a later release"
                noteDamage("the object index/\(id) is \(state)", in: id, intact: nil)
            }
        }
    }

    public var allIDs: Set<String> { Set(backups.map(\.id) + damage.keys + unfinished) }

    /// The distinct cluster ids of the backups that have not expired, sorted.
    public var clusterIDs: [String] { Set(backups.filter { !$0.isExpired }.map(\.clusterID)).sorted() }

    public func timeline(of clusterID: String) -> BackupTimeline {
        let omissions = omitted.filter { $0.key.hasPrefix(clusterID) }.compactMap { id, times in
            Self.node(of: id).map { BackupTimeline.Omission(node: $0, unixMilliseconds: times) }
        }
        return BackupTimeline(backups.filter { $0.clusterID == clusterID }, omissions: omissions)
    }

    private mutating func omit(_ id: String) {
        let backup = backups.first { $0.id == id }
        let start = backup?.startUnixMilliseconds ?? BackupIndex.parts(of: id)?.fromUnixMilliseconds ?? 0
        omitted[id] = omitted[id] ?? start...max(backup?.untilUnixMilliseconds ?? .max, start)
    }

    public static func node(of id: String) -> UInt8? { BackupIndex.parts(of: id)?.node }

    /// The backups that an operator means by an id: that backup, and if it is one side of a fork, also all backups that
    /// continue it. Empty for an unknown id.
    public func ids(meantBy id: String) -> Set<String> {
        guard let cluster = backups.first(where: { $0.id == id })?.clusterID else {
            return damage[id] == nil ? [] : [id]
        }
        let timeline = timeline(of: cluster)
        return timeline.forks.contains { [$0.earlier.id, $0.later.id].contains(id) } ? timeline.branch(from: id) : [id]
    }

    public mutating func ignore(_ ids: Set<String>) {
        for id in ids { omit(id) }
        backups.removeAll { ids.contains($0.id) }
        damage = damage.filter { !ids.contains($0.key) }
    }

    // MARK: Objects

    private mutating func noteDamage(
        _ reason: String, in id: String, intact: (number: Int, untilUnixMilliseconds: Int64)?
    ) {
        damage[id] = reason
        omit(id)
        guard let place = backups.firstIndex(where: { $0.id == id }) else { return }
        backups[place].shipmentCount = intact?.number ?? 0
        backups[place].end(at: intact?.untilUnixMilliseconds ?? 0)
    }

    private func shipmentNames(of id: String) throws -> [String] {
        try store.listOwn("log/\(id)") { UInt($0)?.description == $0 }
    }

    /// Lists the objects of the selected backups. A backup that lacks an object is noted as damaged, and ends before
    /// that object.
    public mutating func findMissingObjects(where isSelected: (BackupIndex) -> Bool) throws {
        let fulls = Set(try store.listOwn("full", where: BackupIndex.isID))
        for backup in backups where !backup.isExpired && isSelected(backup) {
            let present = Set(
                try shipmentNames(of: backup.id).compactMap { Int($0) } + (fulls.contains(backup.id) ? [0] : []))
            guard let missing = (0...backup.shipmentCount).first(where: { !present.contains($0) }) else { continue }
            if try hasExpiredMeanwhile(backup) {
                backups.removeAll { $0.id == backup.id }
                continue
            }
            noteDamage(
                "the object \(backup.objectName(missing)) is missing", in: backup.id,
                intact: backup.milestones.last { $0.number < missing })
        }
    }

    /// Reads the backup's index again, and returns whether it is now expired, gone or unreadable. Another node may have
    /// begun to delete the backup since the first read.
    public func hasExpiredMeanwhile(_ backup: BackupIndex) throws -> Bool {
        try store.read("index/\(backup.id)", 0..<32 << 20).flatMap(BackupIndex.init(decoding:))?.isExpired != false
    }

    /// Reads one object, and checks its seal. That needs no key.
    public func check(_ backup: BackupIndex, object number: Int, progress: () throws -> Void) throws {
        try ObjectDecoder(number, of: backup, in: store).check(progress: progress)
    }

    /// Verifies the backup's objects up to the first shipment that reaches `horizon`, and writes their files into `copy`,
    /// if there is one. Returns nil if an object is damaged; the backup then ends before it, and `copy` is unusable.
    /// The listing ends with the first shipment that reaches `time`.
    public mutating func unpack(
        _ backup: BackupIndex, untilUnixMilliseconds time: Int64, horizonUnixMilliseconds horizon: Int64,
        keys: [KeyPair], into copy: DirectoryCopy?,
        progress: (_ addedBytes: Int) -> Void
    ) throws -> BackupListing? {
        var listing = BackupListing()
        var intact: (number: Int, untilUnixMilliseconds: Int64)?
        var checkpoints: [String: [UInt8]] = [:]
        do {
            let key = try backup.key(among: keys)
            for number in 0...backup.shipmentCount {
                if let intact, intact.untilUnixMilliseconds >= horizon { break }
                let isListed = intact.map { $0.untilUnixMilliseconds < time } ?? true
                var replaced: [String: [UInt8]] = [:]
                let times = try ObjectDecoder(number, of: backup, in: store).read(key: key) { path, offset, bytes in
                    if path.hasSuffix("/checkpoint") {
                        replaced[path] = checkpoints.updateValue(bytes.array, forKey: path)
                    }
                    try copy?.write(bytes, to: path, at: offset)
                    if isListed, let copy { listing.fileBytes["\(copy.path)/\(path)"] = offset + bytes.count }
                    progress(bytes.count)
                }
                // A time before the new snapshot of a strong keyspace has to be replayed from the former one.
                for (path, former) in replaced {
                    let name =
                        path.dropLast("checkpoint".count)
                        + "earlier-\(Self.firstShippedCheckpoint + number)-\(times.listed)"
                    try former.withView { try copy?.write($0, to: String(name), at: 0) }
                }
                if number > 0 { intact = (number, times.until) }
                if number == 1 { listing.firstShipmentUnixMilliseconds = times.listed }
                if number == 0 { listing.fullFileBytes = listing.fileBytes }
            }
        } catch BackupFailure.damaged(let reason) {
            noteDamage(reason, in: backup.id, intact: intact)
            return nil
        }
        return listing
    }

    /// Added to the numbers in the names of shipped checkpoints, so that they sort after those of the full backup,
    /// which carry their snapshot's lower number.
    private static let firstShippedCheckpoint = 1 << 40

    // MARK: Deleting

    /// The ids of the expired backups that `node` may delete: its own, and those of nodes that have sent nothing since
    /// `time`. If `node` is nil, the expired backups of all nodes.
    public func expired(of clusterID: String, beforeUnixMilliseconds time: Int64, by node: UInt8?) throws -> [String] {
        let own = backups.filter { $0.clusterID == clusterID }
        let active = Set(own.filter { node != nil && $0.node != node && $0.untilUnixMilliseconds >= time }.map(\.node))
        let old = timeline(of: clusterID).dispensable(before: time).filter { !active.contains($0.node) }.map(\.id)
        let needed: Set<String> = try old.isEmpty ? [] : neededAfterLoss(of: clusterID, beforeUnixMilliseconds: time)
        var ids = own.filter { $0.isExpired && !active.contains($0.node) }.map(\.id)
        ids += old.filter { !needed.contains($0) }
        // Keep an unfinished backup for one more day, because its upload may still be running, however short the
        // retention is.
        ids += unfinished.filter {
            $0.hasPrefix(clusterID) && (BackupIndex.parts(of: $0)?.fromUnixMilliseconds ?? .max) < time - 86_400_000
        }
        return ids
    }

    /// Checks whether the backups for the latest restorable time lack an object, which their indexes would not show. If
    /// so, returns the backups that restores need instead; otherwise none. Listing the objects of all backups is slow,
    /// so it is done only after such a loss.
    private func neededAfterLoss(of clusterID: String, beforeUnixMilliseconds time: Int64) throws -> Set<String> {
        let latest = (timeline(of: clusterID).latest?.sources ?? []).map(\.id)
        var checked = self
        try checked.findMissingObjects { latest.contains($0.id) }
        if checked.damage == damage { return [] }
        try checked.findMissingObjects { $0.clusterID == clusterID && !latest.contains($0.id) }
        let intact = checked.timeline(of: clusterID)
        return Set(intact.backups.map(\.id)).subtracting(intact.dispensable(before: time).map(\.id))
    }

    /// Marks the backup as expired, and returns its objects in the order in which to delete them.
    public func beginDeletion(of id: String) throws -> [String] {
        if var backup = backups.first(where: { $0.id == id }), !backup.isExpired {
            backup.isExpired = true
            // A full store may refuse the mark. The backup then counts as damaged until its index is gone.
            try? backup.write(to: store, keys: BackupKeys(encryption: nil, signing: nil))
        }
        return try shipmentNames(of: id).map { "log/\(id)/\($0)" } + ["full/\(id)", "index/\(id)"]
    }

    public func remove(object name: String) throws { try store.remove(name) }
}
