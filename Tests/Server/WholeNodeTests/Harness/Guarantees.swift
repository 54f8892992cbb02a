/// The promises of a2-guarantees(7) as rules: which failures of a client the faults of a run explain.
///
/// Every workload asks here as soon as it has a bad reply, so a run fails during a fault, and not only after it.

/// The kinds of keys, by the nodes that a command needs.
enum Service: Sendable {
    /// Every node has the key.
    case local
    case spread, quorum, strong
    /// `ConversionWorkload` turns them from CRDT keys into strong keys and back.
    case converted
}

struct Guarantees {
    enum Severity {
        /// A step of an operator, such as a restart. The clients of other nodes notice nothing.
        case orderly
        /// One node fails. The others take over within `recoveryMilliseconds`.
        case singleNode
        /// Only CRDT keys on nodes that are not affected keep working.
        case widespread
    }

    struct Disturbance {
        let severity: Severity
        /// The nodes that may fail their own clients whatever these ask.
        var stoppedNodes: [Int] = []
        /// The nodes that keep serving CRDT keys of their own.
        var isolatedNodes: [Int] = []
        /// The services that have no copy or vote to spare.
        var unprotected: [Service] = []
        var startMilliseconds: Int64 = 0
        var endMilliseconds = Int64.max / 2
    }

    /// A silent node counts as dead after ten seconds, and a broken link is dialled again within five.
    static let recoveryMilliseconds: Int64 = 11_000
    /// A later reply counts as a failure.
    static let replyMillisecondsMax: Int64 = 4000
    /// The age of the oldest write that a crash under everysec, or the loss of a machine, may take with it.
    static let lossMillisecondsMax: Int64 = 2500

    var disturbances: [Disturbance] = []
    /// The times at which a node lost writes that it had neither synced nor sent, as it may.
    var lossMilliseconds: [Int64] = []
    /// The crashes of nodes whose clock was far behind, after which a rate may be exceeded; see Clocks in a2-limits(7).
    var misdatedCrashMilliseconds: [Int64] = []

    private func disturbances(during time: ClosedRange<Int64>) -> [Disturbance] {
        disturbances.filter {
            let aftermath = $0.severity == .orderly && $0.unprotected.isEmpty ? 0 : Self.recoveryMilliseconds
            return time.overlaps($0.startMilliseconds...$0.endMilliseconds + aftermath)
        }
    }

    func allowsFailure(of service: Service, at node: Int, during time: ClosedRange<Int64>) -> Bool {
        let active = disturbances(during: time)
        if active.contains(where: { $0.stoppedNodes.contains(node) }) { return true }
        if service == .local { return false }
        if service == .converted {
            return !disturbances(during: time.lowerBound - Self.recoveryMilliseconds...time.upperBound).isEmpty
        }
        return active.contains { disturbance in
            if disturbance.isolatedNodes.contains(node) || disturbance.unprotected.contains(service) { return true }
            switch disturbance.severity {
            case .orderly: return false
            case .widespread: return true
            case .singleNode:
                return active.count > 1 || time.lowerBound < disturbance.startMilliseconds + Self.recoveryMilliseconds
            }
        }
    }

    /// Whether a client may miss a write that it made within `time`.
    func allowsStaleAnswer(of service: Service, during time: ClosedRange<Int64>) -> Bool {
        let hasLoss = lossMilliseconds.contains { time.contains($0) }
        switch service {
        case .strong, .quorum: return false
        case .local: return hasLoss
        case .spread, .converted:
            return hasFailure(during: time) || disturbances(during: time).contains { $0.unprotected.contains(.spread) }
        }
    }

    /// Whether a crash or the loss of a machine may have taken an acknowledged write with it.
    func allowsLoss(of service: Service, writtenAt milliseconds: Int64) -> Bool {
        service != .strong && lossMilliseconds.contains { milliseconds..<milliseconds + Self.lossMillisecondsMax ~= $0 }
    }

    func hasFailure(during time: ClosedRange<Int64>) -> Bool {
        disturbances(during: time).contains { $0.severity != .orderly }
    }
}
