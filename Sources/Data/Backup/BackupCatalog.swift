/// The backups in a store: reading their indexes, unpacking them, and deleting those that have expired.
import A2Base
import A2Storage

public struct BackupCatalog {
    public private(set) var backups: [BackupIndex] = []
    /// By the id of a backup, why its index cannot be used.
    public private(set) var damage: [String: String] = [:]
    /// Full backups whose node stopped before it wrote their index.
    private var unfinished: [String] = []
    private let store: any ObjectStore

    /// `clusterID` may be the beginning of an id.
    public init(_ store: any ObjectStore, clusterID: String = "") throws {
        self.store = store
        for id in try Set(store.list("full") + store.list("index")).sorted() where id.hasPrefix(clusterID) {
            // The second shipment follows the first index, so it is looked for before the index is read again.
            var contents = id.hasSuffix(".tmp") ? nil : try store.read("index/\(id)", 0..<32 << 20)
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
                damage[id] =
                    "the object index/\(id) is " + (contents == nil ? "missing" : "damaged, or of a later release")
            }
        }
    }

    /// When a backup began, by its name.
    public static func startUnixMilliseconds(of id: String) -> Int64? {
        id.split(separator: "-").last.flatMap { Int64($0.prefix { $0 != "." }) }
    }

    /// Verifies the objects up to the first one that is later than `time`, and writes their files into `copy`.
    public func unpack(
        _ backup: BackupIndex, untilUnixMilliseconds time: Int64, keys: [KeyPair], into copy: DirectoryCopy?,
        progress: (_ addedBytes: Int) -> Void
    ) throws {
        let key = try backup.key(among: keys)
        var checkpoints: [String: [UInt8]] = [:]
        for number in 0...backup.shipmentCount {
            var replaced: [String: [UInt8]] = [:]
            let listed = try ObjectDecoder(backup.objectName(number), in: store).read(key: key) { path, offset, bytes in
                if path.hasSuffix("/checkpoint") { replaced[path] = checkpoints.updateValue(bytes.array, forKey: path) }
                try copy?.write(bytes, to: path, at: offset)
                progress(bytes.count)
            }
            // A time before the new snapshot of a strong keyspace has to be replayed from the former one.
            for (path, former) in replaced {
                let name = path.dropLast("checkpoint".count) + "earlier-\(number)-\(listed)"
                try former.withView { try copy?.write($0, to: String(name), at: 0) }
            }
            if listed > time { return }
        }
    }

    /// Marks what `node` has to delete, and returns the objects in a safe order. A node deletes its own backups, and
    /// those of nodes that have sent nothing since `time`. The catalog must be that of one cluster.
    public func expire(beforeUnixMilliseconds time: Int64, by node: UInt8) throws -> [String] {
        let active = Set(backups.filter { $0.untilUnixMilliseconds >= time }.map(\.node)).subtracting([node])
        var objects: [String] = []
        for var backup in backups.filter(\.isExpired) + BackupTimeline(backups).dispensable(before: time)
        where !active.contains(backup.node) {
            backup.isExpired = true
            try backup.write(to: store, key: nil)
            objects += try store.list("log/\(backup.id)").map { "log/\(backup.id)/\($0)" }
            objects += ["full/\(backup.id)", "index/\(backup.id)"]
        }
        // An upload may still be running, however short the retention is.
        for id in unfinished where (Self.startUnixMilliseconds(of: id) ?? .max) < time - 86_400_000 {
            objects += ["log/\(id)/1", "full/\(id)"]
        }
        return objects
    }
}
