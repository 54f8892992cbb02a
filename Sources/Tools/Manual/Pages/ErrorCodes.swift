/// The first words of error replies, for `a2 help CODE` and a2-commands(7). Each text says what has happened, and what
/// to do.

enum ErrorCodes {
    static let all: KeyValuePairs = [
        "ASK":
            "The key's slot is being moved. A client for Redis Cluster sends ASKING and the command to the named node.",
        "BUSY": "A script has run for too long, and the command has had no effect. Wait, or end the script with SCRIPT "
            + "KILL or FUNCTION KILL, which rolls its writes back.",
        "BUSYGROUP": "XGROUP CREATE has named a consumer group that exists. Workers that create their group at each "
            + "start can ignore this.",
        "BUSYKEY": "RESTORE has named a key that exists. Add REPLACE to overwrite it.",
        "CLUSTERDOWN": "The node reaches no copy of the key's partition. Try again, and find the nodes that are down "
            + "with a2 status. See a2-guide-spread(7).",
        "CROSSKEYSPACE": "A command, a transaction or a script has used keys of two strong keyspaces, or strong keys "
            + "together with others, and has had no effect. Use the keys in separate commands, or put them under the "
            + "prefix of one keyspace. A2.KEYSPACE OF shows where a key belongs. See a2-guide-strong(7).",
        "CROSSSLOT": "On spread data, a command, a transaction or a script has used keys of several slots, and has had "
            + "no effect. Give the keys one hash tag, as in {user:1}:cart and {user:1}:name. See a2-guide-spread(7).",
        "DENIED": "The node is in protected mode, because it has no password, and the client is on another machine. "
            + "Set password-file. See a2-guide-security(7).",
        "ERR": "The general error, as in Redis. The rest of the reply says what is wrong, usually an argument or an "
            + "unknown command.",
        "EXECABORT":
            "A command after MULTI was refused, so EXEC has run none of them. Correct that command, and repeat "
            + "the transaction.",
        "EXHAUSTED":
            "A budget has fewer tokens than the command wanted, and nothing was taken. Restock it with INCRBY. "
            + "See a2-guide-quotas(7).",
        "IOERR": "MIGRATE could not reach its target, or has timed out. The key may then be on both servers.",
        "LOADING": "The node is loading its data or joining its cluster, and the command has had no effect. Try again, "
            + "or use another node. a2 status shows what it waits for.",
        "MISCONF":
            "The node cannot write to its disk, which is usually full, and rejects writes. Reads still work. Free "
            + "some space; a2 status names the cause. See a2-durability(7).",
        "MOVED": "Another node serves the key's slot. A client for Redis Cluster repeats the command there. See "
            + "a2-guide-spread(7).",
        "NOAUTH": "The connection has not logged in. Send AUTH or HELLO with the password first. See "
            + "a2-guide-connections(7).",
        "NOGROUP":
            "The stream or its consumer group does not exist. Create it with XGROUP CREATE. A group that another "
            + "region has just created may not have arrived yet.",
        "NOPERM": "The ACL rules of the user do not allow this command, key or channel. ACL LOG shows which, and ACL "
            + "SETUSER changes the rules.",
        "NOPROTO": "HELLO has asked for a protocol version other than 2 and 3.",
        "NOQUORUM":
            "The node reaches too few voters of a strong keyspace, or too few copies for the consistency quorum. "
            + "The command has had no effect, so it is safe to repeat. a2 status names the nodes that are missing. See "
            + "a2-guide-strong(7).",
        "NOSCRIPT":
            "The node does not have the script that EVALSHA names. Send it with EVAL, as client libraries do by "
            + "themselves.",
        "NOTSTRONG": "The command works only on the keys of a strong keyspace. Create one for the key's prefix. See "
            + "a2-guide-strong(7).",
        "OOM": "The node has no memory for the command, which has had no effect. Raise maxmemory, choose a "
            + "maxmemory-policy, or delete keys. a2 console :memory shows what fills it.",
        "READONLY":
            "The node rejects writes: it follows a Redis server, has left its cluster, or has a wrong clock. The "
            + "rest of the reply and a2 status say which. Write to another node meanwhile.",
        "TRYAGAIN":
            "The keys are changing their place or their kind, or the node is not ready for them. The command has "
            + "had no effect. Repeat it after a moment.",
        "UNBLOCKED": "CLIENT UNBLOCK, or a change of the key or of the node, has ended a blocking command. Repeat it.",
        "UNCERTAIN": "A write may or may not have taken effect, because a node or a link has failed before its reply. "
            + "Read the key to find out, or repeat the write if that is harmless. See a2-guarantees(7).",
        "VERMISMATCH":
            "A conditional write has named another version than the key has, and has had no effect. Read the "
            + "key and its version again, and repeat the write. See a2-guide-strong(7).",
        "WRONGPASS": "The user or the password is wrong, or the user is off. After a rotation, give the client the new "
            + "password. See a2-guide-security(7).",
        "WRONGTYPE": "The key has another type than the command works on, and nothing was changed. TYPE shows it, and "
            + "a2 inspect history shows who has written it.",
    ]
}
