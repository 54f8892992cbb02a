/// `:placement`: the partitions that are short of copies, the nodes by zone, and the moves with what they wait for.
import A2Base
import A2RESPClient

final class PlacementSurvey: Survey {
    private typealias Answer = (node: NodeReading, found: PlacementReading)

    private var found: [String: PlacementReading] = [:]

    func requests(to node: NodeReading) -> [[[UInt8]]] { node.isAnswering ? [request("A2.PLACEMENT")] : [] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        found[node.address] = PlacementReading(try replies[0].checked().value)
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let answers: [Answer] = reading.paired(with: found)
        guard let first = answers.first(where: \.found.isSpread)?.found else {
            let summary =
                answers.isEmpty
                ? "no a2 node to ask" : "every node holds all data; see a2 help spread for more than that"
            return ViewList(
                name: "placement", summary: summary, columns: [], rows: [], facts: ["spread": .boolean(false)])
        }
        // A node knows the plan of its own region only.
        let regions = Dictionary(answers.map { ($0.found.region, $0.found) }) { first, _ in first }
        let members = first.members.sorted { ($0.region, $0.zone, $0.id) < ($1.region, $1.zone, $1.id) }
        let plans = regions.values.sorted { $0.region < $1.region }
        let shortCount = plans.reduce(0) { $0 + $1.short.count }
        return ViewList(
            name: "placement", summary: plans.map(Self.summary).joined(separator: "; "), columns: Self.columns,
            rows: members.map { member in
                row(member, regions[member.region] ?? first, answers.first { $0.found.node == member.id })
            },
            facts: ["spread": .boolean(true), "partitions_short": .number(shortCount)],
            notes: answers.flatMap(Self.moves),
            isMissing: shortCount > 0)
    }

    private static let columns = [
        ViewColumn(title: "REGION", rank: 1), ViewColumn(title: "ZONE"), ViewColumn(title: "NODE"),
        ViewColumn(title: "WEIGHT", isRight: true, rank: 2), ViewColumn(title: "PARTITIONS", isRight: true),
        ViewColumn(title: "HOMES", isRight: true, rank: 3), ViewColumn(title: "MEMORY", isRight: true),
        ViewColumn(title: "STATE"),
    ]

    private static func summary(_ plan: PlacementReading) -> String {
        let prefix = plan.region.isEmpty ? "" : "\(plan.region): "
        let short = plan.short
        let copies = plan.copies == 1 ? "1 copy" : "\(plan.copies) copies"
        guard !short.isEmpty else { return "\(prefix)every partition has \(copies)" }
        let lost = plan.partitions { $0.liveCopies == 0 }
        return "\(prefix)\(ViewNumber.count(short.count, "partition")) short of \(copies) (\(short.brief))"
            + (lost.isEmpty ? "" : ", \(lost.count) without any (\(lost.brief))")
    }

    private func row(_ member: PlacementReading.Member, _ region: PlacementReading, _ own: Answer?) -> ViewList.Row {
        let partitions = (own?.found ?? region).partitions
        let held = partitions.count { $0.phases[member.id]?.hasData == true }
        let planned = partitions.count { $0.planned.contains(member.id) }
        let homes = region.partitions.count { $0.home == member.id }
        let isPlanKnown = region.region == member.region
        let taking = partitions.count { $0.planned.contains(member.id) && $0.phases[member.id] != .confirmed }
        let dropping = partitions.count {
            isPlanKnown && !$0.planned.contains(member.id) && $0.phases[member.id] != nil
        }
        let moves = [(taking, "to take"), (dropping, "to drop")].filter { $0.0 > 0 }.map { "\($0.0) \($0.1)" }
        let state =
            own == nil
            ? member.isUp ? ViewCell("no answer", .warning) : ViewCell("down", .bad)
            : moves.isEmpty ? ViewCell("ok", .dim) : ViewCell(moves.joined(separator: ", "), .warning)
        let limit = own?.node.number("maxmemory") ?? 0
        let memory = own.map {
            ViewNumber.bytes($0.node.usedBytes) + (limit > 0 ? " of " + ViewNumber.bytes(limit) : "")
        }
        return ViewList.Row(
            cells: [
                ViewCell(member.region), ViewCell(member.zone), ViewCell(member.name, .strong),
                ViewCell("\(member.weight)"), ViewCell("\(held)"), ViewCell("\(homes)"), ViewCell(memory ?? ""), state,
            ],
            json: [
                "node": .text(member.name), "id": .number(member.id), "region": .text(member.region),
                "zone": .text(member.zone), "weight": .number(member.weight),
                "is_up": .boolean(own != nil || member.isUp),
                "partitions": .number(held), "planned": .number(planned), "homes": .number(homes),
                "to_take": .number(taking), "to_drop": .number(dropping), "used_bytes": .number(own?.node.usedBytes),
            ])
    }

    private static func moves(_ answer: Answer) -> [String] {
        var waiting: [String: PartitionSet] = [:]
        for (index, partition) in answer.found.partitions.enumerated() {
            guard let wait = partition.wait else { continue }
            let names = wait.nodes.map { id in answer.found.members.first { $0.id == id }?.name ?? "node \(id)" }
            let cause = wait.reason + (names.isEmpty ? "" : " (\(ViewNumber.list(names)))")
            waiting[cause, default: PartitionSet()].insert(index)
        }
        return waiting.sorted { $0.key < $1.key }.map {
            "\(answer.node.label) waits for \($0.key) to move \(ViewNumber.count($0.value.count, "partition")): \($0.value.brief)"
        }
    }
}

extension PlacementReading {
    fileprivate var short: PartitionSet { partitions { $0.liveCopies < copies } }
}

extension NodeReading {
    var isSpread: Bool { information["a2_spread"] == "1" }
    /// Whether SCAN, KEYS and DBSIZE on this a2 node cover only its own slots, unless the client has sent A2.FORWARD.
    var listsOwnSlots: Bool {
        isAnswering && (information["cluster_enabled"] == "1" || information["a2_redirect"] == "1")
    }
    /// The partitions whose data the node has.
    var partitions: PartitionSet { PartitionSet(phaseLetters: information["a2_partition_phases"]) }
}

extension ClusterReading {
    var isSpread: Bool { nodes.contains { $0.isAnswering && $0.isSpread } }
}
