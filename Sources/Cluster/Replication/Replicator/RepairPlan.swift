/// Schedules state transfer requests: which partitions this node lacks writes in, and which peers have them.
///
/// At most one request per partition is outstanding, and a few per link. A need ends when its state has been joined, or
/// the local version vector covers the wanted writes. If a frame is dropped while a request is outstanding, the state
/// is requested once more.
import A2Base

struct RepairPlan {
    struct Need {
        let partition: Int
        /// The number of the link whose peer has the missing writes.
        let link: Int
        /// The writes that the peer is known to have and this node needs. Empty if their extent is unknown, as for some
        /// gaps in the peer's stream or a partition that moves here. Only the peer's state can then meet the need.
        var wanted: VersionVector
        /// The missing writes include the peer's own, so its heartbeats cannot be accepted yet.
        var isOfOrigin: Bool
        /// Do not request before this time: the writes may still arrive as frames.
        var due: MonotonicTime
        var request: UInt64?
        /// The requested state has arrived, and is not joined yet.
        var hasArrived = false
        /// More writes went missing while the request was outstanding.
        var isRenewed = false
        /// The memory that the partition's last received state needed, if it did not fit; otherwise 0.
        var lackingBytes = 0
    }

    /// In order of partition, then link.
    private(set) var needs: [Need] = []
    private var nextRequest: UInt64 = 1
    /// Requests continue after the last joined partition, so that a resync whose link breaks does not begin again.
    private var nextPartition = 0

    static let requestsPerLinkMax = 4
    /// The retry delay for a need whose stamps are ahead of the local clock, or whose frames are in flight.
    static let aheadMilliseconds: Int64 = 1000

    var isEmpty: Bool { needs.isEmpty }
    var unmergedBytes: Int { needs.reduce(0) { $0 + $1.lackingBytes } }

    /// Adds a need, or merges it into the one for the same partition and link. With `renews`, a request that is
    /// outstanding is repeated after its answer, because it may predate this gap.
    mutating func insert(_ need: Need, renews: Bool = true) {
        let position = place(partition: need.partition, link: need.link)
        guard position < needs.count, needs[position].partition == need.partition, needs[position].link == need.link
        else { return needs.insert(need, at: position) }
        // If the extent of either need is unknown, so is that of their union.
        if need.wanted.stamps.isEmpty { needs[position].wanted = VersionVector() }
        if !needs[position].wanted.stamps.isEmpty { needs[position].wanted.formUnion(need.wanted) }
        needs[position].isOfOrigin = needs[position].isOfOrigin || need.isOfOrigin
        if needs[position].lackingBytes == 0 {
            needs[position].due = min(needs[position].due, need.due)
        }
        if needs[position].request != nil, renews { needs[position].isRenewed = true }
    }

    #if DEBUG
        func checkInvariants() {
            invariant(
                zip(needs, needs.dropFirst()).allSatisfy { ($0.partition, $0.link) < ($1.partition, $1.link) },
                "the needs are out of order")
            let requested = needs.filter { $0.request != nil }
            invariant(Set(requested.map(\.partition)).count == requested.count, "a partition is requested twice")
        }
    #endif

    /// The need's index, or its insertion point.
    private func place(partition: Int, link: Int) -> Int {
        (0..<needs.count).firstSorted { (needs[$0].partition, needs[$0].link) >= (partition, link) }
    }

    func isNeeded(link: Int, ofOrigin: Bool, except ignored: PartitionSet = PartitionSet()) -> Bool {
        needs.contains { $0.link == link && (!ofOrigin || $0.isOfOrigin) && !ignored.contains($0.partition) }
    }

    /// Whether the partition's state is needed from the peer on `link`, or from any peer if `link` is nil.
    func isNeeded(partition: Int, link: Int? = nil) -> Bool {
        needs.contains { $0.partition == partition && $0.link == (link ?? $0.link) }
    }

    func isRequested(partition: Int) -> Bool {
        let own = needs[place(partition: partition, link: .min)...].prefix { $0.partition == partition }
        return own.contains { $0.request != nil }
    }

    func count(link: Int) -> Int { needs.count { $0.link == link } }

