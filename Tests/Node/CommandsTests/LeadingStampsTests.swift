/// Stamps run ahead of the machine's clock after a restart, and with a peer whose clock leads. Times to live do not.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import Testing

@Suite struct LeadingStampsTests {
    @Test("Keys live as long as was said while stamps lead by 17 seconds", arguments: [false, true])
    func deadlines(hasPeers: Bool) {
        let redis = NodeHarness()
        for index in 0..<Slots.partitionCount where hasPeers { redis.node.partitions[index].pointee.startCounting() }
        #expect(redis("SET", "early", "v", "PX", "10000") == "+OK")
        let lead = UInt64(redis.nowMilliseconds + 17_000 - Stamp.epochMilliseconds) << Stamp.counterBits
        for index in 0..<Slots.partitionCount { redis.node.partitions[index].pointee.causal.raiseFence(tick: lead) }
        #expect(redis("GET", "early") == "$1 v")
        #expect(redis("SET", "lock", "me", "NX", "PX", "200") == "+OK")
        #expect(redis("SET", "text", "a", "PX", "200") == "+OK")
        #expect(redis("APPEND", "text", "b") == ":2")
        #expect(redis("SET", "kept", "1", "PX", "200") == "+OK")
        #expect(redis("SET", "kept", "2", "KEEPTTL") == "+OK")
        for count in 1...3 {
            #expect(redis("INCR", "count") == ":\(count)")
            if count == 1 { #expect(redis("PEXPIRE", "count", "200") == ":1") }
        }
        #expect(redis("MULTI") == "+OK")
        #expect(redis("INCR", "both") == "+QUEUED")
        #expect(redis("PEXPIRE", "both", "200") == "+QUEUED")
        #expect(redis("INCR", "both") == "+QUEUED")
        #expect(redis("EXEC") == "*3 :1 :1 :2")
        let names = ["lock", "text", "kept", "count", "both"]
        for name in names { #expect(redis("PTTL", name) == ":200", "\(name)") }
        redis.nowMilliseconds += 199
        for name in names { #expect(redis("PTTL", name) == ":1", "\(name)") }
        redis.nowMilliseconds += 1
        for name in names { #expect(redis("EXISTS", name) == ":0", "\(name)") }
        #expect(redis("INCR", "count") == ":1")
        #expect(redis("PTTL", "count") == ":-1")
        #expect(redis("PTTL", "early") == ":9800")
    }
}
