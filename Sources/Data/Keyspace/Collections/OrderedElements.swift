/// Reads and writes by position or score, for lists, sorted sets and streams.
import A2Base
import A2CRDT

public enum ListEnd: Sendable {
    case left, right
}

extension CollectionHandle {
    /// The handle of an element that is about to be written. Pass false for `isNews` if the write leaves the value
    /// unchanged, so that listeners need no notification.
    @inline(__always)
    public func elementToChange(_ name: ByteView, isNews: Bool = true) -> KeyHandle {
        noteWrite(isNews: isNews)
        let element = element(name)
        collection.willChange(name, element.hash, &key.partition.pointee)
        return element
    }

    @inline(__always)
    var ranks: ElementRanks { ElementRanks(collection, &key.partition.pointee.ownedBytes) }

    /// Visits the elements at these positions, optionally in reverse, until `body` returns false.
    public func visit(_ places: Range<Int>, reversed: Bool = false, _ body: (CollectionElement) -> Bool) {
        ranks.visit(
            places, reversed: reversed, loose: { body(CollectionElement($0, key.value(of: $0))) },
            packed: { body(CollectionElement($0)) })
    }

    public func element(at place: Int) -> CollectionElement {
        ranks.withCell(
            at: place, key.context.pointee.placedScratch, loose: { CollectionElement($0, key.value(of: $0)) },
            packed: { CollectionElement($0) })
    }

    // MARK: sorted sets

    /// Nil for a non-member.
    public func score(of name: ByteView) -> Double? {
        let member = element(name)
        return member.liveEntry()?.entry.score ?? member.packedCell()?.score
    }

    /// The member's rank; nil for a non-member.
    public func place(of name: ByteView) -> Int? {
        guard let rank = score(of: name)?.orderedBits else { return nil }
        return ranks.countBefore(
            loose: { $0.rank == rank ? $0.entry.key < name : $0.rank < rank },
            packed: { $0.precedes(rank: rank, name: name) })
    }

    /// The number of members with a lower score, or also an equal one with `includingEqual`.
    public func count(below score: Double, includingEqual: Bool) -> Int {
        let rank = score.orderedBits
        func isBelow(_ other: UInt64) -> Bool { other < rank || includingEqual && other == rank }
        return ranks.countBefore(loose: { isBelow($0.rank) }, packed: { isBelow($0.score.orderedBits) })
    }

    /// The number of members whose name sorts before `name`, or also equals it with `includingEqual`. All members must
    /// have the same score, as for ZRANGEBYLEX.
    public func count(before name: ByteView, includingEqual: Bool) -> Int {
        func isBefore(_ other: ByteView) -> Bool { other < name || includingEqual && other == name }
        return ranks.countBefore(loose: { isBefore($0.entry.key) }, packed: { isBefore($0.name) })
    }

    /// ZADD of one member. An unchanged score (`isNews` is false) is rewritten only if there are peers, so that it wins
    /// over a concurrent remove.
    public func setScore(_ score: Double, of name: ByteView, isNews: Bool = true, mark: ScoreMark? = nil) {
        if !isNews, key.isStandalone { return }
        guard let mark, !key.isStandalone else { return spell(score) { set(name, to: .bytes($0), isNews: isNews) } }
        spell(score) { elementToChange(name, isNews: isNews).draftSet(.bytes($0), merging: .score(mark)) }
    }

    /// ZINCRBY. Concurrent increments add up. The caller ensures that the sum is not NaN. Returns the sum.
    /// Listeners are not notified of an increment that leaves the score unchanged (`isNews` is false).
    public func addToScore(_ amount: Double, of name: ByteView, isNews: Bool = true) -> Double {
        let member = elementToChange(name, isNews: isNews)
        let present = member.liveEntry()?.entry.score ?? 0
        let sum = present + amount
        if let whole = Int64(exactly: amount), Self.isExact(present), Self.isExact(sum), Self.isExact(amount),
            (try? member.increment(by: whole)) != nil
        {
            return sum
        }
        key.openDraft()
        var text: [UInt8] = []
        spell(sum) { text = $0.array }
        // Increments have 17 decimals. A sum with more would replicate as a new score and overwrite a concurrent one.
        guard mayRound(sum, after: amount), let rounded = text.withView({ Amount(rounding: $0) })?.text else {
            member.draftIncrementFloat(to: text)
            return sum
        }
        let score = rounded.withView { Double(text: $0) } ?? sum
        // Rounding may change the score even if the increment does not.
        noteWrite(isNews: score != present)
        member.draftIncrementFloat(to: rounded)
        return score
    }

