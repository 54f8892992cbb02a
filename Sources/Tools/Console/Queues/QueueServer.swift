/// The requests with which `:queues` finds and measures the queues of one server.
/// They are ordinary reads. Except for the full scan of --all, a round has a bounded number of them.
import A2Base
import A2Health
import A2OS
import A2RESPClient
import A2ToolSupport

final class QueueServer {
    /// A request and the handler of its reply, which may add further questions. After an error a figure stays unknown.
    struct Question {
        let words: [[UInt8]]
        let take: (ClusterReply) -> Void
    }

    private(set) var queues: [WatchedQueue] = []
    /// Every list, sorted set and stream has been seen at least once.
    private(set) var hasSearchedAll = false
    private(set) var isFull = false
    /// The server's Unix time in milliseconds.
    var now: Int64 = 0
    private var questions: [Question] = []
    private var cursors: [WatchedQueue.Kind: [UInt8]] = [:]
    private var candidates: [(kind: WatchedQueue.Kind, key: [UInt8])] = []
    private var seen = Set<[UInt8]>()
    private var countsByPrefix: [[UInt8]: Int] = [:]
    /// The descriptions of Sidekiq's processes, which name their queues. Nil without Sidekiq.
    private var sidekiqProcesses: [String]?
    private var scanCount: Int64 = 0

    static let keysPerStep: Int64 = 1000
    private static let candidatesMax = 100
    /// The most queues with a common prefix that the search accepts. Keys with an id, such as a list for each user, are
    /// rarely queues. The same limit applies to the consumer groups of one stream.
    private static let countPerPrefixMax = 8
    private static let jobBytesMax = 16 << 10
    private static let searchedJobsMax = 20_000

    /// An estimate of the keys that the search has passed.
    var searchedKeyCount: Int64 { scanCount * Self.keysPerStep / Int64(WatchedQueue.Kind.allCases.count) }

    func takeQuestions() -> [Question] { exchange(&questions, with: []) }

    private func ask(_ words: [[UInt8]], then take: @escaping (ClusterReply) -> Void) {
        questions.append(Question(words: words) { if $0.error == nil { take($0) } })
    }

    // MARK: Finding

    /// Continues the search by this many steps of a thousand keys for each type.
    func search(stepCount: Int) {
        if cursors.isEmpty { for kind in WatchedQueue.Kind.allCases { cursors[kind] = [0x30] } }
        for kind in WatchedQueue.Kind.allCases { scan(kind, stepCount: stepCount) }
        // An empty list does not exist, so only the libraries' own records reveal an idle queue.
        members(of: "queues") { self.consider(.list, Array("queue:".utf8) + $0, isKnown: true) }
        members(of: "rq:queues") { self.consider(.list, $0, isKnown: true) }
        ask(request("EXISTS _kombu.binding.celery")) {
            if $0.amount > 0 { self.consider(.list, Array("celery".utf8), isKnown: true) }
        }
        sidekiqProcesses = nil
        ask(request("EXISTS queues")) { if $0.amount > 0 { self.sidekiqProcesses = self.sidekiqProcesses ?? [] } }
        members(of: "processes") { process in
            self.ask(request("HGET", process) + request("info")) { self.sidekiqProcesses?.append($0.text ?? "") }
        }
    }

    /// Adds a key as a queue whatever its name. Used for a key that a blocked client or a finding has named.
    func examine(_ key: [UInt8]) {
        guard !candidates.contains(where: { $0.key == key }) else { return }
        ask(request("TYPE", key)) {
            self.consider(WatchedQueue.Kind(rawValue: $0.text ?? "") ?? .list, key, isKnown: true)
        }
    }

    private func members(of set: String, _ take: @escaping ([UInt8]) -> Void) {
        ask(request("TYPE " + set)) { type in
            guard type.text == "set" else { return }
            self.ask(request("SRANDMEMBER \(set) \(Self.candidatesMax)")) {
                $0.elements?.compactMap(\.bytes).forEach(take)
            }
        }
    }

    private func scan(_ kind: WatchedQueue.Kind, stepCount: Int) {
        guard stepCount > 0, let cursor = cursors[kind] else { return }
        ask(request("SCAN", cursor) + request("COUNT \(Self.keysPerStep) TYPE \(kind.rawValue)")) { [self] page in
            scanCount += 1
            for key in page.elements?.last?.elements?.compactMap(\.bytes) ?? [] { consider(kind, key, isKnown: false) }
            cursors[kind] = page.elements?.first?.bytes.flatMap { $0 == [0x30] ? nil : $0 }
            hasSearchedAll = hasSearchedAll || cursors.isEmpty
            scan(kind, stepCount: stepCount - 1)
        }
    }

