/// The thread that does this member's part in one attempt to adopt or release a keyspace; see `ConversionCoordinator`.
///
/// It reports to the owner until the keyspace's log has the outcome. If the keys are then strong, it deletes the hidden
/// CRDT keys under the prefix.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2Migration
import A2NodeState
import A2OS
import A2PeerWire
import A2Strong

final class Converter {
    private let host: MigrationHost
    private let node: Node
    private let id: KeyspaceID
    private let definition: KeyspaceDefinition
    private let client: DirectClient
    private let faults = StrongFaults.injected
    private let start = SystemClock.monotonicTime
    private var report: ConversionReport
    private var state = ConversionState()
    private var copiers: [UInt8] = []
    private var swept = PartitionSet()
    private var fullSince: MonotonicTime?
    /// The CRDT keys of the partitions that this node copies in an adoption.
    private var source: KeyCopier?
    /// Notices a flush, which fails the attempt, because it would remove only one of a key's CRDT and strong copies.
    private let flushes = ChangeFeed { _ in false }

    /// How long commands are watched for CROSSKEYSPACE before an adoption.
    private static let trialMilliseconds: Int64 = 2000
    private static let memoryWaitMillisecondsMax: Int64 = 15_000
    private static let clockLeadMillisecondsMax: Int64 = 30_000

    /// Returns whether the thread has started.
    static func start(_ entry: KeyspaceCatalog.Entry, _ host: MigrationHost) -> Bool {
        guard let definition = entry.definition, let order = entry.order else { return true }
        return (try? Thread.start(name: "a2-convert") { Converter(entry.id, definition, order, host: host).run() })
            != nil
    }

    private init(_ id: KeyspaceID, _ definition: KeyspaceDefinition, _ order: ConversionOrder, host: MigrationHost) {
        self.id = id
        self.definition = definition
        self.host = host
        node = host.node
        client = host.client(replaysPrimary: false)
        report = ConversionReport(order)
    }

    /// Nil once the keyspace is dropped.
    private var entry: KeyspaceCatalog.Entry? {
        node.cluster.keyspaces.contents.catalog[id].flatMap { $0.isOpen ? $0 : nil }
    }
    private var mayWrite: Bool { node.shutGate == nil && host.mayWrite(SystemClock.wallMilliseconds) }

    private var migrationTerms: ConversionTerms {
        host.migrationTerms(for: definition, isAdoption: report.order.isAdoption)
    }

    private func run() {
        node.listeners.replicas.add(flushes)
        let learned = takePart()
        node.listeners.replicas.remove(flushes)
        if let changes = source.take()?.feed.changes { node.listeners.replicas.remove(changes) }
        node.cluster.keyspaces.obstacles.withLock { $0[id] = nil }
        guard var outcome = learned else { return }
        node.cluster.keyspaces.setStance(outcome.isReturned ? .returned : nil, on: id)
        _ = host.keyspaces.followedGeneration()
        let verb = report.order.isAdoption ? "adopted" : "released"
        if outcome.failure.isEmpty {
            host.notice("keyspace \(definition.name) has \(verb) its keys")
        } else {
            host.warn("keyspace \(definition.name) has not \(verb) its keys, because \(outcome.failure)")
        }
        probe("a member has learned how a conversion ends")
        record(outcome)
        guard !outcome.isCleanedUp, faults.contains(.skipsCleanup) || cleanUp() else { return }
        outcome.isCleanedUp = true
        record(outcome)
    }

    // MARK: The attempt

