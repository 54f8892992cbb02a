/// The operators' decisions for the whole cluster, stored as one hash in a system database. It is logged, replicated
/// and repaired like any key, so it reaches a node that was away. Of concurrent writes to a field, the later wins.
///
///     config:OPTION      the Unix time of the change, a space, and the value
///     key:, revoked:     see `NodeKeyList`
///     rotation:SECRET    see `Rotation`
///     backup-request     any new value asks each node for a full backup
///     restore            the backup that is being restored into the cluster
///     undo               the node through which an undo is writing
///     undone             a new value for each finished undo of all keys
///     removed:NAME       for each secret that the machine of a removed node has, the digest of its rotation then
import A2Base
import A2CRDT
import A2Options
import A2PeerWire

public struct ClusterRecords: Equatable, Sendable {
    public var fields: [String: String]

    public static var key: ByteView { ByteView("{a2}cluster") }
    public static let backupRequestField = "backup-request"
    public static let restoreField = "restore"
    /// The field that marks an undo as under way. Its value is the id of the node through which the undo writes.
    public static let undoField = "undo"
    public static let undoneField = "undone"
    private static let removalPrefix = "removed:"

    public init(fields: [String: String] = [:]) { self.fields = fields }

    public static func field(of option: Option) -> String { "config:" + option.name }

    public func setting(_ option: Option) -> String? {
        fields[Self.field(of: option)].map { String($0.drop { $0 != " " }.dropFirst()) }
    }

    public var nodeKeys: NodeKeyList { NodeKeyList(entries: fields) }

    public func rotation(of secret: Rotation.Secret) -> Rotation? { fields[secret.field].flatMap(Rotation.init(text:)) }

    private func mark(of secret: Rotation.Secret) -> String {
        Self.mark(of: secret, digest: Self.digest(of: fields[secret.field] ?? ""))
    }

    private static func mark(of secret: Rotation.Secret, digest: String) -> String {
        "\(secret.rawValue)=\(digest.prefix(16))"
    }

    /// The record that the machine of a removed node knows the present values of these secrets. An empty list deletes
    /// the record.
    public func removal(of name: String, knowing secrets: [Rotation.Secret]) -> ClusterRecords {
        ClusterRecords(fields: [Self.removalPrefix + name: secrets.map(mark(of:)).joined(separator: " ")])
    }

    /// For each removed machine, the secrets that it knows and that are still accepted, because they have not been
    /// rotated or the overlap has not ended.
    public func exposedSecrets(unixMilliseconds: Int64) -> [(name: String, secrets: [Rotation.Secret])] {
        fields.filter { $0.key.hasPrefix(Self.removalPrefix) }.sorted(by: <).compactMap { field, value in
            let marks = value.split(separator: " ").map(String.init)
            let secrets = Rotation.Secret.allCases.filter { secret in
                guard marks.contains(where: { $0.hasPrefix(secret.rawValue) }) else { return false }
                guard let rotation = rotation(of: secret), !marks.contains(mark(of: secret)) else { return true }
                let former = Self.mark(of: secret, digest: rotation.predecessorDigest ?? Self.digest(of: ""))
                return rotation.overlapEndUnixMilliseconds > unixMilliseconds && marks.contains(former)
            }
            return secrets.isEmpty ? nil : (String(field.dropFirst(Self.removalPrefix.count)), secrets)
        }
    }

    /// Identifies a value in `ClusterRecordOutcome`.
    public static func digest(of value: String) -> String { value.withBytes { SHA256.digest($0).hexadecimal } }

    /// Why a client may not store this field; nil if it may. An empty value deletes.
    public static func objection(toField field: String, value: String) -> String? {
        let records = ClusterRecords(fields: [field: value])
        if let option = Option.allCases.first(where: { Self.field(of: $0) == field }) {
            if value.isEmpty { return nil }
            do { _ = try option.row.parse(records.setting(option) ?? "") } catch { return error.description }
            return option.row.obstacleToSharing
        }
        if let secret = Rotation.Secret.allCases.first(where: { $0.field == field }) {
            return records.rotation(of: secret) == nil ? "the rotation is malformed" : nil
        }
        if [backupRequestField, restoreField, undoField, undoneField].contains(field) || field.hasPrefix(removalPrefix)
        {
            let texts = Array((field + value).utf8)
            return texts.count <= 512 && texts.allSatisfy { $0 >= 0x20 } ? nil : "the text is too long, or not one line"
        }
        let digits = String(field.drop { $0 != ":" }.dropFirst())
        guard !records.nodeKeys.entries.isEmpty, PublicKey(text: digits)?.text == digits else { return "no such field" }
        return 1...255 ~= value.utf8.count && value.utf8.allSatisfy { $0 >= 0x20 } ? nil : "a key needs a node's name"
    }
}

/// A new secret, encrypted for each member. The whole rotation is stored in one field of `ClusterRecords`, so that of
/// two concurrent rotations all nodes choose the same.
public struct Rotation: Sendable {
    public enum Secret: String, CaseIterable, Sendable {
        case password, certificates
        case peerSecret = "peer-secret"

        public var field: String { "rotation:" + rawValue }
    }

    /// When the former secret stops being accepted.
    public let overlapEndUnixMilliseconds: Int64
    private var envelopes: [JSONValue.Member] = []
    /// The digest and the envelopes of the record that this one replaces, for a node that has missed it.
    private var predecessor = JSONValue.null

    /// The only obstacle to a rotation that the operator may override, with --force.
    public static let foreignCertificate = "a2 cluster has not issued its certificate; --force replaces it"
    private static let context = "a2 rotation"

    public init(overlapEndUnixMilliseconds: Int64) { self.overlapEndUnixMilliseconds = overlapEndUnixMilliseconds }

    init?(text: String) {
        guard let json = try? JSONReader.read(text), let end = json["overlap-end-ms"]?.int64, 0..<1 << 47 ~= end
        else { return nil }
        overlapEndUnixMilliseconds = end
        envelopes = json["envelopes"]?.members ?? []
        predecessor = json["predecessor"] ?? .null
    }

    public var text: String {
        let json: JSONValue = [
            "overlap-end-ms": .integer(overlapEndUnixMilliseconds), "envelopes": .object(envelopes),
            "predecessor": predecessor,
        ]
        return json.text
    }

    public mutating func setPredecessor(_ record: String) {
        guard let former = Rotation(text: record) else { return }
        predecessor = ["digest": .text(ClusterRecords.digest(of: record)), "envelopes": .object(former.envelopes)]
    }

    fileprivate var predecessorDigest: String? { predecessor["digest"]?.string }

    public func predecessor(for key: KeyPair) -> (digest: String, secret: String)? {
        guard let digest = predecessorDigest else { return nil }
        return Self.open(predecessor["envelopes"] ?? .null, with: key).map { (digest, $0) }
    }

    public mutating func add(_ secret: String, for key: PublicKey, entropy: [UInt8]) {
        guard let sealed = key.seal(Array(secret.utf8), context: Self.context, entropy: entropy) else { return }
        envelopes.append(JSONValue.Member(key.text, .text(sealed.withView { Base64.encoded($0) })))
    }

    public func secret(for key: KeyPair) -> String? { Self.open(.object(envelopes), with: key) }

    private static func open(_ envelopes: JSONValue, with key: KeyPair) -> String? {
        envelopes[key.publicKey.text]?.string.flatMap(Base64.decoded)
            .flatMap { key.open($0, context: Self.context) }?.text
    }
}
