/// One backup of one node: a full copy of its files, and the shipments of log that continue it.
///
///     full/ID       see `BackupObject`; ID is CLUSTER-NODE-MILLISECONDS
///     log/ID/N      the shipments, from 1
///     index/ID      a line of JSON, a line with its HMAC under the public key, and a line with the checksum of both
///
/// Only what the index lists counts. It is the one object whose contents change: an upload that arrives late can put an
/// earlier index back, which lists less.
/// All times are the cluster's.
import A2Base
import A2OS

/// A node's partitions, keyspaces, members and the uncertainty of its dates during a period.
public struct BackupScope: Equatable, Sendable {
    public var partitions = PartitionSet()
    /// The subset of `partitions` that the node may have held for only a part of the period.
    public var movingPartitions = PartitionSet()
    public var heldKeyspaces: [String] = []
    public var allKeyspaces: [String] = []
    /// In a scope observed at one instant, all keyspaces that have ever been dropped or released. In the scope of a
    /// period, those that both began and ended in it. The catalog no longer says whether they ever had keys.
    public var endedKeyspaces: [String] = []
    /// The ids of the cluster's members; empty if the node was not a member itself.
    public var members: [UInt8] = []
    /// The members to which the node had no link.
    public var silentMembers: [UInt8] = []
    public var formerMembers: [UInt8] = []
    /// In a backup of 0.12, how far the node's own clock, which dated its log, was ahead of the time of the backups.
    public var clockLeadMilliseconds: Int64 = 0
    public var uncertaintyMilliseconds: Int64 = 0

    public init() {}

    /// The scope of the period between two observations.
    func extended(backTo earlier: BackupScope) -> BackupScope {
        guard !members.isEmpty, !earlier.members.isEmpty else { return BackupScope() }
        var scope = self
        scope.partitions.formUnion(earlier.partitions)
        scope.movingPartitions = scope.partitions.subtracting(partitions.intersection(earlier.partitions))
            .union(earlier.movingPartitions)
        scope.allKeyspaces = Set(allKeyspaces + earlier.allKeyspaces).sorted()
        scope.endedKeyspaces = Set(endedKeyspaces).subtracting(earlier.endedKeyspaces + scope.allKeyspaces).sorted()
        scope.members = Set(members + earlier.members).sorted()
        scope.silentMembers = Set(silentMembers + scope.members.filter { !members.contains($0) }).sorted()
        scope.formerMembers.removeAll(where: scope.members.contains)
        scope.uncertaintyMilliseconds = max(uncertaintyMilliseconds, earlier.uncertaintyMilliseconds)
        return scope
    }
}

/// A backup's id, and an upper bound on the number of shipments that its node has sent for it.
public struct BackupPosition: Equatable, Sendable {
    public let id: String
    public let shipmentCount: Int

    public init(id: String, shipmentCount: Int) {
        self.id = id
        self.shipmentCount = shipmentCount
    }
}

public struct BackupKeys {
    let encryption: PublicKey?
    let signing: KeyPair?

    public init(encryption: PublicKey?, signing: KeyPair?) {
        self.encryption = encryption
        self.signing = signing
    }
}

public struct BackupIndex: Sendable {
    public let id: String
    public let clusterID: String
    public let node: UInt8
    public let nodeName: String
    /// When the files of the full backup were listed. Their history may reach further back: see `scopes`.
    public let fromUnixMilliseconds: Int64
    public var untilUnixMilliseconds: Int64
    /// Orders the backups of one node without a clock. 0 for those of release 0.10, whose objects have no seal.
    public var sequence = 0
    /// The previous backup of the same data directory.
    public var predecessor: BackupPosition?
    public var shipmentCount = 0
    public var bytes = 0
    public var intervalMilliseconds: Int64 = 4000
    /// How long the node has continued this backup, by its monotonic clock.
    public var runningMilliseconds: Int64 = 0
    /// The id of the key with which the backup is encrypted; empty without encryption.
    public var keyID = ""
    /// The public key with which the node signs the backup; nil if the node has none.
    public var signer: PublicKey?
    /// The ids of the node keys that the node knew. `revokedKeys` has the time at which it learned of each revocation.
    public var knownKeys: [String] = []
    public var revokedKeys: [String: Int64] = [:]
    /// The writes that the node skips. Earlier backups contain these writes too, but do not list them as skipped.
    public var skippedWrites: [Culprit] = []
    /// Retention has begun to delete its objects.
    public var isExpired = false
    /// The scopes in ascending order of time. Each applies from its time until the next one's.
    public var scopes: [(afterUnixMilliseconds: Int64, scope: BackupScope)] = []
    /// The end times of some shipments. If a shipment is missing, they tell a reader without the decryption key how far
    /// the backup can still be restored.
    var milestones: [(number: Int, untilUnixMilliseconds: Int64)] = []
    /// See `LiveDirectory.keyspaceSnapshots`.
    var keyspaceSnapshots: [String: UInt64] = [:]
    /// The keyspaces that had ended by `untilUnixMilliseconds`; see `BackupScope.endedKeyspaces`.
    var endedKeyspaces: [String] = []
    private var authenticated = (text: "", code: "")

