/// Which times a set of backups can restore, and what retention may delete.
import A2Backup
import A2Base
import A2TestSupport
import Testing

@Suite struct BackupTimelineTests {
    /// Nodes 1 and 2 hold one half each, and only node 3 has the keyspace.
    private func backups(of nodes: UInt8..., from: Int64, until: Int64) -> [BackupIndex] {
        nodes.map { node in
            var scope = BackupScope()
            scope.partitions = PartitionSet((0..<Slots.partitionCount).filter { $0 % 2 + 1 == node })
            scope.members = [1, 2, 3]
            scope.allKeyspaces = ["bank"]
            scope.heldKeyspaces = node == 3 ? ["bank"] : []
            var backup = BackupIndex(clusterID: "c", node: node, nodeName: "", fromUnixMilliseconds: from)
            backup.untilUnixMilliseconds = until
            backup.scopes = [(from, scope)]
            return backup
        }
    }

    @Test("A time needs every partition and every keyspace") func gaps() {
        let timeline = BackupTimeline(
            backups(of: 1, from: 0, until: 100) + backups(of: 2, from: 10, until: 40)
                + backups(of: 2, from: 50, until: 100)
                + backups(of: 3, from: 0, until: 90))
        #expect(timeline.periods.map(\.unixMilliseconds) == [11...40, 51...90])
        #expect(timeline.point(at: 30)?.sources.map(\.id) == ["c-1-0", "c-2-10", "c-3-0"])
    }

    @Test("After the clocks were set back, the former backups are the latest until the new ones have a time in common")
    func setBack() {
        func latest(endOfFirst: Int64) -> Int64? {
            var new = backups(of: 1, from: 50_000, until: endOfFirst) + backups(of: 2, 3, from: 56_000, until: 60_000)
            let former = backups(of: 1, 2, 3, from: 0, until: 100_000)
            for index in new.indices {
                new[index].sequence = 1
                new[index].predecessor = BackupPosition(id: former[index].id, shipmentCount: 0)
            }
            return BackupTimeline(former + new).latest?.unixMilliseconds
        }
        #expect(latest(endOfFirst: 55_000) == 100_000)
        #expect(latest(endOfFirst: 58_000) == 58_000)
    }

    @Test("Retention keeps the last complete backup, however old it is") func retention() {
        let oldest = backups(of: 1, 2, 3, from: 0, until: 10)
        let timeline = BackupTimeline(
            oldest + backups(of: 1, 2, 3, from: 9, until: 20) + backups(of: 1, 3, from: 30, until: 900))
        #expect(timeline.dispensable(before: 800).map(\.id) == oldest.map(\.id))
        #expect(timeline.dispensable(before: 8).isEmpty)
        #expect(BackupTimeline(backups(of: 1, from: 0, until: 5)).dispensable(before: 800).isEmpty)
    }

    @Test("A month of hourly backups is searched for forks within seconds") func manyBackups() {
        var all: [BackupIndex] = []
        for hour in 0..<720 {
            for var backup in backups(of: 1, 2, 3, from: 100 * Int64(hour), until: 100 * Int64(hour) + 100) {
                backup.sequence = numericCast(hour + 1)
                if hour > 0 { backup.predecessor = BackupPosition(id: all[all.count - 3].id, shipmentCount: 0) }
                all.append(backup)
            }
        }
        let duration = ContinuousClock().measure { #expect(BackupTimeline(all).forks.isEmpty) }
        #expect(isTimely(duration < .seconds(5)))
    }

    @Test("A backup that is dated too early is no rival of one from a former disk") func misdated() {
        let earlier = [fullCopy(of: 1, from: 100, until: 200), fullCopy(of: 1, from: 300, until: 400)]
        var misdated = fullCopy(of: 1, from: 0, until: 500)
        misdated.sequence = 2
        misdated.predecessor = BackupPosition(id: earlier[1].id, shipmentCount: 0)
        #expect(BackupTimeline(earlier + [misdated]).forks.isEmpty)
        var clone = fullCopy(of: 1, from: 450, until: 600)
        clone.sequence = 2
        clone.predecessor = misdated.predecessor
        #expect(BackupTimeline(earlier + [misdated, clone]).forks.count == 1)
    }

    private func fullCopy(of node: UInt8, from: Int64 = 0, until: Int64, silent: [UInt8] = []) -> BackupIndex {
        var backup = backups(of: node, from: from, until: until)[0]
        backup.sequence = 1
        backup.scopes[0].scope.partitions = .all
        backup.scopes[0].scope.members = [1, 2]
        backup.scopes[0].scope.allKeyspaces = []
        backup.scopes[0].scope.silentMembers = silent
        return backup
    }

    @Test("A running member's shipment is waited for, and a dead or long absent one is named") func lacks() {
        let short = fullCopy(of: 2, until: 1000)
        #expect(BackupTimeline([fullCopy(of: 1, until: 4000), short]).latest?.unixMilliseconds == 1000)
        for other in [fullCopy(of: 1, until: 4000, silent: [2]), fullCopy(of: 1, until: 20_000)] {
            let latest = BackupTimeline([other, short]).latest
            #expect(latest?.unixMilliseconds == other.untilUnixMilliseconds)
            #expect(latest?.lacks.map(\.afterUnixMilliseconds) == [1000])
        }
    }

    @Test("A revoked key ends a backup, and an unknown one is refused") func signers() {
        let keys = (UInt8(0)..<3).map { KeyPair(seed: [$0]).publicKey }
        let ids = keys.map(BackupIndex.id)
        func signed(by signer: Int, as node: UInt8, from: Int64 = 0, until: Int64, knowing: [String]) -> BackupIndex {
            var backup = fullCopy(of: node, from: from, until: until, silent: [3 - node])
            backup.signer = keys[signer]
            backup.knownKeys = knowing
            return backup
        }
        var member = signed(by: 0, as: 1, until: 100, knowing: [ids[0], ids[1]])
        member.revokedKeys[ids[1]] = 50
        let removed = signed(by: 1, as: 2, until: 900, knowing: ids)
        let honest = BackupTimeline([member, removed])
        #expect(honest.latest?.unixMilliseconds == 100 && honest.latest.flatMap(honest.objection) == nil)
        var forged = signed(by: 2, as: 1, from: 200, until: 900, knowing: ids)
        forged.revokedKeys[ids[0]] = 1
        let attacked = BackupTimeline([member, removed, forged])
        #expect(attacked.latest.flatMap(attacked.objection)?.contains(forged.id) == true)
    }
}
