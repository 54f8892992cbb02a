/// `:lag --versions`: the version vectors. For each replica, the latest write that each node has applied, and in how many
/// partitions another node has a later one.
import A2Base
import A2OS

final class VersionSurvey: Survey {
    /// The version vectors, by node address and then by partition.
    private var found: [String: [Int64: VersionVector]] = [:]

    func requests(to node: NodeReading) -> [[[UInt8]]] { node.isAnswering ? [request("A2.VERSIONS")] : [] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        let partitions = (try replies[0].checked().members ?? []).map {
            ($0.name.amount, $0.value.versions ?? VersionVector())
        }
        found[node.address] = Dictionary(partitions) { first, _ in first }
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        var union: [Int64: VersionVector] = [:]
        for (partition, versions) in found.values.joined() {
            union[partition, default: VersionVector()].formUnion(versions)
        }
        let replicas = Set(union.values.flatMap(\.stamps).map(\.replica)).sorted()
        let rows = replicas.flatMap { replica in
            reading.paired(with: found).map { node, own in
                let author = reading.nodes.first { $0.replica == "\(replica)" }?.label ?? "replica \(replica)"
                let latest = own.values.map { $0[replica] }.max() ?? .zero
                let held = node.partitions
                let behind = union.count {
                    held.contains(Int($0.key & 255)) && $0.value[replica] > (own[$0.key]?[replica] ?? .zero)
                }
                let time =
                    latest.isZero
                    ? style.none
                    : ViewNumber.time(unixMilliseconds: latest.unixMilliseconds, now: SystemClock.wallMilliseconds)
                return ViewList.Row(
                    cells: [
                        ViewCell(author, .strong), ViewCell(node.label), ViewCell(time), ViewCell("\(latest)"),
                        behind > 0
                            ? ViewCell(ViewNumber.count(behind, "partition"), .warning) : ViewCell(style.none, .dim),
                    ],
                    json: [
                        "replica": .text("\(replica)"), "node": .text(node.label), "stamp": .text("\(latest)"),
                        "partitions_behind": .number(behind),
                    ])
            }
        }
        return ViewList(
            name: "versions",
            summary: found.isEmpty
                ? "no a2 node to ask for its versions" : "the writes of " + ViewNumber.count(replicas.count, "replica"),
            columns: [
                ViewColumn(title: "WRITES OF"), ViewColumn(title: "ON"), ViewColumn(title: "UP TO"),
                ViewColumn(title: "STAMP", rank: 1), ViewColumn(title: "BEHIND IN"),
            ], rows: rows, isMissing: found.isEmpty)
    }
}