    private static let version: Int64 = 1

    public init(clusterID: String, node: UInt8, nodeName: String, fromUnixMilliseconds: Int64) {
        id = "\(clusterID)-\(node)-\(fromUnixMilliseconds)"
        self.clusterID = clusterID
        self.node = node
        self.nodeName = nodeName
        self.fromUnixMilliseconds = fromUnixMilliseconds
        untilUnixMilliseconds = fromUnixMilliseconds
    }

    /// The backup covers the times after this instant.
    public var startUnixMilliseconds: Int64 { scopes.first?.afterUnixMilliseconds ?? fromUnixMilliseconds }

    /// Whether `name` has the exact form of a backup's id, CLUSTER-NODE-MILLISECONDS.
    static func isID(_ name: String) -> Bool {
        guard let (node, from) = parts(of: name), let number = UInt128(name.prefix(32), radix: 16) else { return false }
        let digits = String(number, radix: 16)
        return name == String(repeating: "0", count: 32 - digits.count) + "\(digits)-\(node)-\(from)"
    }

    /// The parts of an id, for a backup whose index cannot be read.
    static func parts(of id: String) -> (node: UInt8, fromUnixMilliseconds: Int64)? {
        let parts = id.prefix { $0 != "." }.split(separator: "-").suffix(2)
        guard let node = UInt8(parts.first ?? ""), let from = Int64(parts.last ?? "") else { return nil }
        return (node, from)
    }

    /// The name of an object in the store. Number 0 is the full backup, and the others are shipments.
    func objectName(_ number: Int) -> String { number == 0 ? "full/\(id)" : "log/\(id)/\(number)" }

    public static func id(of key: PublicKey) -> String {
        String(key.bytes.withView(SHA256.digest).hexadecimal.prefix(16))
    }

    /// The scope that applies at `time`; nil if the backup does not cover that time, or the node was no member then.
    public func scope(at time: Int64) -> BackupScope? {
        let scope = time <= untilUnixMilliseconds ? scopes.last { $0.afterUnixMilliseconds < time }?.scope : nil
        return scope?.members.isEmpty == false ? scope : nil
    }

    /// Whether `successor`, the position that a later backup records for its predecessor, includes all shipments of
    /// this backup. If it names fewer, the later backup came from an older copy of the data directory.
    public func precedes(_ successor: BackupPosition?) -> Bool {
        successor.map { $0.id == id && $0.shipmentCount >= shipmentCount } ?? false
    }

    mutating func end(at time: Int64) {
        untilUnixMilliseconds = min(untilUnixMilliseconds, time)
        scopes.removeAll { $0.afterUnixMilliseconds >= time }
    }

    /// Whether one of `keys` decrypts the backup and matches the HMAC of its index. An unencrypted backup passes only
    /// if no key is given.
    func isAuthentic(by keys: [KeyPair]) -> Bool {
        do { _ = try key(among: keys) } catch { return false }
        return true
    }

