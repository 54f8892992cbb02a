/// A view: text for a given width, a JSON document, and whether it reports a problem.
import A2Base
import A2Health
import A2OS
import A2Options
import A2RESPClient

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
        guard asked.allSatisfy(\.condition.isSilent), !asked.isEmpty else {
            return isNegative ? ExitStatus.negative : ExitStatus.success
        }
        return asked.contains(where: \.isRefusing) ? ExitStatus.authentication : ExitStatus.network
    }
}

extension NodeReading {
    /// The node is reachable, but denies access.
    public var isRefusing: Bool { ["NOAUTH", "WRONGPASS", "NOPERM"].contains { silence?.contains($0) == true } }

    /// The word for the node's state, in the text and the JSON of every tool.
    var stateCell: ViewCell {
        func has(_ code: Finding.Code) -> Bool { findings.contains { $0.code == code } }
        return switch condition {
        // A node that refuses writes is not shown as isolated: the members shut out a clone or an expelled node on
        // purpose.
        case .answering where (isCutOff || has(.isolated)) && !has(.writesRefused): ViewCell("isolated", .bad)
        case .answering where rejectsWrites: ViewCell("read-only", .warning)
        case .answering where has(.notReady):
            ViewCell(information["loading"] == "1" ? "loading" : "not ready", .warning)
        case .answering where has(.connectionsRefused): ViewCell("refusing", .bad)
        case .answering where findings.contains { $0.severity == .critical }: ViewCell("failing", .bad)
        case .answering: ViewCell("up", .good)
        case .foreign where information["role"] != nil: ViewCell(isReplica ? "replica" : "primary")
        case .foreign: ViewCell("not a2", .dim)
        case .silent where isOutOfReach && !isRefusing: ViewCell("unreachable", .warning)
        case .silent where isUnresponsive: ViewCell("silent", .bad)
        case .silent: ViewCell(isRefusing ? "no access" : "down", .bad)
        }
    }

    /// Details for the lines under a table.
    var remark: ViewLine? {
        switch condition {
        case .answering: nil
        case .foreign where isShard || isReplica || !replicas.isEmpty: nil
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
            let reason = nodes[0].relay?.reason ?? ""
            guard ["cannot connect", "no connection"].contains(where: reason.hasPrefix) else {
                return ViewLine("\(names): asked through \(gateway) (\(reason))", .dim)
            }
            return ViewLine(
                "\(names): not reachable from here, asked through \(gateway). If applications cannot connect either, "
                    + "check the firewall of \(nodes[0].address) (\(reason))", .dim)
        }
    }

    /// "memory-full on eu" for each incident that is a problem. A missing link is shown in other ways, so the first of
    /// its other effects takes its place.
    var problemTitles: [String] {
        health.incidents.compactMap { incident in
            ([incident.cause] + incident.effects).first { $0.isProblem && !$0.code.isAboutLinks }
        }.map { "\($0.code) on \($0.place)" }
    }

    /// Under every table: which nodes did not answer and why, which have no link, other problems, and unasked nodes.
    var remarks: [ViewLine] {
        let codes = problemTitles
        let more = codes.count > 2 ? " and \(codes.count - 2) more" : ""
        let problems =
            codes.isEmpty
            ? [] : [ViewLine("see :status for \(codes.prefix(2).joined(separator: ", "))\(more)", .warning)]
        return nodes.compactMap(\.remark) + cuts.map { $0.line(self) } + problems + relayRemarks + unaddressedRemarks
    }

    var unaddressedRemarks: [ViewLine] {
        unaddressed.map { peer in
            ViewLine(
                "node \(peer.id)\(peer.name.isEmpty ? "" : " (\(peer.name))") is known at \(peer.address) only, its "
                    + "peer port: name its client address with --node", .warning)
        }
    }
}

extension Incident {
    var tone: ViewTone {
        switch severity {
        case .critical: .bad
        case .warning: .warning
        case .notice: .plain
        }
    }

    /// The cause with its next step, and a line that names the effects.
    func sentences(nowUnixMilliseconds now: Int64) -> [ViewCell] {
        let head = ViewCell(ViewText.plain("\(cause.summary(nowUnixMilliseconds: now)). Next: \(cause.nextStep)"), tone)
        var names: [String] = []
        for name in effects.map({ "\($0.code) on \($0.place)" }) where !names.contains(name) { names.append(name) }
        return [head] + (names.isEmpty ? [] : [ViewCell("with it: " + names.joined(separator: "; "), .dim)])
    }
}
