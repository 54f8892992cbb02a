/// The terminal loop of `:top` and `:keys`: polls, draws, reads keys and restores the terminal.
import A2Base
import A2CEdit
import A2OS

enum ScreenReaction {
    case stay, quit
    /// Runs the closure on the ordinary screen. The closure returns whether the view continues.
    case stepOut(() -> Bool)
}

protocol FullScreenView: AnyObject {
    var context: ViewContext { get }
    var links: [ClusterLink] { get }
    /// The monotonic time by which `turn` has something to do.
    var due: MonotonicTime { get }
    var exitStatus: Int32 { get }

    /// Makes progress without blocking. Returns whether the screen should be drawn again.
    func turn() -> Bool
    /// Nil while there is nothing to show.
    func screen(height: Int, _ style: ViewStyle) -> [ViewLine]?
    func react(to key: ScreenKey, height: Int, _ style: ViewStyle) -> ScreenReaction
}

extension FullScreenView {
    /// Runs until the user quits. Returns the exit status, or nil without a terminal.
    func runFullScreen() -> Int32? {
        guard var terminal = ViewScreen() else { return nil }
        var style = context.style
        var height = 0
        var raised = Int32(0)
        var isNew = true
        var nextDrawing = MonotonicTime.zero
        defer {
            terminal.restore()
            if raised > 0 { Signals.raise(raised) }
        }
        func draw() {
            (style.width, height) = ViewScreen.size
            let lines = screen(height: height, style)
            terminal.draw(lines ?? [ViewLine("asking the nodes", .dim)], style)
            // Limits the rate of redrawing, because a scan produces new data a thousand times a second.
            isNew = false
            nextDrawing = lines == nil ? .zero : SystemClock.monotonicTime + 150
        }
        while true {
            if turn() || ViewScreen.size != (style.width, height) { isNew = true }
            if isNew, SystemClock.monotonicTime >= nextDrawing { draw() }
            // Short enough to notice resizes and signals.
            let pause = min(isNew ? nextDrawing : .distantFuture, due) - SystemClock.monotonicTime
            ClusterPoll.sleep(until: links, others: [0], timeoutMilliseconds: min(max(pause, 1), 200))
            if let signal = terminal.pendingSignal() {
                raised = signal
                return 128 + signal
            }
            guard let keys = terminal.keys(), !context.isStopped() else { return exitStatus }
            for key in keys {
                switch key == suspendKey ? .stepOut(suspend) : react(to: key, height: height, style) {
                case .stay: break
                case .quit: return exitStatus
                case .stepOut(let action):
                    terminal.restore()
                    guard action(), let again = ViewScreen() else { return exitStatus }
                    terminal = again
                }
                draw()
            }
        }
    }
}

/// Ctrl-Z.
private let suspendKey = ScreenKey.character(26)

private func suspend() -> Bool {
    a2_terminal_suspend()
    return true
}
