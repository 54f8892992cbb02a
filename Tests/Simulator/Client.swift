/// The clients of a run: every command's reply and effect must be those of one Redis holding what the node
/// showed just before.
import A2Base
import A2CRDT
import A2Keyspace
import A2PeerWire
import A2RESP

extension Simulation {
    mutating func write(_ node: Int) {
        setClock(node)
        workload.now = now + skew[node]
        counts.commands += 1
        if plan.putsBack, watches[node] == nil, chance(25) {
            let key = workload.putBack(on: nodes[node])
            trace?(
                "\(node) at \(nodes[node].now): A2.RESTORE \(text(key)) → \(text(nodes[node].view(key, at: nodes[node].now)))"
            )
            return
        }
        let die = random.below(100)
        if die < 2 { return flush(node) }
        if die < 10 { return watch(node) }
        if die < 28 { return transaction(node) }
        let command = workload.command()
        let time = nodes[node].now
        var model = model(node, at: time)
        let before = model
        let expected = model.run(command)
        let reply = nodes[node].run(command, plainly: chance(50))
        trace?("\(node) at \(time): \(text(command)) → \(text(reply))")
        if let watch = watches[node], command.contains(watch.key) {
            watches[node]?.wasNamed = true
            // Setting a bit to its current value is still replicated, because a peer's bit may differ. Redis does not
            // count it as a write.
            let isSame = model.keys[watch.key] == before.keys[watch.key]
            if [Array("SETBIT".utf8), Array("BITFIELD".utf8)].contains(command[0]), isSame {
                let seen = frames(node, watch.key).map(\.count)
                watches[node]?.since = seen
            }
        }
        if reply != expected { fail("\(text(command)) at \(node) replied \(text(reply)), not \(text(expected))") }
        expect(model, node, text(command))
    }

    func model(_ node: Int, at time: Int64) -> RedisModel {
        var model = RedisModel(now: time)
        for key in Workload.keys + Workload.pair {
            let view = nodes[node].view(key, at: time)
            if view.value != nil { model.keys[key] = view }
        }
        return model
    }

    /// Checks that the node shows the same keys as `model`. `command` only labels a failure.
    mutating func expect(_ model: RedisModel, _ node: Int, _ command: String) {
        for key in Workload.keys + Workload.pair {
            let shown = nodes[node].view(key, at: model.now)
            let wanted = model.keys[key] ?? KeyView()
            if shown != wanted {
                fail("after \(command) at \(node), \(text(key)) is \(text(shown)), not \(text(wanted))")
            }
        }
    }

    private mutating func flush(_ node: Int) {
        let command = [Array("FLUSHDB".utf8)]
        let time = nodes[node].now
        trace?("\(node) at \(time): FLUSHDB")
        if nodes[node].run(command) != .ok { fail("FLUSHDB failed") }
        expect(RedisModel(now: time), node, "FLUSHDB")
    }

    // MARK: transactions

    private mutating func transaction(_ node: Int) {
        counts.transactions += 1
        let commands = workload.transaction()
        let watched = watches[node]
        watches[node] = nil
        let time = nodes[node].now
        var model = model(node, at: time)
        _ = nodes[node].run([Array("MULTI".utf8)])
        for command in commands { _ = nodes[node].run(command) }
        let isTouched = watched.map { wasTouched($0, node) } ?? false
        let nothingCame = watched.map { isQuiet($0, node) && !$0.wasNamed } ?? false
        // If the key was absent at the WATCH and still is, the client has missed no change.
        let wasThere = watched.map { $0.seen.value != nil || nodes[node].view($0.key, at: time).value != nil } ?? false
        let sentBefore = nodes[node].sent.count
        let reply = nodes[node].run([Array("EXEC".utf8)])
        let name =
            "MULTI" + (watched.map { " watching \(text($0.key))" } ?? "") + " "
            + commands.map { text($0) }.joined(separator: "; ")
        trace?("\(node) at \(time): \(name) → \(text(reply))")
        if let watched {
            let isGone = watched.seen.value != nil && nodes[node].view(watched.key, at: time).value == nil
            if reply == .nullArray {
                counts.watchFailures += 1
                if nothingCame, !isGone, !expiredMeanwhile(watched, time) {
                    fail("EXEC at \(node) failed although nothing happened to \(text(watched.key))")
                }
                expect(model, node, "a failed EXEC")
                return
            }
            if isTouched, wasThere {
                fail("EXEC at \(node) ran although \(text(watched.key)) had been written: \(name)")
            }
        }
        let expected = commands.map { model.run($0) }
        if reply != .array(expected) {
            fail("\(name) at \(node) replied \(text(reply)), not \(text(.array(expected)))")
        }
        expect(model, node, name)
        // One frame for each partition, grouped where there are several.
        let sent = nodes[node].sent[sentBefore...]
        if Set(sent.map(\.header.partition)).count != sent.count { fail("\(name) wrote two frames of one partition") }
        if sent.contains(where: { $0.header.isGrouped != (sent.count > 1) }) { fail("\(name) is not grouped") }
    }

