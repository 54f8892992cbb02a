/// A member's part in one step of a switch-over, for ADOPT, RELEASE, the switch from Redis and the way back alike.
///
/// A member first waits until its clients are held or redirected as the step requires, and until it has the writes of
/// the step's barrier. Then it reads its version vectors and syncs its log. It reports them after the sync, so that a
/// crash cannot lose the reported writes.
import A2Base
import A2PeerWire

public struct Pledge {
    public enum Action: Equatable {
        case wait
        /// Read the versions, make a write of this node, ask the log for a sync, and call `noteSync`.
        case sync
        case report([VersionVector])
    }

    private enum Stage {
        case preparing
        case syncing(position: UInt64, versions: [VersionVector])
    }

    private var stage = Stage.preparing
    /// Whether the report waits for the log's sync. False only in a test that shows that this rule is needed.
    public let awaitsDisk: Bool

    public init(awaitsDisk: Bool) { self.awaitsDisk = awaitsDisk }

    /// The member's next action. `isPrepared` is not called again once it has returned true.
    public func next(isPrepared: () -> Bool, isDurable: (_ position: UInt64) -> Bool) -> Action {
        switch stage {
        case .preparing: isPrepared() ? .sync : .wait
        case .syncing(let position, let versions): !awaitsDisk || isDurable(position) ? .report(versions) : .wait
        }
    }

    /// `position` is the end of the backlog after the versions were read.
    public mutating func noteSync(upTo position: UInt64, versions: [VersionVector]) {
        if case .syncing = stage { preconditionFailure("a member syncs twice for one step") }
        stage = .syncing(position: position, versions: versions)
    }
}
