/// The display state of `:top` and the user's pending action.
import A2Base

struct TopChoices {
    enum Pane: String, CaseIterable {
        case nodes, lag, memory, hot, clients, slow, events, keyspaces, placement, queues

        /// Abbreviated so that the names of all panes fit into 80 columns.
        var shortName: String { self == .keyspaces ? "strong" : self == .placement ? "place" : rawValue }
    }

    enum Mode: Equatable {
        case browsing, help, filtering
        /// The history of the selected node.
        case opened
        /// A row's details, as of when it was selected.
        case reading(JSONValue)
        case confirming(NodeOrder)
        case commanding(CommandBar)
    }

    var pane = Pane.nodes
    var mode = Mode.browsing
    /// The levels that Enter has opened in the pane, the deepest last.
    var path: [TopLevel] = []
    /// The selected row or, in a text, the first visible line.
    var row = 0
    var filter = ""
    var sort = ViewTop.Sort.name
    var isPaused = false
    var spanMilliseconds: Int64 = 60_000
    /// Feedback for the last key press.
    var message: String?
}

struct NamedKey: Equatable {
    let name: [UInt8]
    let database: Int
}

/// A level that Enter opens in `:top`: the keys of a prefix, a key's value, its copies, or its history.
enum TopLevel: Equatable {
    /// The keys that match a pattern. The key `largest` is listed even if the scan does not reach it.
    case keys(pattern: [UInt8], largest: [UInt8])
    case value(NamedKey)
    case copies(NamedKey)
    case history(NamedKey)

    var title: String {
        switch self {
        case .keys(let pattern, _): ViewText.key(pattern)
        case .value(let key): ViewText.key(key.name)
        case .copies: "on each node"
        case .history: "history"
        }
    }

    /// The level that Enter opens from any row of this level; nil if that depends on the row, or there is none.
    var next: TopLevel? {
        switch self {
        case .value(let key): .copies(key)
        case .copies(let key): .history(key)
        case .keys, .history: nil
        }
    }
}

/// A command sent by a key press in `:top`, displayed in console syntax.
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
