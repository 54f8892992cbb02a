/// A client whose errors and slow replies fail the run, unless `Guarantees` has an excuse for them.
import A2Base
import A2RESP
import A2RESPClient

@testable import A2Bench

final class JudgedClient {
    enum Result {
        case replied([ReplyValue])
        /// No command had an effect.
        case refused
        case uncertain

        var replies: [ReplyValue]? { if case .replied(let replies) = self { replies } else { nil } }
    }

    let node: SimulatedNode
    let connection: SimulatedClient
    /// The last call. A workload keeps it with a write, to judge a later loss.
    private(set) var lastRequest: Request
    private(set) var lastSuccessMilliseconds: Int64?
    private let cluster: SimulatedCluster
    private let services: [Service]
    private let workload: String
    private var outOfMemorySinceMilliseconds: Int64?

    /// NOREPLICAS comes from the closed source of a migration, through a node that has yet to learn of the switch.
    private static let codes = ChaosSession.faultCodes.union([
        "UNSENT", "UNCERTAIN", "EXECABORT", "UNBLOCKED", "OOM", "NOREPLICAS",
    ])
    /// The extra time that a reply may take during the switch of a conversion or a migration: the default of PAUSE,
    /// plus an election.
    private static let switchMillisecondsMax: Int64 = 4000

    /// With several services, each key's prefix says which one a command needs.
    init(_ services: [Service], at node: SimulatedNode, of workload: String, on cluster: SimulatedCluster) {
        self.cluster = cluster
        self.services = services
        self.node = node
        self.workload = workload
        connection = cluster.client(node.id)
        lastRequest = Request(node: node.id, services: [], time: cluster.nowMilliseconds...cluster.nowMilliseconds)
        if services == [.quorum] { connection.setup = [["A2.CONSISTENCY", "QUORUM"]] }
    }

    /// Errors that no fault causes, such as WRONGTYPE, are replies. `blockMilliseconds` is the commands' own timeout.
    func run(_ commands: [[String]], blockMilliseconds: Int64 = 0) -> Result {
        let start = cluster.nowMilliseconds
        let replies = connection.run(commands)
        let errors = replies.compactMap(\.errorText).filter(Self.isOfFault)
        judge(commands, since: start, error: errors.first, blockMilliseconds: blockMilliseconds)
        if errors.isEmpty { return .replied(replies) }
        return errors.count == commands.count && !errors.contains { $0.hasPrefix("UNCERTAIN") } ? .refused : .uncertain
    }

    func call(_ line: String) -> ReplyValue? { run([line.words]).replies?.first }

    static func isOfFault(_ error: String) -> Bool { codes.contains(error.words[0]) }

    /// Judges a call that has just ended. The clients of `a2 bench` make theirs on connections of their own.
    func judge(_ commands: [[String]], since start: Int64, error: String?, blockMilliseconds: Int64 = 0) {
        let idle = lastRequest.time.upperBound...start
        let request = request(commands, since: start)
        lastRequest = request
        let guarantees = cluster.guarantees
        let isSwitching = guarantees.switches.contains {
            request.services.contains($0.service) && $0.period.overlaps(request.time)
        }
        let milliseconds = Int64(request.time.count) - blockMilliseconds
        let isLate = milliseconds > Guarantees.replyMillisecondsMax + (isSwitching ? Self.switchMillisecondsMax : 0)
        let isOutOfMemory = error?.words.contains("OOM") == true
        outOfMemorySinceMilliseconds = isOutOfMemory ? outOfMemorySinceMilliseconds ?? start : nil
        if error == nil { lastSuccessMilliseconds = start }
        var excuse = guarantees.excuse(forFailureOf: request)
        // A pool learns that its idle connection has ended only from the next call.
        let hasLostConnection = error?.contains("connection") == true && guarantees.hasFailed(node.id, during: idle)
        if hasLostConnection || !node.isMember { excuse = .failedNode }
        func text() -> String {
            "node \(node.id) answers \("\(commands)".prefix(200)) after \(milliseconds) ms with \(error ?? "success")"
        }
        if excuse != .failedNode {
            cluster.tally.replies[workload, default: .init()].count += 1
            if excuse != nil { cluster.tally.replies[workload]?.excusableCount += 1 }
            if error != nil || isLate { cluster.tally.replies[workload]?.excusedCount += 1 }
            let limit = Guarantees.remoteCommandMillisecondsMax * Int64(commands.count)
            cluster.expect(milliseconds <= limit + Guarantees.replyMillisecondsMax, "no deadline: \(text())")
        }
        guard error != nil || isLate else { return }
        if excuse == nil, let since = outOfMemorySinceMilliseconds {
            excuse = guarantees.excuse(forOutOfMemoryDuring: since...cluster.nowMilliseconds)
        }
        cluster.require(excuse, for: "unavailable: \(text())")
    }

