/// Peers settle their metadata by what a node announces, so the node must still know all of that after a crash.
import A2Backlog
import A2Base
import A2Commands
import A2NodeState
import A2PeerWire
import Testing

@testable import A2Execution
@testable import A2Keyspace
@testable import A2Replication
@testable import A2Simulator

@Suite struct AnnouncementTests {
    private static func comeBack(_ entries: [SimEntry], _ desk: Desk) throws -> SimNode {
        let replica = desk.node.replica
        let core = SimNode(replica: replica, counted: [replica], seed: 8, backlogBytes: 1 << 16, keepsLog: true)
        var replayer = LogReplayer(
            node: core.node, share: 0, of: 1, countsOthers: false, nowMilliseconds: desk.now)
        for entry in entries { try entry.content.withView { try replayer.replay(kind: entry.kind, $0) } }
        replayer.finish(as: replica, leaseMilliseconds: desk.now)
        return core
    }

    /// No fault, then two broken rules: fences are not logged, or they are announced before the log is synced.
    #if DEBUG
        private static let faults: [ReplicatorFaults] = [[], .forgetsFences, .announcesUnsynced]
    #else
        private static let faults: [ReplicatorFaults] = [[]]
    #endif

    @Test("Fences and the cut are on the disk before they are announced", arguments: faults.indices)
    func onDisk(index: Int) throws {
        let isFaulty = index > 0
        let desk = try Desk(recovered: RecoveredState())
        #if DEBUG
            desk.stack.leaveOut(Self.faults[index])
        #endif
        let (from, to) = try desk.becomeWritable()
        let core = desk.node.core
        let partition = Array("k".utf8).withView { Slots.partition(of: $0) }
        var entries: [SimEntry] = []
        var announced = 0
        var forgotten = 0
        for round in 0..<50 {
            // Some rounds have no write, so that the node is idle and need not log a fence that adds nothing.
            if round % 12 < 7 { _ = core.run(["SET", "k", "\(round)"].map { Array($0.utf8) }) }
            desk.pass(100)
            let tick = UInt64(desk.now - Stamp.epochMilliseconds) << Stamp.counterBits
            var heartbeat = Heartbeat(unixMilliseconds: desk.now)
            heartbeat.fenceTick = tick
            heartbeat.applied = [desk.node.replica, desk.peer.replica].map { AppliedFence($0, tick: tick) }
            heartbeat.counted = [desk.node.replica, desk.peer.replica]
            heartbeat.cut = desk.now(minus: 200)
            desk.say(.heartbeat(heartbeat), from)
            desk.turn()
            let said = try desk.heard(to) { message in
                if case .heartbeat(let heartbeat) = message { heartbeat } else { nil }
            }
            if let last = said.last {
                announced += 1
                let life = try Self.comeBack(entries, desk)
                let fencesKept = life.partition(partition).pointee.causal.fences
                let cutKept = life.partition(partition).pointee.causal.cut
                let written = core.partition(partition).pointee.versions.stamps.max()?.unixMilliseconds ?? 0
                // The disk need not have the fence itself if it has every write up to that fence.
                func isKept(_ stamp: Stamp, _ kept: Stamp) -> Bool {
                    kept >= stamp || kept.unixMilliseconds > written
                }
                let fences = last.applied.map { Stamp(tick: $0.tick, replica: $0.replica) }
                let isWhole = fences.allSatisfy { isKept($0, fencesKept[$0.replica]) }
                if !isWhole || !isKept(last.cut, cutKept) { forgotten += 1 }
            }
            entries += core.takeEntries()
            core.node.backlog.log?.noteDurable(upTo: core.drainedPosition)
        }
        #expect(announced > 10)
        #expect((forgotten > 0) == isFaulty, "\(forgotten) of \(announced)")
    }
}
