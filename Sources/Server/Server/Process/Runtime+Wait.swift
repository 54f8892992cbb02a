/// The main thread while the loops serve: it waits for signals and requests, and shuts the process down cleanly.
import A2Base
import A2Commands
import A2Membership
import A2NodeState
import A2OS
import Synchronization

extension Runtime {
    /// How long a drain may take before the process ends anyway.
    private static let drainMillisecondsMax: Int64 = 3_000

    /// How long the final log write may take. After that, the next start sees a crash, and loses nothing that was
    /// promised.
    private static let logMillisecondsMax: Int64 = 60_000

    /// How long the peer thread may take after the drain: the hand-over, and two seconds to close the links.
    private static let handOverMillisecondsMax = ReplicationTiming().handOverMilliseconds + 3_500

    private struct Drain {
        let reason: String
        let since: MonotonicTime
        /// When the clients were drained or timed out, and the hand-over to peers began.
        var handOverStart: MonotonicTime?

        var until: MonotonicTime {
            handOverStart.map { $0 + handOverMillisecondsMax } ?? since + drainMillisecondsMax
        }
    }

    /// Waits for a signal or SHUTDOWN, then drains. Returns the exit code.
    func waitForTheEnd(_ operations: Operations) -> Int32 {
        var drain: Drain?
        var nextPoll: MonotonicTime?
        while true {
            let beat = operations.beat(now: SystemClock.monotonicTime)
            let check = operations.watchHealth(now: SystemClock.monotonicTime)
            wait(
                until: [
                    beat, check, operations.watchCertificates(), nextPoll.take() ?? drain?.until,
                ].compactMap { $0 }.min())
            stop.wakeUp.clear()
            let second = answerSignals(operations, isDraining: drain != nil)
            operations.rewriteConfiguration()
            operations.followClusterSettings()
            operations.startBackupsIfScheduled()
            let request = stop.current
            if request.kind == .none { continue }
            let now = SystemClock.monotonicTime
            if drain == nil {
                drain = Drain(reason: request.reason, since: now)
                operations.announceShutdown(request.reason)
                shared.node.scripts.isClosed.store(true, ordering: .relaxed)
                if request.kind == .graceful { beginDrain() }
            }
            // Keep the peer thread running until the keyspaces are handed over, because the links for votes end with
            // it.
            if let drain, drain.handOverStart == nil, second == nil, request.kind == .graceful,
                shared.voting.isHandingOver(since: drain.since)
            {
                nextPoll = now + 5
                continue
            }
            if drain?.handOverStart == nil, let until = drain?.until,
                shared.loopsRunning.load(ordering: .acquiring) == 0 || now >= until
            {
                drain?.handOverStart = now
                shared.peers.mailbox.post(.end)
            }
            guard let drain else { continue }
            let isOver =
                drain.handOverStart != nil
                && (!shared.peers.isRunning.load(ordering: .acquiring) || now >= drain.until)
            if second != nil || request.kind == .immediate || isOver {
                if second == nil {
                    shared.voting.end { pause(milliseconds: 5) }
                    endLog()
                }
                operations.announceEnd(second?.reason ?? drain.reason, since: drain.since)
                return second?.status ?? request.status
            }
        }
    }

    /// Syncs all writes to disk and marks the stop as clean.
    private func endLog() {
        guard let log = shared.log else { return }
        log.snapshots.end()
        log.mailbox.post(.end)
        let end = SystemClock.monotonicTime + Self.logMillisecondsMax
        while log.isRunning.load(ordering: .acquiring) || log.snapshots.isRunning.load(ordering: .acquiring),
            SystemClock.monotonicTime < end
        {
            pause(milliseconds: 20)
        }
    }

    private func pause(milliseconds: Int) {
        _ = poller.wait(timeoutMilliseconds: milliseconds)
        stop.wakeUp.clear()
    }

    private func wait(until time: MonotonicTime?) {
        let now = SystemClock.monotonicTime
        _ = poller.wait(timeoutMilliseconds: time.map { Int(max($0 - now, 0)) } ?? -1)
    }

    /// Handles the pending signals. If SIGINT or SIGTERM arrives during the shutdown, which means not to wait for
    /// clients, it returns the reason and exit status; otherwise nil.
    private func answerSignals(_ operations: Operations, isDraining: Bool) -> (reason: String, status: Int32)? {
        var second: (reason: String, status: Int32)?
        while let signal = signals.next() {
            switch signal {
            case .hangUp: if !isDraining { operations.reload() }
            case .userOne: operations.reopenLog()
            case .interrupt, .terminate:
                let name = signal == .interrupt ? "SIGINT" : "SIGTERM"
                if isDraining {
                    second = ("\(name) during the shutdown", signal == .interrupt ? 130 : 143)
                } else {
                    stop.ask(.graceful, reason: name)
                }
            }
        }
        return second
    }

    private func beginDrain() {
        shared.voting.retire()
        shared.isDraining.store(true, ordering: .releasing)
        for mailbox in shared.mailboxes { mailbox.post(.drain) }
    }
}
