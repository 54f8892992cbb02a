/// How the user wants `:top` shown, and what the user has told it to do.
import Base

struct TopChoices {
    enum Pane: String, CaseIterable {
        case nodes, lag, memory, hot, clients, slow, events
    }

    enum Mode: Equatable {
        case browsing, help, filtering
        /// The past of the selected node.
        case opened
        /// All that is known of a row, as it was when the user chose it.
        case reading(JSONValue)
        case confirming(NodeOrder)
    }

    var pane = Pane.nodes
    var mode = Mode.browsing
    /// The selected row; of a text, the first line that is shown.
    var row = 0
    var filter = ""
    var sort = ViewTop.Sort.name
    var isPaused = false
    var spanMilliseconds: Int64 = 60_000
    /// What the last key has done.
    var message: String?
}

/// A command that a key of `:top` sends. It is shown as one would type it.
struct NodeOrder: Equatable {
    let nodes: [String]
    let command: String

    var text: String { "@\(nodes.count == 1 ? nodes[0] : "all") \(command)" }
}

final class OrderSurvey: Survey {
    private let order: NodeOrder
    private var reply = "no answer"

    init(_ order: NodeOrder) { self.order = order }

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        order.nodes.contains(node.label) ? [request(order.command)] : []
    }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        reply = try replies[0].checked().text ?? ""
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        ViewList(name: "order", summary: "ran \(order.text): \(reply)", columns: [], rows: [])
    }
}
