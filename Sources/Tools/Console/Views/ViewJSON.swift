/// The parts that the JSON documents of all views share.
import A2Base

extension JSONValue {
    /// Increases when a member is removed or changes its meaning, not when one is added.
    static let viewSchemaVersion: Int64 = 1

    static func view(_ name: String, _ members: JSONValue) -> JSONValue {
        let head: JSONValue = ["schema_version": .integer(viewSchemaVersion), "view": .text(name)]
        return head.adding(members)
    }

    static func node(_ node: NodeReading, _ members: JSONValue) -> JSONValue {
        let head: JSONValue = [
            "name": .text(node.label), "id": .number(node.id.map { Int64($0) }), "address": .text(node.address),
            "state": .text(node.stateCell.text), "reason": .text(node.silence),
            "asked_through": .text(node.relay?.gateway),
        ]
        return head.adding(members)
    }
}
