/// One backup of one node: a full copy of its files, and the shipments of log that continue it.
///
///     full/ID       see `BackupObject`; ID is CLUSTER-NODE-MILLISECONDS
///     log/ID/N      the shipments, from 1
///     index/ID      a line of JSON, a line with its HMAC under the public key, and a line with the checksum of both
///
/// The index is written last, and again after each shipment. Only what it lists counts.
import A2Base

/// A node's data and the members of its cluster.
public struct BackupScope: Equatable, Sendable {
    public var partitions = PartitionSet()
    public var heldKeyspaces: [String] = []
    public var allKeyspaces: [String] = []
    public var members: [UInt8] = []

    public init() {}
}

public struct BackupIndex: Sendable {
    public let clusterID: String
    public let node: UInt8
    public let nodeName: String
    /// The backup covers the times after `from`, up to `until`.
    public let fromUnixMilliseconds: Int64
    public var untilUnixMilliseconds: Int64
    public var shipmentCount = 0
    public var bytes = 0
    /// Empty without encryption.
    public var keyID = ""
    /// Retention has begun to delete its objects.
    public var isExpired = false
    /// Each applies after its time. Ascending.
    public var scopes: [(afterUnixMilliseconds: Int64, scope: BackupScope)] = []
    private var signed = (text: "", code: "")

    private static let version: Int64 = 1

    public init(clusterID: String, node: UInt8, nodeName: String, fromUnixMilliseconds: Int64) {
        self.clusterID = clusterID
        self.node = node
        self.nodeName = nodeName
        self.fromUnixMilliseconds = fromUnixMilliseconds
        untilUnixMilliseconds = fromUnixMilliseconds
    }

    public var id: String { "\(clusterID)-\(node)-\(fromUnixMilliseconds)" }

    /// 0 is the full backup.
    func objectName(_ number: Int) -> String { number == 0 ? "full/\(id)" : "log/\(id)/\(number)" }

    static func id(of key: PublicKey) -> String { String(key.bytes.withView(SHA256.digest).hexadecimal.prefix(16)) }

    /// Nil if the backup does not cover that time.
    public func scope(at time: Int64) -> BackupScope? {
        time <= untilUnixMilliseconds ? scopes.last { $0.afterUnixMilliseconds < time }?.scope : nil
    }

    /// With any key given, an unencrypted backup is refused, because anyone could have put it into the store.
    func key(among keys: [KeyPair]) throws -> KeyPair? {
        if keyID.isEmpty, keys.isEmpty { return nil }
        if keyID.isEmpty {
            throw BackupFailure.refused("the backup \(id) is not encrypted: if you expect that, omit --key-file")
        }
        guard let key = keys.first(where: { Self.id(of: $0.publicKey) == keyID }) else {
            throw BackupFailure.refused(
                "the backup \(id) is encrypted\(keys.isEmpty ? "" : " with another key"): give its key with --key-file")
        }
        guard Self.code(of: signed.text, key: key.publicKey) == signed.code else {
            throw BackupFailure.damaged("the object index/\(id) was changed without the key")
        }
        return key
    }

    private static func code(of text: String, key: PublicKey?) -> String {
        text.withBytes { HMAC.code(key: key?.bytes ?? [0], message: $0).hexadecimal }
    }

    func write(to store: any ObjectStore, key: PublicKey?) throws {
        let periods: [JSONValue] = scopes.map { time, scope in
            [
                "after-ms": .integer(time),
                "partitions": .text(
                    (0..<Slots.partitionCount).map { scope.partitions.contains($0) ? "1" : "0" }.joined()),
                "held-keyspaces": .list(scope.heldKeyspaces.map { .text($0) }),
                "keyspaces": .list(scope.allKeyspaces.map { .text($0) }),
                "members": .list(scope.members.map { .integer(Int64($0)) }),
            ]
        }
        let json: JSONValue = [
            "version": .integer(Self.version), "cluster-id": .text(clusterID), "node": .integer(Int64(node)),
            "name": .text(nodeName), "from-ms": .integer(fromUnixMilliseconds),
            "until-ms": .integer(untilUnixMilliseconds),
            "shipments": .number(shipmentCount), "bytes": .number(bytes), "key": .text(keyID),
            "expired": .boolean(isExpired), "scopes": .list(periods),
        ]
        let text = json.text + "\n" + Self.code(of: json.text, key: key)
        try store.write("index/\(id)", contents: Array("\(text)\n\(Self.code(of: text, key: nil))\n".utf8))
    }

    /// Nil if the index is damaged, or has another version.
    init?(decoding contents: [UInt8]) {
        let lines = contents.split(separator: 0x0A).map { String(decoding: $0, as: UTF8.self) }
        guard lines.count == 3, lines[2] == Self.code(of: lines[0] + "\n" + lines[1], key: nil),
            let json = try? JSONReader.read(lines[0]), json["version"]?.int64 == Self.version
        else { return nil }
        func number(_ value: JSONValue?) -> Int64 { min(max(value?.int64 ?? 0, 0), 1 << 47) }
        self.init(
            clusterID: json["cluster-id"]?.string ?? "", node: UInt8(clamping: number(json["node"])),
            nodeName: json["name"]?.string ?? "", fromUnixMilliseconds: number(json["from-ms"]))
        untilUnixMilliseconds = number(json["until-ms"])
        shipmentCount = Int(number(json["shipments"]))
        bytes = Int(number(json["bytes"]))
        keyID = json["key"]?.string ?? ""
        isExpired = json["expired"] == .boolean(true)
        signed = (lines[0], lines[1])
        for period in json["scopes"]?.listItems ?? [] {
            var scope = BackupScope()
            let marks = zip(0..<Slots.partitionCount, period["partitions"]?.string ?? "")
            scope.partitions = PartitionSet(marks.filter { $1 == "1" }.map(\.0))
            scope.heldKeyspaces = period["held-keyspaces"]?.listItems.compactMap(\.string) ?? []
            scope.allKeyspaces = period["keyspaces"]?.listItems.compactMap(\.string) ?? []
            scope.members = period["members"]?.listItems.map { UInt8(clamping: number($0)) } ?? []
            scopes.append((number(period["after-ms"]), scope))
        }
    }
}
