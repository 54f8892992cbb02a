/// The output of an undo: as text, the plan before the first write; as JSON, one document at the end.

import A2Base
import A2CRDT
import A2Execution
import A2OS
import A2Storage
import A2ToolSupport

struct UndoReport {
    let plan: UndoPlan
    let into: String
    let tool: Tool
    var writing: (writer: NodeWriter, sinceUnixMilliseconds: Int64)?
    var peersConfirmed = 0
    var missingIndexCount = 0

    func say(_ line: String) { if !tool.isJSON { tool.print(line) } }

    func printPlan() {
        if tool.isJSON { return }
        let moment = plan.past.moment
        let others = plan.past.history.sources.count - 1
        let time = TimeText.utc(moment.end.unixMilliseconds, now: SystemClock.wallMilliseconds)
        tool.print([
            ("from", plan.past.archive.title + (others > 0 ? ", and \(others) more" : "")),
            ("before", time + (moment.event.map { ": " + $0 } ?? "")),
            ("into", into),
        ])
        for verdict in UndoPlan.Verdict.allCases {
            guard let tally = plan.tallies[verdict] else { continue }
            say("\(heading(verdict)): \(tally.count)")
            for example in tally.examples {
                say("    \(example.key.shown)  \(example.then)" + (example.now.map { "; now " + $0 } ?? ""))
            }
        }
    }

    private func heading(_ verdict: UndoPlan.Verdict) -> String {
        switch verdict {
        case .gone: "missing, to be restored"
        case .writtenSince:
            plan.overwrites ? "written since, to be overwritten" : "written since, skipped without --overwrite"
        case .expired: "expired, not restored"
        case .same: "unchanged"
        case .tooLarge: "larger than proto-max-bulk-len, skipped (--data-dir restores them)"
        }
    }

    func printJSON() {
        guard tool.isJSON else { return }
        tool.printJSON { json in
            json.field("from", plan.past.archive.path)
            json.field("until-ms", plan.past.moment.end.unixMilliseconds)
            for verdict in UndoPlan.Verdict.allCases {
                json.key(verdict.name)
                json.value(Int64(plan.tallies[verdict]?.count ?? 0))
            }
            json.array("partitions-lacking") { json in
                for partition in plan.past.absent.array { json.value(Int64(partition)) }
            }
            json.field("indexes-missing", missingIndexCount)
            json.field("planned", plan.writeCount)
            json.field("dry-run", tool.has("dry-run"))
            if let writing { json.field("began-ms", writing.sinceUnixMilliseconds) }
            json.field("written", writing?.writer.written ?? 0)
            json.field("kept", writing?.writer.kept ?? 0)
            json.field("peers-confirmed", peersConfirmed)
            json.array("examples") { json in
                for verdict in UndoPlan.Verdict.allCases {
                    for example in plan.tallies[verdict]?.examples ?? [] {
                        json.object { json in
                            json.field("kind", verdict.name)
                            json.place(example.key)
                            json.field("then", example.then)
                            if let now = example.now { json.field("now", now) }
                        }
                    }
                }
            }
        }
    }
}
