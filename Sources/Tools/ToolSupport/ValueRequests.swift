/// The commands with which a tool reads the value and the size of a key, by the reply to TYPE.

public enum ValueRequests {
    /// The limits on reading a string, and a list, sorted set or stream. Sets, hashes and JSON documents are read
    /// whole.
    static let valueBytesMax = 1 << 20
    public static let elementsMax = 1000

    /// The command that reads a value of this type, or nil.
    public static func read(type: String, _ key: [UInt8]) -> [[UInt8]]? {
        let words: [String]
        switch type {
        case "string": words = ["GETRANGE", "0", "\(valueBytesMax - 1)"]
        case "list": words = ["LRANGE", "0", "\(elementsMax - 1)"]
        case "set": words = ["SMEMBERS"]
        case "hash": words = ["HGETALL"]
        case "zset": words = ["ZRANGE", "0", "\(elementsMax - 1)", "WITHSCORES"]
        case "stream": words = ["XRANGE", "-", "+", "COUNT", "\(elementsMax)"]
        case "ReJSON-RL": words = ["JSON.GET"]
        default: return nil
        }
        return [Array(words[0].utf8), key] + words.dropFirst().map { Array($0.utf8) }
    }

    public static func size(type: String, _ key: [UInt8]) -> [[UInt8]]? {
        let command = [
            "string": "STRLEN", "list": "LLEN", "set": "SCARD", "hash": "HLEN", "zset": "ZCARD", "stream": "XLEN",
        ][type]
        return command.map { [Array($0.utf8), key] }
    }
}
