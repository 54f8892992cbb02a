/// The rules of the origin and the runner. Each has a scenario that passes, and fails when the rule is left out.
import A2Base
import A2Consensus
import A2NodeState
import A2Remote
import A2Strong
import Testing

@Suite struct StrongRuleTests {
    private func check(
        without fault: StrongFaults, expecting expected: String, location: SourceLocation = #_sourceLocation,
        _ scenario: (StrongHarness, StrongHarness.Client, StrongHarness.Client) throws -> String
    ) throws {
        for faults in fault.isEmpty ? [fault] : [[], fault] {
            let world = try StrongHarness(faults: faults)
            let result = try scenario(world, world.connect(), world.connect())
            #expect((result == expected) == faults.isEmpty, "\(result)", sourceLocation: location)
        }
    }

    @Test("A retry at the next owner does not run again") func rows() throws {
        try check(without: .omitsRows, expecting: ":1") { world, client, _ in
            world.start(client, "INCR n")
            try world.deliverRequests()
            world.replies = []
            try world.makeOwner(1)
            return try world.finish(client)
        }
    }

    @Test("A retry after a release gets its outcome, instead of running again on the CRDT keys") func rowsAfterRelease()
        throws
    {
        try check(without: .returnsWithoutRows, expecting: ":1") { world, client, _ in
            world.start(client, "INCR n")
            try world.deliverRequests()
            world.replies = []
            var report = ConversionReport(ConversionOrder())
            report.order.attempt = 1
            report.held = .all
            for stage in [ConversionReport.Stage.new, .caughtUp, .done] {
                report.stage = stage
                world.destination.start(report.call(to: StrongHarness.id), now: world.monotonicTime) { _ in
                }
                world.pass(milliseconds: 0)
                try world.settle()
            }
            try world.makeOwner(1)
            return try world.finish(client)
        }
    }

    @Test("Rows survive a snapshot") func rowsInSnapshot() throws {
        try check(without: [], expecting: ":1") { world, client, _ in
            world.start(client, "INCR n")
            try world.deliverRequests()
            world.replies = []
            try world.order(.beginSnapshot, to: 0)
            try world.order(.continueSnapshot, to: 0)
            try world.reload(1)
            try world.makeOwner(1)
            return try world.finish(client)
        }
    }

    @Test("A delayed duplicate of an earlier request is dropped") func older() throws {
        try check(without: .runsOlderRequests, expecting: "$1 2") { world, client, _ in
            world.start(client, "SET k 1")
            let duplicate = world.requests
            _ = try world.finish(client)
            _ = try world.run(client, "SET k 2")
            world.requests = duplicate
            try world.settle()
            return try world.run(client, "GET k")
        }
    }

    @Test("A write that changed nothing does not take effect later") func noWrite() throws {
        try check(without: .omitsRowWithoutWrite, expecting: ":1") { world, client, other in
            world.start(client, "LPOP q")
            let duplicate = world.requests
            _ = try world.finish(client)
            _ = try world.run(other, "RPUSH q job")
            world.requests = duplicate
            try world.settle()
            return try world.run(other, "LLEN q")
        }
    }

    @Test("A pop that is served as it times out reaches its client") func timeout() throws {
        try check(without: .timesOutAtOrigin, expecting: "*2 $1 q $3 job") { world, client, other in
            _ = try world.run(client, "BLPOP q 1")
            world.start(other, "RPUSH q job")
            try world.deliverRequests()
            world.pass(milliseconds: 1100)
            return try world.finish(client)
        }
    }

    @Test("An EXEC fails if the owner has changed since its WATCH") func watch() throws {
        try check(without: .passesUnknownWatch, expecting: "+OK +QUEUED *-1") { world, client, other in
            _ = try world.run(client, "WATCH k")
            _ = try world.run(other, "SET k 1")
            try world.makeOwner(1)
            _ = try world.run(client, "WATCH l")
            return try world.run(client, "MULTI;SET k 2;EXEC")
        }
    }

    @Test("An owner with a slow clock does not lengthen a TTL") func backwards() throws {
        try check(without: .followsOwnClock, expecting: "+OK :100") { world, client, _ in
            _ = try world.run(client, "SET lock a PX 100")
            world.voters[1].clockOffsetMilliseconds = -500
            try world.makeOwner(1)
            return try world.run(client, "SET k v;PTTL lock")
        }
    }

