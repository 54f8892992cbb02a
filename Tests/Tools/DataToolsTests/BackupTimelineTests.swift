/// Which times a set of backups can restore, and what retention may delete.
import A2Backup
import A2Base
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
        #expect(timeline.completePeriods == [11...40, 51...90])
        #expect(timeline.sources(at: 30).map(\.id) == ["c-1-0", "c-2-10", "c-3-0"])
    }

    @Test("Retention keeps the last complete backup, however old it is") func retention() {
        let oldest = backups(of: 1, 2, 3, from: 0, until: 10)
        let timeline = BackupTimeline(
            oldest + backups(of: 1, 2, 3, from: 9, until: 20) + backups(of: 1, 3, from: 30, until: 900))
        #expect(timeline.dispensable(before: 800).map(\.id) == oldest.map(\.id))
        #expect(timeline.dispensable(before: 8).isEmpty)
        #expect(BackupTimeline(backups(of: 1, from: 0, until: 5)).dispensable(before: 800).isEmpty)
    }
}