    /// Reports to the owner and follows its answers until the attempt ends, and returns the outcome. Nil if the
    /// keyspace is dropped, or a later attempt has begun.
    private func takePart() -> ConversionOutcome? {
        prepare()
        while let entry {
            if entry.isReturned { return entry.outcome }
            check()
            let bytes = host.keyspaces.callOwner(report.call(to: id))
            // Without an answer, send the same report and keys again. The owner ends the attempt if it hears nothing
            // for long.
            guard let answer = bytes?.withView(OwnerAnswer.init(decoding:)) else {
                probe("a member repeats its report of a conversion")
                if faults.contains(.thawsAlone) { node.cluster.keyspaces.setStance(.servesUntilFreeze, on: id) }
                MigrationHost.sleep(milliseconds: 100)
                continue
            }
            let hasSentKeys = !exchange(&report.batch, with: CopyBatch()).copies.isEmpty
            if answer.state.attempt > report.order.attempt { return nil }
            guard answer.state.isUnderWay else {
                let end = answer.state
                return ConversionOutcome(attempt: end.attempt, isReturned: end.phase == .returned, failure: end.failure)
            }
            let stage = report.stage
            let wasFrozen = exchange(&state, with: answer.state).phase == .frozen
            report.stage = max(stage, .copying)
            copiers = state.copiers
            if report.failure.isEmpty, !copiers.isEmpty, state.attempt == report.order.attempt {
                if report.order.isAdoption {
                    adopt(answer)
                } else if !awaitsMemory {
                    release(answer, wasFrozen: wasFrozen)
                }
            }
            let isWalking = stage == .copying && !awaitsMemory && (hasSentKeys || !answer.batch.copies.isEmpty)
            if report.stage == stage, !isWalking { MigrationHost.sleep(milliseconds: state.phase == .frozen ? 2 : 10) }
        }
        return nil
    }

    private func prepare() {
        let contents = node.cluster.keyspaces.contents
        report.held = node.cluster.holdings.view.own.held
        // Fail a RELEASE whose outcome the catalog already has: a keyspace's log from a restored backup does not know
        // that it is over.
        if let outcome = entry?.outcome, !report.order.isAdoption { fail(outcome.failure) }
        if report.order.isAdoption {
            guard contents.stances[id] == nil else { return }
            return fail("the process has started after the adoption; try again")
        }
        if contents.declared.contains(where: definition.overlaps),
            node.cluster.source.phase(of: definition.database) == nil
        {
            fail("the option strong declares these keys; remove it first")
        }
        // The cleanup of an earlier ADOPT would delete the keys that this RELEASE copies.
        if let last = entry?.outcomes[node.id], !last.isCleanedUp {
            fail("an earlier conversion has not finished; try again")
        }
        report.versions = versions
    }

    private func fail(_ reason: String) { if report.failure.isEmpty { report.failure = reason } }

    private func check() {
        let holding = node.cluster.holdings.view.own
        report.members = node.memberNodes
        if holding.held != report.held || holding.takingClients != holding.held || !holding.unconfirmed.isEmpty {
            fail("partitions are moving; try again when A2.PLACEMENT shows no moves")
        }
        if let reason = flushes.breakReason { fail(reason) }
        if migrationTerms == .refused { fail("the database is moving from or to a Redis server") }
        if node.isLoading || node.shutGate != nil { fail("writes are refused") }
        checkMemory()
        if let commands = node.cluster.keyspaces.obstacles.withLock({ $0[id] }) {
            fail(
                "a client uses these keys together with others (\(commands)), and would get CROSSKEYSPACE; "
                    + "adopt a prefix that covers all of them, or add FORCE")
        }
    }

    /// Fails the attempt if memory is too full for a second copy of the keys: at once, or after a while if the tier or
    /// eviction may make room. Copying pauses meanwhile, but only before the freeze.
    private func checkMemory() {
        let now = SystemClock.monotonicTime
        fullSince = node.memory.isFullForStrongKeys ? fullSince ?? now : nil
        guard let since = fullSince else { return }
        let mayFindRoom = node.memory.hasTier || node.memory.evictionPolicy != .noEviction
        if !mayFindRoom || node.memory.stallsPeers || now - since > Self.memoryWaitMillisecondsMax {
            fail("maxmemory leaves no room for a second copy of the keys")
        }
    }

    private var awaitsMemory: Bool { fullSince != nil && state.phase != .frozen }

