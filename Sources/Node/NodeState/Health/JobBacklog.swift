/// The jobs that wait in one queue, and since when none has been taken. All times are monotonic unless named otherwise.
import A2Base
import A2CRDT
import A2Health
import A2Keyspace

struct JobBacklog {
    /// A feature of the queue that stays as it is while jobs are only added.
    private enum Mark {
        case empty
        /// The hashes of the names of a list's ends. Producers push at one end.
        case ends(UInt64, UInt64)
        /// The first and the last member of a sorted set. New members can only move these outward.
        case members(first: Member, last: Member)
        case delivered(StreamID)
    }

    private struct Member {
        let score: Double
        let nameStart: [UInt8]

        init(_ element: CollectionElement) {
            score = element.score
            nameStart = Array(element.name.raw.prefix(256))
        }

        func precedes(_ other: Member) -> Bool {
            score == other.score ? nameStart.lexicographicallyPrecedes(other.nameStart) : score < other.score
        }
    }

    /// The consumer group; nil for a list or a sorted set.
    let group: [UInt8]?
    private(set) var depth = 0
    /// When a job was last taken, or none waited.
    private(set) var takenAt: MonotonicTime
    private(set) var grownAt = MonotonicTime.distantPast
    private var mark = Mark.empty
    private var isNew = true
    /// The last two pauses after which the workers have returned. Workers that run in batches pause regularly.
    private var pausesMilliseconds: [Int64] = []

    private static let idleMillisecondsMin: Int64 = 10_000

    init(group: [UInt8]?, now: MonotonicTime) {
        self.group = group
        takenAt = now
    }

    mutating func note(_ group: GroupHandle, now: MonotonicTime) {
        let last = group.progress.lastDelivered(group.start)
        let isTaken = if case .delivered(last) = mark { false } else { true }
        mark = .delivered(last)
        note(depth: group.lag, isTaken: isTaken, now: now)
    }

    mutating func note(_ jobs: CollectionHandle?, hasWorker: Bool, unixMilliseconds: Int64, now: MonotonicTime) {
        let former = exchange(&mark, with: .empty)
        guard let jobs, case let count = jobs.count, count > 0, jobs.type == .list || jobs.type == .sortedSet else {
            return note(depth: 0, isTaken: true, now: now)
        }
        var isTaken = hasWorker
        if jobs.type == .list {
            let head = sharedHash(jobs.element(at: 0).name, seed: 0)
            let tail = sharedHash(jobs.element(at: count - 1).name, seed: 0)
            if case .ends(let formerHead, let formerTail) = former, formerHead != head, formerTail != tail {
                isTaken = true
            }
            mark = .ends(head, tail)
            return note(depth: count, isTaken: isTaken, now: now)
        }
        let first = Member(jobs.element(at: 0))
        let last = Member(jobs.element(at: count - 1))
        if case .members(let formerFirst, let formerLast) = former,
            formerFirst.precedes(first) || last.precedes(formerLast)
        {
            isTaken = true
        }
        mark = .members(first: first, last: last)
        // A scheduled job waits only once it is due.
        let due = Double(unixMilliseconds) / (first.score < 1e11 ? 1000 : 1)
        let waiting = QueueName.time(of: first.score) == nil ? count : jobs.count(below: due, includingEqual: true)
        note(depth: waiting, isTaken: isTaken, now: now)
    }

    private mutating func note(depth present: Int, isTaken: Bool, now: MonotonicTime) {
        if isTaken || present < depth || depth == 0 || isNew {
            if depth > 0, now - takenAt >= Self.idleMillisecondsMin {
                pausesMilliseconds = pausesMilliseconds.suffix(1) + [now - takenAt]
            }
            takenAt = now
            grownAt = .distantPast
        }
        if present > depth, !isNew, !isTaken || depth == 0 { grownAt = now }
        depth = present
        isNew = false
    }

    /// A list that keeps its length may be a pool, so it counts only if it is long and is named like a queue.
    func isStopped(key: [UInt8], now: MonotonicTime) -> Bool {
        let usualPause = pausesMilliseconds.count == 2 ? pausesMilliseconds.min() ?? 0 : 0
        guard now - takenAt >= max(Self.idleMillisecondsMin, 2 * usualPause) else { return false }
        if grownAt > .distantPast { return depth >= (group == nil ? 5 : 2) }
        return depth >= 100 && (group != nil || QueueName(key).isLikely)
    }
}
