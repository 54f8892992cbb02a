/// A client whose errors and slow replies fail the run, unless `Guarantees` allows them.
import A2RESP
import A2RESPClient

@testable import A2Bench

struct JudgedClient {
    enum Result {
        case replied([ReplyValue])
        /// No command had an effect.
        case refused
        case uncertain

        var replies: [ReplyValue]? { if case .replied(let replies) = self { replies } else { nil } }
    }

    private let cluster: SimulatedCluster
    /// The commands fail if one of these does.
    private let services: [Service]
    private let node: Int
    private let client: SimulatedClient

    private static let codes = ChaosSession.faultCodes.union(["UNSENT", "UNCERTAIN", "EXECABORT", "UNBLOCKED", "OOM"])

    init(_ service: Service, at node: SimulatedNode, on cluster: SimulatedCluster) {
        self.init([service], at: node, on: cluster)
    }

    init(_ services: [Service], at node: SimulatedNode, on cluster: SimulatedCluster) {
        self.cluster = cluster
        self.services = services + (cluster.layout.consistency == "local" || services == [.strong] ? [] : [.quorum])
        self.node = node.id
        client = cluster.client(node.id)
        if services == [.quorum] { client.setup = [["A2.CONSISTENCY", "QUORUM"]] }
    }

    /// Errors that no fault causes, such as WRONGTYPE, are replies.
    func run(_ commands: [[String]]) -> Result {
        let start = cluster.nowMilliseconds
        let replies = client.run(commands)
        let time = start...cluster.nowMilliseconds
        let errors = replies.compactMap(\.errorText).filter { Self.codes.contains($0.words[0]) }
        // Eviction need not keep up with the writers.
        let isOutOfMemory = cluster.layout.evictionPolicy != nil && errors.contains { $0.words.contains("OOM") }
        if !errors.isEmpty && !isOutOfMemory || time.count > Guarantees.replyMillisecondsMax {
            // A pool learns that its idle connection has ended only from the next call.
            let isLostConnection = errors.first?.contains("connection") == true
            let judged = (isLostConnection ? start - 2000 : start)...time.upperBound
            cluster.expect(
                !cluster[node].isMember
                    || services.contains { cluster.guarantees.allowsFailure(of: $0, at: node, during: judged) },
                "unavailable: node \(node) answers \(commands[0]) after \(time.count) ms with \(errors.first ?? "success")"
            )
        }
        if errors.isEmpty { return .replied(replies) }
        return errors.count == commands.count && !errors.contains { $0.hasPrefix("UNCERTAIN") } ? .refused : .uncertain
    }

    func call(_ line: String) -> ReplyValue? { run([line.words]).replies?.first }
}

extension Service {
    var prefix: String { self == .strong ? Layout.strongPrefix : self == .converted ? "v:" : "" }
}
