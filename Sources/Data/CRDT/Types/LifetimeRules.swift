/// Computes a key's expiry from its lifetime marks, and defines how writes change the marks.
///
/// 1. Every write records the deadline that it saw, so a write that outlives a concurrent DEL keeps it.
/// 2. A key has a deadline only if a mark applies to one of its births. So an EXPIRE does not end a key created concurrently.
/// 3. Then the longest EXPIRE counts. Kept deadlines count only if there is no EXPIRE.
/// 4. A life that had ended before a later birth stays ended, whatever the deadline of the later life.
///
/// The result is the expiry horizon: writes stamped before it are invisible. The rules are shared by two kinds of
/// storage, `Lifetime` on the heap and `CompactLifetime` inside an entry.
import A2Base

public protocol LifetimeRules {
    /// The number of marks. They are indexed in the order of their dots.
    var count: Int { get }
    subscript(index: Int) -> LifetimeMark { get set }
    mutating func remove(at index: Int)
    /// Returns false if there is no room.
    mutating func insert(_ mark: LifetimeMark, at index: Int) -> Bool
    var faults: Faults { get }
}

extension LifetimeRules {
    public var isBlank: Bool { count == 0 }

    public var hasDeadlines: Bool { contains { $0.hasDeadline } }

    @inline(__always)
    public func contains(where matches: (LifetimeMark) -> Bool) -> Bool {
        for index in 0..<count where matches(self[index]) { return true }
        return false
    }

    // MARK: reading

    /// The deadline in force, in Unix milliseconds; nil if there is none. The marks before the expiry horizon must have
    /// been removed.
    public func deadline(of set: WinningSet?) -> Int64? {
        end(before: .distantFuture, set).flatMap { $0 == Lifetime.never ? nil : $0 }
    }

    /// The earliest time at which any part of the key expires; `Lifetime.longAgo` if an earlier life has ended.
    public func firstEnd(of set: WinningSet?) -> Int64? {
        if count == 0 { return set?.deadline }
        return endOfEarlierLife(set) != nil ? Lifetime.longAgo : deadline(of: set)
    }

    /// One step towards the expiry horizon: returns a time before which writes have expired, or nil if nothing has
    /// expired. The caller removes the parts stamped before the result and calls again.
    public func nextHorizon(of set: WinningSet?, at unixMilliseconds: Int64) -> Int64? {
        if let ended = endOfEarlierLife(set) { return ended }
        guard let deadline = deadline(of: set), deadline <= unixMilliseconds else { return nil }
        // Stamps may run ahead of wall clocks, after a restart or because of a peer with a fast clock. Writes on nodes
        // that have not yet received the deadline are then stamped after it, although they happened before it.
        let latest = latestWrite(under: deadline, before: .distantFuture, set)
        return latest < deadline ? deadline : latest + Lifetime.propagationMilliseconds
    }

    /// The expiry horizon of a key without a SET, such as a collection: writes stamped before it have expired. Zero if
    /// none has.
    public func horizon(at unixMilliseconds: Int64) -> Int64 {
        guard var horizon = nextHorizon(of: nil, at: unixMilliseconds) else { return 0 }
        var rest = self
        while true {
            rest.hide(before: horizon)
            guard let next = rest.nextHorizon(of: nil, at: unixMilliseconds) else { return horizon }
            horizon = next
        }
    }

    /// The deadline that rules 2 and 3 in this file's header give for the births before `limit`. Nil if no mark
    /// applies; `Lifetime.never` after a PERSIST.
    private func end(before limit: Stamp, _ set: WinningSet?) -> Int64? {
        var firstBirth = Stamp.distantFuture
        var lastBirth = Stamp.zero
        var latestLife = Stamp.zero
        var (expire, kept): (Int64?, Int64?)
        func note(birth: Stamp) {
            firstBirth = min(firstBirth, birth)
            lastBirth = max(lastBirth, birth)
        }
        for index in 0..<count {
            let mark = self[index]
            if mark.flags.contains(.birth), mark.dot < limit { note(birth: mark.dot) }
            guard counts(mark, before: limit) else { continue }
            latestLife = max(latestLife, mark.life)
            if mark.flags.contains(.expire) || faults.contains(.keptDeadlinesCompete) {
                expire = max(expire ?? .min, mark.deadline)
            } else {
                kept = max(kept ?? .min, mark.deadline)
            }
        }
        if let set, set.dot < limit {
            note(birth: set.dot)
            if let own = ownDeadline(of: set) {
                expire = max(expire ?? .min, own)
                latestLife = max(latestLife, set.dot)
            }
        }
        // Without births, as after a concurrent DEL, every mark counts. Otherwise some mark must have seen a birth: an
        // EXPIRE of a deleted key must not end its successor. The earliest birth is enough, or a key that two regions
        // created would lose the TTL that one of them set.
        if lastBirth.isZero || faults.contains(.ignoresBirths) { return expire ?? kept }
        return latestLife >= (faults.contains(.needsEveryBirth) ? lastBirth : firstBirth) ? expire ?? kept : nil
    }

