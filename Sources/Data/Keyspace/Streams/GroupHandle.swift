/// A command's handle on a consumer group. All regions share the same group.
import A2Base
import A2CRDT

public struct GroupHandle {
    public let stream: StreamHandle
    public let name: [UInt8]
    public let start: GroupStart

    private var nowMilliseconds: Int64 { stream.cells.key.context.pointee.unixMilliseconds }

    // MARK: delivered entries

    /// The merged progress of all writers.
    public var progress: GroupProgress {
        var progress = GroupProgress(epoch: start.epoch)
        stream.forEachCell(under: StreamName.progress.prefix(name)) { progress.formUnion(GroupProgress($1)) }
        return progress
    }

    public func keep(_ progress: GroupProgress) {
        stream.write(progress, as: StreamName.progress.prefix(name, then: StreamName.bytes(of: stream.ownLane)))
    }

    /// The number of entries not yet delivered to any consumer.
    public var lag: Int {
        let handedOut = progress.handedOut
        var count = 0
        stream.forEachLane { last, places in
            for gap in handedOut.gaps(lane: last.lane, above: start.floor) {
                count += stream.narrow(places, to: gap, last).count
            }
        }
        return count
    }

    /// The number of undelivered entries that precede a delivered one. Redis has only one position per group, so after
    /// an export it would deliver all entries after the first such gap again.
    public var gapEntryCount: Int {
        let progress = progress
        let end = progress.lastDelivered(start)
        var count = 0
        stream.forEachLane { last, places in
            for gap in progress.handedOut.gaps(lane: last.lane, above: start.floor) where gap.lowerBound < end {
                count += stream.narrow(places, to: gap.lowerBound...min(gap.upperBound, end), last).count
            }
        }
        return count
    }

    public struct Offer {
        public var entries: [StreamEntry] = []
        /// The group's progress once `entries` are delivered.
        public var progress: GroupProgress
        /// Other entries were withheld because it is another node's turn.
        public var hasWithheld = false
    }

    /// Up to `limit` of the first undelivered entries that this node may deliver in its turn; with nil `turns` it may
    /// deliver any. Nothing is written.
    public func offer(limit: Int, _ turns: Turns?) -> Offer {
        var offer = Offer(progress: progress)
        var found: [(entry: StreamEntry, from: StreamID)] = []
        var copies: StreamEntryCopies?
        // A span includes the ids between two entries, which were never used or were deleted. But if state transfer
        // delivered entries ahead of their frames, those ids may still be in flight.
        let isGapless = !stream.cells.key.partition.pointee.holdsAhead
        stream.forEachLane { last, places in
            var taken = 0
            var passed = 0
            for gap in offer.progress.handedOut.gaps(lane: last.lane, above: start.floor)
            where taken < limit && passed < Turns.reach {
                let open = stream.narrow(places, to: gap, last)
                if open.isEmpty, isGapless, gap.upperBound < last.id {
                    offer.progress.handedOut.insert(gap, lane: last.lane)
                }
                var from = gap.lowerBound
                stream.cells.visit(open) { cell in
                    let entry = stream.entry(cell, &copies)
                    // Sixteen consecutive entries go to the same node in each turn, so that the group's progress needs
                    // few spans.
                    if turns?.isOurs(lot: entry.number >> 4, written: stream.cells.stamp(of: cell), at: nowMilliseconds)
                        ?? true
                    {
                        found.append((entry, isGapless ? min(from, entry.id) : entry.id))
                        taken += 1
                    } else {
                        passed += 1
                    }
                    from = entry.id.next ?? .max
                    return taken < limit && passed < Turns.reach
                }
            }
            if passed > 0 { offer.hasWithheld = true }
        }
        if found.first?.entry.lane != found.last?.entry.lane { found.sort { $0.entry.id < $1.entry.id } }
        for (entry, from) in found.prefix(limit) {
            offer.entries.append(entry)
            offer.progress.handedOut.insert(from...entry.id, lane: entry.lane)
            if stream.cells.key.partition.pointee.faults.contains(.spansCoverUnseen) {
                stream.forEachLane { last, _ in offer.progress.handedOut.insert(from...entry.id, lane: last.lane) }
            }
        }
        return offer
    }