    /// Marks the needs that may be requested now as outstanding, and returns them. Only links for which `isOpen` holds
    /// are used. A need that `isCovered` is removed; one that `isAhead` of the clock or `isComing` as frames is
    /// postponed. One pass, because there may be hundreds.
    mutating func takeDue(
        now: MonotonicTime, isOpen: (Int) -> Bool, isCovered: (Need) -> Bool, isAhead: (Need) -> Bool,
        isComing: (Need) -> Bool
    ) -> [(need: Need, request: UInt64)] {
        var free = freeRequests(isOpen)
        var taken: [(need: Need, request: UInt64)] = []
        var covered: [Int] = []
        var asked = -1
        let first = place(partition: nextPartition, link: .min)
        for index in [first..<needs.count, 0..<first].joined() {
            let need = needs[index]
            if isAskedFrom(index) { asked = need.partition }
            guard need.request == nil else { continue }
            if !need.wanted.stamps.isEmpty, isCovered(need) {
                covered.append(index)
                continue
            }
            guard asked != need.partition, need.due <= now,
                let link = free.firstIndex(where: { $0.link == need.link && $0.count > 0 })
            else { continue }
            if isAhead(need) || isComing(need) {
                needs[index].due = now + Self.aheadMilliseconds
                continue
            }
            free[link].count -= 1
            asked = need.partition
            needs[index].request = nextRequest
            needs[index].hasArrived = false
            taken.append((needs[index], nextRequest))
            nextRequest += 1
        }
        for index in covered.sorted(by: >) { needs.remove(at: index) }
        return taken
    }

    /// Whether the need at `index` is the first of its partition, and a request for that partition is outstanding.
    private func isAskedFrom(_ index: Int) -> Bool {
        let partition = needs[index].partition
        guard index == 0 || needs[index - 1].partition != partition else { return false }
        return isRequested(partition: partition)
    }

    /// How many more requests each open link may have.
    private func freeRequests(_ isOpen: (Int) -> Bool) -> [(link: Int, count: Int)] {
        var free: [(link: Int, count: Int)] = []
        for need in needs {
            var index = free.firstIndex { $0.link == need.link }
            if index == nil {
                free.append((need.link, isOpen(need.link) ? Self.requestsPerLinkMax : 0))
                index = free.count - 1
            }
            if let index, need.request != nil { free[index].count -= 1 }
        }
        return free
    }

    /// The earliest future time at which a need becomes due; nil if there is none. Needs that are already due are left
    /// out, because they wait for outstanding requests.
    func nextDue(after now: MonotonicTime) -> MonotonicTime? {
        needs.lazy.filter { $0.request == nil && $0.due > now }.map(\.due).min()
    }

    private func index(request: UInt64, link: Int) -> Int? {
        needs.firstIndex { $0.request == request && $0.link == link }
    }

    func isOutstanding(request: UInt64, link: Int) -> Bool { index(request: request, link: link) != nil }

    mutating func noteArrival(request: UInt64, link: Int) {
        if let index = index(request: request, link: link) { needs[index].hasArrived = true }
    }

    /// Removes the need whose requested state has been joined, or makes it due again if it was renewed.
    mutating func finish(request: UInt64, link: Int) {
        guard let index = index(request: request, link: link) else { return }
        nextPartition = needs[index].partition + 1
        if needs[index].isRenewed {
            needs[index].isRenewed = false
            needs[index].request = nil
            needs[index].lackingBytes = 0
        } else {
            needs.remove(at: index)
        }
    }

    /// Makes the need due again at `time`. Call if the received state could not be joined yet; `lackingBytes`
    /// is set if memory was the reason.
    mutating func postpone(request: UInt64, link: Int, until time: MonotonicTime, lackingBytes: Int = 0) {
        guard let index = index(request: request, link: link) else { return }
        needs[index].request = nil
        needs[index].isRenewed = false
        needs[index].due = time
        needs[index].lackingBytes = lackingBytes
    }

    /// The partition of a request whose state has yet to arrive.
    func partition(request: UInt64, link: Int) -> Int? {
        needs.first { $0.request == request && $0.link == link && !$0.hasArrived }?.partition
    }

    mutating func removeAll(partition: Int) { needs.removeAll { $0.partition == partition } }

    /// Drops the need of this request. Call when the peer answers that it does not hold the partition.
    mutating func cancel(request: UInt64, link: Int) { needs.removeAll { $0.request == request && $0.link == link } }

    mutating func removeAll(link: Int) { needs.removeAll { $0.link == link } }
}