    @inline(__always)
    private func counts(_ mark: LifetimeMark, before limit: Stamp) -> Bool {
        mark.hasDeadline && (mark.life < limit || mark.flags.contains(.spansLives) && !faults.contains(.noSpannedLives))
    }

    private func ownDeadline(of set: WinningSet) -> Int64? {
        guard let deadline = set.deadline else { return nil }
        let isReplaced = contains { $0.life >= set.dot && !$0.flags.isDisjoint(with: [.expire, .replacesSettled]) }
        return isReplaced ? nil : deadline
    }

    /// The time of the latest write that set or saw this deadline, or a shorter one.
    private func latestWrite(under deadline: Int64, before limit: Stamp, _ set: WinningSet?) -> Int64 {
        var latest = Int64.min
        for index in 0..<count where counts(self[index], before: limit) && self[index].deadline <= deadline {
            latest = self[index].dot.unixMilliseconds
        }
        guard let set, set.dot < limit, let own = ownDeadline(of: set), own <= deadline else { return latest }
        return max(latest, set.dot.unixMilliseconds)
    }

    /// The end of a life that had expired before a later birth (rule 4), for the earliest such birth; nil if there is
    /// none.
    private func endOfEarlierLife(_ set: WinningSet?) -> Int64? {
        if count == 0 || faults.contains(.revivesEndedLives) { return nil }
        // Fast path: usually every deadline is later than every birth.
        let latest = max(self[count - 1].dot, set?.dot ?? .zero).unixMilliseconds
        guard (set?.deadline ?? .max) <= latest || contains(where: { $0.deadline <= latest }) else { return nil }
        var earliest: (birth: Stamp, end: Int64)?
        func look(before birth: Stamp) {
            guard birth < (earliest?.birth ?? .distantFuture),
                self[0].dot < birth || set.map({ $0.dot < birth }) == true,
                let deadline = end(before: birth, set), deadline <= birth.unixMilliseconds
            else { return }
            let end = max(deadline, latestWrite(under: deadline, before: birth, set) + 1)
            if end <= birth.unixMilliseconds { earliest = (birth, end) }
        }
        for index in 0..<count where self[index].flags.contains(.birth) { look(before: self[index].dot) }
        if let set { look(before: set.dot) }
        return earliest?.end
    }

    // MARK: local writes

    /// The change of the marks that a local write to an unexpired key must put in its record; nil if none is needed.
    /// `deadline` is that of an EXPIRE, `Lifetime.never` for PERSIST, and otherwise nil. `cut` is the stable cut that
    /// this node has announced. `remove` is called for each later mark that the write must cancel by name. The caller
    /// must have removed the marks before the expiry horizon.
    public func change(
        setting deadline: Int64?, of set: WinningSet?, by replica: Replica, cut: Stamp,
        removing remove: (MarkRemoval) -> Void
    ) -> LifetimeChange? {
        let inForce = end(before: .distantFuture, set)
        // Deadlines that apply to no birth would come into force if a concurrent DEL removed the births.
        let removesOrphans = inForce == nil && !faults.contains(.keepsOrphanMarks) && hasDeadlines
        var change = deadline.map { LifetimeChange(expireAt: $0) } ?? LifetimeChange()
        if deadline == nil, let inForce, inForce != Lifetime.never {
            let holdsSettled = contains { $0.flags.contains(.expire) && $0.dot <= cut }
            let isOwn = set.flatMap { ownDeadline(of: $0) } != nil
            change = LifetimeChange(
                flags: holdsSettled || isOwn ? .kept : [.kept, .replacesSettled], deadline: inForce)
        }
        if deadline == nil, removesOrphans { change.flags.insert(.replacesSettled) }
        var replacesKept = false
        for index in 0..<count {
            let mark = self[index]
            let isOwn = mark.dot.replica == replica
            if mark.flags.contains(.kept), isOwn || mark.dot <= cut { replacesKept = true }
            guard mark.dot > cut, mark.hasDeadline else { continue }
            if removesOrphans || deadline != nil && faults.contains(.expireRemovesKept) {
                remove(MarkRemoval(dot: mark.dot, roles: .deadlines))
            } else if deadline != nil, mark.flags.contains(.expire), !isOwn {
                remove(MarkRemoval(dot: mark.dot, roles: .expire))
            }
        }
        guard !change.flags.isDisjoint(with: .deadlines) else {
            return replacesKept || removesOrphans ? change : nil
        }
        let life = latestBirth(set)
        if life > cut { change.life = life }
        if spansLives(upTo: life, set, withDeadlines: !removesOrphans) { change.flags.insert(.spansLives) }
        return change
    }

    private func latestBirth(_ set: WinningSet?) -> Stamp {
        var latest = set?.dot ?? .zero
        for index in 0..<count where self[index].flags.contains(.birth) { latest = max(latest, self[index].dot) }
        return latest
    }

