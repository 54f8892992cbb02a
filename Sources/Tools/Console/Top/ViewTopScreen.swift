/// The terminal loop of `:top`: polls, draws, reads keys and restores the terminal.
import A2CEdit
import A2OS
import A2Options

enum ViewTopScreen {
    /// Ctrl-Z.
    private static let suspendKey: UInt8 = 26

    /// Runs until the user quits. Returns the exit status of the last reading.
    static func run(_ session: ViewTopSession) -> Int32? {
        guard var screen = ViewScreen() else { return nil }
        var style = session.context.style
        var height = 0
        var view = ViewTop?.none
        var raised = Int32(0)
        var isNew = true
        var nextDrawing = Int64(0)
        var status: Int32 { view?.status ?? ExitStatus.negative }
        defer {
            screen.restore()
            if raised > 0 { Signals.raise(raised) }
        }
        func draw() {
            (style.width, height) = ViewScreen.size
            view = session.view(style)
            screen.draw(view?.screen(height: height, style) ?? [ViewLine("asking the nodes", .dim)], style)
            // The memory pane updates a thousand times a second.
            isNew = false
            nextDrawing = SystemClock.monotonicMilliseconds + 150
        }
        while true {
            if session.turn() || ViewScreen.size != (style.width, height) { isNew = true }
            if isNew, view == nil || SystemClock.monotonicMilliseconds >= nextDrawing { draw() }
            // Short enough to notice resizes and signals.
            let due = session.choices.isPaused ? .max : session.watch.dueMilliseconds
            let pause = min(isNew ? nextDrawing : due, due) - SystemClock.monotonicMilliseconds
            ClusterPoll.sleep(until: session.links, others: [0], timeoutMilliseconds: min(max(pause, 1), 200))
            if let signal = screen.pendingSignal() {
                raised = signal
                return 128 + signal
            }
            guard let keys = screen.keys(), !session.context.isStopped() else { return status }
            for key in keys {
                if key == .character(suspendKey) {
                    screen.restore()
                    a2_terminal_suspend()
                    guard let again = ViewScreen() else { return status }
                    screen = again
                } else if session.press(key, on: view, height: height, style) {
                    return status
                } else if case .running(let line) = session.choices.mode {
                    session.choices.mode = .browsing
                    screen.restore()
                    guard session.context.runLine(line), let again = ViewScreen() else { return status }
                    screen = again
                }
                draw()
            }
        }
    }
}
