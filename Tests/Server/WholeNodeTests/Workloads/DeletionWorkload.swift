/// Writes and deletions of the same keys on all nodes, as a cache or a session store makes them.
///
/// Each command is a script that also adds itself to a journal in the key's partition, with its stamp and the commands
/// that its node had applied. The journal is in the same frame, so it shows exactly which commands have happened, whatever
/// the faults did to their replies. The judge derives the key's value from the journal alone.
import A2Base
import A2RESP
import A2RESPClient
import A2Simulator

final class DeletionWorkload: ClientWorkload {
    enum Rule {
        /// One Redis that runs the commands in the order of their stamps.
        case laterWins
        /// A write stays only if it had seen every deletion.
        case deletionWins

        var prefix: String { self == .laterWins ? "cached:" : "login:" }
    }

    private struct Command {
        let id: String
        let isDeletion: Bool
        let stamp: Stamp
        let seen: Set<String>
    }

    /// What a node shows of a key at one moment.
    private struct View {
        /// The ids of the writes in the value: one for a string, any number for a hash.
        let shown: [String]
        /// In the order of their stamps.
        let journal: [Command]

        init(_ reply: ReplyValue) {
            let parts = reply.elements ?? []
            shown = parts.first?.leaves ?? []
            journal = (parts.last?.leaves ?? []).map(\.words).map {
                Command(
                    id: $0[0], isDeletion: $0[1] == "DEL", stamp: Stamp(text: $0[2]) ?? .zero,
                    seen: Set($0.dropFirst(3)))
            }.sorted { $0.stamp < $1.stamp }
        }
    }

    let cluster: SimulatedCluster
    private let rule: Rule
    private var lastID = 0
    private var keyNumbers: Set<Int> = []

    /// ARGV is the command and its id. The script must not read the key, because a DEL would then depend on its value.
    private static let write = """
        local journal, clock, id = 'journal:' .. KEYS[1], 'clock:' .. KEYS[1], ARGV[2]
        local seen = table.concat(redis.call('HKEYS', journal), ' ')
        redis.call(ARGV[1], KEYS[1], unpack(({DEL = {}, SET = {id}, HSET = {id, id}})[ARGV[1]]))
        redis.call('SET', clock, '')
        redis.call('HSET', journal, id, table.concat({id, ARGV[1], redis.call('A2.META', clock)[6], seen}, ' '))
        """
    private static let read = """
        local read = ({string = 'MGET', hash = 'HKEYS'})[redis.call('TYPE', KEYS[1]).ok]
        return {read and redis.call(read, KEYS[1]) or {}, redis.call('HVALS', 'journal:' .. KEYS[1])}
        """

    init(_ rule: Rule, on cluster: SimulatedCluster) {
        self.rule = rule
        self.cluster = cluster
    }

    private func key(_ number: Int) -> String { "\(rule.prefix){\(number)}" }
    private func isHash(_ number: Int) -> Bool { rule == .deletionWins && number % 3 == 0 }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(cluster.layout.crdtService, at: node)
        return [
            { [self] in
                // Each key is in use for a second, so that no later command hides the outcome of a race.
                let number = Int(cluster.nowMilliseconds / 1000) * 4 + cluster.random(below: 4)
                keyNumbers.insert(number)
                lastID += 1
                let name = cluster.random(below: 3) == 0 ? "DEL" : isHash(number) ? "HSET" : "SET"
                let reply = client.run([["EVAL", Self.write, "1", key(number), name, "\(lastID)"]]).replies?[0]
                cluster.expect(reply?.isError != true, "\(name) fails: \(reply?.leaves ?? [])")
                read(max(number - cluster.random(below: cluster.pick([4, 80])), 0), client)
            }
        ]
    }

    private func read(_ number: Int, _ client: JudgedClient) {
        guard let reply = client.run([["EVAL_RO", Self.read, "1", key(number)]]).replies?[0] else { return }
        let view = View(reply)
        // A node that cannot write keeps an overruled value until it can.
        let guarantees = cluster.guarantees
        let isImpaired = guarantees.disturbances.contains { $0.kind != .cutLinks } || !guarantees.clockErrors.isEmpty
        // A new value of a hash can arrive before a field of the former one, and the deletion that ended it.
        let overruled = overruled(in: view)
        let known = Set(view.journal.map(\.id))
        let early = view.journal.filter {
            view.shown.contains($0.id) && !overruled.contains($0.id) && !$0.seen.isSubset(of: known)
        }
        cluster.expect(
            isImpaired || overruled.subtracting(early.flatMap(\.seen)).isDisjoint(with: view.shown),
            "node \(client.node.id) shows an overruled value of \(key(number)): \(view)")
    }

    private func overruled(in view: View) -> Set<String> {
        let deletions = view.journal.filter(\.isDeletion)
        let writes = view.journal.filter { write in
            !write.isDeletion
                && deletions.contains { rule == .laterWins ? write.stamp < $0.stamp : !write.seen.contains($0.id) }
        }
        return Set(writes.map(\.id))
    }

    func audit() {
        let numbers = keyNumbers.sorted()
        let reads = numbers.map { ["EVAL_RO", Self.read, "1", key($0)] }
        let views = cluster.ask(cluster.pick(cluster.members), reads).map(View.init)
        cluster.expect(views.contains { !$0.shown.isEmpty }, "no write has stayed")
        for (number, view) in zip(numbers, views) {
            let overruled = overruled(in: view)
            cluster.expect(overruled.isDisjoint(with: view.shown), "a deleted value of \(key(number)) stays: \(view)")
            let rest = view.journal.filter { !$0.isDeletion && !overruled.contains($0.id) }
            // Under deletion-wins, a write may go with an overruled one that it had not seen.
            guard rule == .laterWins || rest.allSatisfy({ $0.seen.isSuperset(of: overruled) }) else { continue }
            let expected = rest.suffix(isHash(number) ? rest.count : 1).map(\.id)
            cluster.expect(Set(view.shown) == Set(expected), "a write of \(key(number)) is lost: \(view)")
        }
    }
}
