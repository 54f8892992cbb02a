/// MIGRATE. Redis blocks all clients until the target has answered. Here they continue, so a key may change meanwhile.
/// It is deleted only if it still has the value that the target has accepted, and is otherwise sent again.
import A2Base
import A2CXXHash
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let migrateCommands: [Command] = [
    Command(
        name: "MIGRATE", arity: -6, flags: [.write, .movableKeys, .noMulti, .noScript], reach: .migrate,
        secrets: .options([("auth", 1), ("auth2", 2)], from: 7),
        keys: [KeySpec(migratedAt: 3, "RW ACCESS DELETE"), KeySpec(migratedAt: 7, "RW ACCESS DELETE")],
        arguments:
            "host port key destination-db timeout [COPY] [REPLACE] [AUTH password | AUTH2 username password] [KEYS key [key ...]]",
        summary:
            "Moves keys to another server with RESTORE, without TLS. Other clients are served meanwhile, and a key that they change is sent again.",
        since: "2.6.0", group: "generic", complexity: "O(N) for values of N bytes.",
        conflict: "the keys are deleted as by DEL, so a concurrent write in another region stays here",
        categories: "@dangerous", tips: "nondeterministic_output", handler: migrate)
]

private let roundsMax = 4

private struct MigrateOptions {
    var request = KeyMigrationRequest()
    var copies = false
    var replaces = false

    init(_ arguments: Arguments) throws(CommandError) {
        var index = 6
        while index < arguments.count, !arguments.isWord(index, "keys") {
            let secrets = arguments.isWord(index, "auth") ? 1 : arguments.isWord(index, "auth2") ? 2 : 0
            if arguments.isWord(index, "copy") {
                copies = true
            } else if arguments.isWord(index, "replace") {
                replaces = true
            } else {
                guard secrets > 0, index + secrets < arguments.count else { throw .syntax }
                request.credentials = (1...secrets).map { arguments[index + $0].string }
            }
            index += 1 + secrets
        }
        if index < arguments.count, !arguments[3].isEmpty {
            throw .fixed("ERR When using MIGRATE KEYS option, the key argument must be set to the empty string")
        }
        let timeout = try arguments.integer(5)
        request.timeoutMilliseconds = timeout <= 0 ? 1000 : Int(min(timeout, 86_400_000))
        request.selection = ["SELECT", String(try arguments.integer(4))]
        request.host = arguments[1].string
        request.port = arguments[2].canonicalInteger.flatMap { UInt16(exactly: $0) } ?? 0
    }
}

@Sendable
private func migrate(_ call: inout Invocation) throws(CommandError) {
    let outcome = call.session.keyMigration.take()
    var options = try MigrateOptions(call.arguments)
    if let reply = call.session.strong.gathered?.first { return try follow(reply, options.request, &call) }
    var bytes = 0
    func add(_ key: KeyMigrationRequest.Key) throws(CommandError) {
        bytes += key.command.reduce(0) { $0 + $1.count }
        try call.requireMemory(temporaryBytes: 2 * bytes)
        options.request.keys.append(key)
    }
    if let outcome {
        options.request.round = outcome.round + 1
        options.request.failure = outcome.failure
        for sent in outcome.keys where !options.copies {
            let present = call.transfer(of: sent.name, replacing: true)
            if present.version != sent.version {
                try add(present)
            } else {
                sent.name.withView { _ = call.key(named: $0).deleteAndNotify() }
            }
        }
        if options.request.keys.isEmpty || outcome.round == roundsMax {
            if let failure = outcome.failure { throw .built(failure) }
            guard let changed = options.request.keys.first else { return call.reply.ok() }
            throw .bytes(
                Array("ERR key '".utf8) + changed.name.prefix(128)
                    + "' keeps changing, so it stays here; the target has an earlier value".utf8)
        }
    } else {
        var seen = Set<[UInt8]>()
        for index in call.arguments.migratedKeys where seen.insert(call.arguments[index].array).inserted {
            let key = call.transfer(of: call.arguments[index].array, replacing: options.replaces)
            if key.version != nil { try add(key) }
        }
        if options.request.keys.isEmpty { return call.reply.simple("NOKEY") }
    }
    call.effect = .host(.migrate(options.request))
}

/// Continues a MIGRATE that has run at the owner of a strong keyspace. `reply` is the owner's: a final status, or the
/// next round of keys to send.
private func follow(_ reply: [UInt8], _ options: KeyMigrationRequest, _ call: inout Invocation) throws(CommandError) {
    guard reply.first == UInt8(ascii: "$"), let lineEnd = reply.firstIndex(of: 10) else {
        return reply.withView { call.reply.append(encoded: $0) }
    }
    guard let round = reply.withView({ KeyMigrationOutcome(decoding: $0.dropFirst(lineEnd + 1)) }) else {
        throw .fixed("ERR the keyspace's owner does not support this command")
    }
    var request = options
    request.round = round.round
    request.failure = round.failure
    request.keys = round.keys
    call.effect = .host(.migrate(request))
}

extension Invocation {
    /// The command that gives the target the key as it is now.
    fileprivate func transfer(of name: [UInt8], replacing: Bool) -> KeyMigrationRequest.Key {
        name.withView { view in
            let key = key(named: view)
            guard let payload = dumpPayload(of: key)?.array else {
                return KeyMigrationRequest.Key(name: name, version: nil, command: [Array("DEL".utf8), name])
            }
            let deadline = key.deadlineMilliseconds
            let hash = payload.withView { a2_xxh3_wide($0.start, $0.count, UInt64(bitPattern: deadline ?? 0)) }
            let lifetime = deadline.map { max($0 - nowMilliseconds, 1) } ?? 0
            let words = [Array("RESTORE".utf8), name, Array(String(lifetime).utf8), payload]
            return KeyMigrationRequest.Key(
                name: name, version: UInt128(hash.high) << 64 | UInt128(hash.low),
                command: words + (replacing ? [Array("REPLACE".utf8)] : []))
        }
    }
}