    /// Whether the entry is still undelivered or unacknowledged in this group.
    public func needs(_ entry: StreamEntry) -> Bool {
        entry.id > start.floor && !progress.handedOut.contains(entry.id, lane: entry.lane) || claim(on: entry.id) != nil
    }

    // MARK: pending entries

    public var pendingCount: Int { stream.places(under: StreamName.pending.prefix(name)).count }

    /// The lowest and the highest pending id.
    public var pendingBounds: ClosedRange<StreamID>? {
        let places = stream.places(under: StreamName.pending.prefix(name))
        guard let last = places.last else { return nil }
        let ids = [places.lowerBound, last].map { StreamID(endOf: stream.cells.element(at: $0).name) }
        return min(ids[0], ids[1])...max(ids[0], ids[1])
    }

    public func claim(on id: StreamID) -> StreamClaim? {
        stream.read(StreamName.pending.prefix(name, then: id.bytes)).map { latest(of: id, $0) }
    }

    private func latest(of id: StreamID, _ first: StreamClaim) -> StreamClaim {
        stream.read(StreamName.reclaimed.prefix(name, then: id.bytes)) ?? first
    }

    /// Visits the pending entries from `id` on, in id order, until `body` returns false. `body` must not write.
    public func forEachPending(from id: StreamID = .zero, _ body: (StreamID, StreamClaim) -> Bool) {
        let end = stream.places(under: StreamName.pending.prefix(name)).upperBound
        let hasReclaimed = !stream.places(under: StreamName.reclaimed.prefix(name)).isEmpty
        stream.cells.visit(stream.place(of: StreamName.pending.prefix(name, then: id.bytes))..<end) { cell in
            let id = StreamID(endOf: cell.name)
            let first = StreamClaim(stream.bytes(cell.value))
            return body(id, hasReclaimed ? latest(of: id, first) : first)
        }
    }

    /// Whether the pending entry with this id has certainly arrived here, so that it was deleted if it is missing from
    /// the stream. One region's delivery can arrive before the entry itself, which a third region added.
    public func hasSeenEntry(_ id: StreamID) -> Bool {
        let partition = stream.cells.key.partition
        guard !partition.pointee.isStandalone,
            let stamp = StreamName.pending.prefix(name, then: id.bytes).withView({
                stream.cells.element($0).describe()?.stamp
            })
        else { return true }
        return stamp.replica == partition.pointee.replica || stamp <= partition.pointee.announcedCut
    }

    /// Makes the entry pending.
    public func deliver(_ id: StreamID, _ claim: StreamClaim) {
        var cell = StreamName.pending.prefix(name, then: id.bytes)
        stream.write(claim, as: cell)
        cell[0] = StreamName.reclaimed.rawValue
        cell.withView { _ = stream.removeCell($0) }
    }

    /// Notes a delivery with NOACK for conflict detection. Such a delivery writes no cell of its own.
    public func deliverAcknowledged(_ id: StreamID) {
        guard stream.cells.key.mayBeClaimed else { return }
        StreamName.pending.prefix(name, then: id.bytes).withView {
            _ = stream.cells.key.noteTake(of: $0, .write, dot: .zero)
        }
    }

    /// Replaces the claim on the entry, which must be pending.
    public func redeliver(_ id: StreamID, _ claim: StreamClaim) {
        stream.write(claim, as: StreamName.reclaimed.prefix(name, then: id.bytes))
    }

    /// Returns whether the entry was pending.
    @discardableResult
    public func acknowledge(_ id: StreamID) -> Bool {
        var cell = StreamName.reclaimed.prefix(name, then: id.bytes)
        cell.withView { _ = stream.removeCell($0) }
        cell[0] = StreamName.pending.rawValue
        return cell.withView { stream.removeCell($0) }
    }

    // MARK: consumers

