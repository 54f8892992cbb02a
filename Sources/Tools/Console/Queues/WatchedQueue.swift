/// One list, sorted set or consumer group of `:queues`: its recent samples, and the figures that follow from them.
import A2Base
import A2Health

final class WatchedQueue {
    enum Kind: String, CaseIterable { case list, zset, stream }

    struct Sample {
        /// The time of the sample, on the monotonic clock.
        let time: MonotonicTime
        let depth: Int64
        /// The jobs that have entered since the previous sample; nil if the server cannot tell.
        let addedCount: Int64?
    }

    /// The worst first.
    enum Outlook: Comparable {
        /// Nothing leaves, and either nobody consumes or a job is overdue.
        case stuck
        /// No job has left the queue during the recent samples, which a slow job could still explain.
        case unread
        case growing
        case draining(seconds: Int64)
        case steady, scheduled, empty

        var name: String {
            switch self {
            case .stuck: "stuck"
            case .unread: "not read"
            case .growing: "growing"
            case .draining: "draining"
            case .steady: "steady"
            case .scheduled: "not due"
            case .empty: "empty"
            }
        }
    }

    let kind: Kind
    let key: [UInt8]
    /// The consumer group, if the queue is a stream.
    let group: [UInt8]?
    /// How long the oldest job has waited, or has been due.
    var oldestMilliseconds: Int64?
    var consumerCount: Int64?
    /// A sorted set whose first job is in the future.
    var isScheduled = false
    /// The ends of a list, whose new positions show how many jobs were pushed.
    var ends: (head: [UInt8]?, tail: [UInt8]?) = (nil, nil)
    /// The previous round's count: of all entries ever added to a stream, or of a sorted set's jobs up to `score`.
    var mark: (score: String, count: Int64)?
    private(set) var samples: [Sample] = []
    /// The monotonic time since which no job has left the queue.
    private var stillSince: MonotonicTime = .zero

    private static let samplesMax = 15
    private static let overdueMilliseconds: Int64 = 30_000
    /// The wait after which a job is overdue if workers are known to run. It is long because they may be busy with long
    /// jobs.
    private static let overdueWithWorkersMilliseconds: Int64 = 600_000

    init(_ kind: Kind, key: [UInt8], group: [UInt8]? = nil) {
        self.kind = kind
        self.key = key
        self.group = group
    }

    var depth: Int64 { samples.last?.depth ?? 0 }

    func add(depth: Int64, addedCount: Int64?, at now: MonotonicTime) {
        let added = samples.last.flatMap { last in addedCount.map { max($0, depth - last.depth, 0) } }
        if added != depth - self.depth { stillSince = now }
        samples = samples.suffix(Self.samplesMax - 1) + [Sample(time: now, depth: depth, addedCount: added)]
    }

    /// The jobs added and taken per second, over the latest samples between which the arrivals are known; nil without
    /// two such samples.
    var rates: (added: Double, taken: Double)? {
        let known = samples[(samples.lastIndex { $0.addedCount == nil } ?? 0)...]
        guard let first = known.first, let last = known.last, last.time > first.time else { return nil }
        let added = known.dropFirst().reduce(0) { $0 + ($1.addedCount ?? 0) }
        let seconds = Double(last.time - first.time) / 1000
        return (Double(added) / seconds, Double(added - (last.depth - first.depth)) / seconds)
    }

    var outlook: Outlook {
        guard depth > 0, let first = samples.first, let last = samples.last else { return .empty }
        if isScheduled { return .scheduled }
        if rates?.taken == 0 {
            let waited = max(oldestMilliseconds ?? 0, last.time - stillSince)
            let allowed = consumerCount == nil ? Self.overdueMilliseconds : Self.overdueWithWorkersMilliseconds
            return consumerCount == 0 || waited >= allowed ? .stuck : .unread
        }
        if last.depth >= first.depth { return last.depth > first.depth ? .growing : .steady }
        let seconds =
            Double(depth) * Double(last.time - first.time) / Double(first.depth - last.depth) / 1000
        return .draining(seconds: Int64(min(seconds.rounded(.up), 1e12)))
    }
}

extension WatchedQueue {
    /// When a job in JSON was queued, as Sidekiq and many others record it.
    static func time(ofJob job: [UInt8]) -> Int64? {
        let members = (try? JSONReader.read(String(decoding: job, as: UTF8.self)))?.members ?? []
        for name in ["enqueued_at", "pushedAt", "created_at", "createdAt", "timestamp"] {
            switch members.first(where: { $0.name == name })?.value {
            case .number(let number): return QueueName.time(of: number)
            case .integer(let number): return QueueName.time(of: Double(number))
            default: continue
            }
        }
        return nil
    }
}
