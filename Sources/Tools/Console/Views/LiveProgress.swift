/// The progress bar of a view that scans the data, above the estimate so far. It is drawn only at a terminal.
import A2Base
import A2OS

struct ScanProgress: Equatable {
    /// The current activity, such as "comparing partitions".
    var activity: String
    var done: Int64
    /// May be an estimate, which `done` can exceed.
    var total: Int64

    func line(_ style: ViewStyle) -> ViewLine {
        let text = " \(ViewNumber.percent(min(done, total), of: total)) \(activity); Ctrl-C stops"
        return ViewLine(
            ViewBars.gauge(done, of: total, columns: style.width / 4, .name, style) + [ViewCell(text, .dim)])
    }
}

final class LiveProgress {
    private let context: ViewContext
    private var block = LiveBlock()
    /// Nil before the first drawing.
    private var nextDrawing: MonotonicTime?

    private static let pauseMilliseconds: Int64 = 250

    init(_ context: ViewContext) { self.context = context }

    /// Does nothing if the last drawing is recent, so it can be called at every step.
    func show(_ progress: ScanProgress, estimate: () -> [ViewLine] = { [] }) {
        guard context.isTerminal, !context.isJSON, SystemClock.monotonicTime >= (nextDrawing ?? .zero) else { return }
        block.draw([progress.line(context.style)] + estimate(), context.style)
        nextDrawing = SystemClock.monotonicTime + Self.pauseMilliseconds
    }

    func erase() { if nextDrawing != nil { block.draw([], context.style) } }
}
