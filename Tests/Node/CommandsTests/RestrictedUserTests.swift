/// No command shows a restricted user a foreign key, a foreign value or the hash of a password.
import A2Base
import A2Keyspace
import A2Options
import A2TestSupport
import Testing

@testable import A2AdminCommands
@testable import A2Commands
@testable import A2NodeParts
@testable import A2NodeState

@Suite struct RestrictedUserTests {
    /// This text is in the values of the keys `other:*`, which the calls name, and in the name of a key that no call
    /// names.
    private static let secret = "CONFIDENTIAL"
    private static let hiddenKey = "hidden:" + secret
    /// The start of the SHA-256 of "password".
    private static let passwordHash = "5e884898da28047151d0e56f8dc62927"

    private let harness: NodeHarness

    init() {
        var settings = Settings()
        settings.set(.enableDebugCommand, .text("yes"), from: .configSet)
        settings.set(.slowlogLogSlowerThan, .integer(0), from: .configSet)
        harness = NodeHarness(settings: settings, databaseCount: Limits.storedDatabases)
        harness.ticks.step = 1
        #expect(harness("ACL", "SETUSER", "owner", "on", ">password", "~*", "+@all") == "+OK")
    }

    private func fill() {
        logIn("default")
        _ = harness("FLUSHALL")
        _ = harness("SET", Self.hiddenKey, "1")
        for command in SampleKeys.commands(prefix: "other:", content: Self.secret) { _ = harness(command) }
        for command in SampleKeys.commands(prefix: "app:", content: "own") { _ = harness(command) }
        // SORT turns these into the names of foreign keys.
        _ = harness("RPUSH", "app:list", "string", "hash")
    }

    private func logIn(_ user: String) {
        _ = harness("RESET")
        #expect(harness("AUTH", user, "any") == "+OK")
    }

    private func addUser(_ rules: String) {
        let words = rules.split(separator: " ").map(String.init)
        #expect(harness(["ACL", "SETUSER", "restricted", "on", "nopass"] + words) == "+OK")
    }

    private static func word(_ node: ArgumentNode, _ row: Command.Reference, _ random: inout SeededRandom) -> [UInt8] {
        let slot = hiddenKey.withBytes { Slots.slot(of: $0) }
        let key = random.pick(["app:", "other:"]) + SampleKeys.type(for: row, &random)
        let choices: [String] =
            switch (node.kind, node.name) {
            case (.key, _): [key]
            case (.pattern, _): ["*", "other:*", "other:*->a", "#"]
            case (_, "partition"): ["\(slot / Slots.perPartition)", "\(StoredUsers.partition)"]
            case (_, "slot"): ["\(slot)"]
            case (_, "path"): ["$", "$..*"]
            case (_, "index") where row.pointee.group.description == "search": ["app:index", "other:index"]
            case (_, "query"): ["*"]
            case (_, "cursor"): ["0"]
            case (_, "username"): ["owner"]
            case (.integer, _), (.double, _), (.unixTime, _): ["0", "1", "-1", "100", "\(StoredUsers.database)"]
            default: ["a", "0", "-", "+", ">", "*", "-1", key]
            }
        return Array(random.pick(choices).utf8)
    }

    /// The replies to a call made directly, by a script, and in a transaction.
    private func replies(to call: [[UInt8]]) -> [UInt8] {
        let script = ["EVAL", "return redis.pcall(unpack(ARGV))", "0"].map { Array($0.utf8) }
        let calls = [call, script + call, [Array("MULTI".utf8)], call, [Array("EXEC".utf8)]]
        return calls.flatMap { harness.run($0) }
    }

    /// Calls each of `rows` repeatedly as `user`, and returns the names of those whose replies contain one of
    /// `secrets`.
    private func leakingRows(user: String, rows: [Command.Reference], secrets: [String]) -> Set<String> {
        var maker = CallMaker(seed: 1, value: Self.word)
        var leaking: Set<String> = []
        for (row, previous) in zip(rows, [nil] + rows) {
            if previous?.pointee.flags.contains(.write) != false { fill() }
            // SORT reaches a foreign key only with the right key, option and pattern together. A query has so many
            // options that most calls are invalid, so some are cut short.
            let rarelyHits = row.pointee.fullName.hasPrefix("sort") || row.pointee.reach == .index
            for attempt in 0..<(rarelyHits ? 400 : row.pointee.hasKeys || row.pointee.flags.contains(.walks) ? 24 : 4) {
                logIn(user)
                var call = maker.call(of: row)
                if row.pointee.reach == .index, attempt % 4 == 0 {
                    call = Array(call.prefix(Int(row.pointee.arity.magnitude) + attempt / 4 % 4))
                }
                let text = String(decoding: replies(to: call), as: UTF8.self)
                if secrets.contains(where: { text.utf8.firstRange(of: $0.utf8) != nil }) {
                    leaking.insert(row.pointee.fullName)
                }
            }
        }
        return leaking
    }

    @Test(
        "No row shows a restricted user a foreign key, value or password hash", .longRunning,
        arguments: ["~app:* +@read", "~app:* +@all -@admin", "~app:* +a2.export +a2.digest +a2.hot +a2.events"])
    func everyRow(rules: String) {
        addUser(rules)
        #expect(leakingRows(user: "restricted", rows: CallMaker.rows, secrets: [Self.secret, Self.passwordHash]) == [])
    }

    @Test("A user that may read all keys sees no password hash without @admin", .longRunning)
    func allKeys() {
        addUser("~* +@all -@admin +@read")
        #expect(leakingRows(user: "restricted", rows: CallMaker.rows, secrets: [Self.passwordHash]) == [])
    }

    @Test("The same calls do show the secrets to an administrator")
    func administrator() {
        let names: Set = [
            "a2.export", "a2.digest", "keys", "scan", "cluster|getkeysinslot", "get", "sort_ro", "xrange",
            "acl|getuser", "ft.search",
        ]
        let rows = CallMaker.rows.filter { names.contains($0.pointee.fullName) }
        #expect(leakingRows(user: "default", rows: rows, secrets: [Self.secret, Self.passwordHash]) == names)
    }

    @Test("KEYS, SCAN and RANDOMKEY list the keys that the user may read or write")
    func ownKeys() {
        addUser("%W~app:1 (%R~app:2 +@all) +@all")
        for number in 0..<3000 { _ = harness("SET", "app:\(number)", "1") }
        logIn("restricted")
        for call in [["KEYS", "*"], ["SCAN", "0", "COUNT", "10000"]] {
            #expect(harness(call).split(separator: " ").filter { $0.hasPrefix("app") }.sorted() == ["app:1", "app:2"])
        }
        #expect(Set((0..<30).map { _ in harness.text("RANDOMKEY") }) == ["app:1", "app:2"])
    }

    @Test("A selector that does not allow the command adds no keys to its list")
    func listingSelector() {
        addUser("~app:1 +@all (~app:2 +set) (~app:3 +keys)")
        for number in 1...3 { _ = harness("SET", "app:\(number)", "1") }
        logIn("restricted")
        #expect(
            harness("KEYS", "app:?").split(separator: " ").filter { $0.hasPrefix("app") }.sorted() == [
                "app:1", "app:3",
            ])
        #expect(Set((0..<10).map { _ in harness.text("RANDOMKEY") }) == ["app:1"])
    }
}