    /// Whether a sum may be rounded to the decimals of an `Amount`, so that it can replicate as an increment. Larger doubles
    /// need no more than 17 decimals. A tiny score would keep fewer than twelve digits, but a tiny sum after a larger
    /// increment is only the residue of a cancellation.
    private func mayRound(_ sum: Double, after amount: Double) -> Bool {
        key.mayHaveConcurrentWrites && sum.magnitude < 0.1 && max(sum.magnitude, amount.magnitude) >= 1e-6
    }

    /// Whether the value is an integer in the range that a double represents exactly.
    private static func isExact(_ value: Double) -> Bool {
        value.magnitude <= 9_007_199_254_740_992 && value == value.rounded()
    }

    private func spell(_ score: Double, _ body: (ByteView) -> Void) {
        key.context.pointee.elementText.removeAll()
        key.context.pointee.elementText.append(double: score)
        body(key.context.pointee.elementText.view)
    }

    // MARK: streams

    /// How many cells have a name that sorts before this one.
    func countCells(before name: ByteView) -> Int { ranks.countBefore(name) }

    // MARK: lists

    /// Inserts an element before the one now at `place`, or appends it if `place` is the count. `end` is the side of a
    /// push, which determines the name of an empty list's first element.
    public func insert(_ value: NewValue, at place: Int, from end: ListEnd = .right) {
        let ranks = ranks
        let stamp = key.partition.pointee.stampForWrite(&key.context.pointee)
        let scratch = key.context.pointee.placedScratch
        ListName.write(
            to: &key.context.pointee.elementText, left: place > 0 ? ranks.name(at: place - 1, scratch) : nil,
            right: place < ranks.count ? ranks.name(at: place, scratch + SequenceName.bytesMax) : nil, stamp,
            number: collection.pointee.elementsNamed, from: end)
        collection.pointee.elementsNamed += 1
        set(key.context.pointee.elementText.view, to: value)
    }

    /// Like `visit`, but passes only the values, which avoids decoding the names of packed elements.
    public func visitValues(_ places: Range<Int>, reversed: Bool = false, _ body: (StringValue) -> Bool) {
        guard type == .list, ranks.looseCount == 0 else { return visit(places, reversed: reversed) { body($0.value) } }
        collection.pointee.storage.packed.sequence.visitTexts(places, reversed: reversed) { body(.bytes($0)) }
    }

    public func push(_ value: NewValue, _ end: ListEnd) {
        if case .bytes(let text) = value, PackedEnds(self)?.push(text, end) == true { return }
        insert(value, at: end == .left ? 0 : count, from: end)
    }

    /// LSET.
    public func replace(at place: Int, with value: NewValue) {
        withName(at: place) { name in
            if key.isStandalone {
                set(name, to: value)
                return
            }
            let element = elementToChange(name)
            if isPushedByDraft(element) { return element.set(value) }
            element.draftSet(value, merging: .replacesPushed)
        }
    }

    private func isPushedByDraft(_ element: KeyHandle) -> Bool {
        guard let entry = element.slot?.entry, entry.isDrafted else { return false }
        return key.context.pointee.draft.keys[entry.draftNumber].pointee.mergeRule.isLatest
    }

    /// Removes the elements at these positions. Removing the last element removes the whole key.
    public func remove(_ places: Range<Int>) {
        if places.isEmpty { return }
        if key.mayBeClaimed { noteTake(of: places) }
        let count = count
        if places.count == count, count > 1 { return key.partitionDraft.flush(collection) }
        let isPop = places.count == 1 && count > 1 && (places.lowerBound == 0 || places.upperBound == count)
        if isPop, PackedEnds(self)?.pop(places.lowerBound == 0 ? .left : .right) == true { return }
        for _ in batch(places) { withName(at: places.lowerBound) { _ = removeCell($0) } }
        if isPop, type == .sortedSet { ranks.prefetchPops(from: places.lowerBound == 0 ? .left : .right) }
    }

    /// LTRIM: removes the elements outside of these places.
    public func trim(to kept: Range<Int>) {
        if count - kept.count > 1 { key.openDraft() }
        if kept.isEmpty { return remove(0..<count) }
        remove(kept.upperBound..<count)
        remove(0..<kept.lowerBound)
    }

    private func withName(at place: Int, _ body: (ByteView) -> Void) {
        body(detached(ranks.name(at: place, key.context.pointee.placedScratch)))
    }
}
