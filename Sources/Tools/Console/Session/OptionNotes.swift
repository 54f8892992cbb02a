/// The meaning of the keywords in the syntax of commands, for `help`, the menu and the line below the prompt.
///
/// COMMAND DOCS has no such texts, so the console carries them, and they also serve for Redis and Valkey.
enum OptionNotes {
    /// The explained keywords of a command, in the order of its syntax.
    static func all(of entry: Catalog.Entry) -> [(option: String, text: String)] {
        var seen: Set<String> = []
        let own = byCommand.filter { $0.commands.split(separator: ",").contains(Substring(entry.name)) }
        return Completion.tokens(entry.syntax).compactMap { option in
            guard seen.insert(option).inserted else { return nil }
            return (own.lazy.compactMap { $0.notes[option] }.first ?? byGroup[entry.group]?[option] ?? common[option])
                .map { (option, $0) }
        }
    }

    private static let common: [String: String] = [
        "EX": "expire after this many seconds", "PX": "expire after this many milliseconds",
        "EXAT": "expire at this Unix time, in seconds", "PXAT": "expire at this Unix time, in milliseconds",
        "KEEPTTL": "keep the current TTL instead of removing it", "PERSIST": "remove the TTL",
        "MATCH": "return only names that match this glob pattern",
        "ASYNC": "free the memory in the background", "SYNC": "free the memory before replying",
        "WITHSCORES": "return each member's score too", "WITHSCORE": "return the member's score too",
        "LIMIT": "skip offset results, then return at most count", "COUNT": "return at most this many",
        "IFEQ": "only if the current value equals this one", "IFNE": "only if the current value differs from this one",
        "IFDEQ": "only if DIGEST of the key equals this one",
        "IFDNE": "only if DIGEST of the key differs from this one",
        "ON": "turn it on", "OFF": "turn it off",
    ]

    private static let byGroup: [String: [String: String]] = [
        "list": [
            "LEFT": "the head of the list", "RIGHT": "the tail of the list", "COUNT": "pop up to this many elements",
        ],
        "sorted-set": [
            "MIN": "pop the lowest scores", "MAX": "pop the highest scores", "COUNT": "pop up to this many members",
            "BYSCORE": "the bounds are scores; ( excludes one, and -inf and +inf are open",
            "BYLEX": "the bounds are members: [ includes one, ( excludes it, and - and + are open",
            "REV": "go from the highest to the lowest; give the higher bound first",
            "WEIGHTS": "multiply the scores of each key by its weight",
            "AGGREGATE": "how to combine the scores of a member that is in several keys",
        ],
        "hash": [
            "FIELDS": "the number of fields, then the fields", "WITHVALUES": "return each field's value too",
            "NOVALUES": "return only the names of the fields", "FNX": "write only if none of the fields exists",
            "FXX": "write only if all of the fields exist",
        ],
        "bitmap": [
            "BYTE": "start and end count bytes; the default", "BIT": "start and end count bits",
            "GET": "read an integer such as u8 or i16 at a bit offset",
            "SET": "write an integer, and return the old one",
            "INCRBY": "add to an integer, and return the result", "OVERFLOW": "how the following writes overflow",
            "WRAP": "wrap around; the default", "SAT": "stop at the lowest or highest value",
            "FAIL": "leave the integer unchanged, and return nil", "AND": "bits that are set in every key",
            "OR": "bits that are set in any key", "XOR": "bits that are set in an odd number of keys",
            "NOT": "invert the bits of one key",
        ],
        "geo": [
            "FROMMEMBER": "search around this member", "FROMLONLAT": "search around this position",
            "BYRADIUS": "search a circle", "BYBOX": "search a rectangle", "KM": "kilometers; M is meters", "FT": "feet",
            "MI": "miles", "ASC": "the nearest first", "DESC": "the farthest first",
            "ANY": "stop at the first count matches, which need not be the nearest",
            "WITHCOORD": "return each position too", "WITHDIST": "return each distance too",
            "WITHHASH": "return each geohash too, as an integer", "STORE": "write the matches to this key",
            "STOREDIST": "write the matches with their distances as scores",
        ],
        "stream": [
            "NOMKSTREAM": "do not create the stream if it is missing", "MKSTREAM": "create the stream if it is missing",
            "MAXLEN": "trim to this many entries; ~ allows some more", "MINID": "trim the entries below this id",
            "LIMIT": "trim at most this many entries",
            "KEEPREF": "leave deleted entries pending in groups; the default",
            "DELREF": "also remove deleted entries from the pending lists of groups",
            "ACKED": "delete only entries that every group has acknowledged", "IDS": "the number of ids, then the ids",
            "BLOCK": "wait up to this many milliseconds for entries; 0 waits for ever",
            "STREAMS": "the keys, then for each key the id after which to read",
            "ORDERED": "delay entries until no other region can insert an earlier one",
            "GROUP": "the consumer group, and the name of this consumer",
            "NOACK": "do not add the entries to the pending list",
            "ENTRIESREAD": "the number of entries that the group has read, for its lag",
            "JUSTID": "return only ids, and do not count a delivery", "FULL": "include entries, groups and consumers",
            "TIME": "set the time of the last delivery", "RETRYCOUNT": "set the number of deliveries",
            "FORCE": "also claim entries that are not pending", "LASTID": "advance the group's last delivered id",
            "IDLE": "set the idle time, in milliseconds", "ENTRIESADDED": "set the number of entries ever added",
            "MAXDELETEDID": "set the highest id that was deleted",
        ],
        "quota": [
            "FIXED": "count in fixed windows", "BUCKET": "refill continuously, and allow bursts of this size",
            "APPROX": "let each node decide alone, which can exceed the limit", "DETAILS": "include this node's share",
            "AMOUNT": "take this many tokens instead of one", "DRYRUN": "check without taking any",
            "WAIT": "wait up to this many milliseconds for tokens from a peer",
        ],
    ]