    /// The key that decrypts this backup; nil if it is not encrypted. If any key is given, an unencrypted backup is
    /// refused, because anyone could have put it into the store.
    func key(among keys: [KeyPair]) throws -> KeyPair? {
        if keyID.isEmpty, keys.isEmpty { return nil }
        if keyID.isEmpty {
            throw BackupFailure.refused("the backup \(id) is not encrypted: if you expect that, omit --key-file")
        }
        guard let key = keys.first(where: { Self.id(of: $0.publicKey) == keyID }) else {
            throw BackupFailure.refused(
                "the backup \(id) is encrypted\(keys.isEmpty ? "" : " with another key"): give its key with --key-file")
        }
        guard Self.code(of: authenticated.text, key: key.publicKey) == authenticated.code else {
            throw BackupFailure.damaged("the object index/\(id) was changed without the key")
        }
        return key
    }
}

// MARK: - Encoding

extension BackupIndex {
    private static let signatureField = ",\"signature\":\""

    private static func code(of text: String, key: PublicKey?) -> String {
        text.withBytes { HMAC.code(key: key?.bytes ?? [0], message: $0).hexadecimal }
    }

    func write(to store: any ObjectStore, keys: BackupKeys) throws {
        // The format stores the scopes that begin before `fromUnixMilliseconds` in a separate field.
        let earlier = scopes.prefix { $0.afterUnixMilliseconds < fromUnixMilliseconds }
        let json: JSONValue = [
            "version": .integer(Self.version), "cluster-id": .text(clusterID), "node": .integer(Int64(node)),
            "name": .text(nodeName), "from-ms": .integer(fromUnixMilliseconds),
            "until-ms": .integer(untilUnixMilliseconds), "shipments": .number(shipmentCount), "bytes": .number(bytes),
            "key": .text(keyID), "expired": .boolean(isExpired),
            "scopes": .list(scopes.dropFirst(earlier.count).map { $1.json(after: $0) }),
            "earlier-scopes": .list(earlier.map { $1.json(after: $0) }), "sequence": .number(sequence),
            "predecessor": predecessor.map { .list([.text($0.id), .number($0.shipmentCount)]) } ?? .null,
            "interval-ms": .integer(intervalMilliseconds), "running-ms": .integer(runningMilliseconds),
            "milestones": .list(milestones.map { .list([.number($0), .integer($1)]) }),
            "keyspace-snapshots": .object(
                keyspaceSnapshots.sorted(by: <).map { JSONValue.Member($0, .integer(Int64(clamping: $1))) }),
            "ended-keyspaces": .list(endedKeyspaces.map { .text($0) }),
            "skipped-writes": .list(skippedWrites.map { .text($0.value) }),
            "signer": keys.signing.map { .text($0.publicKey.text) } ?? .null,
            "known-keys": .list(knownKeys.map { .text($0) }),
            "revoked-keys": .object(revokedKeys.sorted(by: <).map { JSONValue.Member($0, .integer($1)) }),
        ]
        let fields = String(json.text.dropLast())
        let signature = keys.signing?.sign(Array(fields.utf8)).hexadecimal ?? ""
        let line = fields + Self.signatureField + signature + "\"}"
        let text = line + "\n" + Self.code(of: line, key: keys.encryption)
        try store.upload("index/\(id)", contents: Array("\(text)\n\(Self.code(of: text, key: nil))\n".utf8))
    }

