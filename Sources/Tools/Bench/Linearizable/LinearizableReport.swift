/// The verdict of `a2 bench linearizable`, as text and as JSON.
import A2Base
import A2Linearizability
import A2LoadGenerator
import A2ToolSupport

struct LinearizableReport {
    private struct KindTotals {
        var objects = 0
        var answered = 0
        var unknown = 0
        var violated = 0
        var undecided = 0
    }

    private let history: HistoryRecorder.Contents
    private let faults: [FaultInjector.Event]
    private let unread: Int
    private let startNanoseconds: Int64
    private let nodeIDs: [Int]
    private let seed: UInt64
    private var totals: [ObjectKind: KindTotals] = [:]
    /// The first violation of each kind of object.
    private var explanations: [String] = []
    /// For each fault, the longest stretch without a successful write between its start and the next fault.
    private var pausesMilliseconds: [Int64] = []

    init(
        _ history: HistoryRecorder.Contents, faults: [FaultInjector.Event], unread: Int, startNanoseconds: Int64,
        nodeIDs: [Int], seed: UInt64, checkInterruption: () throws(ToolFailure) -> Void
    ) throws(ToolFailure) {
        self.history = history
        self.faults = faults
        self.unread = unread
        self.startNanoseconds = startNanoseconds
        self.nodeIDs = nodeIDs
        self.seed = seed
        for (object, calls) in history.calls.sorted(by: { $0.key.number < $1.key.number }) {
            try checkInterruption()
            check(object, calls)
        }
        measurePauses()
    }

    private mutating func check(_ object: ObjectID, _ calls: [Call]) {
        var sums = totals[object.kind] ?? KindTotals()
        sums.objects += 1
        sums.answered += calls.count { $0.reply != nil }
        sums.unknown += calls.count { $0.reply == nil && $0.operation != .putBack }
        switch OrderSearch(object.kind, calls).run() {
        case .linearizable: break
        case .undecided: sums.undecided += 1
        case .violated(let ordered, let state, let next):
            sums.violated += 1
            guard sums.violated == 1 else { break }
            explanations.append(
                "\(object.name): after \(ordered) calls it holds \(state), and none of these can be next:")
            explanations += next.map { call in
                "  \(milliseconds(call.startNanoseconds))-\(milliseconds(call.endNanoseconds)) ms, "
                    + "node \(nodeIDs[call.client % nodeIDs.count]): \(call.operation) -> \(call.reply ?? [])"
            }
        }
        totals[object.kind] = sums
    }

    private mutating func measurePauses() {
        let writes = history.calls.values.joined().filter { $0.reply != nil && $0.operation != .read }
        let ends = writes.map(\.endNanoseconds).sorted()
        let gaps = zip(ends, ends.dropFirst())
        pausesMilliseconds = faults.indices.map { index in
            let from = faults[index].startNanoseconds
            let until = index + 1 < faults.count ? faults[index + 1].startNanoseconds : .max
            return (gaps.lazy.filter { $1 > from && $0 < until }.map { min($1, until) - max($0, from) }.max() ?? 0)
                / 1_000_000
        }
    }

    private func milliseconds(_ nanoseconds: Int64) -> Int64 { (nanoseconds - startNanoseconds) / 1_000_000 }

    private var failures: [String] {
        var failures: [String] = []
        let (violated, undecided) = totals.values.reduce((0, 0)) { ($0.0 + $1.violated, $0.1 + $1.undecided) }
        if violated > 0 { failures.append("not linearizable: no order explains the replies for \(violated) objects") }
        if undecided > 0 {
            failures.append("undecided: \(undecided) objects have too many possible orders")
        }
        if unread > 0 { failures.append("unavailable: \(unread) final reads got no reply within --drain-timeout") }
        if totals.values.allSatisfy({ $0.answered == 0 }) { failures.append("unavailable: no call got a reply") }
        return failures + history.unexpected.sorted { $0.key < $1.key }.map { "unexpected reply, \($1) times: \($0)" }
    }

    var isPassed: Bool { failures.isEmpty }

    var text: String {
        func cell(_ value: some CustomStringConvertible, _ width: Int) -> String {
            String(repeating: " ", count: max(width - value.description.count, 1)) + value.description
        }
        var lines = zip(faults, pausesMilliseconds).map { event, pause in
            cell(milliseconds(event.startNanoseconds), 8) + " ms  \(event.fault), node "
                + event.nodeIDs.map { "\($0)" }.joined(separator: ",") + (event.hitsOwner ? " (owner)" : "")
                + ": writes paused for \(pause) ms"
        }
        lines.append(["", "objects", "answered", "unknown", "violated"].map { cell($0, 10) }.joined())
        for kind in ObjectKind.allCases {
            let sums = totals[kind] ?? KindTotals()
            let numbers = [sums.objects, sums.answered, sums.unknown, sums.violated]
            lines.append(cell(kind.rawValue, 10) + numbers.map { cell($0, 10) }.joined())
        }
        lines += history.refusals.sorted { $0.key < $1.key }.map { "\($1) calls were refused with \($0)" }
        return (lines + explanations + (isPassed ? ["linearizable"] : failures)).map { $0 + "\n" }.joined()
    }

    var json: JSONValue {
        let kinds: [JSONValue] = ObjectKind.allCases.map { kind in
            let sums = totals[kind] ?? KindTotals()
            return [
                "kind": .text(kind.rawValue), "objects": .number(sums.objects), "answered": .number(sums.answered),
                "unknown": .number(sums.unknown), "violated": .number(sums.violated),
                "undecided": .number(sums.undecided),
            ]
        }
        let events: [JSONValue] = zip(faults, pausesMilliseconds).map { event, pause in
            [
                "fault": .text(event.fault.rawValue), "nodes": .list(event.nodeIDs.map { .number($0) }),
                "hits_owner": .boolean(event.hitsOwner), "at_ms": .integer(milliseconds(event.startNanoseconds)),
                "write_pause_ms": .integer(pause),
            ]
        }
        return [
            "seed": .text("\(seed)"), "is_passed": .boolean(isPassed), "objects": .list(kinds), "faults": .list(events),
            "failures": .list(failures.map { .text($0) }),
        ]
    }
}
