/// Hashes and sets, beyond what the random comparison with redis-server asks.
import A2Base
import Testing

@testable import A2Commands
@testable import A2NodeParts
@testable import A2NodeState

@Suite struct CollectionCommandsTests {
    let redis = NodeHarness()

    @Test("ZADD NX INCR leaves a member alone, whatever the sum would be")
    func noSum() {
        #expect(redis("ZADD", "z", "inf", "m") == ":1")
        #expect(redis("ZADD", "z", "NX", "INCR", "-inf", "m") == "$-1")
    }

    @Test("A2.META describes one element")
    func meta() {
        #expect(redis("HSET", "h", "f", "four") == ":1")
        #expect(redis("RPUSH", "l", "a", "three") == ":2")
        #expect(redis("A2.META", "h", "f").contains("value-bytes :4 "))
        #expect(redis("A2.META", "l", "-1").contains("value-bytes :5 "))
        #expect(redis("A2.META", "h", "other") == "$-1")
        #expect(redis("A2.META", "l", "2") == "$-1")
    }

    @Test("HSCAN NOVALUES shows the fields alone")
    func noValues() {
        #expect(redis("HSET", "h", "f", "v") == ":1")
        #expect(redis("HSCAN", "h", "0", "NOVALUES", "MATCH", "f*") == "*2 $1 0 *1 $1 f")
        #expect(redis("SCAN", "0", "NOVALUES") == "-ERR NOVALUES option can only be used in HSCAN")
    }

    @Test("No count makes a reply without end", arguments: ["-9223372036854775807", "-10000001"])
    func repeats(count: String) {
        #expect(redis("HSET", "h", "f", "v") == ":1")
        #expect(redis("SADD", "s", "m") == ":1")
        #expect(redis("HRANDFIELD", "h", count) == "-ERR value is out of range")
        #expect(redis("SRANDMEMBER", "s", count) == "-ERR value is out of range")
        #expect(redis("SRANDMEMBER", "s", "-2") == "*2 $1 m $1 m")
    }
}
