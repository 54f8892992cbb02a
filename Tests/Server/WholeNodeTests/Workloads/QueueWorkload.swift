/// A job queue with a producer and a blocked worker at each node.
///
/// No job is lost, and only a failure lets two workers of a region take the same one. In a strong keyspace no two workers do.
import A2RESP
import A2RESPClient
import A2Simulator

final class QueueWorkload: ClientWorkload {
    private let service: Service
    let cluster: SimulatedCluster
    private let waiting: String
    private let taken: String
    private var jobCount = 0
    private var pushes: [(job: Int, request: Request)] = []
    /// The requests that have received each job, by the job's number.
    private var deliveries: [Int: [Request]] = [:]

    init(_ service: Service, on cluster: SimulatedCluster) {
        self.service = service
        self.cluster = cluster
        waiting = service.prefix + "{jobs}waiting"
        taken = service.prefix + "{jobs}taken"
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let producer = judgedClient(service, at: node)
        let worker = judgedClient(service, at: node)
        return [{ self.push(producer) }, { self.take(worker) }]
    }

    private func push(_ producer: JudgedClient) {
        guard cluster.random(below: 3) == 0 else { return }
        jobCount += 1
        let job = jobCount
        guard let reply = producer.call("LPUSH \(waiting) \(job)") else { return }
        cluster.expect(!reply.isError, "a push gives \(reply.leaves)")
        pushes.append((job, producer.lastRequest))
    }

    private func take(_ worker: JudgedClient) {
        let milliseconds: Int64 = cluster.pick([50, 2000])
        let command = "BLMOVE \(waiting) \(taken) RIGHT LEFT \(Double(milliseconds) / 1000)".words
        guard let reply = worker.run([command], blockMilliseconds: milliseconds).replies?.first else { return }
        cluster.expect(!reply.isError, "a worker gets \(reply.leaves)")
        guard let job = reply.integer.map({ Int($0) }) else { return }
        for first in deliveries[job] ?? [] {
            cluster.require(
                cluster.guarantees.excuse(forRepetitionOf: first, by: worker.lastRequest),
                for: "job \(job) is taken on node \(worker.node.id), and was on node \(first.node) at \(first.time)")
        }
        deliveries[job, default: []].append(worker.lastRequest)
    }

    func audit() {
        let jobs = [waiting, taken].flatMap { cluster.ask(cluster.members[0], "LRANGE \($0) 0 -1").leaves }
        let present = Set(jobs.compactMap { Int($0) })
        cluster.expect(!deliveries.isEmpty, "no worker got a job")
        cluster.expect(service != .strong || present.count == jobs.count, "a job is queued twice")
        for (job, push) in pushes where !present.contains(job) { requireExcuse(forLossOf: push, "job \(job) is lost") }
    }
}
