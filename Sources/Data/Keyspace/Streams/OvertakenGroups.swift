/// DEL of a stream and XGROUP DESTROY win over concurrent group operations in other regions.
///
/// A remove affects only the cells that its author had seen. Reading from a group writes cells, so a consumer elsewhere
/// would keep a deleted stream alive, and its progress would hide the entries of the next one. The node that wrote such
/// cells therefore removes them when the remove arrives. That is an ordinary write, so nodes converge even if it is
/// skipped, as it is when the remove arrives by state transfer.
import A2Base
import A2CRDT

struct OvertakenGroups {
    let stream: DatabaseKey
    /// The name of the destroyed group; nil if the whole stream, and so every group, was removed.
    let group: [UInt8]?
    /// Only local writes up to this stamp are removed; later ones have seen the remove. Log replay computes the same
    /// stamp.
    let upTo: Stamp

    func remove(from key: KeyHandle) {
        // Not `changeCollection`, which would remove the value that has replaced the stream.
        guard case .found(let cells) = key.peekCollection(.stream) else { return }
        let stream = StreamHandle(cells)
        let names = stream.ownCells(of: self)
        if !names.isEmpty { key.partition.pointee.touch(cells.collection) }
        for name in names { name.withView { _ = stream.removeCell($0) } }
    }
}

extension Partition {
    /// Queues the removal of this node's concurrent group cells, after a peer's frame has destroyed `group`, or the
    /// whole stream for nil. Does nothing if the frame has seen all local writes.
    mutating func noteOvertaken(_ group: [UInt8]?, in stream: UnsafeMutablePointer<Collection>, by frame: FrameContext)
    {
        guard frame.origin != replica, !latestOwnStamp.isZero, !frame.covers(latestOwnStamp) else { return }
        if faults.contains(.keepsOvertakenGroups) { return }
        let key = DatabaseKey(database: stream.pointee.database, key: stream.pointee.owner.key.array)
        collections.overtaken.append(OvertakenGroups(stream: key, group: group, upTo: latestOwnStamp))
    }
}

extension StreamHandle {
    fileprivate func ownCells(of overtaken: OvertakenGroups) -> [[UInt8]] {
        // Keep the group if its epoch shows that this node had destroyed or reset it too. So a group that two regions
        // both recreate is kept.
        if let group = overtaken.group?.withView({ group($0) }), group.start.epoch >= ledger.nextEpoch { return [] }
        var kinds: [StreamName] = [.group, .progress, .consumer, .pending, .reclaimed]
        if overtaken.group == nil, length == 0 {
            kinds += [.ledger, .idempotenceLimits, .idempotentID, .idempotentOrder, .idempotenceCounts]
        }
        var names: [[UInt8]] = []
        for kind in kinds {
            let prefix = overtaken.group.map { kind.prefix($0) } ?? [kind.rawValue]
            cells.visit(places(under: prefix)) { cell in
                let isOtherGroup = kind == .group && overtaken.group != nil && cell.name.count > prefix.count
                let writers = cells.element(cell.name).state.cell.bases.map(\.dot)
                if !isOtherGroup, writers.allSatisfy({ $0.replica == overtaken.upTo.replica && $0 <= overtaken.upTo }) {
                    names.append(cell.name.array)
                }
                return true
            }
        }
        return names
    }
}

extension CellPlace {
    /// The group's name, if this is the cell that defines a consumer group.
    @inline(__always)
    var groupName: ByteView? {
        type.rules.hasStreamCells && !element.isEmpty && element[0] == StreamName.group.rawValue
            ? element.dropFirst(1) : nil
    }
}
