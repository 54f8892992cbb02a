/// Proves that a server reports every class of keyspace event, which `ScanFollower` depends on.
///
/// A server that answers CONFIG GET is taken at its word. Any other gets one write of each class to a key with a random
/// name, which the same transaction deletes. No write provokes an eviction, so `ScanFollower` counts those instead.
import A2Base
import A2NodeState
import A2OS
import A2RDB
import A2RESP
import A2RESPClient

/// A message of either channel of keyspace notifications.
struct KeyspaceEvent {
    let database: Int
    let key: [UInt8]
    let name: [UInt8]

    static var subscription: [[UInt8]] { .init(words: "PSUBSCRIBE", "__key*@*__:*") }

    init?(_ push: ReplyValue) {
        guard let parts = push.elements?.compactMap(\.bytes), parts.count == 4 else { return nil }
        let channel = parts[2].split(separator: UInt8(ascii: ":"), maxSplits: 1, omittingEmptySubsequences: false)
        let digits = channel[0].drop { $0 != UInt8(ascii: "@") }.dropFirst().dropLast(2)
        guard channel.count == 2, let number = UInt16(String(decoding: digits, as: UTF8.self)) else { return nil }
        let isOfKey = channel[0].starts(with: "__keyspace".utf8)
        database = Int(number)
        key = isOfKey ? Array(channel[1]) : parts[3]
        name = isOfKey ? parts[3] : Array(channel[1])
    }
}

struct NotificationProof {
    private let run: FollowRun
    private let shard: SourceShard
    private let connection: Connection

    /// The test writes. Each is a command, which is also the name of its event, followed by the arguments after its
    /// key.
    private static let writes = [
        ["set", "1"], ["rpush", "1"], ["sadd", "1"], ["hset", "f", "1"], ["zadd", "1", "m"], ["xadd", "*", "f", "1"],
        ["json.set", "$", "1"],
    ]
    private static let expiryRoundsMax = 1000

    init(_ run: FollowRun, _ shard: SourceShard) throws(FollowFailure) {
        self.run = run
        self.shard = shard
        connection = try run.connect(to: shard.endpoint)
    }

    static func failure(_ evidence: String) -> FollowFailure {
        .stop(
            "the source refuses PSYNC and does not report all changes (\(evidence)): set its notify-keyspace-events to "
                + "AE, then repeat REPLICAOF or a2 migrate")
    }

    func require() throws(FollowFailure) {
        let reply = try FollowFailure.linking { try connection.call("CONFIG", "GET", "notify-keyspace-events") }
        guard let letters = reply.elements?.last?.text else { return try provokeEvents() }
        guard SourceServer.reportsAllEvents(letters) else {
            throw Self.failure("its setting is \(letters.withBytes(\.quoted))")
        }
    }

    private func provokeEvents() throws(FollowFailure) {
        let subscription = try run.connect(to: shard.endpoint)
        _ = try FollowFailure.linking { try subscription.reply(to: KeyspaceEvent.subscription) }
        let key = keyOfShard()
        var expected = ["del", "expired"]
        for write in Self.writes {
            let replies = try send([["MULTI"], [write[0], key] + write.dropFirst(), ["DEL", key], ["EXEC"]])
            // A server that lacks the command has no keys of that type, so their events need no proof.
            if replies[1].errorText?.hasPrefix("ERR unknown command") == true { continue }
            try requireSuccess(replies + (replies[3].elements ?? []))
            expected.append(write[0])
        }
        try requireSuccess(try send([["SET", key, "1", "PX", "1"]]))
        // Read the key until it is gone, which makes the server remove it and send the event of its expiry.
        for _ in 0..<Self.expiryRoundsMax {
            if try send([["EXISTS", key]])[0].integer != 1 { break }
            MigrationHost.sleep(milliseconds: 1)
        }
        // The reply to PING arrives after the notifications of all earlier writes.
        _ = try FollowFailure.linking { try subscription.reply(to: .init(words: "PING")) }
        let events = subscription.takePushes().compactMap(KeyspaceEvent.init).filter { $0.key == Array(key.utf8) }
        let missing = expected.filter { name in !events.contains { $0.name == Array(name.utf8) } }
        guard missing.isEmpty else { throw Self.failure("no event came for \(missing.joined(separator: ", "))") }
    }

    private func keyOfShard() -> String {
        var number = Entropy.seed
        while true {
            let key = "a2-event-test-\(number)"
            let slot = key.withBytes(Slots.slot)
            if shard.slots.contains(where: { $0 ~= slot }) { return key }
            number &+= 1
        }
    }

    private func send(_ commands: [[String]]) throws(FollowFailure) -> [ReplyValue] {
        try FollowFailure.linking { try connection.pipeline(commands.map { $0.map { Array($0.utf8) } }) }
    }

    private func requireSuccess(_ replies: [ReplyValue]) throws(FollowFailure) {
        guard let error = replies.lazy.compactMap(\.errorText).first else { return }
        let reason = "the source refuses PSYNC, CONFIG GET, and a write that tests its notifications (\(error))"
        guard ["NOPERM", "READONLY", "ERR"].contains(where: error.hasPrefix) else { throw .link(reason) }
        throw .stop("\(reason): allow one of them, then repeat REPLICAOF or a2 migrate")
    }
}
