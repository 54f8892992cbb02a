/// Determines which replicas causal stability waits for, and when a change of that set has taken effect.
///
/// Each node's heartbeats announce the replicas that it counts. A replica is counted while any counted replica counts
/// it, so a decision takes effect only when every member has announced it; until then the cut waits for more replicas
/// than needed, never for fewer. Failure detection plays no part in this.
///
/// On a link, a table is sent before the first announcement derived from it. A node that sees a joiner counted
/// therefore knows all replicas that joined earlier, and waits for their announcements too.
import A2Base

/// A member's latest announcement. A member that was never heard from has none.
public struct CountAnnouncement: Equatable, Sendable {
    public var author: Replica
    public var counted: [Replica]

    public init(_ author: Replica, counted: [Replica]) {
        self.author = author
        self.counted = counted
    }
}

extension MemberTable {
    /// The replicas that this node announces as counted, ascending: joiners, members, itself, and departed replicas in
    /// `unfinished`, whose writes up to their cut it still lacks. A forced expel is not waited for.
    public func counted(own: Replica, unfinished: [Replica] = []) -> [Replica] {
        var counted = [own]
        for replica in replicas {
            guard let entry = current(replica) else { continue }
            if !entry.status.isGone { counted.append(replica) }
            if entry.status.isGone, !isForcedOut(replica), unfinished.contains(replica) { counted.append(replica) }
        }
        return Self.ascending(counted)
    }

    /// The replicas that the stable cut waits for, ascending: the transitive closure of `counted` under the
    /// announcements. Announcements of departed replicas are ignored.
    public func countedByAny(own: Replica, counted: [Replica], announced: [CountAnnouncement]) -> [Replica] {
        var found = Self.ascending(counted + [own]).filter { !isForcedOut($0) || $0 == own }
        var isFound = [Bool](repeating: false, count: Replica.countMax)
        for replica in found { isFound[Int(replica.rawValue)] = true }
        var asked = 0
        while asked < found.count {
            let author = found[asked]
            asked += 1
            guard author != own, current(author)?.status.isGone != true else { continue }
            for announcement in announced where announcement.author == author {
                for replica in announcement.counted where !isFound[Int(replica.rawValue)] && !isForcedOut(replica) {
                    isFound[Int(replica.rawValue)] = true
                    found.append(replica)
                }
            }
        }
        return found.sorted()
    }

    /// The nodes that must still acknowledge `joiner` before it becomes a member. Its initial state can be taken only
    /// once all of them count it, because only then will none drop history that it needs. Other joiners must
    /// acknowledge too, so that two concurrent joiners cannot miss each other.
    public func missingAcknowledgements(
        ofJoiner joiner: Replica, own: Replica, announced: [CountAnnouncement]
    ) -> [Replica] {
        voters(without: joiner).filter { author in
            if author == own { return !counted(own: own).contains(joiner) }
            return !announced.contains { $0.author == author && $0.counted.contains(joiner) }
        }
    }

    /// The nodes that still count a departed replica, or have not been heard from. The cut waits for the replica until
    /// there are none. Empty for a forced expel.
    public func missingAcknowledgements(
        ofDeparture gone: Replica, own: Replica, counted: [Replica], announced: [CountAnnouncement]
    ) -> [Replica] {
        if isForcedOut(gone) { return [] }
        return voters(without: gone).filter { author in
            if author == own { return counted.contains(gone) }
            guard let word = announced.first(where: { $0.author == author }) else { return true }
            return word.counted.contains(gone)
        }
    }

    /// Whether the replica was expelled with force, and no incarnation of it has come back since.
    public func isForcedOut(_ replica: Replica) -> Bool {
        guard let entry = current(replica) else { return false }
        return entry.status == .expelled && entry.isForced
    }

    /// The last valid stamp of a departed replica, if one was set.
    public func cut(of replica: Replica) -> Stamp? {
        guard let entry = current(replica), entry.status.isGone, !entry.cut.isZero else { return nil }
        return entry.cut
    }

    private func hasSay(_ replica: Replica) -> Bool { current(replica)?.status.isGone != true }

    /// All present members except `replica`, ascending.
    private func voters(without replica: Replica) -> [Replica] {
        replicas.filter { $0 != replica && hasSay($0) }
    }

    private static func ascending(_ replicas: [Replica]) -> [Replica] {
        var unique: [Replica] = []
        for replica in replicas.sorted() where unique.last != replica { unique.append(replica) }
        return unique
    }
}
