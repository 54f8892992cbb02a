/// After a run: disks are replayed to random moments, and must give what their nodes showed then. Each command of the run
/// has held what a node shows against the model. The ledger is the model for writes that reached a node late.

import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState

/// How often the hard cases came up.
struct UndoCounts {
    var moments = 0
    var fromSnapshots = 0
    var withLateWrites = 0
    var doubted = 0
    var types: Set<ValueType> = []
}

extension Cluster {
    private static let undoneKeys = everyKey + [Array("{a}x".utf8)]

    func changeStream(_ node: ClusterNode) {
        let command = pick([
            "XADD {a}x * f v", "XADD {a}x MAXLEN 3 * g w", "XGROUP CREATE {a}x g 0 MKSTREAM",
            "XREADGROUP GROUP g c COUNT 1 STREAMS {a}x >",
        ])
        _ = node.core.run(command.split(separator: " ").map { Array($0.utf8) })
    }

    func sighting(_ index: Int, _ node: ClusterNode) -> (at: Int64, views: [KeyView])? {
        guard chance(20) else { return nil }
        let time = max(moment(index).unixMilliseconds, node.core.moment(Self.watchedPartitions))
        return (time, Self.undoneKeys.map { node.core.view($0, at: time) })
    }

    func checkUndo(momentsPerDisk: Int, _ counts: inout UndoCounts) throws {
        for slot in slots {
            guard let disk = slot.disk else { continue }
            let log = disk.archivedBatches + disk.batches
            let ends = log.indices.dropLast().filter {
                log[$0].shown != nil && log[$0].unixMilliseconds < log[$0 + 1].unixMilliseconds
            }
            for _ in 0..<min(momentsPerDisk, ends.count) {
                try checkUndo(disk, log: log, after: pick(ends), name: "node \(slot.number)", counts: &counts)
            }
        }
    }

    private func checkUndo(
        _ disk: ClusterDisk, log: [ClusterDisk.Batch], after last: Int, name: String, counts: inout UndoCounts
    ) throws {
        guard let shown = log[last].shown else { return }
        let end = log[last].unixMilliseconds + 1
        let name = "\(name) before \(end)"
        let (then, _) = try replay(disk, log[...last], before: end)
        let (past, isDoubted) = try replay(disk, log[...], before: end)
        func versions(_ node: SimNode, _ partition: Int) -> VersionVector { node.partition(partition).pointee.versions }
        counts.moments += 1
        if disk.archivedSnapshots.contains(where: { $0.unixMilliseconds < end }) { counts.fromSnapshots += 1 }
        if isDoubted { counts.doubted += 1 }
        for (key, view) in zip(Self.undoneKeys, shown.views) {
            if case .collection(let type, _) = view.value { counts.types.insert(type) }
            if case .string = view.value { counts.types.insert(.string) }
            let partition = key.withView { Slots.partition(of: $0) }
            let nothingCameLate = !isDoubted && versions(past, partition) == versions(then, partition)
            for node in nothingCameLate ? [then, past] : [then] where node.view(key, at: shown.at) != view {
                fail(
                    "\(name): \(text(key)) is restored as \(text(node.view(key, at: shown.at))), and was \(text(view))")
            }
        }
        if Self.watchedPartitions.contains(where: { versions(past, $0) != versions(then, $0) }) {
            counts.withLateWrites += 1
        }
        // No entry after a state that replaces a partition speaks of the moment.
        guard !isDoubted, !log[last...].contains(where: \.replacesPartition), !then.partition(0).pointee.isStandalone
        else {
            return
        }
        for (key, partition) in Ledger.partitions.enumerated() {
            guard let place = Self.watchedPartitions.firstIndex(of: partition), let final = log.last?.versions[place]
            else { continue }
            let earlier = ledger.entries.filter {
                $0.key == key && $0.stamp.unixMilliseconds < end && final.covers($0.stamp)
            }
            let expected = ledger.expected(key, VersionVector(log[last].versions[place].stamps + earlier.map(\.stamp)))
            let found = past.view(Ledger.keys[key], at: shown.at)
            if found.value != expected {
                fail(
                    "\(name): \(text(Ledger.keys[key])) is restored as \(text(found)), not \(text(KeyView(value: expected)))"
                )
            }
        }
    }

    private func replay(_ disk: ClusterDisk, _ log: ArraySlice<ClusterDisk.Batch>, before end: Int64) throws -> (
        SimNode, isDoubted: Bool
    ) {
        let start = disk.archivedSnapshots.last { $0.unixMilliseconds < end }
        let replica = start?.snapshot.replica ?? disk.founder
        let node = SimNode(replica: replica, counted: [replica], seed: random.next(), backlogBytes: plan.backlogBytes)
        var loader = LogReplayer<PlainLending>(
            node: node.node, share: 0, of: 1, countsOthers: start?.snapshot.countsOthers ?? false,
            nowMilliseconds: end)
        for partition in 0..<Slots.partitionCount {
            try start?.snapshot.states[partition]?.withView { try loader.reload(partition, $0) }
        }
        var replayer = MomentReplayer(
            loader, node.node.partitions, range: 0..<Slots.partitionCount, end: PastEnd(unixMilliseconds: end))
        for batch in log.dropFirst(start?.start ?? 0) {
            for entry in batch.entries {
                try entry.content.withView {
                    try replayer.replay(LogRecord(checking: entry.kind, $0), loggedAt: batch.unixMilliseconds) { _, _ in
                    }
                }
            }
        }
        return (node, !replayer.doubted.isEmpty)
    }
}

extension ClusterDisk.Batch {
    fileprivate var replacesPartition: Bool {
        entries.contains { entry in
            entry.content.withView {
                if case .state(_, let flags, _) = LogRecord(kind: entry.kind, $0) {
                    flags.contains(.replaces)
                } else {
                    false
                }
            }
        }
    }
}
