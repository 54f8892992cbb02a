/// The commands that bring a replica's copy of a large collection up to date, given the names of the changed cells.
import A2Base
import A2CRDT
import A2Keyspace

/// A large collection as the replica has it.
struct Outline {
    let type: ValueType
    let deadline: Int64?
    /// The number of a list's elements, or a stream's entries.
    private(set) var count: Int
    /// The names of a list's end elements.
    private(set) var first: [UInt8] = [], last: [UInt8] = []
    private(set) var topID = StreamID.zero

    init(_ collection: CollectionHandle) {
        type = collection.type
        deadline = collection.key.deadlineMilliseconds
        count = collection.count
        if type == .list {
            first = collection.element(at: 0).name.array
            last = collection.element(at: count - 1).name.array
        } else if type == .stream {
            count = StreamHandle(collection).length
            topID = StreamHandle(collection).ledger.top
        }
    }
}

struct CollectionUpdate {
    let key: [UInt8]
    let collection: CollectionHandle
    let changed: [[UInt8]]
    let commands: ReplicaCommands

    /// Sends the changes since `outline`. Returns false if no commands can express them.
    func send(since outline: Outline) -> Bool {
        switch collection.type {
        case .set, .hash, .sortedSet: sendMembers()
        case .list: return sendListEnds(since: outline)
        case .stream: return sendEntries(since: outline) && sendGroups()
        case .string, .quota, .json: return false
        }
        return true
    }

    private func value(of name: [UInt8]) -> [UInt8]? {
        name.withView { collection.key.bytes(of: collection.element($0).peek())?.array }
    }

    /// Sends the changed elements of a set, hash or sorted set. Removals come last, so that the replica's key does not
    /// run empty and lose its deadline.
    private func sendMembers() {
        var removed: [[UInt8]] = []
        for name in changed {
            guard let value = value(of: name) else {
                removed.append(name)
                continue
            }
            switch collection.type {
            case .set: commands.append("SADD", key, name)
            case .sortedSet: commands.append("ZADD", key, value, name)
            default:
                commands.append("HSET", key, name, value)
                commands.expire(name, of: key, at: name.withView { collection.element($0).deadlineMilliseconds })
            }
        }
        let removal: StaticString = collection.type == .set ? "SREM" : collection.type == .hash ? "HDEL" : "ZREM"
        for name in removed { commands.append(removal, key, name) }
    }

    /// Sends the changes at the two ends of a list, and returns false if anything else has changed. It relies on the
    /// names of a list's elements sorting in the order of the list.
    private func sendListEnds(since outline: Outline) -> Bool {
        let start = outline.first.withView { first in countElements { $0 < first } }
        let end = outline.last.withView { last in countElements { $0 <= last } }
        guard start < end else { return false }
        let firstKept = collection.element(at: start).name.array
        let lastKept = collection.element(at: end - 1).name.array
        var left = 0
        var right = 0
        for name in changed
        where !name.lexicographicallyPrecedes(outline.first) && !outline.last.lexicographicallyPrecedes(name) {
            if name.lexicographicallyPrecedes(firstKept) {
                left += 1
            } else if lastKept.lexicographicallyPrecedes(name) {
                right += 1
            } else {
                return false
            }
        }
        // The counts disagree if an element was inserted and removed again, or if the kept range has changed.
        guard left + right + end - start == outline.count else { return false }
        if left + right > 0 { commands.append("LTRIM", key, then: ["\(left)", "\(-1 - right)"]) }
        for (name, places) in [("LPUSH" as StaticString, 0..<start), ("RPUSH", end..<collection.count)]
        where !places.isEmpty {
            commands.begin(name, count: 1 + places.count)
            key.withView(commands.add)
            collection.visit(places, reversed: places.lowerBound == 0) { element in
                element.withBytes(commands.add)
                return true
            }
        }
        return true
    }

    /// The number of a list's leading elements whose names meet the condition.
    private func countElements(while isLeading: (ByteView) -> Bool) -> Int {
        (0..<collection.count).firstSorted { !isLeading(collection.element(at: $0).name) }
    }

    // MARK: Streams

