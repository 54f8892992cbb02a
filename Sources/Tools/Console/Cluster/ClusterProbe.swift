/// `:lag --probe`: writes a marker key on each node in turn and measures when it reaches the others.
///
/// The other nodes are polled; one that lacks the marker at the timeout is reported as missing. The marker is deleted
/// afterwards, and has a TTL in case that fails.
import A2Base
import A2OS

struct ClusterProbe {
    let gatherer: ClusterGatherer
    var limitMilliseconds: Int64 = 5000
    /// The only node on which the marker is written; nil writes on each node in turn.
    var writer: Int?

    private static let lifeMilliseconds = 60_000

    func run() -> ProbeReading {
        var cluster = gatherer.read()
        let nodes = cluster.answering
        var runs: [ProbeReading.Run] = []
        // Skips nodes that are asked through a peer, because A2.RELAY passes on no writes.
        for place in nodes where writer == place || writer == nil && cluster.nodes[place].relay == nil {
            if gatherer.isStopped() { break }
            runs.append(probe(from: place, nodes, &cluster))
        }
        return ProbeReading(cluster: cluster, runs: runs, limitMilliseconds: limitMilliseconds)
    }

    private func probe(from writer: Int, _ nodes: [Int], _ cluster: inout ClusterReading) -> ProbeReading.Run {
        let key = Array("a2:probe:\(String(Entropy.seed, radix: 16))".utf8)
        func words(_ texts: String...) -> [[UInt8]] { texts.map { Array($0.utf8) } }
        var run = ProbeReading.Run(
            writer: writer, outcomes: cluster.nodes.indices.map { _ in ProbeOutcome.unasked })
        let request = words("SET") + [key] + words("1", "PX", "\(Self.lifeMilliseconds)")
        switch gatherer.ask([writer: [request]])[writer] {
        case .replies(let replies): run.failure = replies[0].error
        case .failure(let reason):
            run.failure = reason
            cluster.nodes[writer].condition = .silent(reason)
        case nil: run.failure = "not asked"
        }
        guard run.failure == nil else { return run }
        let written = gatherer.link(writer).firstReplyNanoseconds
        watch(key, nodes.filter { $0 != writer && !cluster.nodes[$0].condition.isSilent }, since: written, &run)
        for node in nodes {
            if case .failed(let reason) = run.outcomes[node] { cluster.nodes[node].condition = .silent(reason) }
        }
        // The result is ignored, since the marker also expires.
        _ = gatherer.ask([writer: [words("DEL") + [key]]])
        return run
    }

    /// Polls each node, at intervals that grow with the elapsed time.
    private func watch(_ key: [UInt8], _ nodes: [Int], since written: Int64, _ run: inout ProbeReading.Run) {
        let request = [[Array("EXISTS".utf8), key]]
        var asked = Set<Int>()
        /// When to poll each node that lacks the marker.
        var due = [Int: Int64](uniqueKeysWithValues: nodes.map { ($0, 0) })
        while !due.isEmpty {
            if gatherer.isStopped() {
                for node in asked { gatherer.link(node).cancel() }
                return
            }
            let now = SystemClock.monotonicNanoseconds
            let isOver = now - written > limitMilliseconds * 1_000_000
            for (node, time) in due.sorted(by: { $0.key < $1.key }) {
                let link = gatherer.link(node)
                if asked.contains(node) {
                    link.advance(MonotonicTime(milliseconds: now / 1_000_000))
                    guard let outcome = link.outcome else { continue }
                    asked.remove(node)
                    run.outcomes[node] = judge(outcome, link, since: written) ?? .missing
                    if run.outcomes[node] == .missing {
                        due[node] = now + min((now - written) / 50, 20_000_000)
                    } else {
                        due.removeValue(forKey: node)
                    }
                } else if isOver {
                    due.removeValue(forKey: node)
                } else if now >= time {
                    ask(link, request)
                    asked.insert(node)
                }
            }
            let first = due.filter { !asked.contains($0.key) }.values.min()
            let wait = first.map { max(($0 - SystemClock.monotonicNanoseconds) / 1_000_000, 0) } ?? 5
            ClusterPoll.sleep(until: asked.map { gatherer.link($0) }, timeoutMilliseconds: min(wait, 5))
        }
    }

    private func ask(_ link: ClusterLink, _ request: [[[UInt8]]]) {
        link.ask(
            request, connectMilliseconds: gatherer.limits.connectMilliseconds,
            silenceMilliseconds: gatherer.limits.silenceMilliseconds, now: SystemClock.monotonicTime)
    }

    /// Interprets the outcome of one poll. Nil if the marker has not arrived yet.
    private func judge(_ outcome: ClusterLink.Outcome, _ link: ClusterLink, since written: Int64) -> ProbeOutcome? {
        switch outcome {
        case .failure(let reason): return .failed(reason)
        case .replies(let replies):
            guard let reply = replies.first else { return nil }
            if let error = reply.error { return .failed(error) }
            guard reply.number == 1 else { return nil }
            // The marker may have arrived before the writer's reply.
            return .seen(microseconds: max(link.firstReplyNanoseconds - written, 0) / 1000)
        }
    }
}
