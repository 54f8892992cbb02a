/// The node's metrics of the last hour, sampled every ten seconds, so that a console opened after an alarm has history.
import A2Base

public final class FigureHistory: Sendable {
    public struct Sample: Sendable {
        /// The end of the sample's period.
        public var unixMilliseconds: Int64 = 0
        public var lengthMilliseconds: Int64 = 0
        public var commands: UInt64 = 0
        public var peerFrames: UInt64 = 0
        public var usedBytes = 0
        public var clients = 0
        /// Per peer, the maximum lag in the period, or the time without contact while its link was down.
        public var behind: [(node: UInt8, milliseconds: Int32)] = []
    }

    private struct State {
        /// Oldest first.
        var samples: [Sample] = []
        var open = Sample()
        /// The time and the counters when the open sample began.
        var start: (milliseconds: Int64, commands: UInt64, peerFrames: UInt64)?
    }

    private static let periodMilliseconds: Int64 = 10_000
    private static let samplesMax = 360

    /// Written by the first event loop.
    private let state = Guarded(State())

    /// Called ten times a second. `commands` is the number of commands that applications have run since startup.
    func tick(
        _ cluster: borrowing ClusterStatus, _ process: ProcessInterface, commands: @autoclosure () -> UInt64,
        usedBytes: Int, nowMilliseconds now: Int64
    ) {
        let (peers, frames) = cluster.withLock { ($0.peers, $0.framesApplied) }
        let ended = state.withLock { state -> Sample? in
            for peer in peers where peer.isPresent { state.open.note(peer) }
            let start = state.start
            if let start, 0..<Self.periodMilliseconds ~= now - start.milliseconds { return nil }
            var sample = state.open
            let commands = commands()
            state.start = (now, commands, frames)
            state.open = Sample()
            // Skip a period in which the clock stepped backwards.
            guard let start, now > start.milliseconds else { return nil }
            sample.unixMilliseconds = now
            sample.lengthMilliseconds = now - start.milliseconds
            // CONFIG RESETSTAT resets the counter.
            sample.commands = commands >= start.commands ? commands - start.commands : commands
            sample.peerFrames = frames - min(start.peerFrames, frames)
            return sample
        }
        guard var sample = ended else { return }
        sample.usedBytes = usedBytes
        sample.clients = process.readings().connectedClients
        state.withLock { state in
            if state.samples.count == Self.samplesMax { state.samples.removeFirst() }
            state.samples.append(sample)
        }
    }

    public var samples: [Sample] { state.withLock { $0.samples } }
}

extension FigureHistory.Sample {
    fileprivate mutating func note(_ peer: ClusterReport.Peer) {
        guard let age = (peer.lagMilliseconds ?? peer.silentMilliseconds).map({ Int32(clamping: $0) }) else { return }
        guard let index = behind.firstIndex(where: { $0.node == peer.node }) else {
            return behind.append((peer.node, age))
        }
        behind[index].milliseconds = max(behind[index].milliseconds, age)
    }
}
