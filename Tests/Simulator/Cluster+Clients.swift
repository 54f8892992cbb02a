/// The clients of a cluster: every command's reply and effect must be those of one Redis holding what its node showed
/// just before. Some commands are counted, so that none can be lost or come twice anywhere.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2Membership
import A2NodeState
import A2RESP

/// The acknowledged writes: increments of counters that are never reset, elements that are never removed, and
/// words at the end of texts that get no other writes.
struct Ledger {
    struct Entry {
        let key: Int
        let partition: Int
        /// The process that wrote it.
        let slot: Int
        let life: Int
        let stamp: Stamp
        let amount: Int64
        let element: [UInt8]
        /// The author lost the write before any peer had it, and has continued without it.
        var isLost = false
    }

    static let counters = ["{a}n", "{b}n", "n1", "n2"].map { Array($0.utf8) }
    static let sets = ["{a}e", "n1e"].map { Array($0.utf8) }
    static let texts = ["{a}t", "n2t"].map { Array($0.utf8) }
    static let keys = counters + sets + texts
    static let partitions = keys.map { $0.withView { Slots.partition(of: $0) } }
    var entries: [Entry] = []
    /// The packs of the texts' words: the frame of each, and the range of stamps that it packs. Packed words are
    /// adjacent in their text, at the position of the last one.
    var packs: [(key: Int, frame: Stamp, range: ClosedRange<Stamp>)] = []

    static func isText(_ key: Int) -> Bool { key >= counters.count + sets.count }

    /// The value that a node with these versions must show.
    func expected(_ key: Int, _ versions: VersionVector) -> VisibleValue? {
        let seen = entries.filter { $0.key == key && !$0.isLost && versions.covers($0.stamp) }
        if seen.isEmpty { return nil }
        if key < Self.counters.count { return .string(Array("\(seen.reduce(0) { $0 + $1.amount })".utf8)) }
        if key < Self.counters.count + Self.sets.count {
            return .collection(.set, seen.map(\.element).sorted { $0.lexicographicallyPrecedes($1) })
        }
        let ranges = packs.filter { $0.key == key && versions.covers($0.frame) }.map(\.range)
        func place(_ stamp: Stamp) -> (Stamp, Stamp) {
            let ends = ranges.filter { $0.contains(stamp) && $0.upperBound.replica == stamp.replica }.map(\.upperBound)
            return (ends.max() ?? stamp, stamp)
        }
        return .string(seen.sorted { place($0.stamp) < place($1.stamp) }.flatMap(\.element))
    }
}

extension Cluster {
    func serveClient() {
        let index = pick(slots.indices.map { $0 })
        guard let node = slots[index].node else { return }
        node.core.setClock(moment(index).unixMilliseconds)
        workload.now = moment(index).unixMilliseconds
        renewLease(index)
        if node.isGivenUp, node.takesWrites { return }
        if isSpread, node.isAskedToLeave || !node.phase(Workload.partitions[0]).takesClients && !node.takesWrites {
            return
        }
        guard node.takesWrites, !node.isOutside else { return readOnly(index, node) }
        counts.commands += 1
        switch plan.replaces && chance(40) ? -1 : random.below(100) {
        case -1: replace(index, node)
        case 40..<100 where plan.hasShortLivedKeys:
            if serves(node, [Workload.keys[0]]) { useShortLivedKey(index, node) }
        case 0..<30: count(index, node)
        case 30..<42: transaction(index, node)
        case 42..<47 where plan.bigValues: fill(index, node)
        default: command(index, node)
        }
        readOwnFrames(index, node)
        drain(index)
        // A write wakes the node's replication, as it would wake the peer thread.
        planTurn(index, in: Int64(random.below(3)))
    }

    /// Checks that a node whose write gate is shut refuses a SET, and appends nothing to its backlog.
    private func readOnly(_ index: Int, _ node: ClusterNode) {
        let end = node.core.node.backlog.end
        let reply = node.core.run([Array("SET".utf8), Workload.keys[0], [49]])
        guard case .error = reply else { return fail("node \(slots[index].number) took a write behind its gate") }
        if node.core.node.backlog.end != end { fail("node \(slots[index].number) wrote behind its gate") }
    }

    private func model(_ node: ClusterNode, at time: Int64) -> RedisModel {
        var model = RedisModel(now: time)
        for key in Workload.keys + Workload.pair {
            let view = node.core.view(key, at: time)
            if view.value != nil { model.keys[key] = view }
        }
        return model
    }

    private func expect(_ model: RedisModel, index: Int, node: ClusterNode, command: String) {
        for key in Workload.keys + Workload.pair where serves(node, [key]) {
            let shown = node.core.view(key, at: model.now)
            let wanted = model.keys[key] ?? KeyView()
            if shown != wanted {
                noteCells(of: key, at: node)
                fail("after \(command) at \(slots[index].number), \(text(key)) is \(text(shown)), not \(text(wanted))")
            }
        }
    }

