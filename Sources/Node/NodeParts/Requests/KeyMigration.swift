/// The request that MIGRATE sends to its target, and the outcome. The command runs once to make the request, and again
/// with the outcome.
///
/// For strong keys both runs are at the owner, so a round travels between the nodes:
///
///     round = number failure count key …        key = name hasVersion(1) version(16) count word …
import A2Base

public struct KeyMigrationRequest: Sendable {
    public struct Key: Sendable {
        public let name: [UInt8]
        /// A hash of the value and the deadline that were sent; nil for a key that has been deleted.
        public let version: UInt128?
        /// The words of the RESTORE or DEL that is sent to the target for this key.
        public var command: [[UInt8]]

        public init(name: [UInt8], version: UInt128?, command: [[UInt8]]) {
            self.name = name
            self.version = version
            self.command = command
        }
    }

    public var host = ""
    public var port: UInt16 = 0
    /// The arguments of AUTH, if any.
    public var credentials: [String] = []
    /// The command that chooses the target's database.
    public var selection: [String] = []
    public var timeoutMilliseconds = 1000
    public var keys: [Key] = []
    /// The number of this round, from 1. A key that changes while it is sent is sent again in the next round.
    public var round = 1
    /// The first error of an earlier round.
    public var failure: String?

    public init() {}
}

public struct KeyMigrationOutcome: Sendable {
    /// The keys that the target has accepted.
    public var keys: [KeyMigrationRequest.Key] = []
    public let round: Int
    /// The error reply.
    public var failure: String?

    public init(of request: KeyMigrationRequest) {
        round = request.round
        failure = request.failure
    }
}

extension KeyMigrationOutcome {
    public var encoded: [UInt8] {
        var bytes = ByteBuffer()
        bytes.append(varint: round)
        bytes.appendCounted(Array((failure ?? "").utf8))
        bytes.append(varint: keys.count)
        for key in keys {
            bytes.appendCounted(key.name)
            bytes.append(UInt8(key.version == nil ? 0 : 1))
            bytes.append(littleEndian: key.version ?? 0)
            bytes.append(varint: key.command.count)
            for word in key.command { bytes.appendCounted(word) }
        }
        return bytes.array
    }

    public init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        round = reader.figure()
        let text = reader.lengthPrefixed()
        failure = text.isEmpty ? nil : text.string
        for _ in 0..<reader.count() {
            let name = reader.lengthPrefixed().array
            let hasVersion = reader.byte() != 0
            let version = reader.littleEndian(UInt128.self)
            let command = (0..<reader.count()).map { _ in reader.lengthPrefixed().array }
            keys.append(KeyMigrationRequest.Key(name: name, version: hasVersion ? version : nil, command: command))
        }
        guard reader.isValid else { return nil }
    }
}

extension KeyMigrationRequest {
    /// The round's number, failure and keys, encoded as the owner of a strong keyspace sends them to the client's node.
    public var encodedRound: [UInt8] {
        var whole = KeyMigrationOutcome(of: self)
        whole.keys = keys
        return whole.encoded
    }
}