    private mutating func watch(_ node: Int) {
        guard watches[node] == nil else { return }
        let key = Workload.keys[random.below(Workload.keys.count)]
        _ = nodes[node].run([Array("WATCH".utf8), key])
        let time = nodes[node].now
        trace?("\(node) at \(time): WATCH \(text(key))")
        watches[node] = Watch(key: key, seen: nodes[node].view(key, at: time), since: frames(node, key).map(\.count))
    }

    /// The frames of each origin that this node has of the key's partition, its own included.
    private func frames(_ node: Int, _ key: [UInt8]) -> [[SentFrame]] {
        let partition = key.withView { Slots.partition(of: $0) }
        let versions = nodes[node].partition(partition).pointee.versions
        return (0..<memberCount).map { origin in
            nodes[origin].sent.filter {
                $0.header.partition == partition && $0.header.stamp <= versions[$0.header.origin]
            }
        }
    }

    /// Whether a frame that was applied since the WATCH names the key.
    private func wasTouched(_ watch: Watch, _ node: Int) -> Bool {
        let isAsSeen = nodes[node].view(watch.key, at: nodes[node].now) == watch.seen
        // A remove of a hidden type changes nothing for the client.
        let shownType: ValueType = if case .collection(let type, _) = watch.seen.value { type } else { .string }
        return zip(frames(node, watch.key), watch.since).contains { frames, before in
            frames.dropFirst(before).contains { frame in
                // The node's own SADD or ZADD of an existing member writes a record, but changes nothing.
                let mayRenew = isAsSeen && frame.header.origin == nodes[node].replica
                return frame.keys.contains { key in
                    key.key == watch.key && key.database == 0 && (!isAsSeen || key.type == shownType)
                        && !(mayRenew && key.part == .element && [.set, .sortedSet].contains(key.type))
                }
            }
        }
    }

    private func isQuiet(_ watch: Watch, _ node: Int) -> Bool {
        frames(node, watch.key).map(\.count) == watch.since
    }

    private func expiredMeanwhile(_ watch: Watch, _ time: Int64) -> Bool {
        watch.seen.deadline.map { $0 <= time } ?? false
    }
}

// MARK: showing

func text(_ bytes: [UInt8]) -> String {
    String(decoding: bytes.flatMap { $0 < 32 || $0 > 126 ? Array("\\\($0)".utf8) : [$0] }, as: UTF8.self)
}

func text(_ command: [[UInt8]]) -> String { command.map { text($0) }.joined(separator: " ") }

func text(_ view: KeyView) -> String {
    let deadline = view.deadline.map { " until \($0)" } ?? ""
    return switch view.value {
    case nil: "nothing"
    case .string(let bytes): "'\(text(bytes))'\(deadline)"
    case .collection(let type, let parts): "\(type.name) {\(parts.map { text($0) }.joined(separator: " "))}\(deadline)"
    }
}

func text(_ reply: ReplyValue) -> String {
    switch reply {
    case .simple(let bytes), .error(let bytes), .bulk(let bytes): "'\(text(bytes))'"
    case .integer(let number): "\(number)"
    case .array(let replies): "[\(replies.map { text($0) }.joined(separator: ", "))]"
    default: "\(reply)"
    }
}

extension ReplyValue {
    /// All texts and numbers in the reply, in their order.
    public var leaves: [String] {
        switch self {
        case .bulk(let bytes), .simple(let bytes), .error(let bytes): [String(decoding: bytes, as: UTF8.self)]
        case .integer(let number): ["\(number)"]
        case .array(let elements), .push(let elements): elements.flatMap(\.leaves)
        default: []
        }
    }
}
