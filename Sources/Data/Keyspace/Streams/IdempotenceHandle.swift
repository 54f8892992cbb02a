/// A command's handle on the records with which a stream recognizes a repeated XADD. `IdempotentAdd` lists the cells.
///
/// No timer removes expired records: they stop counting, and each new record removes a few.
import A2Base
import A2CRDT

public struct IdempotenceHandle {
    private let stream: StreamHandle
    public let limits: IdempotenceLimits
    private let hasOwnLimits: Bool

    /// How many records of any producer are checked for expiry with each new one. Above 1, so that they cannot pile up.
    private static var sweptPerRecord: Int { 4 }

    /// `standard` applies unless XCFGSET has set the stream's limits.
    public init(_ stream: StreamHandle, standard: IdempotenceLimits) {
        let own: IdempotenceLimits? = stream.read(IdempotenceLimits.name)
        self.stream = stream
        limits = own ?? standard
        hasOwnLimits = own != nil
    }

    /// Whether the stream has ever had a record, or has limits of its own.
    public var isUsed: Bool { hasOwnLimits || counts.added > 0 }

    private func isExpired(_ entry: StreamID) -> Bool {
        let now = stream.cells.key.nowMilliseconds - stream.cells.key.context.pointee.clockOffsetMilliseconds
        return entry.milliseconds <= UInt64(clamping: now - Int64(limits.durationSeconds) * 1000)
    }

    /// The id of the entry that an earlier XADD with this idempotent id has made; nil if there is no unexpired record.
    /// The entry may have been deleted since.
    public func entry(producer: [UInt8], idempotentID: [UInt8]) -> StreamID? {
        let target: IdempotentAdd.Target? = stream.read(StreamName.idempotentID.prefix(producer, then: idempotentID))
        return target.flatMap { isExpired($0.entry) ? nil : $0.entry }
    }

    public func record(_ add: IdempotentAdd) {
        stream.write(IdempotentAdd.Target(add.entry), as: add.lookupName)
        add.orderName.withView { stream.cells.elementToChange($0).set(.bytes(.empty)) }
        count { $0.added &+= 1 }
        let own = stream.places(under: StreamName.idempotentOrder.prefix(add.producer))
        let all = stream.places(under: [StreamName.idempotentOrder.rawValue])
        var going = records(at: own.dropLast(limits.recordsMax))
        for _ in 0..<Self.sweptPerRecord {
            let place = all.lowerBound + Int(stream.cells.key.context.pointee.random.next() % UInt64(all.count))
            going += records(at: place..<place + 1).filter { isExpired($0.entry) }
        }
        for old in going { remove(old) }
    }

    private func remove(_ add: IdempotentAdd) {
        add.orderName.withView { _ = stream.removeCell($0) }
        // The idempotent id may have been used again, after its expiry or in another region.
        let target: IdempotentAdd.Target? = stream.read(add.lookupName)
        if target?.entry == add.entry { add.lookupName.withView { _ = stream.removeCell($0) } }
    }

    private func records(at places: Range<Int>) -> [IdempotentAdd] {
        var found: [IdempotentAdd] = []
        stream.cells.visit(places) { cell in
            if let add = IdempotentAdd(orderName: cell.name) { found.append(add) }
            return true
        }
        return found
    }

    /// The records that have not expired.
    public var records: [IdempotentAdd] {
        records(at: stream.places(under: [StreamName.idempotentOrder.rawValue])).filter { !isExpired($0.entry) }
    }

    /// As in Redis, a change of the limits discards all records.
    public func setLimits(_ new: IdempotenceLimits) {
        stream.write(new, as: IdempotenceLimits.name)
        if new == limits { return }
        for kind in [StreamName.idempotentID, .idempotentOrder] { stream.removeCells(under: [kind.rawValue]) }
    }

    /// The sums over all writers.
    public var counts: IdempotenceCounts {
        var sum = IdempotenceCounts(added: 0, duplicates: 0)
        stream.forEachCell(under: [StreamName.idempotenceCounts.rawValue]) { _, value in
            let share = IdempotenceCounts(value)
            sum.added &+= share.added
            sum.duplicates &+= share.duplicates
        }
        return sum
    }

    public func countDuplicate() { count { $0.duplicates &+= 1 } }

    private func count(_ change: (inout IdempotenceCounts) -> Void) {
        let name = IdempotenceCounts.name(lane: stream.ownLane)
        var share = stream.read(name) ?? IdempotenceCounts(added: 0, duplicates: 0)
        change(&share)
        stream.write(share, as: name)
    }
}
