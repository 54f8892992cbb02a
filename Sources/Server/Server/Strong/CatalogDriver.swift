/// Runs the `CatalogKeeper` between the commands of the first loop.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Migration
import A2NodeState
import A2OS
import A2RESP
import A2Strong
import Synchronization

extension ProcessState {
    /// The lowest `KeyspaceRegistry.generation` that the loops have adopted. No loop runs a command of an earlier one.
    var followedKeyspaceGeneration: UInt64 {
        counters.map { $0.keyspaceGeneration.load(ordering: .acquiring) }.min() ?? 0
    }
}

final class CatalogDriver {
    let keeper: CatalogKeeper
    private let shared: ProcessState
    private var tickets: [UInt64: (String) -> Void] = [:]
    private var lastTicket: UInt64 = 0

    init(_ shared: ProcessState) {
        self.shared = shared
        keeper = CatalogKeeper(node: shared.node, random: SeededRandom(seed: Entropy.seed))
    }

    private var isInUse: Bool { shared.node.cluster.keyspaces.generation != 0 || !tickets.isEmpty }

    var nextStep: MonotonicTime { isInUse ? keeper.nextStep : .distantFuture }

    func isDue(now: MonotonicTime) -> Bool { isInUse && keeper.isDue(now: now) }

    func submit(_ request: KeyspaceRequest, _ reply: @escaping (String) -> Void, now: MonotonicTime) {
        lastTicket += 1
        tickets[lastTicket] = reply
        keeper.submit(request, ticket: lastTicket, now: now)
    }

    func step(_ executor: inout Executor, mayWrite: Bool, now: MonotonicTime) {
        keeper.step(&executor, adoptedGeneration: shared.followedKeyspaceGeneration, mayWrite: mayWrite, now: now)
        keeper.conversions.unstarted.removeAll { Converter.start($0, MigrationHost(shared)) }
        if exchange(&keeper.wantsSync, with: false), shared.node.diskGate == nil { shared.log?.mailbox.post(.sync) }
        for (ticket, reply) in keeper.takeAnswers() {
            tickets.removeValue(forKey: ticket)?(reply)
        }
        shared.voting.post(exchange(&keeper.inputs, with: []))
    }
}