    /// Sends a stream's added and removed entries. Returns false if the stream has to be sent whole: Redis adds entries
    /// only at the end, so it cannot take one that another region has added before the last.
    private func sendEntries(since outline: Outline) -> Bool {
        let stream = StreamHandle(collection)
        var added: [(id: StreamID, name: [UInt8], value: [UInt8])] = []
        var removed: [StreamID] = []
        for name in changed where name.withView(StreamName.isOfEntry) {
            let id = name.withView(StreamID.init(endOf:))
            if let value = value(of: name) {
                added.append((id, name, value))
            } else if id <= outline.topID {
                removed.append(id)
            }
        }
        added.sort { $0.id < $1.id }
        guard outline.count + added.count - removed.count == stream.length,
            zip([outline.topID] + added.map(\.id), added).allSatisfy({ $0 < $1.id }),
            removed.allSatisfy({ stream.count(of: $0...$0) == 0 })
        else { return false }
        for (id, name, value) in added {
            name.withView { name in
                value.withView { value in
                    let entry = StreamEntry(name: name, value: value)
                    commands.begin("XADD", count: 2 + entry.partCount)
                    key.withView(commands.add)
                    commands.add(words: ["\(id)"])
                    entry.forEachPart(commands.add)
                }
            }
        }
        let ledger = stream.ledger
        // Trimming differs from XDEL in that it does not raise the highest deleted id.
        let deleted = removed.filter { $0 <= ledger.highestDeleted }
        for id in deleted { commands.append("XDEL", key, then: ["\(id)"]) }
        if let highest = removed.max(), highest > ledger.highestDeleted {
            guard stream.count(of: .zero...highest) == 0, let next = highest.next else { return false }
            commands.append("XTRIM", key, then: ["MINID", "\(next)"])
        }
        let counters = ["ENTRIESADDED", "\(Int64(clamping: ledger.added))", "MAXDELETEDID", "\(ledger.highestDeleted)"]
        commands.append("XSETID", key, then: ["\(ledger.top)"] + counters)
        return true
    }

    private func sendGroups() -> Bool {
        let stream = StreamHandle(collection)
        let kinds: [StreamName] = [.consumer, .pending, .reclaimed]
        if changed.contains(where: { $0.first == StreamName.group.rawValue }) { return false }
        let names = changed.filter { name in kinds.contains { $0.rawValue == name.first } }
        for group in stream.groups {
            func rests(_ kind: StreamName) -> [[UInt8]] {
                let prefix = kind.prefix(group.name)
                return names.filter { $0.starts(with: prefix) }.map { Array($0.dropFirst(prefix.count)) }
            }
            for consumer in rests(.consumer) {
                let verb = group.has(consumer: consumer) ? "CREATECONSUMER" : "DELCONSUMER"
                commands.append("XGROUP", Array(verb.utf8), key, group.name, consumer)
            }
            for rest in Set(rests(.pending) + rests(.reclaimed)).sorted(by: { $0.lexicographicallyPrecedes($1) }) {
                guard send(pending: rest.withView(StreamID.init(endOf:)), of: group) else { return false }
            }
            // Send the group's position again, because it also depends on the entries.
            sendPosition(of: group)
        }
        return true
    }

    private func send(pending id: StreamID, of group: GroupHandle) -> Bool {
        guard let claim = group.claim(on: id) else {
            commands.append("XACK", key, group.name, then: ["\(id)"])
            return true
        }
        // The stream has to be sent whole if the entry is deleted, because XCLAIM does not make a deleted entry
        // pending.
        guard group.stream.count(of: id...id) > 0 else { return false }
        let details = [
            "TIME", "\(claim.deliveredMilliseconds)", "RETRYCOUNT", "\(claim.deliveries)", "FORCE", "JUSTID",
        ]
        commands.append("XCLAIM", key, group.name, claim.consumer, then: ["0", "\(id)"] + details)
        return true
    }

    /// Sends the group's last delivered id. As in a dump, the id is lowered to before the first undelivered entry:
    /// later entries may be delivered twice, but none is lost.
    private func sendPosition(of group: GroupHandle) {
        let offer = group.offer(limit: 1, nil)
        let last = min(group.progress.lastDelivered(group.start), offer.entries.first?.id.previous ?? .max)
        let read = Int64(clamping: group.stream.ledger.added) - Int64(group.lag)
        commands.append(
            "XGROUP", Array("SETID".utf8), key, group.name, then: ["\(last)", "ENTRIESREAD", "\(max(read, -1))"])
    }
}
