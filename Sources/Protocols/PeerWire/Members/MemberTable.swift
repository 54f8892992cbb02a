/// The cluster's membership: a state-based CRDT that every node holds and merges with those of its peers.
///
/// There is one row per replica and incarnation, so the join is a per-row maximum and message order does not matter.
/// One row of each replica is current; the others remain to record its departed incarnations. `counted` decides
/// separately which replicas causal stability waits for.
import A2Base

public struct MemberTable: Equatable, Sendable {
    fileprivate struct Row: Sendable {
        var entry: MemberEntry
        /// The table versions at which the row last changed, and at which its replica departed.
        var changedAt: UInt64
        var goneAt: UInt64?
    }

    /// The rows of one replica, ascending by incarnation.
    fileprivate struct Name: Sendable {
        let replica: Replica
        var rows: [Row] = []
        var current = 0
    }

    /// A diskless replica leaves a row at each restart. Beyond this limit the oldest are dropped, identically on every
    /// node.
    public static let rowsPerReplicaMax = 64
    public static let rowsPerMessageMax = rowsPerReplicaMax

    /// Ascending by replica.
    private var names: [Name] = []
    /// Increases with every local change. Versions of different nodes are not comparable.
    public private(set) var version: UInt64 = 0

    public init() {}

    /// Compares the entries only, not the local versions.
    public static func == (left: MemberTable, right: MemberTable) -> Bool { left.entries == right.entries }

    /// All rows, ascending by replica, then incarnation.
    public var entries: [MemberEntry] { names.flatMap { $0.rows.map(\.entry) } }

    public func entry(of replica: Replica, incarnation: UInt128) -> MemberEntry? {
        name(replica)?.rows.first { $0.entry.incarnation == incarnation }?.entry
    }

    private func name(_ replica: Replica) -> Name? {
        names.index(of: replica) { $0.replica }.map { names[$0] }
    }

    /// The replica's current row: the latest one that has not departed, or else the one that departed last.
    public func current(_ replica: Replica) -> MemberEntry? { name(replica)?.currentEntry }

    /// The current rows of all replicas, ascending.
    public var currents: [MemberEntry] { names.map(\.currentEntry) }

    /// All replicas of the table, ascending.
    public var replicas: [Replica] { names.map(\.replica) }

    /// Whether any other node has ever been a member.
    public func hasNode(besides node: UInt8) -> Bool { names.contains { $0.rows.contains { $0.entry.node != node } } }

    /// The current rows of all replicas that are not gone, ascending. They include this node's own row.
    public var present: [MemberEntry] { currents.filter { !$0.status.isGone } }

    /// Whether a present member runs on the data directory of this incarnation.
    public func isPresent(directoryOf incarnation: UInt128) -> Bool {
        present.contains { Incarnation.isOfOneDirectory($0.incarnation, incarnation) }
    }

    /// Replicas that two incarnations claim at once, because two nodes admitted them without knowing of each other.
    public var conflicts: [Replica] {
        names.filter { name in name.rows.count { !$0.entry.status.isGone } > 1 }.map(\.replica)
    }

    /// The rows changed since a version of this table, in lists that each fit a message. The rows of a replica stay
    /// together, so that a replaced row and its successor arrive at once.
    public func changes(since seen: UInt64) -> [[MemberEntry]] {
        var lists: [[MemberEntry]] = []
        if seen >= version { return lists }
        for name in names {
            let rows = name.rows.filter { $0.changedAt > seen }.map(\.entry)
            if rows.isEmpty { continue }
            if let last = lists.last, last.count + rows.count <= Self.rowsPerMessageMax {
                lists[lists.count - 1] += rows
            } else {
                lists.append(rows)
            }
        }
        return lists
    }

    /// The rows whose replica has departed since a version of this table.
    public func departed(since seen: UInt64) -> [MemberEntry] {
        if seen >= version { return [] }
        return names.flatMap { name in name.rows.filter { ($0.goneAt ?? 0) > seen }.map(\.entry) }
    }

    /// Whether this process is missing from the table, while a live row with its node id but another data directory has
    /// changed since the version `seen`.
    public func hasRival(of identity: PeerIdentity, since seen: UInt64) -> Bool {
        guard entry(of: identity.replica, incarnation: identity.incarnation) == nil else { return false }
        return changes(since: seen).joined().contains {
            $0.node == identity.node && !$0.status.isGone
                && !Incarnation.isOfOneDirectory($0.incarnation, identity.incarnation)
        }
    }

    // MARK: Merging

