/// The cluster status at the right of an empty prompt.
///
/// Refreshed from the editor's loop. It starts shortly after the prompt, so as not to delay it, and restarts when the
/// console connects elsewhere.
import A2Base
import A2OS
import A2RESPClient

final class StatusLine {
    private let session: ConsoleSession
    private var asked: [Endpoint] = []
    private var status: PromptStatus?
    private var beginsAt = SystemClock.monotonicTime + 200

    init(_ session: ConsoleSession) { self.session = session }

    func text(columns: Int) -> String { status?.text(columns: columns) ?? "" }

    var interests: [Readiness] { status?.interests ?? [] }

    var timeoutMilliseconds: Int {
        if !session.settings.showsStatus || session.prompt.isMonitoring { return -1 }
        if let status { return Int(status.timeoutMilliseconds) }
        return Int(max(beginsAt - SystemClock.monotonicTime, 0))
    }

    /// Makes progress without blocking; returns whether the text changed.
    func turn() -> Bool {
        // Status queries would clutter MONITOR output.
        guard session.settings.showsStatus, session.connection?.needsAuthentication != true,
            !session.prompt.isMonitoring
        else {
            let had = status != nil
            close()
            return had
        }
        if asked != session.viewedNodes, status != nil { close() }
        guard let status else {
            if SystemClock.monotonicTime < beginsAt { return false }
            asked = session.viewedNodes
            let begun = PromptStatus(asked, memory: session.cluster)
            status = begun
            return begun.turn()
        }
        return status.turn()
    }

    func close() {
        status?.close()
        status = nil
        asked = []
        beginsAt = SystemClock.monotonicTime + 200
    }
}
