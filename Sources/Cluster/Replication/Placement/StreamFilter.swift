/// Filters a link's stream by the partitions that its downstream holds.
import A2Backlog
import A2Base
import A2NodeState
import A2PeerWire

struct StreamFilter {
    private(set) var number: UInt64 = 0
    private(set) var confirmed = PartitionSet.all
    private(set) var takingClients = PartitionSet.all
    private(set) var wanted = PartitionSet.all
    private(set) var isActive = false
    /// The partitions that the peer's acknowledgements were last counted for.
    var counted: PartitionSet?
    /// The last backlog position sent to the peer. A position without frames is sent only after a heartbeat
    /// (`isPositionDue`), or if a client waits for one.
    var sentPosition: UInt64 = 0
    var isPositionDue = false

    /// A part of the backlog that `SharedPass` has read, and the positions of the entries in it that the peer wants.
    fileprivate var indexed: Range<UInt64> = 0..<0
    fileprivate var positions: ArraySlice<UInt64> = []

    /// The first backlog position at or after `cursor` whose entry the peer may want. Returns `cursor` itself outside
    /// the `indexed` range.
    @inline(__always)
    mutating func nextCandidate(from cursor: UInt64) -> UInt64 {
        guard indexed.contains(cursor) else { return cursor }
        while let first = positions.first, first < cursor { positions.removeFirst() }
        return positions.first ?? indexed.upperBound
    }

    mutating func adopt(_ holding: Holding, number: UInt64) {
        indexed = 0..<0
        positions = []
        self.number = number
        confirmed = holding.confirmed
        takingClients = holding.takingClients
        wanted = holding.held
        isActive = wanted != .all
    }

    /// Removes the frames that the peer does not want from the complete frames after `mark`.
    @inline(__always)
    func apply(to buffer: inout ByteBuffer, from mark: Int) {
        if isActive { remove(from: &buffer, mark) }
    }

    private func remove(from buffer: inout ByteBuffer, _ mark: Int) {
        var rest = buffer.view.dropFirst(mark)
        if let (partition, byteCount) = try? FrameCodec.place(of: rest), byteCount == rest.count {
            if !wanted.contains(partition) { buffer.truncate(to: mark) }
            return
        }
        var kept = ByteBuffer()
        while let (partition, byteCount) = try? FrameCodec.place(of: rest) {
            if wanted.contains(partition) { kept.append(rest.slice(0, byteCount)) }
            rest = rest.dropFirst(byteCount)
        }
        assert(rest.isEmpty, "this node's own frames cannot be read")
        buffer.truncate(to: mark)
        buffer.append(kept.view)
    }
}

/// Reads the new part of the backlog once for all filtered links that are up to date. Each of them wants few of the
/// entries, and would otherwise copy them all.
struct SharedPass {
    private var end: UInt64 = 0

    /// With fewer links the pass costs more than it saves.
    private static var linksMin: Int { 4 }

    mutating func run(_ network: PeerNetwork) {
        let limit = network.sendableEnd
        guard network.holdings.isSpread, limit > end else { return }
        let links = Array(network.upstreams).filter { $0.sending.filter.isActive && $0.sending.cursor >= end }
        guard links.count >= Self.linksMin, let start = links.map(\.sending.cursor).min() else {
            end = limit
            return
        }
        let wanted = links.map(\.sending.filter.wanted)
        var positions = [ArraySlice<UInt64>](repeating: [], count: links.count)
        var buffer = ByteBuffer()
        end = start
        while end < limit, let (partitions, next) = Self.read(network.node.backlog, at: end, &buffer) {
            if !partitions.isEmpty {
                for index in links.indices where wanted[index].intersects(partitions) { positions[index].append(end) }
            }
            end = next
        }
        for (link, positions) in zip(links, positions) {
            link.sending.filter.indexed = start..<end
            link.sending.filter.positions = positions
        }
        // The backlog has overrun the slowest link, so the next pass must not start from that link's position.
        if end < network.node.backlog.readableRange.lowerBound { end = limit }
    }

    /// The partitions of this node's frames in the backlog entry at `position`, and the next entry's position. Nil if
    /// the entry cannot be read now.
    private static func read(
        _ backlog: Backlog, at position: UInt64, _ buffer: inout ByteBuffer
    ) -> (partitions: PartitionSet, next: UInt64)? {
        buffer.removeAll()
        switch backlog.read(at: position, into: &buffer) {
        case .end, .lost: return nil
        case .skipped(let next): return (PartitionSet(), next)
        case .largeFrame(_, let next): return (PartitionSet(FrameCodec.partition(ofOwn: buffer.view)), next)
        case .frame(let next):
            var partitions = PartitionSet()
            var rest = buffer.view
            while let (partition, byteCount) = try? FrameCodec.place(of: rest) {
                partitions.insert(partition)
                rest = rest.dropFirst(byteCount)
            }
            return (partitions, next)
        }
    }
}