    /// Merges rows from a peer's table. Returns whether anything changed.
    @discardableResult
    public mutating func merge(_ others: [MemberEntry]) -> Bool {
        var isChanged = false
        for other in others {
            let known = names.index(of: other.replica) { $0.replica }
            let place = known ?? names.firstIndex { $0.replica > other.replica } ?? names.count
            if known == nil { names.insert(Name(replica: other.replica), at: place) }
            isChanged = names[place].put(other, version + 1) || isChanged
        }
        if isChanged { version += 1 }
        #if DEBUG
            if isChanged, Invariants.isObserved { checkInvariants() }
        #endif
        return isChanged
    }

    #if DEBUG
        private func checkInvariants() {
            invariant(
                zip(names, names.dropFirst()).allSatisfy { $0.replica < $1.replica }, "the members are not sorted")
            for name in names where name.rows.contains(where: { $0.changedAt == version }) {
                invariant(name.rows.count <= Self.rowsPerReplicaMax, "a replica's rows do not fit a message")
                invariant(
                    zip(name.rows, name.rows.dropFirst()).allSatisfy { $0.entry.incarnation < $1.entry.incarnation },
                    "a replica's rows are not sorted")
                invariant(
                    name.currentEntry.status.isGone == name.rows.allSatisfy(\.entry.status.isGone),
                    "a departed row hides a live one")
            }
        }
    #endif

    // MARK: Changing

    /// Adds a row for an unknown incarnation, which replaces the replica's earlier ones, or updates the existing row.
    /// Does nothing for a departed incarnation.
    @discardableResult
    public mutating func admit(_ identity: PeerIdentity) -> Bool {
        if let present = entry(of: identity.replica, incarnation: identity.incarnation) {
            guard !present.status.isGone else { return false }
            var changed = othersOfTheNode(identity)
            var entry = present
            entry.name = identity.name
            entry.region = identity.region
            entry.address = identity.address
            entry.clientPort = identity.clientPort
            if entry != present {
                entry.epoch = Self.next(present.epoch)
                changed.append(entry)
            }
            return changed.isEmpty ? false : merge(changed)
        }
        var changed: [MemberEntry] = []
        var epoch: UInt64 = 0
        var takeovers = TakeoverNotice()
        for former in entries where former.replica == identity.replica {
            epoch = max(epoch, former.epoch)
            takeovers.formJoin(former.shares.takeovers)
            if former.status.isGone { continue }
            changed.append(former)
            changed[changed.count - 1].status = .replaced
        }
        changed += othersOfTheNode(identity)
        var entry = MemberEntry(identity, epoch: Self.next(epoch))
        // The notice has to outlast the former rows, of which the oldest are dropped.
        entry.shares.takeovers = takeovers
        // The new row inherits the placement options of the node's former row, so that the plan does not change until
        // the node states its own.
        let formers = present.filter { $0.node == identity.node }
        if let former = formers.max(by: { $0.placementVersion < $1.placementVersion }) {
            entry.placement = former.placement
            entry.placementVersion = former.placementVersion
        }
        changed.append(entry)
        return merge(changed)
    }

    /// Only one process may have a node id. Returns rows that mark other incarnations' replicas of that node as left,
    /// even if the node itself is already known from other tables.
    private func othersOfTheNode(_ identity: PeerIdentity) -> [MemberEntry] {
        var changed: [MemberEntry] = []
        for other in entries where other.node == identity.node && other.replica != identity.replica {
            guard !other.status.isGone, other.incarnation != identity.incarnation else { continue }
            changed.append(other)
            changed[changed.count - 1].status = .left
        }
        return changed
    }

    /// Applies `raise` to copies of the rows that `isMeant` selects, and merges the copies into the table, so a field
    /// can only rise. Returns whether any row changed.
    @discardableResult
    public mutating func raise(where isMeant: (MemberEntry) -> Bool, _ raise: (inout MemberEntry) -> Void) -> Bool {
        var rows = entries.filter(isMeant)
        for index in rows.indices { raise(&rows[index]) }
        return merge(rows)
    }

    /// Makes a joiner a member, once every member counts it. See `MemberTable.missingAcknowledgements`.
    @discardableResult
    public mutating func promote(_ replica: Replica) -> Bool {
        guard var entry = current(replica), entry.status == .joining else { return false }
        entry.status = .member
        return merge([entry])
    }

    /// Marks the replica as `left`, because its node leaves or continues under another replica id. `cut` is its last
    /// stamp, or zero if all its stamps are valid. Returns whether the table changed.
    @discardableResult
    public mutating func leave(_ replica: Replica, cut: Stamp = .zero) -> Bool {
        end(replica, .left, cut: cut, isForced: false)
    }

