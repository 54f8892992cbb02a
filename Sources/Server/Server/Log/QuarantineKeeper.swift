/// Fills the node's `Quarantine` from the options and the data directory, and saves it there. Used by the main thread.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage

final class QuarantineKeeper {
    private let node: Node
    private let store: Store?
    private let logger: Logger
    private var keptText: [UInt8] = []
    private var unsaved: [(culprit: Culprit, records: [UInt8])] = []
    /// The culprits that this start has added to the quarantine, until they are written to the audit log.
    private var added: [Culprit] = []
    /// Whether this start skips the write that has crashed the previous process, or skips it in a safer way. Another
    /// crash on that write is then no repetition.
    private(set) var hasNewRemedy = false

    /// Call before the data is loaded. `crashed` is the culprit of the crash that has ended the previous process.
    init(_ node: Node, _ store: Store?, crashed: Culprit?, _ logger: Logger) throws(StoreFailure) {
        self.node = node
        self.store = store
        self.logger = logger
        let quarantine = node.quarantine
        do { keptText = try store?.withDirectory { (it) throws(StorageError) in try it.readQuarantine() } ?? [] } catch
        {
            throw .storage(error)
        }
        guard quarantine.read(keptText) else {
            throw .otherNode("\(store?.path ?? "")/quarantine is damaged: remove it, and give its options again")
        }
        if let crashed, crashed.isWrite, quarantine.culprits.contains(crashed),
            quarantine.add(crashed, isAgain: true)
        {
            hasNewRemedy = true
            logger.warning(
                "\(crashed) has crashed this node although it was skipped, so it is no longer decoded. Its keys "
                    + "differ between the nodes until anti-entropy has found them, and are then written anew; see a2 help crashes"
            )
        }
        for option in [Option.skipWrite, .dropKey] {
            let culprits = node.settings.list(option).compactMap { Culprit(option: option.name, value: $0) }
            added += culprits.filter { quarantine.add($0, isAgain: $0 == crashed) }
        }
        if let crashed, crashed.isWrite, added.contains(crashed) { hasNewRemedy = true }
        for index in 0..<Slots.partitionCount { quarantine.watch(node.partitions[index]) }
        // Read the saved records of each skipped write. The log may no longer have its frame, if a snapshot was taken
        // before its keys were written anew.
        for case .write(let partition, let stamp) in quarantine.culprits {
            let write = Culprit.write(partition: partition, stamp: stamp)
            let saved = try? store?.withDirectory { (it) throws(StorageError) in try it.readRecords(of: write) }
            saved?.withView { records in
                Activity.beginFrame(partition: partition, stamp: stamp, records: records)
                quarantine.noteSkipped(write, records: records)
                Activity.endFrame()
            }
        }
        let formerText = keptText
        keep()
        // A quarantine that could not be saved would count as a new remedy at every start, and the crash loop would
        // never end.
        if keptText == formerText { hasNewRemedy = false }
    }

    /// Adjusts the quarantine to the loaded data, and notes in `recovered` if a skipped write may have spent quota
    /// tokens. Call once the data is loaded, and before another thread uses the data.
    func finishLoading(_ recovered: inout RecoveredState) {
        let quarantine = node.quarantine
        for case (.write(let partition, let stamp), _, _) in quarantine.repairs
        where !node.partitions[partition].pointee.versions.covers(stamp) {
            let write = Culprit.write(partition: partition, stamp: stamp)
            quarantine.awaitAgain(write)
            unsaved.removeAll { $0.culprit == write }
            try? store?.withDirectory { (it) throws(StorageError) in try it.writeRecords(nil, of: write) }
        }
        let ownReplicas = recovered.members.filter { $0.node == node.id }.map(\.replica) + [node.replica]
        let spending = quarantine.possibleSpendings.filter { ownReplicas.contains($0.replica) }.max()
        if let spending, recovered.meters != .lostWithLog {
            recovered.meters = .spendingSkipped(unixMilliseconds: spending.unixMilliseconds)
        }
        keep()
    }

    /// Reports what this start newly leaves out, in the log and the audit log. Call once the audit log has its file.
    func announce() {
        let skipped = node.settings.list(.skipKeyspace).map { Culprit.keyspace(name: $0) }
        for culprit in exchange(&added, with: []) + skipped {
            logger.warning("this node leaves out \(culprit), as the option \(culprit.option) asks")
            node.users.audit.addOption(
                "--\(culprit.option) \(culprit.value)", nowMilliseconds: SystemClock.wallMilliseconds)
        }
    }

    /// Logs the writes that were quarantined because a peer skipped them, and returns whether there were any. The node
    /// then needs a snapshot, since its last one may contain such a write.
    func announceAdopted() -> Bool {
        let adopted = node.quarantine.takeAdopted()
        for culprit in adopted {
            logger.notice("a peer has skipped \(culprit) and repaired its keys, so this node's log leaves it out too")
            node.users.audit.addOption(
                "--\(culprit.option) \(culprit.value)", nowMilliseconds: SystemClock.wallMilliseconds)
        }
        return !adopted.isEmpty
    }

    /// Saves the quarantine, and the records of newly skipped writes, in the data directory. After a failure, as on a
    /// full disk, the next call tries again.
    func keep() {
        unsaved += node.quarantine.takeUnsavedRecords()
        let text = node.quarantine.text(durablePosition: node.backlog.log?.durablePosition ?? 0)
        guard let store, text != keptText || !unsaved.isEmpty else { return unsaved.removeAll() }
        try? store.withDirectory { (directory) throws(StorageError) in
            while let (culprit, records) = unsaved.last {
                if try directory.readRecords(of: culprit) == nil {
                    try directory.writeRecords(records, of: culprit)
                    logger.notice(
                        "skipped \(culprit); its records contain values, and are kept for a bug report",
                        ["file": .text(store.path + "/" + DataDirectory.fileName(of: culprit))])
                }
                unsaved.removeLast()
            }
            try directory.writeQuarantine(text)
            keptText = text
        }
    }
}