    private static let byCommand: [(commands: String, notes: [String: String])] = [
        (
            "SET",
            [
                "NX": "write only if the key does not exist", "XX": "write only if the key exists",
                "GET": "return the previous value",
            ]
        ),
        (
            "ZADD,GEOADD",
            [
                "NX": "only add new members", "XX": "only update existing members",
                "GT": "update a member only to a higher score", "LT": "update a member only to a lower score",
                "CH": "count updated members too, not only added ones",
                "INCR": "add to the score, and return the result",
            ]
        ),
        (
            "EXPIRE,PEXPIRE,EXPIREAT,PEXPIREAT,HEXPIRE,HPEXPIRE,HEXPIREAT,HPEXPIREAT",
            [
                "NX": "only if there is no TTL yet", "XX": "only if there is a TTL",
                "GT": "only if this expires later than the current TTL",
                "LT": "only if this expires sooner, or there is no TTL",
            ]
        ),
        (
            "SCAN,HSCAN,SSCAN,ZSCAN",
            ["COUNT": "examine about this many names in one call", "TYPE": "return only keys of this type"]
        ),
        ("COPY", ["DB": "copy into this database", "REPLACE": "overwrite the destination if it exists"]),
        (
            "RESTORE,A2.RESTORE",
            [
                "REPLACE": "overwrite the key if it exists", "ABSTTL": "ttl is a Unix time in milliseconds",
                "IDLETIME": "set the idle time, for LRU eviction", "FREQ": "set the access counter, for LFU eviction",
            ]
        ),
        (
            "SORT,SORT_RO",
            [
                "BY": "sort by other keys; * in the pattern stands for the element",
                "GET": "return other keys instead; # is the element itself", "ASC": "the lowest first; the default",
                "DESC": "the highest first", "ALPHA": "compare as text, not as numbers",
                "STORE": "write the result to this key as a list",
            ]
        ),
        ("LINSERT", ["BEFORE": "insert in front of the pivot", "AFTER": "insert after the pivot"]),
        (
            "LPOS",
            [
                "RANK": "start at this match; a negative rank searches from the tail",
                "COUNT": "return this many positions; 0 for all", "MAXLEN": "compare at most this many elements",
            ]
        ),
        ("SINTERCARD,ZINTERCARD", ["LIMIT": "stop counting at this number"]),
        (
            "ZUNION,ZINTER,ZUNIONSTORE,ZINTERSTORE",
            ["SUM": "add the scores; the default", "MIN": "take the lowest score", "MAX": "take the highest score"]
        ),
        (
            "LCS",
            [
                "LEN": "return only the length", "IDX": "return the positions of the matching ranges",
                "MINMATCHLEN": "omit ranges shorter than this", "WITHMATCHLEN": "return the length of each range too",
            ]
        ),
        ("XPENDING", ["IDLE": "only entries that were delivered at least this many milliseconds ago"]),
        ("MEMORY USAGE", ["SAMPLES": "estimate a collection from this many elements; 0 for all"]),
        ("HELLO", ["AUTH": "log in as this user", "SETNAME": "name the connection"]),
        (
            "CLIENT KILL,CLIENT LIST",
            [
                "ID": "the client with this id", "TYPE": "clients of this type", "USER": "clients of this user",
                "ADDR": "the client at this address", "LADDR": "clients connected to this local address",
                "SKIPME": "whether to spare this connection; YES by default",
                "MAXAGE": "clients connected for at least this many seconds",
            ]
        ),
        ("CLIENT PAUSE", ["WRITE": "pause only commands that write", "ALL": "pause all commands; the default"]),
        ("CLIENT REPLY", ["SKIP": "send no reply to the next command"]),
        (
            "CLIENT TRACKING",
            [
                "REDIRECT": "send the invalidations to this client", "PREFIX": "with BCAST, only keys with this prefix",
                "BCAST": "report all changed keys, not only those that were read",
                "OPTIN": "track a read only after CLIENT CACHING YES",
                "OPTOUT": "track all reads except after CLIENT CACHING NO",
                "NOLOOP": "do not report this client's own writes",
            ]
        ),
        (
            "FUNCTION LOAD,FUNCTION RESTORE,FUNCTION LIST",
            [
                "REPLACE": "overwrite libraries of the same name", "APPEND": "fail if a library exists; the default",
                "FLUSH": "delete all libraries first", "LIBRARYNAME": "only libraries that match this glob pattern",
                "WITHCODE": "include the source code",
            ]
        ),
        ("SHUTDOWN", ["NOW": "do not wait for clients or peers", "FORCE": "stop even if errors occur"]),
        ("BGSAVE", ["SCHEDULE": "queue the snapshot if another is in progress"]),
        (
            "A2.DIGEST",
            [
                "PARTITIONS": "one checksum for each partition",
                "BUCKETS": "one checksum for each bucket of the partition",
                "WITHVERSIONS": "include the version vectors", "KEYS": "include each key's checksum",
            ]
        ),
        (
            "A2.EXPEL",
            [
                "FORCE": "do not wait for the other members",
                "DEAD": "the node is stopped: release its quota shares at once",
            ]
        ),
        (
            "A2.LINK",
            [
                "UP": "restore the links", "DOWN": "cut the direct path, but allow a tunnel",
                "BLOCK": "close the links and keep them closed",
                "DELAY": "delay incoming messages",
            ]
        ),
    ]
}