    private func consider(_ kind: WatchedQueue.Kind, _ key: [UInt8], isKnown: Bool) {
        if seen.contains(key) { return }
        let prefix = Array(key.prefix { $0 &- UInt8(ascii: "0") >= 10 })
        if !isKnown, !QueueName(key).isLikely {
            // Without a telling name, accepts only a list without digits in its name, or a stream, whose groups show if
            // it is a queue.
            guard kind == .stream || kind == .list && prefix == key, !QueueName(key).isOfHistory else {
                return
            }
        }
        guard isKnown || countsByPrefix[prefix, default: 0] < Self.countPerPrefixMax else { return }
        guard candidates.count < Self.candidatesMax else {
            isFull = true
            return
        }
        countsByPrefix[prefix, default: 0] += 1
        seen.insert(key)
        candidates.append((kind, key))
    }

    // MARK: Measuring

    func measure() {
        for (kind, key) in candidates {
            switch kind {
            case .list: measureList(queue(kind, key))
            case .zset: measureSortedSet(queue(kind, key))
            case .stream: measureStream(key)
            }
        }
    }

    private func queue(_ kind: WatchedQueue.Kind, _ key: [UInt8], group: [UInt8]? = nil) -> WatchedQueue {
        if let known = queues.first(where: { $0.key == key && $0.group == group }) { return known }
        queues.append(WatchedQueue(kind, key: key, group: group))
        return queues[queues.count - 1]
    }

    private func noteAge(of queue: WatchedQueue, since time: Int64?) {
        if let time { queue.oldestMilliseconds = max(queue.oldestMilliseconds ?? 0, now - time) }
    }

    private func measureList(_ queue: WatchedQueue) {
        let key = queue.key
        let former = exchange(&queue.ends, with: (nil, nil))
        var places: (head: Int64?, tail: Int64?) = (nil, nil)
        let limit = request("MAXLEN \(Self.searchedJobsMax)")
        var depth: Int64 = 0
        ask(request("LLEN", key)) { depth = $0.amount }
        if let head = former.head {
            ask(request("LPOS", key, head) + limit) { places.head = $0.isNull ? nil : $0.amount }
        }
        if let tail = former.tail {
            ask(request("LPOS", key, tail) + request("RANK -1") + limit) { places.tail = $0.isNull ? nil : $0.amount }
        }
        ask(request("LINDEX", key) + request("0")) {
            queue.ends.head = $0.bytes.flatMap { $0.count > Self.jobBytesMax ? nil : $0 }
        }
        ask(request("LINDEX", key) + request("-1")) { [self] in
            queue.ends.tail = $0.bytes.flatMap { $0.count > Self.jobBytesMax ? nil : $0 }
            let pushed = [places.head, places.tail.map { max(depth - 1 - $0, 0) }].compactMap(\.self)
            queue.add(
                depth: depth, addedCount: pushed.isEmpty ? nil : pushed.reduce(0, +),
                at: SystemClock.monotonicTime)
            queue.oldestMilliseconds = nil
            for case let job? in [queue.ends.head, queue.ends.tail] {
                noteAge(of: queue, since: WatchedQueue.time(ofJob: job))
            }
            addFactsOfLibrary(to: queue)
        }
    }

    private func addFactsOfLibrary(to queue: WatchedQueue) {
        let rq = Array("rq:queue:".utf8)
        if queue.key.starts(with: rq) {
            ask(request("SCARD", Array("rq:workers:".utf8) + queue.key.dropFirst(rq.count))) {
                queue.consumerCount = $0.amount
            }
            guard let id = queue.ends.head else { return }
            ask(request("HGET", Array("rq:job:".utf8) + id) + request("enqueued_at")) { [self] in
                noteAge(of: queue, since: try? TimeText.past($0.text ?? "", flag: nil, now: now))
            }
        } else if let processes = sidekiqProcesses, queue.key.starts(with: "queue:".utf8) {
            let name = JSONValue.text(String(decoding: queue.key.dropFirst("queue:".utf8.count), as: UTF8.self))
            let serving = processes.count { description in
                let members = (try? JSONReader.read(description))?.members ?? []
                guard case .list(let names)? = members.first(where: { $0.name == "queues" })?.value else {
                    return false
                }
                return names.contains(name)
            }
            queue.consumerCount = Int64(serving)
        }
    }

