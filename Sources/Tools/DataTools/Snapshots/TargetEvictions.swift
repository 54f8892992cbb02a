/// Notices that nodes evict while a tool writes keys to them. All writes succeed then, but keys are missing.
import A2RESP
import A2RESPClient
import A2ToolSupport

struct TargetEvictions {
    private let session: ClusterSession
    private var countsAtStart: [Int64: Int64] = [:]

    init(_ connection: Connection) throws {
        session = try ClusterSession(connection)
        for member in session.members { countsAtStart[member.id] = try info(of: member).integer("evicted_keys") }
    }

    /// The names of those that have evicted since the start, or are about to.
    func evictingMembers() throws -> [String] {
        try session.members.filter { member in
            let info = try info(of: member)
            return info.isAboutToEvict || (info.integer("evicted_keys") ?? 0) > (countsAtStart[member.id] ?? .max)
        }.map(\.name)
    }

    /// Empty if the member is unreachable.
    private func info(of member: ClusterSession.Member) throws -> InfoText {
        InfoText(try session.ask(member, "INFO", "memory", "stats")?.text ?? "")
    }
}

extension InfoText {
    /// A node evicts in the background, so it may not have begun when the last key is written.
    var isAboutToEvict: Bool {
        guard self["maxmemory_policy"] != "noeviction", let limit = integer("maxmemory"), limit > 0 else {
            return false
        }
        return (integer("used_memory") ?? 0) > limit
    }
}
