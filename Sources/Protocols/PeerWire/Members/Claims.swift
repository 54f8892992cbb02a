/// A member's part in the quorums of each partition, as its row of the member table records it; see `ClaimKeeper`.
///
///     varint size, then nothing, or runs of equal claims that cover all partitions: varint length, varint counter
import A2Base

/// A counter that cycles through the states, so that two versions merge by their maximum.
public struct Claim: Equatable, Sendable {
    public enum State: UInt32, CaseIterable, Sendable {
        /// No quorum write depends on the member.
        case released
        /// The member has a new copy, and is earning its vote.
        case open
        /// Like `open`, but the member may have lost writes that it acknowledged, so it counts as silent.
        case reopened
        case voting
        /// The member has given up its vote, and still answers for its writes.
        case resigned
        /// The member has lost its vote, and counts as silent.
        case ended
    }

    fileprivate var counter: UInt32 = 0
    private static let cycle = UInt32(State.allCases.count)

    public var state: State { State(rawValue: counter % Self.cycle) ?? .ended }

    /// Moves forward in the cycle to the state `next`. The counter saturates instead of overflowing, because counters
    /// also come from peers.
    public mutating func advance(to next: State) {
        counter += min((next.rawValue + Self.cycle - state.rawValue) % Self.cycle, .max - counter)
    }
}

public struct Claims: Equatable, Sendable {
    /// By partition; empty while all are zero.
    private var counters: [UInt32] = []
    /// The cached encoding of `counters`, because a row is compared and sent far more often than it changes.
    private var encoded: [UInt8] = []
    public private(set) var areAllReleased = true

    public init() {}

    public init(_ claims: [Claim]) {
        precondition(claims.count == Slots.partitionCount, "one claim for each partition")
        guard claims.contains(where: { $0.counter > 0 }) else { return }
        counters = claims.map(\.counter)
        areAllReleased = claims.allSatisfy { $0.state == .released }
        var out = ByteBuffer(capacity: 64)
        var rest = counters[...]
        while let counter = rest.first {
            let length = rest.prefix { $0 == counter }.count
            out.append(varint: length)
            out.append(varint: Int(counter))
            rest.removeFirst(length)
        }
        encoded = out.array
    }

    public static func == (left: Claims, right: Claims) -> Bool { left.encoded == right.encoded }

    public subscript(partition: Int) -> Claim { Claim(counter: counters.isEmpty ? 0 : counters[partition]) }

    public var all: [Claim] { (0..<Slots.partitionCount).map { self[$0] } }

    mutating func formJoin(_ other: Claims) {
        if counters.isEmpty { self = other }
        guard self != other, !other.counters.isEmpty else { return }
        self = Claims(zip(counters, other.counters).map { Claim(counter: max($0, $1)) })
    }

    init?(_ bytes: ByteView) {
        var reader = ByteReader(bytes)
        while !reader.isAtEnd {
            let length = Int(clamping: reader.varint())
            guard let counter = UInt32(exactly: reader.varint()), reader.isValid,
                length <= Slots.partitionCount - counters.count, length > 0
            else { return nil }
            counters += Array(repeating: counter, count: length)
            if Claim(counter: counter).state != .released { areAllReleased = false }
        }
        guard counters.isEmpty || counters.count == Slots.partitionCount else { return nil }
        encoded = bytes.array
    }

    func encode(to out: inout ByteBuffer) {
        out.append(varint: encoded.count)
        out.append(encoded)
    }
}