    @Test("A follower with a fast clock keeps a key that has not expired") func sweep() throws {
        try check(without: .sweepsByOwnClock, expecting: "+OK $1 a") { world, client, _ in
            _ = try world.run(client, "SET lock a PX 100")
            world.voters[1].clockOffsetMilliseconds = 500
            try world.catchUp(1)
            world.step(1)
            world.reader = 1
            return try world.run(client, "A2.READ NEAREST;GET lock")
        }
    }

    @Test("A key that a read found expired does not return with the next owner") func readClock() throws {
        try check(without: .expiresWithoutEntry, expecting: "true") { world, client, _ in
            _ = try world.run(client, "SET lock a PX 5")
            world.pass(milliseconds: 8)
            let first = try world.run(client, "EXISTS lock")
            world.lastEntry = RawTime(milliseconds: world.monotonicTime.milliseconds)
            try world.makeOwner(1)
            return "\(try first == ":1" || world.run(client, "EXISTS lock") == ":0")"
        }
    }

    @Test("A message waits for the commit of its transaction") func publication() throws {
        try check(without: .publishesEarly, expecting: "0 2") { world, client, _ in
            world.start(client, "MULTI;SET k v;PUBLISH c m;EXEC")
            try world.deliverRequests()
            return "\(world.unheld.count) \(world.replies.count)"
        }
    }

    @Test("A blocked client is served by the next owner, and XREAD keeps its position") func blockedAcrossOwners()
        throws
    {
        try check(without: [], expecting: "*1 *2 $1 s *1 *2 $3 1-1 *2 $1 f $1 v") { world, client, other in
            _ = try world.run(client, "XREAD BLOCK 0 STREAMS s $")
            try world.makeOwner(1)
            let retry = exchange(&world.requests, with: [])
            _ = try world.run(other, "XADD s 1-1 f v")
            world.requests = retry
            return try world.finish(client)
        }
    }

    @Test("An element that was popped for a client which has gone is pushed back") func restitution() throws {
        try check(without: [], expecting: "*2 $1 a $1 b") { world, client, other in
            _ = try world.run(client, "BLPOP q 0")
            world.start(other, "RPUSH q a b")
            try world.deliverRequests()
            world.disconnect(client)
            _ = try world.finish(other)
            #expect(world.remoteSession.isIdle && world.destination.isIdle)
            return try world.run(other, "LRANGE q 0 -1")
        }
    }

    @Test("Without an owner, only a write that has left is uncertain") func errors() throws {
        let world = try StrongHarness()
        let sent = world.connect()
        let unsent = world.connect()
        let blocked = world.connect()
        _ = try world.run(blocked, "BLPOP q 0")
        world.start(sent, "GET k;INCR k")
        world.requests = []
        world.announceRoute(hasOwner: false)
        world.start(unsent, "INCR k")
        world.pass(milliseconds: 5000)
        func codes(_ client: StrongHarness.Client) throws -> [Substring] {
            try world.finish(client).split(separator: " ").filter { $0.hasPrefix("-") }
        }
        #expect(try codes(sent) == ["-NOQUORUM", "-UNCERTAIN"])
        #expect(try codes(unsent) == ["-NOQUORUM"])
        #expect(try codes(blocked) == ["-UNCERTAIN"])
        // The BLPOP that has ended with UNCERTAIN must not take the element that is pushed next.
        world.announceRoute()
        #expect(try world.run(blocked, "RPUSH q a;LLEN q") == ":1 :1")
    }

    @Test("A stale read is never older than what its connection has seen") func monotonicReads() throws {
        let world = try StrongHarness()
        let client = world.connect()
        let other = world.connect()
        world.reader = 1
        #expect(try world.run(client, "A2.READ NEAREST;SET k v") == "+OK +OK")
        #expect(try world.run(other, "A2.READ NEAREST;GET k") == "+OK $-1")
        #expect(try world.run(client, "GET k") == "")
        try world.catchUp(1)
        world.step(1)
        #expect(try world.finish(client) == "$1 v")
    }

    @Test("A single clock that is set changes no TTL, and absolute deadlines follow it", arguments: [86_400, -86_400])
    func clockStep(seconds: Int64) throws {
        let deadline = 1_800_000_101 + seconds
        try check(without: .followsOwnClock, expecting: "+OK :30 :100 :\(deadline) :0 :69") { world, client, _ in
            _ = try world.run(client, "SET lock a EX 30")
            for voter in world.voters { voter.clockOffsetMilliseconds = 1000 * seconds }
            let first = try world.run(client, "SET k v EXAT \(deadline);TTL lock;TTL k;EXPIRETIME k")
            try world.makeOwner(1)
            world.pass(milliseconds: 31_000)
            return try first + " " + world.run(client, "EXISTS lock;TTL k")
        }
    }

