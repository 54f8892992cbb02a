/// Reading a stream that several nodes write, without missing an entry.
///
/// XREAD continues after the last id that it returned, so it would miss an entry with a lower id that arrives later. An
/// ordered reader therefore sees an entry only when no other node can add one before it. That holds for a node if:
///
/// - One of its frames depends on the entry, so its later ids are higher and its earlier entries have arrived. A node
///   acknowledges a received entry with an empty frame, a *receipt*, so this takes one round trip.
/// - Or its fence has passed the entry's id. That takes until its next heartbeat, and needs no receipt.
import A2Base
import A2CRDT

extension StreamHandle {
    /// Whether entries, trimmed ones included, were added by more than one replica.
    public var hasSeveralWriters: Bool {
        if cells.key.isStandalone { return false }
        let replicas = ledger.numbers.lazy.map { $0.lane & 1023 }
        return replicas.contains { $0 != replicas.first }
    }

    /// How many of the ascending `entries` an ordered reader may see. It does not wait for a node that has been silent
    /// for `patienceMilliseconds`, nor for a non-member.
    public func orderedCount(
        of entries: [StreamEntry], patienceMilliseconds: Int64, isMember: (Replica) -> Bool
    ) -> Int {
        let partition = cells.key.partition
        let now = cells.key.nowMilliseconds
        let heard = partition.pointee.causal.fences.stamps.filter {
            $0.replica != partition.pointee.replica && now - $0.unixMilliseconds < patienceMilliseconds
        }
        let fenced = heard.map { UInt64($0.unixMilliseconds) }.min() ?? .max
        guard let first = entries.firstIndex(where: { $0.id.milliseconds >= fenced }) else { return entries.count }
        let awaited = heard.filter { isMember($0.replica) }
        let firstHidden = entries[first...].firstIndex { entry in
            let stamp = stamp(of: entry)
            // Stop withholding an entry after `patienceMilliseconds`, because no fence ever passes an id that a client
            // chose far in the future.
            if now - stamp.unixMilliseconds >= patienceMilliseconds { return false }
            return !awaited.allSatisfy { fence in
                fence.replica == stamp.replica || partition.pointee.hasFrame(of: fence.replica, dependingOn: stamp)
                    || UInt64(fence.unixMilliseconds) > entry.id.milliseconds
            }
        }
        return firstHidden ?? entries.count
    }

    private func stamp(of entry: StreamEntry) -> Stamp {
        StreamName.withEntry(entry.id, lane: entry.lane) { name in
            let element = cells.element(name)
            guard let cell = element.slot?.entry else { return element.packedCell()?.stamp ?? .zero }
            return cell.isDrafted ? cells.key.partition.pointee.draftStamp : cell.stamp
        }
    }
}

/// The streams to which peers' frames have added entries since the last receipts were written.
public struct StreamReceipts {
    private var streams: [DatabaseKey] = []

    public init() {}

    mutating func note(_ place: CellPlace) {
        guard StreamName.isOfEntry(place.element) else { return }
        if let last = streams.last, last.database == place.database, last.key.withView({ $0 == place.key }) { return }
        streams.append(DatabaseKey(CellPlace(database: place.database, key: place.key)))
    }

    public mutating func takeAll() -> [DatabaseKey] { exchange(&streams, with: []) }
}

extension Partition {
    fileprivate func hasFrame(of replica: Replica, dependingOn stamp: Stamp) -> Bool {
        causal.dependencyChain.origins.contains { $0.replica == replica && $0.versions.covers(stamp) }
    }

    /// Begins an empty frame if the stream has several writers and no frame of this node depends on its latest entries yet.
    /// Returns whether it did.
    public mutating func draftReceipt(for key: DatabaseKey, _ context: inout ExecutionContext) -> Bool {
        guard causal.hasDependenciesToTell else { return false }
        var isNeeded = false
        withHandle(key, &context) { key in
            guard case .found(let cells) = key.peekCollection(.stream) else { return }
            isNeeded = StreamHandle(cells).hasSeveralWriters
        }
        if isNeeded { _ = stampForWrite(&context) }
        return isNeeded
    }
}