    /// Marks the replica as `expelled`. `cut` is its highest stamp that any member holds, as determined by the node
    /// that proposes the expel. Returns whether the table changed.
    @discardableResult
    public mutating func expel(_ replica: Replica, cut: Stamp, isForced: Bool) -> Bool {
        end(replica, .expelled, cut: cut, isForced: isForced)
    }

    /// Ends every live incarnation of the replica. An incarnation that has left may still be expelled, in case a member
    /// keeps counting it, and an expel may still be changed into a forced one.
    private mutating func end(_ replica: Replica, _ status: MemberStatus, cut: Stamp, isForced: Bool) -> Bool {
        guard let latest = current(replica) else { return false }
        var changed = entries.filter { entry in
            // Skip older closed rows: they belong to an earlier user of the replica id, which may now be a member under
            // another id.
            guard entry.replica == replica, entry.node == latest.node, !entry.isClosed || entry == latest else {
                return false
            }
            return !entry.status.isGone || entry.status != .replaced && entry.status <= status
        }
        for index in changed.indices {
            changed[index].status = status
            changed[index].cut = max(changed[index].cut, cut)
            changed[index].isForced = changed[index].isForced || isForced
        }
        return merge(changed)
    }

    /// Marks all incarnations of a departed replica as closed; see `MemberEntry.isClosed`.
    @discardableResult
    public mutating func close(_ replica: Replica) -> Bool {
        guard current(replica)?.status.isGone == true else { return false }
        var changed = entries.filter { $0.replica == replica && !$0.isClosed }
        for index in changed.indices { changed[index].isClosed = true }
        return merge(changed)
    }

    /// Marks a closed replica as free, once all members know that it is closed.
    @discardableResult
    public mutating func free(_ replica: Replica) -> Bool {
        guard var entry = current(replica), entry.isClosed, !entry.isFree else { return false }
        entry.isFree = true
        return merge([entry])
    }

    public var retiredNames: [String] {
        names.flatMap { $0.rows.lazy.filter(\.entry.retired.isSet).flatMap { [$0.entry.name, $0.entry.shownName] } }
    }

    /// Whether no node may join under this name.
    public func isRetired(name: String) -> Bool {
        let rows = entries.filter { $0.name == name }
        return rows.contains(where: \.retired.isSet) && rows.allSatisfy(\.status.isGone)
    }

    /// Whether another incarnation may reuse the replica id.
    public func isFree(_ replica: Replica) -> Bool { current(replica)?.isFree == true }

    /// The next epoch or version. It saturates instead of overflowing, because these numbers also come from peers.
    static func next(_ epoch: UInt64) -> UInt64 { epoch == .max ? epoch : epoch + 1 }
}

extension MemberTable.Name {
    fileprivate var currentEntry: MemberEntry { rows[current].entry }

    /// Merges the row of one incarnation into this replica's rows. Returns whether anything changed.
    fileprivate mutating func put(_ other: MemberEntry, _ version: UInt64) -> Bool {
        var place = rows.firstIndex { $0.entry.incarnation >= other.incarnation } ?? rows.count
        if place < rows.count, rows[place].entry.incarnation == other.incarnation {
            let before = rows[place].entry
            rows[place].entry.formJoin(other)
            let after = rows[place].entry
            guard after != before else { return false }
            invariant(
                after.status >= before.status && after.epoch >= before.epoch && after.cut >= before.cut,
                "a member's row goes back")
            invariant(after.isClosed || !before.isClosed, "a closed replica is reopened")
        } else {
            if rows.count >= MemberTable.rowsPerReplicaMax {
                guard let oldest = rows.indices.min(by: { rows[$0].entry.isOlder(than: rows[$1].entry) }),
                    rows[oldest].entry.isOlder(than: other)
                else { return false }
                probe("a replica's oldest row is dropped")
                rows.remove(at: oldest)
                if oldest < place { place -= 1 }
            }
            rows.insert(MemberTable.Row(entry: other, changedAt: version), at: place)
        }
        rows[place].changedAt = version
        if rows[place].entry.status.isGone, rows[place].goneAt == nil { rows[place].goneAt = version }
        findCurrent()
        return true
    }

    private mutating func findCurrent() {
        current = 0
        for index in rows.indices.dropFirst() {
            let found = rows[current].entry
            let entry = rows[index].entry
            if found.status.isGone == entry.status.isGone ? found.isOlder(than: entry) : found.status.isGone {
                current = index
            }
        }
    }
}