    private func adopt(_ answer: OwnerAnswer) {
        let copied = state.partitions(copiedBy: node.id)
        let keys = source ?? KeyCopier(definition, partitions: copied, isOfKeyspace: false)
        if exchange(&source, with: keys) == nil { node.listeners.replicas.add(keys.feed.changes) }
        keys.copyAgain(answer.missing)
        if !answer.missing.isEmpty { report.stage = min(report.stage, .frozen) }
        // The missing keys are queued above even while the copy waits for memory, because the owner names each only
        // once.
        if awaitsMemory { return }
        if state.phase == .frozen, report.stage < .frozen {
            // From now on the commands go to the owner, who holds them.
            node.cluster.keyspaces.setStance(nil, on: id)
            let generation = node.cluster.keyspaces.generation
            reportFrozen { host.keyspaces.followedGeneration() >= generation }
        }
        // After the freeze, send no batch until the barrier is passed: each takes a round trip, in which the barrier
        // could not be checked.
        guard state.phase == .copying || report.stage == .frozen && hasPassed(answer.barrier, in: copied) else {
            return
        }
        probe("an adoption copies keys")
        report.batch = keys.next(
            includesChanges: true, nowMilliseconds: SystemClock.wallMilliseconds, source: client.visitNow)
        fail(report.batch.failure)
        guard report.batch.isDrained else { return }
        if report.stage == .frozen {
            report.stage = .done
        } else if case .partOfSwitch(let mayFreeze) = migrationTerms {
            host.noteCopied(id)
            if mayFreeze { report.stage = .caughtUp }
        } else if report.order.isForced
            || SystemClock.monotonicTime - start >= Self.trialMilliseconds
        {
            report.stage = .caughtUp
        }
    }

    /// Does this member's next step of a RELEASE. `wasFrozen` means that the answer's batch was requested after the
    /// freeze.
    private func release(_ answer: OwnerAnswer, wasFrozen: Bool) {
        let copied = state.partitions(copiedBy: node.id)
        if report.stage >= .frozen {
            if report.stage == .frozen, hasPassed(answer.barrier, in: report.held), pledge() != nil {
                report.stage = .done
            }
        } else if copied.isEmpty {
            if faults.contains(.cleansUpDuringRelease), state.phase == .frozen { _ = sweep(report.held) }
            if state.phase == .frozen { reportFrozen() } else { report.stage = .caughtUp }
        } else if report.feed == nil {
            if hasPassed(answer.barrier, in: copied), sweep(copied) { report.feed = FeedRequest(reader: 0) }
        } else {
            let missing = write(answer.batch)
            report.feed?.sequence += 1
            report.feed?.missing = missing
            // Only a batch that was requested after the freeze is the last one: clients could write after any other.
            guard answer.batch.isDrained, missing.isEmpty else { return }
            if wasFrozen { reportFrozen() } else { report.stage = .caughtUp }
        }
    }

    /// Deletes hidden keys that have arrived after the last cleanup, as those of an expelled copier can. Returns false
    /// if it has stopped early because a report to the owner is due.
    private func sweep(_ partitions: PartitionSet) -> Bool {
        let end = SystemClock.monotonicTime + 1000
        for partition in partitions.subtracting(swept).array where !faults.contains(.skipsCleanup) {
            guard SystemClock.monotonicTime < end, deleteHiddenKeys(in: partition) else { return false }
            swept.insert(partition)
        }
        return true
    }

    /// Writes a batch of a RELEASE as CRDT keys. Returns the keys that the owner has to send again.
    private func write(_ batch: CopyBatch) -> [[UInt8]] {
        fail(batch.failure)
        let latest = Stamp(tick: batch.tick, replica: node.replica)
        if case let lead = latest.unixMilliseconds - SystemClock.wallMilliseconds, lead > Self.clockLeadMillisecondsMax
        {
            fail(
                "the clock is \(lead / 1000) s behind the keyspace's last write: correct it or, if all clocks were set "
                    + "back, pause the keyspace's writes for that long")
        }
        if !waitBriefly(until: { mayWrite }) { fail("writes wait for the disk") }
        guard report.failure.isEmpty else { return [] }
        probe("a release writes keys")
        node.backlog.log?.reserve(latest)
        var missing: [[UInt8]] = []
        for copy in batch.copies {
            client.visitNow(copy.key.name.withView(Slots.partition(of:))) { target in
                if !target.partition.pointee.phase.takesClients
                    || !batch.write(copy, database: definition.database, in: target)
                {
                    missing.append(copy.key.name)
                }
            }
        }
        host.announceWrites()
        return missing
    }

