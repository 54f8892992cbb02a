/// When a key expires. An EXPIRE or PERSIST stays until a node that saw it replaces it; of those that stay the longest
/// wins.
///
/// Deadlines go by the clocks of machines; stamps may run ahead of them, after a restart or behind a peer whose clock
/// leads. So two rules stand beside the deadline. A write to a living key whose stamp is later than the deadline writes
/// the whole key anew (`DeltaComposition`). And `reach` says which stamps end with the key.
import Base

public struct DeadlineRegister: Equatable, Sendable {
    public struct Entry: Equatable, Sendable {
        public var dot: Stamp
        /// Unix milliseconds; `.max` is PERSIST.
        public var deadline: Int64

        public init(dot: Stamp, deadline: Int64) {
            self.dot = dot
            self.deadline = deadline
        }
    }

    public static let persist = Int64.max
    /// So long after a deadline was set other nodes may still write without having heard of it.
    private static let hearingMilliseconds: Int64 = 5000

    /// In dot order.
    public internal(set) var entries: [Entry] = []

    public init() {}

    public var isBlank: Bool { entries.isEmpty }

    public var latest: Int64? { entries.map(\.deadline).max() }

    mutating func insert(_ entry: Entry) {
        guard !entries.contains(where: { $0.dot == entry.dot }) else { return }
        entries.insert(entry, at: entries.firstIndex { $0.dot > entry.dot } ?? entries.count)
    }

    mutating func clear(_ covers: (Stamp) -> Bool) { entries.removeAll { covers($0.dot) } }

    /// The deadline in force. `base` is the visible value's own: it counts when it was written after every
    /// entry, which it then cannot have replaced.
    func effective(base: CellBase?) -> Int64? {
        guard let newest = entries.last, let longest = latest else { return base?.deadline }
        guard let base, base.dot > newest.dot else { return longest == Self.persist ? nil : longest }
        guard let own = base.deadline, longest != Self.persist else { return nil }
        return max(own, longest)
    }

    /// What has a stamp before this time ends with the key at `deadline`. That is the deadline itself, but where the
    /// stamps had passed it already when it was set. `base` is the visible value.
    func reach(of deadline: Int64, base: CellBase?) -> Int64 {
        var latest = entries.last?.dot ?? .zero
        if let base, base.deadline != nil { latest = max(latest, base.dot) }
        if latest.isZero || latest.unixMilliseconds < deadline { return deadline }
        return latest.unixMilliseconds + Self.hearingMilliseconds
    }
}

extension KeyState {
    /// Of the cell that holds a collection's deadline as text, "0" for none: the state with only the longest of its
    /// concurrent values. Readers and settling go by this, where any other cell shows its latest value.
    public var withLongestDeadline: KeyState {
        func end(_ base: CellBase) -> Int64 {
            base.value.withView { $0.canonicalInteger }.flatMap { $0 > 0 ? $0 : nil } ?? DeadlineRegister.persist
        }
        guard cell.bases.count > 1, let longest = cell.bases.max(by: { end($0) < end($1) }) else { return self }
        var state = self
        state.cell.bases = [longest]
        return state
    }

    /// What a reader sees of the cell at this place.
    public func visible(_ place: CellPlace, at unixMilliseconds: Int64) -> [UInt8]? {
        (place.part == .deadline ? withLongestDeadline : self).visible(at: unixMilliseconds)
    }
}
