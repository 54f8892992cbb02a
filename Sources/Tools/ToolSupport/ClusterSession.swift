/// Reaches all members of a cluster through one connection, so a tool needs the address of only one node.
import A2Base
import A2Health
import A2OS
import A2Options
import A2RESP
import A2RESPClient

public struct ClusterSession {
    public struct Member: Equatable {
        public let id: Int64
        public let name: String
    }

    public let connection: Connection
    /// The connected node is the first.
    public let members: [Member]

    public init(_ tool: Tool) throws {
        try self.init(NodeAccess.connect(NodeAccess.onlyNode(tool.arguments), tool.arguments))
    }

    public init(_ connection: Connection) throws {
        self.connection = connection
        let info = try connection.info("a2")
        guard let id = info.integer("a2_node_id") else {
            throw ToolFailure.refused("\(connection.endpoint) is not an a2 node")
        }
        var members = [Member(id: id, name: info["a2_name"] ?? "")]
        members += try connection.askPeers().map { Member(id: Int64($0.id), name: $0.name) }
        self.members = members
    }

    private static func isUndelivered(_ replies: ReplyValue) -> Bool {
        if let error = replies.errorText { return !error.hasPrefix("NOPERM") }
        return replies.elements?.first?.errorText?.hasPrefix("ERR") == false
    }

    private func isLinked(_ member: Member) throws -> Bool {
        try connection.askPeers().contains { $0.id == member.id && $0.outgoing == .up }
    }

    /// Runs a command on a member, through A2.RELAY unless it is the connected node. Nil if the relay fails, or if the
    /// relayed reply is an error other than ERR. Throws on ERR, on a relay denied by ACL, and on any error of the
    /// connected node.
    public func ask(_ member: Member, _ words: String...) throws -> ReplyValue? {
        let command = words.map { Array($0.utf8) }
        if member == members[0] { return try connection.ask(command, timeoutMilliseconds: 120_000) }
        let head = ["A2.RELAY", "\(member.id)", "\(words.count)"].map { Array($0.utf8) }
        var replies = try connection.call(head + command, timeoutMilliseconds: 120_000)
        // The link for commands opens a moment after the member has linked.
        for _ in 0..<20 {
            guard Self.isUndelivered(replies), try isLinked(member) else { break }
            MachineFacts.pause(milliseconds: 250)
            replies = try connection.call(head + command, timeoutMilliseconds: 120_000)
        }
        if let error = replies.errorText, error.hasPrefix("NOPERM") {
            throw ToolFailure(ExitStatus.authentication, error)
        }
        guard let reply = replies.elements?.first else { return nil }
        guard let error = reply.errorText else { return reply }
        guard error.hasPrefix("ERR") else { return nil }
        throw ToolFailure.refused("\(member.name): \(words[0]): \(error)")
    }
}
