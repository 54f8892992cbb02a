/// The partitions that a node holds, and their phases. A node alone decides this, and announces it on every link.
///
///     holding = flags(1) phases(128)     two partitions in each byte, the even one in its low bits
///     flags   = 1: takes writes, 2: is behind, 4: has a slow clock
import A2Base

public struct Holding: Equatable, Sendable {
    private var filling = PartitionSet()
    private var serving = PartitionSet()
    /// The partitions in the phase `confirmed`. Those that are leaving are not included.
    public private(set) var confirmed = PartitionSet()
    private var leaving = PartitionSet()
    /// The node's write gate is open.
    public var takesWrites = true
    /// The node has been away, and has not caught up with the other holders yet.
    public var isBehind = false
    /// Only a node of 0.12 sets this, because it does not correct its clock.
    public var hasSlowClock = false

    /// The partition that every node holds. It contains the keys with the hash tag {a2}, and so the users, scripts and
    /// functions.
    public static let sharedPartition = 184
    /// The holding of every node while the cluster is not spread.
    public static let everything = Holding(confirmed: .all)

    public init(confirmed: PartitionSet) { self.confirmed = confirmed }

    public subscript(partition: Int) -> HoldingPhase {
        get {
            if confirmed.contains(partition) { return .confirmed }
            if leaving.contains(partition) { return .leaving }
            if serving.contains(partition) { return .serving }
            return filling.contains(partition) ? .filling : .absent
        }
        set {
            func place(_ set: inout PartitionSet, _ phase: HoldingPhase) {
                if phase == newValue { set.insert(partition) } else { set.remove(partition) }
            }
            place(&filling, .filling)
            place(&serving, .serving)
            place(&confirmed, .confirmed)
            place(&leaving, .leaving)
        }
    }

    public func partitions(in phase: HoldingPhase) -> PartitionSet {
        switch phase {
        case .absent: held.complement
        case .filling: filling
        case .serving: serving
        case .confirmed: confirmed
        case .leaving: leaving
        }
    }

    public var held: PartitionSet { complete.union(unconfirmed) }
    public var takingClients: PartitionSet { serving.union(confirmed) }
    public var complete: PartitionSet { confirmed.union(leaving) }
    public var unconfirmed: PartitionSet { filling.union(serving) }
    /// Whether all partitions are confirmed, whatever the write gate is.
    public var isEverything: Bool { confirmed == .all }

    public func encode(to out: inout ByteBuffer) {
        out.append(UInt8(takesWrites ? 1 : 0) | UInt8(isBehind ? 2 : 0) | UInt8(hasSlowClock ? 4 : 0))
        for even in stride(from: 0, to: Slots.partitionCount, by: 2) {
            out.append(self[even].rawValue | self[even + 1].rawValue << 4)
        }
    }

    /// Nil for malformed input.
    public init?(_ reader: inout ByteReader) {
        let flags = reader.byte()
        takesWrites = flags & 1 != 0
        isBehind = flags & 2 != 0
        hasSlowClock = flags & 4 != 0
        for even in stride(from: 0, to: Slots.partitionCount, by: 2) {
            let byte = reader.byte()
            guard let low = HoldingPhase(rawValue: byte & 15), let high = HoldingPhase(rawValue: byte >> 4) else {
                return nil
            }
            add(even, low)
            add(even + 1, high)
        }
        guard reader.isValid, flags < 8, self[Self.sharedPartition] == .confirmed else { return nil }
    }

    private mutating func add(_ partition: Int, _ phase: HoldingPhase) {
        switch phase {
        case .absent: break
        case .filling: filling.insert(partition)
        case .serving: serving.insert(partition)
        case .confirmed: confirmed.insert(partition)
        case .leaving: leaving.insert(partition)
        }
    }
}

extension Holding: CustomStringConvertible {
    /// For example "61 of 256 partitions, 4 filling".
    public var description: String {
        let moving = [HoldingPhase.filling, .serving, .leaving].filter { !partitions(in: $0).isEmpty }
        return "\(held.count) of \(Slots.partitionCount) partitions"
            + moving.map { ", \(partitions(in: $0).count) \($0.name)" }.joined()
    }
}
