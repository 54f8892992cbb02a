/// The columns of a command's row that decide where it runs. Most rows have the defaults, which follow from their keys.
import A2Base

/// The data that a command needs beyond the keys that it names.
public enum CommandReach: Sendable {
    case keys
    /// The command has keys, and depends on CRDT state that a strong partition lacks.
    case crdtKeys
    case watch, script, move, copy, sort, migrate
    /// The command has the same effect on any node.
    case anyNode
    /// The command concerns this node or this connection.
    case thisNode
    case multi, select
    case keysMatching, randomKey, scan, range, debug
    /// The command counts the keys of the whole database.
    case database
    case flushDatabase, flushAll, digest, export, drop
    /// The command reads or deletes the documents of the search index that its first argument names.
    case index
    /// SCRIPT KILL and FUNCTION KILL: the command stops a script on this node, or else at the owner of any keyspace.
    case kill
}

/// Where a command runs while the data is spread.
public enum SpreadRule: Sendable {
    /// How the replies of a command's parts become one.
    public enum Merge: Sendable {
        /// An array with one element for each key.
        case values
        case sum, allSucceed, anySucceeds, concatenation, anyKey
        /// Each part sends what it has found in its share of a search index.
        case findings
    }

    case keys, quota, sort
    /// The command describes this node's copy of a key, if there is one.
    case copy
    case split(Merge, step: Int)
    case everyHome(Merge)
    case scan, clusterScan, slotScan, wait, token, keyless
}

extension CommandReach {
    /// Whether a call may need all keyspaces of a database or of the node, and the CRDT keys too.
    public var maySpanKeyspaces: Bool {
        switch self {
        case .keysMatching, .randomKey, .scan, .flushDatabase, .flushAll, .index, .kill, .digest, .drop, .migrate: true
        default: false
        }
    }
}

extension SpreadRule {
    /// Whether a command with a single key may run wherever that key's home is.
    public var followsKey: Bool { if case .keys = self { true } else { false } }

    /// Whether the command describes one node's copy of its key, and so runs at any holder instead of going to the
    /// home.
    public var describesCopy: Bool { if case .copy = self { true } else { false } }

    public var waitsForPeers: Bool { if case .wait = self { true } else { false } }

    /// Whether cluster clients send the command to every node and combine the replies.
    public var isSentToEveryNode: Bool {
        switch self {
        case .scan, .everyHome(.concatenation), .everyHome(.sum), .everyHome(.anySucceeds): true
        default: false
        }
    }

    /// Whether the command names no key, and covers the partitions of `SpreadSession.scope` at each home. It then
    /// cannot be part of a transaction or a script.
    public var needsSeveralNodes: Bool {
        switch self {
        case .everyHome, .scan, .clusterScan, .slotScan, .wait, .token: true
        default: false
        }
    }

    /// Whether the command may be split by its keys among strong keyspaces and the CRDT keys. MSET is not split in this
    /// way, because its callers expect all or nothing.
    public var splitsAcrossKeyspaces: Bool {
        switch self {
        case .split(.values, _), .split(.sum, _): true
        default: false
        }
    }
}

/// The treatment of a command while its database is forwarded to the Redis server that is being migrated.
public enum SourceRule {
    case unaffected
    /// The command reads this cluster's copy, which has only CRDT keys.
    case copy
    case source
    case refused
}

extension CommandSpec.Reference {
    public var sourceRule: SourceRule {
        let flags = pointee.flags
        // Redis lacks a2's own commands, so they cannot be forwarded.
        if ByteView(pointee.name).raw.starts(with: "A2.".utf8) || pointee.reach == .crdtKeys {
            return flags.contains(.write) ? .refused : pointee.hasKeys ? .copy : .unaffected
        }
        // A cursor exists only at the source, because the source has run its aggregation.
        if pointee.spread.waitsForPeers || flags.contains(.usesCursor) { return .source }
        // `MigrationMember` gets the source's messages by a pattern subscription, which matches no shard channel. So
        // sharded pub/sub is refused.
        if ByteView(pointee.name) == ByteView("SPUBLISH") || ByteView(pointee.name) == ByteView("SSUBSCRIBE") {
            return .refused
        }
        // Subscriptions stay here, and `MigrationMember` brings them the source's messages.
        if flags.contains(.pubsub) { return flags.mayWrite ? .source : .unaffected }
        switch pointee.reach {
        case .thisNode where flags.contains(.managesFunctions): return flags.mayWrite ? .source : .unaffected
        case .thisNode where flags.contains(.write): return .refused
        case .thisNode, .anyNode, .multi, .select, .debug, .digest, .export, .drop: return .unaffected
        default: return .source
        }
    }

    /// Whether the command uses keys that it does not name, so that the source has to check the rules of a restricted
    /// user.
    public var needsLoginAtSource: Bool {
        [.script, .sort, .index].contains(pointee.reach) || pointee.flags.contains(.usesCursor)
    }

    /// Whether the command administers a server. It must not run at the source with this node's login, so no forwarded
    /// transaction may contain it.
    public var managesServer: Bool {
        if pointee.spread.waitsForPeers { return false }
        return pointee.flags.contains(.admin)
            || pointee.reach == .thisNode
                && pointee.flags.isDisjoint(with: [.informative, .managesFunctions, .notQueued])
    }
}
