/// The text of `a2 inspect key` for a running cluster: the rows of `:show --nodes` and `:show --meta` in one table.
import A2Base
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport

public enum KeyInspection {
    /// Asks all members that hold the key. Without `isVerbose`, the only metadata is what each node has added to a
    /// counter. Nil if no node has the key.
    public static func text(of key: [UInt8], database: Int, at endpoints: [Endpoint], isVerbose: Bool)
        throws(ToolFailure)
        -> String?
    {
        let gatherer = ClusterGatherer(endpoints)
        defer { gatherer.close() }
        let questions = ClusterQuestions(gatherer: gatherer, database: database)
        var sides = questions.diff(key)
        guard !sides.answering.isEmpty else {
            let node = sides.nodes[gatherer.placeNamedFirst]
            let status =
                node.isRefusing
                ? ExitStatus.authentication : node.silence == nil ? ExitStatus.negative : ExitStatus.network
            throw ToolFailure(status, "\(node.address): " + (node.silence ?? "no node that holds the key answers"))
        }
        guard sides.rows.contains(where: { $0.name == "type" && $0.cells.contains { ($0?.json ?? .null) != .null } })
        else { return nil }
        let metadata = questions.meta(key, all: true)
        if metadata.nodes.map(\.label) == sides.nodes.map(\.label) {
            let known = Set(sides.rows.map(\.name))
            for var row in metadata.rows where !known.contains(row.name) {
                guard isVerbose || row.name.hasPrefix("added by ") else { continue }
                row.isShared = false
                if !isVerbose { row.cells = row.cells.map { $0.map(withoutStamps) } }
                sides.rows.append(row)
            }
        }
        let style = ViewStyle(width: Terminal.columns(of: 1) ?? 200, isUnicode: Terminal.isTerminal(1))
        return sides.lines(style).written(style)
    }

    private static func withoutStamps(_ increments: SideCell) -> SideCell {
        let sums = increments.text.split(separator: ", ").map { $0.prefix { $0 != " " } }
        return SideCell(sums.joined(separator: ", "))
    }
}
