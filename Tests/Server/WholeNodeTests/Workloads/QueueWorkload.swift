/// A job queue with a producer and a blocked worker at each node.
///
/// No job is lost, and only a failure lets two workers of a region take the same one. In a strong keyspace no two workers do.
import A2RESP
import A2RESPClient
import A2Simulator

final class QueueWorkload: ClientWorkload {
    private let service: Service
    private let cluster: SimulatedCluster
    private let waiting: String
    private let taken: String
    /// By job.
    private var pushMilliseconds: [Int64] = []
    private var acknowledged: [Int] = []
    /// By region, because each region has its own home of a spread key.
    private var delivered: [Int: Set<Int>] = [:]

    init(_ service: Service, on cluster: SimulatedCluster) {
        self.service = service
        self.cluster = cluster
        waiting = service.prefix + "{jobs}waiting"
        taken = service.prefix + "{jobs}taken"
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let producer = JudgedClient(service, at: node, on: cluster)
        let worker = JudgedClient(service, at: node, on: cluster)
        return [{ self.push(producer) }, { self.take(worker, region: self.service == .strong ? 0 : node.region) }]
    }

    private func push(_ producer: JudgedClient) {
        guard cluster.random(below: 3) == 0 else { return }
        let job = pushMilliseconds.count
        pushMilliseconds.append(cluster.nowMilliseconds)
        if producer.call("LPUSH \(waiting) \(job)") != nil { acknowledged.append(job) }
    }

    private func take(_ worker: JudgedClient, region: Int) {
        let reply = worker.call("BLMOVE \(waiting) \(taken) RIGHT LEFT \(cluster.pick(["0.05", "2"]))")
        guard let job = reply?.integer.map({ Int($0) }), !delivered[region, default: []].insert(job).inserted else {
            return
        }
        // Without a home, workers that do not block all the time may take a job at the same moment.
        let time = pushMilliseconds[job]...cluster.nowMilliseconds
        cluster.expect(
            service == .local || service == .converted
                || cluster.guarantees.allowsStaleAnswer(of: service, during: time),
            "job \(job) is taken twice")
    }

    func audit() {
        let jobs = [waiting, taken].flatMap { cluster.ask(cluster.members[0], "LRANGE \($0) 0 -1").leaves }
        let present = Set(jobs.compactMap { Int($0) })
        cluster.expect(!delivered.isEmpty, "no worker got a job")
        cluster.expect(service != .strong || present.count == jobs.count, "a job is queued twice")
        for job in acknowledged where !present.contains(job) {
            cluster.expect(
                cluster.guarantees.allowsLoss(of: service, writtenAt: pushMilliseconds[job]), "job \(job) is lost")
        }
    }
}