    private func reportFrozen(once areClientsHeld: () -> Bool = { true }) {
        guard let last = pledge(once: areClientsHeld) else { return }
        probe("a conversion has frozen a member")
        report.versions = last
        report.stage = .frozen
        report.feed = nil
    }

    private var versions: [VersionVector] { client.versions(of: report.held) }

    private func hasPassed(_ barrier: [VersionVector], in partitions: PartitionSet) -> Bool {
        if barrier.isEmpty { return partitions.isEmpty }
        return faults.contains(.skipsBarrier)
            || client.hasPassed(barrier, in: partitions)
    }

    /// Syncs everything that this node has applied, once `isPrepared` is true, and returns the version vectors of its
    /// partitions. Nil if that takes too long.
    private func pledge(once isPrepared: () -> Bool = { true }) -> [VersionVector]? {
        var pledge = Pledge(awaitsDisk: !faults.contains(.reportsBeforeSync))
        var versions: [VersionVector]?
        _ = waitBriefly {
            versions = host.advance(
                &pledge, of: report.held, client, isPrepared: { isPrepared() && mayWrite },
                writeRecord: { set(.heard, to: [report.stage.rawValue]) })
            return versions != nil
        }
        return versions
    }

    /// Waits until `isReady`, but returns false after three seconds, before the owner would consider this member
    /// silent.
    private func waitBriefly(until isReady: () -> Bool) -> Bool {
        let end = SystemClock.monotonicTime + 3000
        while !isReady() {
            if SystemClock.monotonicTime > end { return false }
            MigrationHost.sleep(milliseconds: 1)
        }
        return true
    }

    // MARK: Afterwards

    /// Returns false if the keyspace is dropped first.
    private func awaitWritable() -> Bool {
        while entry != nil, !mayWrite { MigrationHost.sleep(milliseconds: 20) }
        return entry != nil
    }

    private func record(_ outcome: ConversionOutcome) {
        guard awaitWritable(), (entry?.outcomes[node.id]?.attempt ?? 0) <= outcome.attempt else { return }
        set(.outcome, to: outcome.encoded)
        host.keyspaces.requestSync()
    }

    private func set(_ field: KeyspaceCatalog.Field, to value: [UInt8]) {
        client.visitNow(StoredUsers.partition) { visit in
            client.openDraft()
            visit.setCatalogField(field.name(of: id, node: node.id), to: value)
        }
        host.announceWrites()
    }

    /// Deletes the hidden CRDT keys. Each partition's copier goes first, so that its other holders rarely find a key to
    /// delete. Returns false if the keyspace is dropped or a later attempt begins first.
    private func cleanUp() -> Bool {
        let own = copiers.indices.filter { copiers[$0] == node.id }
        guard own.allSatisfy(deleteHiddenKeys) else { return false }
        let earlier = Set(copiers).filter { own.isEmpty || $0 < node.id }
        _ = waitBriefly { earlier.allSatisfy { entry?.isFinished(by: $0) != false } }
        return (0..<Slots.partitionCount).allSatisfy(deleteHiddenKeys)
    }

    private func deleteHiddenKeys(in partition: Int) -> Bool {
        var position: UInt64? = 0
        while position != nil {
            // Stop if a later conversion has been ordered, because the keys under the prefix may then be its new
            // copies.
            guard awaitWritable(), entry?.order?.attempt == report.order.attempt else { return false }
            var names: [[UInt8]] = []
            client.visitNow(partition) { visit in
                guard visit.partition.pointee.phase.takesClients else {
                    position = nil
                    return
                }
                for _ in 0..<32 {
                    position = position.flatMap { start in
                        visit.visitKeys(definition.database, from: start) {
                            if definition.contains($0.name) { names.append($0.name.array) }
                        }
                    }
                }
                client.openDraft()
                for name in names { _ = name.withView { visit.key($0, database: definition.database).delete() } }
            }
            if !names.isEmpty { host.announceWrites() }
        }
        return true
    }
}