    @Test("Reads and idle time write an entry only every ten seconds, and when a key expires") func quietLog() throws {
        let world = try StrongHarness()
        let client = world.connect()
        let near = world.connect()
        _ = try world.run(client, "SET k v EX 100")
        _ = try world.run(near, "A2.READ NEAREST")
        try world.catchUp(1)
        world.reader = 1
        for left in (1...99).reversed() {
            world.pass(milliseconds: 1000)
            world.step(0)
            #expect(try [client, near].map { try world.run($0, "TTL k") } == [":\(left)", ":\(left)"])
        }
        #expect(world.log.count == 10)
        world.pass(milliseconds: 1001)
        #expect(try world.run(client, "GET k") == "$-1" && world.log.count == 11)
    }

    @Test("Large reads of a pipeline are not logged, and its retry gives replies that fit one order")
    func pipelinedReads() throws {
        let world = try StrongHarness()
        let client = world.connect()
        _ = try world.run(client, "SETRANGE page 99999 x")
        world.start(client, "GET n;INCR n;GET page;INCR n;GET n;GET page;GET page;INCR n")
        // The first two requests lose their replies.
        for round in 1...8 where !world.requests.isEmpty {
            try world.deliverRequests()
            if round <= 2 {
                world.replies = []
                try world.makeOwner(round)
                try world.deliverRequests()
            }
            world.deliverReplies()
        }
        let replies = try world.finish(client).split(separator: " ").filter { $0.utf8.count < 10 }
        #expect(replies == ["$-1", ":1", "$100000", ":2", "$1", "2", "$100000", "$100000", ":3"])
        #expect(world.log.dropFirst().joined().count < 1000)
    }

    @Test("The large reply of a write is freed on every voter once it is delivered") func deliveredReply() throws {
        let world = try StrongHarness()
        let client = world.connect()
        _ = try world.run(client, "SETRANGE page 99999 x;GETDEL page")
        world.pass(milliseconds: 200)
        world.step(0)
        try world.catchUp(1)
        try world.order(.beginSnapshot, to: 1)
        #expect(world.snapshot.chunks[0].count < 1000)
    }

    @Test("A queued request does not start once its client is expelled or has given up", arguments: [false, true])
    func cancelledRequest(isExpelled: Bool) throws {
        let world = try StrongHarness()
        let client = world.connect()
        world.start(client, "INCR n;INCR n")
        if isExpelled { world.remoteSession.expel(1, now: world.monotonicTime) }
        world.pass(milliseconds: isExpelled ? 0 : 5000)
        #expect(try world.finish(client).hasPrefix(isExpelled ? "-TRYAGAIN" : "-UNCERTAIN"))
        #expect(try world.run(world.connect(), "EXISTS n") == ":0")
    }

    @Test("The first range scan builds its index between other requests") func slicedIndex() throws {
        let world = try StrongHarness()
        let scanner = world.connect()
        let other = world.connect()
        _ = try world.run(other, "MSET" + (0..<20_000).map { " k\($0) v" }.joined())
        #expect(try world.run(scanner, "A2.SCAN k19999 k2 LIMIT 5") == "")
        #expect(try world.run(other, "SET k19999a v") == "+OK" && scanner.output == "")
        for _ in 0..<200 { world.step(0) }
        #expect(try world.finish(scanner).split(separator: " ").filter { $0.hasPrefix("k") } == ["k19999", "k19999a"])
    }

    @Test("A mutilated request or reply changes nothing that is not a valid command") func garbage() throws {
        let world = try StrongHarness()
        let client = world.connect()
        world.start(client, "MULTI;SET k v;EVAL return 0;EXEC;HSET h f v")
        let request = world.requests[0]
        try world.deliverRequests()
        let reply = world.replies[0]
        var random = SeededRandom(seed: 1)
        for _ in 0..<2000 {
            var messages = [request, reply]
            for index in messages.indices {
                for _ in 0..<3 {
                    messages[index].bytes[random.below(messages[index].bytes.count)] = UInt8(random.below(256))
                }
                messages[index].bytes.removeLast(random.below(2) * random.below(8))
            }
            world.requests = [messages[0]]
            world.replies = [messages[1]]
            try world.settle()
        }
        try world.catchUp(1)
    }
}