    /// Whether the key has traces of a birth before `life`.
    private func spansLives(upTo life: Stamp, _ set: WinningSet?, withDeadlines: Bool) -> Bool {
        set.map { $0.dot < life } == true
            || contains { mark in
                mark.flags.contains(.birth) && mark.dot < life
                    || mark.hasDeadline && (mark.life < life || withDeadlines && mark.flags.contains(.spansLives))
            }
    }

    // MARK: merging

    /// Removes the marks that a record replaces implicitly.
    public mutating func removeReplaced(by change: LifetimeChange, stamp: Stamp, cut: Stamp) {
        let isExpire = change.flags.contains(.expire)
        let settled: LifetimeMark.Flags = isExpire || change.flags.contains(.replacesSettled) ? .deadlines : .kept
        removeRoles { dot in
            if dot >= stamp { return [] }
            let own: LifetimeMark.Flags = dot.replica != stamp.replica ? [] : isExpire ? .deadlines : .kept
            return dot <= cut ? own.union(settled) : own
        }
    }

    public mutating func remove(_ removal: MarkRemoval) { removeRoles { $0 == removal.dot ? removal.roles : [] } }

    /// Adds the mark of a record, without the roles that a later record has removed already. Returns false if there is no room.
    public mutating func add(
        _ change: LifetimeChange, stamp: Stamp, cut: Stamp, without removed: LifetimeMark.Flags = []
    ) -> Bool {
        let life = change.flags.contains(.birth) ? stamp : max(change.life, cut)
        let whole = LifetimeMark(dot: stamp, flags: change.flags, deadline: change.deadline, life: life)
        return whole.without(removed).map { insert($0) } ?? true
    }

    mutating func insert(_ mark: LifetimeMark) -> Bool {
        var index = count
        while index > 0, self[index - 1].dot > mark.dot { index -= 1 }
        return index > 0 && self[index - 1].dot == mark.dot || insert(mark, at: index)
    }

    @inline(__always)
    public mutating func clear(_ covers: (Stamp) -> Bool) { removeRoles { covers($0) ? .roles : [] } }

    public mutating func hide(before unixMilliseconds: Int64) { clear { $0.unixMilliseconds < unixMilliseconds } }

    @inline(__always)
    private mutating func removeRoles(_ roles: (Stamp) -> LifetimeMark.Flags) {
        var index = count
        while index > 0 {
            index -= 1
            let removed = roles(self[index].dot)
            if self[index].flags.isDisjoint(with: removed) { continue }
            if let rest = self[index].without(removed) { self[index] = rest } else { remove(at: index) }
        }
    }

    // MARK: settling

    /// Once a collection's marks are all causally stable, keeps only the deciding one, with its dot, so that states
    /// still join as an observed-remove set. Does nothing while there is a horizon, which elements may depend on.
    public mutating func keepDecidingMark(at unixMilliseconds: Int64) {
        guard nextHorizon(of: nil, at: unixMilliseconds) == nil else { return }
        let role: LifetimeMark.Flags = contains { $0.flags.contains(.expire) } ? .expire : .kept
        let deadline = deadline(of: nil)
        var winner = Stamp.zero
        for index in 0..<count where self[index].flags.contains(role) && self[index].deadline == deadline {
            winner = self[index].dot
        }
        removeRoles { $0 == winner ? .birth : .roles }
    }
}

/// Heap storage for any number of marks.
public struct Lifetime: LifetimeRules, Equatable, Sendable {
    /// The deadline of a PERSIST.
    public static let never = Int64.max
    /// Earlier than any clock, but not zero, which the formats use for no deadline.
    public static let longAgo: Int64 = 1
    /// How long after a deadline is set other nodes may still write without having received it.
    static let propagationMilliseconds: Int64 = 5000

    public private(set) var marks: [LifetimeMark] = []

    #if DEBUG
        /// The injected faults. Each merge copies them from its `MergeContext`, because reads of the marks have no such
        /// context.
        public var faults: Faults = []
    #else
        public var faults: Faults { [] }
    #endif

    public init() {}

    /// The marks must be in the order of their dots.
    public init(marks: [LifetimeMark]) { self.marks = marks }

    public init(_ compact: CompactLifetime) { marks = (0..<compact.count).map { compact[$0] } }

    public static func == (left: Lifetime, right: Lifetime) -> Bool { left.marks == right.marks }

    public var count: Int { marks.count }

    public subscript(index: Int) -> LifetimeMark {
        get { marks[index] }
        set { marks[index] = newValue }
    }

    public mutating func remove(at index: Int) { marks.remove(at: index) }

    public mutating func insert(_ mark: LifetimeMark, at index: Int) -> Bool {
        marks.insert(mark, at: index)
        assert(marks.isAscending(by: \.dot), "lifetime marks out of order")
        return true
    }
}
