/// Names for the keys of the system databases, so that no tool shows one as a client's key.
import A2Base
import A2CRDT

public enum SystemKeyName {
    /// Such as "users" or "libraries". Nil for a client's key.
    public static func label(database: Int, key: [UInt8], quoting quoted: ([UInt8]) -> String) -> String? {
        guard database >= Limits.databasesMax else { return nil }
        if database == QuotaLedger.database { return "ledger of quota \(quoted(key))" }
        // The other system keys have a word after the hash tag {a2}.
        let word = key.dropFirst("{a2}".utf8.count).filter { UInt8(ascii: "a")...UInt8(ascii: "z") ~= $0 }
        return String(decoding: word, as: UTF8.self)
    }
}