    /// The group's consumers, sorted by name, each with its pending ids. A consumer that another region removed is
    /// listed while it has pending entries.
    public var consumers: [(name: [UInt8], times: ConsumerTimes, pending: [StreamID])] {
        var found: [[UInt8]: (times: ConsumerTimes, pending: [StreamID])] = [:]
        stream.forEachCell(under: StreamName.consumer.prefix(name)) { found[$0.array] = (ConsumerTimes($1), []) }
        forEachPending { id, claim in
            if claim.isReleased { return true }
            let time = claim.deliveredMilliseconds
            found[claim.consumer, default: (ConsumerTimes(seen: time, active: time), [])].pending.append(id)
            return true
        }
        return found.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map {
            ($0.key, $0.value.times, $0.value.pending)
        }
    }

    public var consumerCount: Int { stream.places(under: StreamName.consumer.prefix(name)).count }

    public func has(consumer: [UInt8]) -> Bool { times(of: consumer) != nil }

    private func times(of consumer: [UInt8]) -> ConsumerTimes? {
        stream.read(StreamName.consumer.prefix(name, then: consumer))
    }

    /// The resolution of a consumer's times. It is coarse because every update is replicated.
    private static var timesMilliseconds: Int64 { 50 }

    /// Updates the times at which the consumer was last seen and active, and creates the consumer if it does not exist.
    public func see(_ consumer: [UInt8], isActive: Bool) {
        let known = times(of: consumer)
        let now = nowMilliseconds
        if let known, abs(now - (isActive ? known.activeMilliseconds : known.seenMilliseconds)) < Self.timesMilliseconds
        {
            return
        }
        stream.write(
            ConsumerTimes(seen: now, active: isActive ? now : known?.activeMilliseconds ?? -1),
            as: StreamName.consumer.prefix(name, then: consumer))
        if known == nil { stream.cells.notify("xgroup-createconsumer") }
    }

    /// Removes the consumer and acknowledges its pending entries. `pending` must be the ids that `consumers` lists for
    /// it.
    public func remove(consumer: [UInt8], pending: [StreamID]) {
        for id in pending { acknowledge(id) }
        StreamName.consumer.prefix(name, then: consumer).withView { _ = stream.removeCell($0) }
    }
}

extension StreamHandle {
    public func group(_ name: ByteView) -> GroupHandle? {
        let name = name.array
        return read(StreamName.group.prefix(name)).map { GroupHandle(stream: self, name: name, start: $0) }
    }

    public var groups: [GroupHandle] {
        var groups: [GroupHandle] = []
        forEachCell(under: [StreamName.group.rawValue]) {
            groups.append(GroupHandle(stream: self, name: $0.array, start: GroupStart($1)))
        }
        return groups
    }

    public var gapEntryCount: Int { groups.reduce(0) { $0 + $1.gapEntryCount } }

    /// Whether the stream has records of XADD with IDMP, expired or not.
    public var hasIdempotentAdds: Bool { !places(under: [StreamName.idempotentOrder.rawValue]).isEmpty }

    /// Creates or repositions a group, for XGROUP CREATE and SETID. The group skips the entries up to `id` that this
    /// node has seen, and receives all others.
    public func startGroup(_ name: ByteView, at id: StreamID, entriesRead: Int64) {
        var start = GroupStart(id, top: ledger.top, entriesRead: entriesRead)
        if let former = group(name) {
            start.epoch = max(former.start.epoch &+ 1, UInt64(clamping: cells.key.context.pointee.wallMilliseconds))
            removeCells(under: StreamName.progress.prefix(former.name))
        } else {
            // Remove what other regions wrote concurrently with the destruction of an earlier group of this name.
            destroyGroup(name)
            start.epoch = ledger.nextEpoch
        }
        var progress = GroupProgress(epoch: start.epoch)
        progress.handedOut.insert(.zero...id, lane: ownLane)
        forEachLane { last, _ in progress.handedOut.insert(.zero...min(id, last.id), lane: last.lane) }
        write(start, as: StreamName.group.prefix(name.array))
        GroupHandle(stream: self, name: name.array, start: start).keep(progress)
    }

    public func destroyGroup(_ name: ByteView) {
        var ledger = ledger
        if let group = group(name) { ledger.nextEpoch = max(ledger.nextEpoch, group.start.epoch &+ 1) }
        keep(ledger)
        StreamName.group.prefix(name.array).withView { _ = removeCell($0) }
        for kind in [StreamName.progress, .consumer, .pending, .reclaimed] {
            removeCells(under: kind.prefix(name.array))
        }
    }
}
