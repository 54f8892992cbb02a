/// Stores `ClusterRecords`, and waits until each reachable member has applied them or reports a failure.
import A2Base
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

/// A reply to A2.RECORDS STATUS.
struct MemberRecordStatus {
    let reply: ReplyValue

    func option(_ option: Option) -> String { reply["options"]?[option.name]?.text ?? "" }
}

extension ClusterSession {
    func records() throws -> ClusterRecords {
        ClusterRecords(fields: try connection.ask("A2.RECORDS", "GET").fields.compactMapValues(\.text))
    }

    func status(of member: Member) throws -> MemberRecordStatus? {
        try ask(member, "A2.RECORDS", "STATUS").map(MemberRecordStatus.init)
    }

    /// Returns once the records are on the disk of the connected node, if it has one.
    func store(_ records: ClusterRecords) throws {
        let words = ["A2.RECORDS", "SET"] + records.fields.sorted(by: <).flatMap { [$0.key, $0.value] }
        _ = try connection.ask(words.map { Array($0.utf8) })
        _ = try connection.call("WAITAOF", "1", "0", "20000", timeoutMilliseconds: 30_000)
    }
}

struct ClusterRecordChange {
    private enum Outcome: Equatable {
        case done, unreachable
        case failed(String)
    }

    private var outcomes: [(name: String, outcome: Outcome)] = []

    init(_ records: ClusterRecords, _ session: ClusterSession, _ tool: Tool, patienceMilliseconds: Int64 = 30_000)
        throws
    {
        try session.store(records)
        let started = SystemClock.monotonicTime
        let progress = Progress(tool, "waiting")
        defer { progress.end() }
        func outcome(at member: ClusterSession.Member) throws -> Outcome {
            while let reply = try session.status(of: member)?.reply {
                if records.fields.allSatisfy({ reply["digests"]?[$0.key]?.text == ClusterRecords.digest(of: $0.value) })
                {
                    let failures = records.fields.keys.sorted().compactMap { reply["failures"]?[$0]?.text }
                    return failures.isEmpty ? .done : .failed(failures.joined(separator: "; "))
                }
                let stored = try session.records().fields
                if records.fields.contains(where: { stored[$0.key, default: ""] != $0.value }) {
                    return .failed("a later change has replaced this one")
                }
                if SystemClock.monotonicTime - started > patienceMilliseconds {
                    return .failed("it has not applied the change yet")
                }
                let sent =
                    records.fields[ClusterRecords.backupRequestField] == nil ? nil : reply["backup-sent-bytes"]?.integer
                progress.show(member.name + (sent.map { " has sent \(String(humanBytes: Int($0)))" } ?? ""))
                MachineFacts.pause(milliseconds: 100)
            }
            return .unreachable
        }
        outcomes = try session.members.map { ($0.name, try outcome(at: $0)) }
    }

    var hasSucceeded: Bool { outcomes.allSatisfy { [.done, .unreachable].contains($0.outcome) } }

    /// Prints each member's outcome, and returns the exit status. With `needsAll`, an unreachable member is a failure
    /// too.
    func report(_ result: String, _ tool: Tool, needsAll: Bool = false, details: JSONValue = [:]) -> Int32 {
        let done = outcomes.filter { $0.outcome == .done }.map(\.name)
        let unreachable = outcomes.filter { $0.outcome == .unreachable }.map(\.name)
        var failures: [JSONValue.Member] = []
        for case (let name, .failed(let reason)) in outcomes {
            tool.warn("\(name): \(reason)")
            failures.append(JSONValue.Member(name, .text(reason)))
        }
        if tool.isJSON {
            tool.printJSON(
                document: details.adding([
                    "done": .list(done.map { .text($0) }), "unreachable": .list(unreachable.map { .text($0) }),
                    "failed": .object(failures),
                ]))
        } else {
            if !done.isEmpty { tool.print("\(result) on \(done.joined(separator: ", ")).") }
            for name in unreachable { tool.print("\(name) is unreachable, and catches up when it returns.") }
        }
        return hasSucceeded && (unreachable.isEmpty || !needsAll) ? ExitStatus.success : ExitStatus.negative
    }
}