    /// Nil if the index is damaged, has another version, or does not match its signature.
    init?(decoding contents: [UInt8]) {
        let lines = contents.split(separator: 0x0A).map { String(decoding: $0, as: UTF8.self) }
        guard lines.count == 3, lines[2] == Self.code(of: lines[0] + "\n" + lines[1], key: nil),
            let json = try? JSONReader.read(lines[0]), json["version"]?.int64 == Self.version
        else { return nil }
        self.init(
            clusterID: json["cluster-id"]?.string ?? "", node: UInt8(clamping: figure(json["node"])),
            nodeName: printable(json["name"]), fromUnixMilliseconds: figure(json["from-ms"]))
        untilUnixMilliseconds = figure(json["until-ms"])
        shipmentCount = Int(figure(json["shipments"]))
        bytes = Int(figure(json["bytes"]))
        keyID = printable(json["key"])
        isExpired = json["expired"] == .boolean(true)
        authenticated = (lines[0], lines[1])
        scopes = ["earlier-scopes", "scopes"].flatMap { json[$0]?.listItems ?? [] }
            .map { (figure($0["after-ms"]), BackupScope($0)) }
        sequence = Int(figure(json["sequence"]))
        if let pair = json["predecessor"]?.listItems, pair.count == 2 {
            predecessor = BackupPosition(id: pair[0].string ?? "", shipmentCount: Int(figure(pair[1])))
        }
        if let interval = json["interval-ms"] { intervalMilliseconds = figure(interval) }
        runningMilliseconds =
            sequence > 0 ? figure(json["running-ms"]) : max(untilUnixMilliseconds - fromUnixMilliseconds, 0)
        milestones = (json["milestones"]?.listItems ?? []).map(\.listItems).map {
            (Int(figure($0.first)), figure($0.last))
        }
        for member in json["keyspace-snapshots"]?.members ?? [] {
            keyspaceSnapshots[member.name] = UInt64(figure(member.value))
        }
        endedKeyspaces = json["ended-keyspaces"]?.listItems.compactMap(\.string) ?? []
        skippedWrites = (json["skipped-writes"]?.listItems ?? []).compactMap {
            Culprit(option: "skip-write", value: $0.string ?? "")
        }
        knownKeys = json["known-keys"]?.listItems.compactMap(\.string) ?? []
        for member in json["revoked-keys"]?.members ?? [] { revokedKeys[member.name] = figure(member.value) }
        signer = json["signer"]?.string.flatMap(PublicKey.init(text:))
        guard let signer else { return }
        let signature = json["signature"]?.string ?? ""
        let fields = lines[0].utf8.dropLast(Self.signatureField.utf8.count + signature.utf8.count + 2)
        guard signer.verifies([UInt8](hexadecimal: signature) ?? [], of: Array(fields)) else { return nil }
    }
}

/// Reads a string without line breaks and with control characters escaped, because tools and logs show it.
private func printable(_ value: JSONValue?) -> String {
    let line = (value?.string ?? "").utf8.filter { $0 != 0x0A && $0 != 0x0D }
    return String(decoding: ControlCharacters.escaped(line), as: UTF8.self)
}

/// Reads an integer, clamped so that sums of many cannot overflow.
private func figure(_ value: JSONValue?, atLeast lowest: Int64 = 0) -> Int64 {
    min(max(value?.int64 ?? 0, lowest), 1 << 44)
}

extension BackupScope {
    fileprivate func json(after time: Int64) -> JSONValue {
        func marks(_ set: PartitionSet) -> JSONValue {
            .text(set.isEmpty ? "" : (0..<Slots.partitionCount).map { set.contains($0) ? "1" : "0" }.joined())
        }
        func list(_ nodes: [UInt8]) -> JSONValue { .list(nodes.map { .integer(Int64($0)) }) }
        return [
            "after-ms": .integer(time), "partitions": marks(partitions), "moving": marks(movingPartitions),
            "held-keyspaces": .list(heldKeyspaces.map { .text($0) }),
            "keyspaces": .list(allKeyspaces.map { .text($0) }),
            "ended-keyspaces": .list(endedKeyspaces.map { .text($0) }),
            "members": list(members), "silent": list(silentMembers), "former": list(formerMembers),
            "clock-lead-ms": .integer(clockLeadMilliseconds), "uncertainty-ms": .integer(uncertaintyMilliseconds),
        ]
    }

    fileprivate init(_ json: JSONValue) {
        func set(_ name: String) -> PartitionSet {
            PartitionSet(zip(0..<Slots.partitionCount, json[name]?.string ?? "").filter { $1 == "1" }.map(\.0))
        }
        func nodes(_ name: String) -> [UInt8] { json[name]?.listItems.map { UInt8(clamping: figure($0)) } ?? [] }
        partitions = set("partitions")
        movingPartitions = set("moving")
        heldKeyspaces = json["held-keyspaces"]?.listItems.map(printable) ?? []
        allKeyspaces = json["keyspaces"]?.listItems.map(printable) ?? []
        endedKeyspaces = json["ended-keyspaces"]?.listItems.compactMap(\.string) ?? []
        members = nodes("members")
        silentMembers = nodes("silent")
        formerMembers = nodes("former")
        clockLeadMilliseconds = figure(json["clock-lead-ms"], atLeast: -1 << 44)
        uncertaintyMilliseconds = figure(json["uncertainty-ms"])
    }
}
