/// What the right of the prompt says while nothing is typed: how the cluster is.
///
/// Asked in turns of the editor's own loop. It begins a moment after the prompt, which nothing is to delay, and starts
/// anew when the console connects elsewhere.
import Client
import OS

final class StatusLine {
    private let session: Session
    private var asked: [Endpoint] = []
    private var status: ClusterStatus?
    private var beginsAt = SystemClock.monotonicMilliseconds + 200

    init(_ session: Session) { self.session = session }

    func text(columns: Int) -> String { status?.text(columns: columns) ?? "" }

    var interests: [Readiness] { status?.interests ?? [] }

    var timeoutMilliseconds: Int {
        if !session.settings.showsStatus || session.prompt.isMonitoring { return -1 }
        if let status { return Int(status.timeoutMilliseconds) }
        return Int(max(beginsAt - SystemClock.monotonicMilliseconds, 0))
    }

    /// Does what can be done without waiting; whether the text is another.
    func turn() -> Bool {
        // A user who reads MONITOR does not want to see the console's own questions.
        guard session.settings.showsStatus, session.connection?.needsAuthentication != true,
            !session.prompt.isMonitoring
        else {
            let had = status != nil
            close()
            return had
        }
        if asked != session.viewedNodes, status != nil { close() }
        guard let status else {
            if SystemClock.monotonicMilliseconds < beginsAt { return false }
            asked = session.viewedNodes
            let begun = ClusterStatus(asked, memory: session.cluster)
            status = begun
            return begun.turn()
        }
        return status.turn()
    }

    func close() {
        status?.close()
        status = nil
        asked = []
        beginsAt = SystemClock.monotonicMilliseconds + 200
    }
}
