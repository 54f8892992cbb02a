/// Commands as lines of words.
import A2TestSupport

extension RESPClient {
    /// A command whose words are separated by spaces.
    @discardableResult
    func run(_ line: String) throws -> Reply { try call(line.split(separator: " ").map(String.init)) }

    /// The code of the error that a command gets; empty if it succeeds.
    func errorCode(_ line: String) throws -> String {
        let reply = try run(line)
        return reply.isError ? String((reply.string ?? "").prefix { $0 != " " }) : ""
    }

    func keyspaceField(_ name: String, _ field: String) throws -> Reply? {
        let pairs = try run("A2.KEYSPACE INFO \(name)").elements ?? []
        return pairs.firstIndex(of: .text(field)).map { pairs[$0 + 1] }
    }
}
