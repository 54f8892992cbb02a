/// A run's progress: one terminal line, rewritten each interval.
import A2Base
import A2LoadGenerator
import A2OS

struct LiveLine {
    let isShown: Bool
    private var width = 0

    /// The line is shown only if standard error is a terminal, TERM is not "dumb", and CI is not set.
    init(environment: [String: String] = Environment.all) {
        let isDumb = environment["TERM"] == "dumb" || environment["CI"]?.isEmpty == false
        isShown = Terminal.isTerminal(2) && !isDumb
    }

    mutating func show(_ board: RunBoard) {
        guard isShown, board.startNanoseconds > 0 else { return }
        let now = SystemClock.monotonicNanoseconds
        let warmup = Int64(board.plan.warmupSeconds * 1e9)
        let since = board.startNanoseconds + warmup
        guard now > since else { return write("\(board.plan.name): warming up") }
        let (replies, errors) = board.totalReplies
        let overall = Double(replies) / (Double(now - since) / 1e9)
        let last = board.lastInterval
        let recent = last.map { Double($0.replies) / board.plan.intervalSeconds } ?? overall
        var text = "\(board.plan.name): \(String(fixed: recent, decimals: 0)) now, "
        text += "\(String(fixed: overall, decimals: 0)) overall requests per second, "
        text += "p99 \(BenchMetric.time(Double(last?.p99 ?? 0))), \(errors) errors"
        write(text)
    }

    private mutating func write(_ text: String) {
        let padding = String(repeating: " ", count: max(width - text.count, 0))
        Terminal.draw("\r" + ControlCharacters.escaped(text) + padding, to: 2)
        width = text.count
    }

    mutating func clear() {
        if isShown, width > 0 { Terminal.draw("\r" + String(repeating: " ", count: width) + "\r", to: 2) }
        width = 0
    }
}