    private func command(_ index: Int, _ node: ClusterNode) {
        let command = workload.command()
        guard serves(node, command.filter(Workload.keys.contains)) else { return }
        let time = node.core.now
        var model = model(node, at: time)
        let expected = model.run(command)
        let reply = node.core.run(command, plainly: chance(50))
        note("\(slots[index].number) at \(time): \(text(command)) → \(text(reply))")
        if reply != expected {
            fail("\(text(command)) at \(slots[index].number) replied \(text(reply)), not \(text(expected))")
        }
        expect(model, index: index, node: node, command: text(command))
    }

    private func transaction(_ index: Int, _ node: ClusterNode) {
        let commands = workload.transaction()
        guard serves(node, commands.joined().filter((Workload.keys + Workload.pair).contains)) else { return }
        let time = node.core.now
        var model = model(node, at: time)
        _ = node.core.run([Array("MULTI".utf8)])
        for command in commands { _ = node.core.run(command) }
        let reply = node.core.run([Array("EXEC".utf8)])
        let name = "MULTI " + commands.map { text($0) }.joined(separator: "; ")
        note("\(slots[index].number) at \(time): \(name) → \(text(reply))")
        let expected = commands.map { model.run($0) }
        if reply != .array(expected) {
            fail("\(name) at \(slots[index].number) replied \(text(reply)), not \(text(.array(expected)))")
        }
        expect(model, index: index, node: node, command: name)
    }

    /// Writes a value of a few kilobytes to fill the backlog, or sometimes one that is too large for an ordinary frame.
    private func fill(_ index: Int, _ node: ClusterNode) {
        if plan.overruns, chance(20) { return overrun(index, node) }
        let size = chance(15) ? 20_000 : 500 + random.below(3000)
        let value = [UInt8](repeating: UInt8(97 + random.below(26)), count: size)
        let key = pick(Self.bigKeys)
        guard serves(node, [key]) else { return }
        note("\(slots[index].number): SET \(text(key)) of \(size) bytes")
        if node.core.run([Array("SET".utf8), key, value]) != .ok { fail("SET of \(size) bytes failed") }
    }

    /// Writes more at once than the backlog holds, so that each peer's stream loses its position in the backlog.
    private func overrun(_ index: Int, _ node: ClusterNode) {
        guard serves(node, [Self.bigKeys[0]]) else { return }
        note("\(slots[index].number) writes a backlog full")
        for round in 0..<plan.backlogBytes / 2000 {
            let value = [UInt8](repeating: UInt8(97 + round % 26), count: 3000)
            if node.core.run([Array("SET".utf8), Self.bigKeys[0], value]) != .ok { fail("SET of 3000 bytes failed") }
        }
    }

    static let bigKeys = ["{a}big", "n1big", "n3big"].map { Array($0.utf8) }

    /// More than a bucket holds, so that a state is sent in several pieces.
    static let replacedKeys = (0..<48).map { Array("{a}r\($0)".utf8) }

    /// Sets or deletes one of `replacedKeys`, and records the value that the client saw before in `replaced`.
    private func replace(_ index: Int, _ node: ClusterNode) {
        let key = pick(Self.replacedKeys)
        guard serves(node, [key]) else { return }
        checkReplaced(index, node, "before it is written")
        let partition = key.withView { Slots.partition(of: $0) }
        let seen = node.core.view(key, at: node.core.moment([partition])).value
        let value = Array("\(slots[index].number).\(node.life).\(counts.commands)".utf8)
        let command = chance(50) ? [Array("DEL".utf8), key] : [Array("SET".utf8), key, value]
        let reply = node.core.run(command, plainly: chance(50))
        note("\(slots[index].number): \(text(command)) → \(text(reply))")
        guard case .string(let bytes) = seen else { return }
        replaced[bytes, default: []].append(node.core.partition(partition).pointee.latestOwnStamp)
    }

    // MARK: counting

    private func count(_ index: Int, _ node: ClusterNode) {
        let key = random.below(plan.appends ? Ledger.keys.count : Ledger.keys.count - Ledger.texts.count)
        guard serves(node, [Ledger.keys[key]]) else { return }
        let partition = Ledger.partitions[key]
        let before = node.core.partition(partition).pointee.latestOwnStamp
        var amount: Int64 = 0
        var element: [UInt8] = []
        let name = Ledger.keys[key]
        let reply: ReplyValue
        if key < Ledger.counters.count {
            amount = Int64(1 + random.below(9))
            reply = node.core.run([Array("INCRBY".utf8), name, Array("\(amount)".utf8)], plainly: chance(50))
        } else {
            element = Array("\(slots[index].number).\(node.life).\(ledger.entries.count);".utf8)
            let isText = Ledger.isText(key)
            reply = node.core.run([Array((isText ? "APPEND" : "SADD").utf8), name, element])
            if !isText, reply != .integer(1) { fail("SADD of a new element replied \(text(reply))") }
        }
        let stamp = node.core.partition(partition).pointee.latestOwnStamp
        note("\(slots[index].number): \(amount == 0 ? "adds to" : "INCRBY") \(text(name)) → \(text(reply)), \(stamp)")
        guard stamp > before else { return fail("\(text(name)) was counted without a stamp") }
        ledger.entries.append(
            Ledger.Entry(
                key: key, partition: partition, slot: index, life: node.life, stamp: stamp, amount: amount,
                element: element))
    }
}
