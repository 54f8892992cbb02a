/// Blocking pops and moves. A handler runs when its command arrives and whenever a key of the blocked client changes.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let blockingCommands: [Command] = [
    popOne(
        "BLPOP", type: .list, end: .left,
        summary:
            "Takes the head of the first non-empty list among the keys. If all are empty, waits up to timeout seconds; 0 means no limit."
    ),
    popOne(
        "BRPOP", type: .list, end: .right,
        summary:
            "Takes the tail of the first non-empty list among the keys. If all are empty, waits up to timeout seconds; 0 means no limit."
    ),
    popOne(
        "BZPOPMIN", type: .sortedSet, end: .left,
        summary:
            "Takes the lowest-ranked member of the first non-empty sorted set among the keys. If all are empty, waits up to timeout seconds; 0 means no limit."
    ),
    popOne(
        "BZPOPMAX", type: .sortedSet, end: .right,
        summary:
            "Takes the highest-ranked member of the first non-empty sorted set among the keys. If all are empty, waits up to timeout seconds; 0 means no limit."
    ),
    popSeveral(
        "BLMPOP", type: .list, arguments: "timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
        summary: "Works like LMPOP, but waits up to timeout seconds if all the lists are empty; 0 means no limit."),
    popSeveral(
        "BZMPOP", type: .sortedSet, arguments: "timeout numkeys key [key ...] <MIN | MAX> [COUNT count]",
        summary: "Works like ZMPOP, but waits up to timeout seconds if all the sorted sets are empty; 0 means no limit."
    ),
    Command(
        name: "BLMOVE", arity: 6, flags: [.write, .denyOutOfMemory, .blocking], claims: .takes, keys: moveKeys,
        arguments: "source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout",
        summary:
            "Works like LMOVE, but waits up to timeout seconds if the source is empty; 0 means no limit.",
        since: "6.2.0", group: "list", complexity: "O(log N) for lists of up to N elements.", conflict: byTurns
    ) { (call) throws(CommandError) in
        guard let from = ListEnd(call.arguments, 3), let to = ListEnd(call.arguments, 4) else { throw .syntax }
        try move(&call, from, to)
    },
    Command(
        name: "BRPOPLPUSH", arity: 4, flags: [.write, .denyOutOfMemory, .blocking], claims: .takes, keys: moveKeys,
        arguments: "source destination timeout",
        summary:
            "Works like RPOPLPUSH, but waits up to timeout seconds if the source is empty; 0 means no limit.",
        since: "2.2.0", group: "list", complexity: "O(log N) for lists of up to N elements.", conflict: byTurns
    ) { (call) throws(CommandError) in try move(&call, .right, .left) },
]

private let byTurns: StaticString =
    "regions take turns (pop-turn-ms) so that only one gets each element; during a network partition both may get it"

private func popOne(_ name: StaticString, type: ValueType, end: ListEnd, summary: StaticString) -> Command {
    Command(
        name: name, arity: -3, flags: [.write, .blocking, type == .list ? [] : .fast],
        claims: .takes, keys: [KeySpec(1, -2, "RW ACCESS DELETE")], arguments: "key [key ...] timeout",
        summary: summary,
        since: type == .list ? "2.0.0" : "5.0.0", group: type == .list ? "list" : "sorted-set",
        complexity: "O(K + log N) to try K keys and take one of N elements.", conflict: byTurns
    ) { (call) throws(CommandError) in
        let keys = 1..<call.arguments.count - 1
        let timeout = try call.timeoutMilliseconds(inSecondsAt: keys.upperBound)
        guard let (source, places) = try call.claimElements(1, of: keys, type, end) else {
            return call.block(on: keys, type, timeoutMilliseconds: timeout)
        }
        call.reply.array(type == .list ? 2 : 3)
        call.reply.bulk(source.key.name)
        call.pop(places, end, from: source, inPairs: false)
    }
}

private func popSeveral(_ name: StaticString, type: ValueType, arguments: StaticString, summary: StaticString)
    -> Command
{
    Command(
        name: name, arity: -5, flags: [.write, .blocking, .movableKeys],
        claims: .takes, keys: [KeySpec(countedAt: 2, "RW ACCESS DELETE")],
        arguments: arguments, summary: summary, since: "7.0.0", group: type == .list ? "list" : "sorted-set",
        complexity: "O(K + M log N) to try K keys and take M of N elements.",
        conflict: byTurns
    ) { (call) throws(CommandError) in
        let options = try PopOptions(call.arguments.dropFirst(1))
        let keys = options.keys.lowerBound + 1..<options.keys.upperBound + 1
        let isLeft = call.arguments.isWord(keys.upperBound, type == .list ? "left" : "min")
        guard isLeft || call.arguments.isWord(keys.upperBound, type == .list ? "right" : "max") else { throw .syntax }
        let wanted = try options.count(call.arguments.dropFirst(1))
        let end = isLeft ? ListEnd.left : .right
        let timeout = try call.timeoutMilliseconds(inSecondsAt: 1)
        guard let (source, places) = try call.claimElements(wanted, of: keys, type, end) else {
            return call.block(on: keys, type, timeoutMilliseconds: timeout)
        }
        call.reply.array(2)
        call.reply.bulk(source.key.name)
        call.reply.array(places.count)
        call.pop(places, end, from: source, inPairs: true)
    }
}