    /// Fails the run unless a fault explains why the answer to `request` comes from an earlier state.
    func requireExcuse(forStaleAnswerTo request: Request, _ text: @autoclosure () -> String) {
        cluster.tally.replies[workload]?.excusedCount += 1
        cluster.require(cluster.guarantees.excuse(forStaleAnswerTo: request), for: "stale answer: \(text())")
    }

    func request(_ commands: [[String]], since start: Int64) -> Request {
        var request = Request(node: node.id, services: services, time: start...cluster.nowMilliseconds)
        request.isReadOnly = commands.allSatisfy { Self.reads.contains($0[0]) }
        let lists = commands.map(Self.keys)
        if !lists.contains(nil) {
            let keys = lists.flatMap { $0 ?? [] }
            request.partitions = PartitionSet(keys.map { key in key.withBytes { Slots.partition(of: $0) } })
            if services.count > 1 { request.services = services.filter { keys.map(service).contains($0) } }
        }
        guard request.services != [.strong] else { return request }
        let layout = cluster.layout
        if !request.services.contains(layout.crdtService) { request.services.append(layout.crdtService) }
        if layout.consistency == "quorum" { request.services.append(.quorum) }
        if layout.consistency == "reachable", services != [.quorum] { request.services.append(.reachable) }
        return request
    }

    private func service(of key: String) -> Service {
        [.strong, .converted].first { key.hasPrefix($0.prefix) } ?? cluster.layout.crdtService
    }

    private static let reads: Set = ["GET", "MGET", "HGET", "EXISTS", "JSON.GET", "FT.SEARCH", "EVAL_RO"]

    /// Nil for a command that reads or writes all partitions. Further keys of a command have the hash tag of the first.
    private static func keys(of words: [String]) -> [String]? {
        switch words[0] {
        case "FT.SEARCH", "FLUSHDB": nil
        case "MULTI", "EXEC", "UNWATCH", "ACL", "WAIT", "WAITAOF": []
        case "MGET", "DEL", "EXISTS", "UNLINK": Array(words.dropFirst())
        case "MSET": stride(from: 1, to: words.count, by: 2).map { words[$0] }
        case "EVAL", "EVAL_RO": [words[3]]
        case "XREADGROUP": [words[words.count - 2]]
        case "QUOTATAKE": [words[2]]
        default: [words[1]]
        }
    }
}

extension Service {
    var prefix: String { self == .strong ? Layout.strongPrefix : self == .converted ? "v:" : "" }
}

extension ClientWorkload {
    var name: String { String("\(Self.self)".dropLast("Workload".count)).lowercased() }

    /// Returns a new client, and registers it so that the quiet end of the run waits until it has had a success.
    func judgedClient(_ services: Service..., at node: SimulatedNode) -> JudgedClient {
        judgedClient(services, at: node)
    }

    func judgedClient(_ services: [Service], at node: SimulatedNode) -> JudgedClient {
        let client = JudgedClient(services, at: node, of: name, on: cluster)
        cluster.judgedClients.append(client)
        return client
    }

    /// Fails the run unless a fault explains the loss of this acknowledged write.
    func requireExcuse(forLossOf write: Request, _ text: @autoclosure () -> String) {
        cluster.require(cluster.guarantees.excuse(forLossOf: write), for: "\(text()), written at \(write.time)")
    }

    /// Fails the run unless the count has each acknowledged increment, or a fault explains its loss.
    func judge(count: Int, of name: String, acknowledged: [Request], uncertainCount: Int) {
        let text = "\(name) is \(count) after \(acknowledged.count) increments and \(uncertainCount) uncertain ones"
        cluster.expect(count <= acknowledged.count + uncertainCount, text)
        guard count < acknowledged.count else { return }
        let excuses = acknowledged.compactMap(cluster.guarantees.excuse(forLossOf:))
        cluster.require(count + excuses.count < acknowledged.count ? nil : excuses.first, for: text)
    }
}