    /// Counts the jobs whose score is at most a few seconds ahead. New jobs rarely get such a score, so the decrease of
    /// that count by the next round is the number of jobs taken.
    private func measureSortedSet(_ queue: WatchedQueue) {
        let key = queue.key
        var takenCount: Int64?
        var depth: Int64 = 0
        if let mark = queue.mark.take() {
            ask(request("ZCOUNT", key) + request("-inf \(mark.score)")) { takenCount = max(mark.count - $0.amount, 0) }
        }
        ask(request("ZCARD", key)) { depth = $0.amount }
        ask(request("ZRANGE", key) + request("0 0 WITHSCORES")) { [self] first in
            let added = takenCount.map { $0 + depth - queue.depth }
            queue.add(depth: depth, addedCount: added, at: SystemClock.monotonicTime)
            let last = first.elements?.last
            let score = Double((last?.elements?.last ?? last)?.text ?? "") ?? 0
            let time = QueueName.time(of: score)
            queue.isScheduled = (time ?? 0) > now
            queue.oldestMilliseconds = time.flatMap { $0 > now ? nil : now - $0 }
            guard time != nil else { return }
            let bound = "\((now + 3000) / (score < 1e11 ? 1000 : 1))"
            ask(request("ZCOUNT", key) + request("-inf \(bound)")) { queue.mark = (bound, $0.amount) }
        }
    }

    private func measureStream(_ key: [UInt8]) {
        ask(request("EXISTS", key)) { [self] exists in
            guard exists.amount > 0 else { return queues.removeAll { $0.key == key } }
            var addedTotal: Int64?
            ask(request("XINFO STREAM", key)) { addedTotal = $0["entries-added"]?.amount }
            ask(request("XINFO GROUPS", key)) { [self] reply in
                let groups = (reply.elements ?? []).prefix(Self.countPerPrefixMax)
                queues.removeAll { queue in queue.key == key && !groups.contains { $0["name"]?.bytes == queue.group } }
                for group in groups {
                    measure(group, as: queue(.stream, key, group: group["name"]?.bytes ?? []), addedTotal: addedTotal)
                }
            }
        }
    }

    private func measure(_ group: ClusterReply, as queue: WatchedQueue, addedTotal: Int64?) {
        let names = [queue.key, queue.group ?? []]
        let pendingCount = group.amount("pending")
        let former = exchange(&queue.mark, with: addedTotal.map { ("", $0) })
        func finish(unreadCount: Int64, isExact: Bool) {
            let added = isExact ? former.flatMap { former in addedTotal.map { $0 - former.count } } : nil
            queue.add(
                depth: unreadCount + pendingCount, addedCount: added, at: SystemClock.monotonicTime)
        }
        func noteAge(ofEntry id: ClusterReply?) {
            self.noteAge(
                of: queue, since: Double((id?.text ?? "").prefix { $0 != "-" }).flatMap(QueueName.time(of:)))
        }
        // Redis has no lag after a deletion in the middle of a stream, so some of the unread entries are counted instead.
        let lag = group.number("lag").map { _ in group.amount("lag") }
        let countMax = lag == nil ? 1000 : 1
        ask(request("XRANGE", queue.key) + request("(\(group.text("last-delivered-id")) + COUNT \(countMax)")) {
            let entries = $0.elements ?? []
            finish(unreadCount: lag ?? Int64(entries.count), isExact: lag != nil || entries.count < countMax)
            queue.oldestMilliseconds = nil
            noteAge(ofEntry: entries.first?.elements?.first)
        }
        if pendingCount > 0 { ask(request("XPENDING") + names) { noteAge(ofEntry: $0.elements?.dropFirst().first) } }
        guard group.amount("consumers") <= 1000 else {
            queue.consumerCount = group.amount("consumers")
            return
        }
        ask(request("XINFO CONSUMERS") + names) { reply in
            // A consumer is active if it was seen in the last ten seconds. With nothing unread all consumers count,
            // because a blocked one looks idle.
            let active = (reply.elements ?? []).count { lag == 0 || $0.amount("idle") < 10_000 }
            queue.consumerCount = Int64(active)
        }
    }
}
