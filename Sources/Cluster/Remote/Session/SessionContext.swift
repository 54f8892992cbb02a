/// The state of a client's session that another node needs to run its commands. Every request carries it.
///
///     context = database(1) protocol(1) consistency(1) flags(1) quietClient address user hashes texts codeVersions
///               [count keyspace(8) …]
import A2Base
import A2Consensus
import A2NodeState
import A2RESP

public struct SessionContext {
    public var database = 0
    public var protocolVersion: UInt8 = 2
    public var consistency = Consistency.local
    public var isNoTouch = false
    /// The reply has to list the commands that scripts call, for MONITOR.
    public var reportsCalls = false
    /// The id of the client if it tracks with NOLOOP; otherwise 0.
    public var quietClient: UInt64 = 0
    public var address: [UInt8] = []
    /// See `UserRegistry.portableRules`. Empty for a user who may do everything.
    public var user: [UInt8] = []
    /// The hexadecimal SHA-1 hashes of the scripts that EVALSHA names. `scriptTexts` has their texts once the receiver
    /// has asked for them.
    public var scriptHashes: [[UInt8]] = []
    public var scriptTexts: [[UInt8]] = []
    /// For FCALL: the writes to the stored libraries that the receiver must have applied.
    public var codeVersions = VersionVector()
    /// See `SpreadSession.strongAtOrigin`.
    var strongConverted: [KeyspaceID] = []
    /// See `SpreadSession.originCountsStrongKeys`.
    var countsStrongKeys = false

    public init() {}

    public init(reading reader: inout ByteReader) {
        database = Int(reader.byte())
        protocolVersion = reader.byte()
        if let known = Consistency(rawValue: reader.byte()) { consistency = known } else { reader.fail() }
        let flags = reader.byte()
        isNoTouch = flags & 1 != 0
        reportsCalls = flags & 2 != 0
        countsStrongKeys = flags & 8 != 0
        quietClient = reader.varint()
        address = reader.lengthPrefixed().array
        user = reader.lengthPrefixed().array
        scriptHashes = reader.words()
        scriptTexts = reader.words()
        codeVersions = reader.vector()
        if flags & 4 != 0 {
            strongConverted = (0..<reader.count()).map { _ in KeyspaceID(rawValue: reader.littleEndian(UInt64.self)) }
        }
        if database >= Limits.databasesMax || !(2...3 ~= protocolVersion) { reader.fail() }
    }

    public func write(to bytes: inout ByteBuffer) {
        bytes.append(UInt8(database))
        bytes.append(protocolVersion)
        bytes.append(consistency.rawValue)
        let strongFlags: UInt8 = (strongConverted.isEmpty ? 0 : 4) | (countsStrongKeys ? 8 : 0)
        bytes.append(UInt8(isNoTouch ? 1 : 0) | (reportsCalls ? 2 : 0) | strongFlags)
        bytes.append(varint: quietClient)
        bytes.appendCounted(address)
        bytes.appendCounted(user)
        bytes.append(words: scriptHashes)
        bytes.append(words: scriptTexts)
        bytes.append(vector: codeVersions)
        if strongConverted.isEmpty { return }
        bytes.append(varint: strongConverted.count)
        for id in strongConverted { bytes.append(littleEndian: id.rawValue) }
    }

    /// Remembers the texts that the request has brought. Returns whether all its scripts are known now.
    public func loadScripts(on node: Node) -> Bool { node.scripts.knows(scriptHashes, afterAdding: scriptTexts) }
}

/// Gives the sessions of one receiving thread the state of the clients that they stand for.
public final class SessionRestorer {
    private let node: Node
    /// A cache of the users, keyed by their encoded ACL rules.
    private var users: [[UInt8]: User] = [:]

    private static let usersMax = 256

    public init(_ node: Node) { self.node = node }

    /// Applies `context` to the session and its reply writer. Returns false if this node cannot read the user's rules;
    /// no command may run then.
    public func restore(
        _ context: SessionContext, to session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>
    ) -> Bool {
        guard let user = user(withRules: context.user) else { return false }
        session.pointee.user = user
        session.pointee.database = context.database
        session.pointee.isNoTouch = context.isNoTouch
        session.pointee.address = context.address
        session.pointee.consistency = context.consistency
        session.pointee.refreshNeedsSlowPath()
        reply.pointee.protocolVersion = context.protocolVersion
        return true
    }

    private func user(withRules rules: [UInt8]) -> User? {
        if rules.isEmpty { return .unrestricted }
        if let known = users[rules] { return known }
        if users.count >= Self.usersMax { users.removeAll() }
        users[rules] = node.users.user(portableRules: rules)
        return users[rules]
    }
}
