/// Whether a command writes, and its expected reply type, by name.
public enum CommandFacts {
    private static let writes: Set<String> = [
        "SET", "SETEX", "PSETEX", "SETNX", "GETSET", "GETDEL", "GETEX", "MSET", "MSETNX", "APPEND", "SETRANGE", "INCR",
        "DECR", "INCRBY", "DECRBY", "INCRBYFLOAT", "SETBIT", "BITFIELD", "BITOP", "DEL", "UNLINK", "EXPIRE", "PEXPIRE",
        "PERSIST", "RENAME", "COPY", "LPUSH", "RPUSH", "LPOP", "RPOP", "SADD", "SREM", "SPOP", "HSET", "HDEL",
        "HINCRBY", "ZADD", "ZREM", "ZPOPMIN", "ZPOPMAX", "ZINCRBY", "XADD", "PFADD", "QUOTAINCR",
    ]

    public static func isWrite(_ command: String) -> Bool { writes.contains(command) }

    /// The first byte a reply of the command must have, 0 where any may come.
    static func replyType(_ command: String) -> UInt8 {
        switch command {
        case "SET", "MSET", "SETEX", "PSETEX": UInt8(ascii: "+")
        case "INCR", "DECR", "INCRBY", "DECRBY", "APPEND", "STRLEN", "SETNX", "SETBIT", "GETBIT", "BITCOUNT",
            "SETRANGE",
            "DEL", "UNLINK", "EXISTS", "EXPIRE", "TTL":
            UInt8(ascii: ":")
        case "GET", "GETSET", "GETDEL", "GETRANGE": UInt8(ascii: "$")
        default: 0
        }
    }
}
