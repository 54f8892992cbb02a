/// Tells systemd when the node is ready, and extends its start timeout until then.
import A2Base
import A2OS
import Synchronization

public final class StartupNotifier: Sendable {
    private let notify: SystemNotify
    /// What the node waits for; nil once it is ready or stops.
    private let obstacle = Guarded<String?>("loading the data directory")

    /// A thread of its own does the extending, because the main thread replays the log.
    public init(_ notify: SystemNotify) throws(SystemError) {
        self.notify = notify
        guard notify.isSupervised else { return }
        _ = try Thread.start(name: "a2-startup") { [self] in
            repeat { MachineFacts.pause(milliseconds: 1000) } while extendTimeout()
        }
    }

    public var isWaiting: Bool { obstacle.withLock { $0 != nil } }

    /// Sends under the lock, so that no status follows that of `end`. Returns whether the start continues.
    private func extendTimeout() -> Bool {
        obstacle.withLock { obstacle in
            if let obstacle { notify.send(.extendTimeout(seconds: 60), .status(obstacle)) }
            return obstacle != nil
        }
    }

    public func wait(for text: String) { obstacle.withLock { $0 = text } }

    public func end() { obstacle.withLock { $0 = nil } }
}
