/// The columns of a command's row that decide where it runs. Most rows have the defaults, which follow from their keys.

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
    /// The command reads the whole database, and is content with the CRDT keys unless all keys are strong.
    case database
    case flushDatabase, flushAll, digest, export, drop
    /// The command reads or deletes the documents of the search index that its first argument names.
    case index
    /// The command stops a script here, or else at the owner of any keyspace.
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