private func move(_ call: inout Invocation, _ from: ListEnd, _ to: ListEnd) throws(CommandError) {
    let timeout = try call.timeoutMilliseconds(inSecondsAt: call.arguments.count - 1)
    guard let (source, places) = try call.claimElements(1, of: 1..<2, .list, from) else {
        return call.block(on: 1..<2, .list, timeoutMilliseconds: timeout, destination: 2)
    }
    try call.move(places[0], of: source, from, to)
}

extension Invocation {
    fileprivate func timeoutMilliseconds(inSecondsAt index: Int) throws(CommandError) -> Int64 {
        if serving != nil { return 0 }
        guard let seconds = Double(text: arguments[index]) else {
            throw .fixed("ERR timeout is not a float or out of range")
        }
        guard seconds * 1000 > -1 else { throw .fixed("ERR timeout is negative") }
        guard seconds * 1000 < Double(Int64.max - nowMilliseconds) else { throw .fixed("ERR timeout is out of range") }
        return Int64((seconds * 1000).rounded(.up))
    }

    /// Finds the first key with elements that this node may take in its turn. Returns its collection and the indexes of
    /// up to `wanted` such elements, the one nearest to `end` first. Nil if there are none, or if the blocked client no
    /// longer waits.
    fileprivate func claimElements(
        _ wanted: Int, of keys: Range<Int>, _ type: ValueType, _ end: ListEnd
    ) throws(CommandError) -> (CollectionHandle, [Int])? {
        for index in keys where mayLook(at: index) {
            let key = key(index)
            let access = key.peekCollection(type)
            if case .wrongType = access, serving == nil { throw .wrongType }
            let turns = turns(of: key)
            guard case .found(let source) = access else { continue }
            let wanted = try self.count(upTo: wanted) { () throws(CommandError) in
                try requireMemory(toRemove: min(wanted, source.count), from: source)
            }
            var places = [Int]()
            var passed = 0
            let count = source.count
            let now = nowMilliseconds
            source.visit(0..<count, reversed: end == .right) { element in
                if turns?.isOurs(lot: sharedHash(element.name, seed: 0), written: source.stamp(of: element), at: now)
                    ?? true
                {
                    places.append(end == .left ? passed : count - 1 - passed)
                }
                passed += 1
                return places.count < wanted && passed - places.count < Turns.reach
            }
            if places.isEmpty {
                lookAgain(at: key)
                continue
            }
            guard claim(), case .found(let changed) = key.changeCollection(type) else { return nil }
            return (changed, places)
        }
        return nil
    }

    fileprivate func pop(_ places: [Int], _ end: ListEnd, from source: CollectionHandle, inPairs: Bool) {
        for place in places {
            let element = source.element(at: place)
            if source.type == .list {
                replyValue(element.value)
                continue
            }
            if inPairs { reply.array(2) }
            reply.bulk(element.name)
            reply.double(element.score)
        }
        serving?.pointee.waiter.restitution = source.restitution(of: places, end)
        for place in end == .left ? places.reversed() : places { source.remove(place..<place + 1) }
        source.notifyPop(end)
    }
}

extension CollectionHandle {
    func notifyPop(_ end: ListEnd) {
        notify(type == .list ? (end == .left ? "lpop" : "rpop") : (end == .left ? "zpopmin" : "zpopmax"))
    }

    func notifyPush(_ end: ListEnd) { notify(end == .left ? "lpush" : "rpush") }

    fileprivate func restitution(of places: [Int], _ end: ListEnd) -> [[UInt8]] {
        var words = [Array((type != .list ? "ZADD" : end == .left ? "LPUSH" : "RPUSH").utf8), key.name.array]
        if type != .list { words.append(Array("NX".utf8)) }
        for element in places.reversed().map(element(at:)) {
            element.withBytes { words.append($0.array) }
            if type != .list { words.append(element.name.array) }
        }
        return words
    }
}
