/// A view: text for a given width, a JSON document, and whether it reports a problem.
import A2Base
import A2Health
import A2OS
import A2Options

protocol ClusterView {
    func lines(_ style: ViewStyle) -> [ViewLine]
    var json: JSONValue { get }
    /// Something is diverged, down or missing, so the exit status is 1.
    var isNegative: Bool { get }
    /// The nodes that were asked.
    var asked: [NodeReading] { get }
}

extension ClusterView {
    /// The exit status. If no node answers, it is a network or authentication failure.
    var status: Int32 {
        let reasons = asked.compactMap { node in
            if case .silent(let reason) = node.condition { reason } else { nil }
        }
        guard reasons.count == asked.count, !asked.isEmpty else {
            return isNegative ? ExitStatus.negative : ExitStatus.success
        }
        return asked.contains(where: \.isRefusing) ? ExitStatus.authentication : ExitStatus.network
    }
}

extension NodeReading {
    /// The node is reachable, but denies access.
    var isRefusing: Bool {
        guard case .silent(let reason) = condition else { return false }
        return ["NOAUTH", "WRONGPASS", "NOPERM"].contains { reason.contains($0) }
    }

    var stateCell: ViewCell {
        switch condition {
        case .answering where isCutOff: ViewCell("cut off", .bad)
        case .answering where rejectsWrites: ViewCell("read-only", .warning)
        case .answering where findings.contains { $0.severity == .critical }: ViewCell("failing", .bad)
        case .answering: ViewCell("up", .good)
        case .foreign where information["role"] != nil: ViewCell(isReplica ? "replica" : "primary")
        case .foreign: ViewCell("not a2", .dim)
        case .silent where isOutOfReach && !isRefusing: ViewCell("unreachable", .warning)
        case .silent: ViewCell(isRefusing ? "no access" : "down", .bad)
        }
    }

    /// The condition's name in JSON.
    var stateWord: String {
        switch condition {
        case .answering: isCutOff ? "cut-off" : "up"
        case .foreign: "foreign"
        case .silent: isRefusing ? "refused" : isOutOfReach ? "unreachable" : "down"
        }
    }

    /// Details for the lines under a table.
    var remark: ViewLine? {
        switch condition {
        case .answering: nil
        case .foreign where isShard: nil
        case .foreign(let version): ViewLine("\(label) is \(version), not an a2 node: it has no peers", .dim)
        case .silent(let reason):
            ViewLine(labelWithAddress + (isOutOfReach ? " is not reachable from here" : "") + ": \(reason)", .bad)
        }
    }

    var labelWithAddress: String { label == address ? label : "\(label) (\(address))" }
}

extension ClusterReading {
    /// One line for each node through which others are asked.
    var relayRemarks: [ViewLine] {
        let relayed = nodes.filter { $0.relay != nil && $0.isAnswering }
        return Dictionary(grouping: relayed) { $0.relay?.gateway ?? "" }.sorted { $0.key < $1.key }.map {
            gateway, nodes in
            let names = nodes.count > 3 ? "\(nodes.count) nodes" : ViewNumber.list(nodes.map(\.label))
            return ViewLine("\(names): not reachable from here, asked through \(gateway)", .dim)
        }
    }

    /// Under every table: which nodes did not answer and why, which have no link, other problems, and unasked nodes.
    var remarks: [ViewLine] {
        let problems = health.findings.filter { $0.isProblem && !$0.code.isAboutLinks }
            .map { ViewLine([$0.sentence(nowUnixMilliseconds: SystemClock.wallMilliseconds)]) }
        return nodes.compactMap(\.remark) + cuts.map { $0.line(self) } + problems + relayRemarks
            + unaddressed.map { peer in
                ViewLine(
                    "node \(peer.id)\(peer.name.isEmpty ? "" : " (\(peer.name))") is known at \(peer.address) only, its "
                        + "peer port: name its client address with --node", .warning)
            }
    }
}
