/// A node's part in creating, opening and dropping strong keyspaces. One loop runs it.
///
/// No consensus group manages the catalog: a keyspace opens once every member has voted for it in the replicated
/// catalog. A member votes after all its loops have stopped CRDT commands under the prefix and it has found no key
/// there. So no node ever takes a strong key for a CRDT key. All times are monotonic milliseconds.
import A2Backlog
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP

public final class CatalogKeeper {
    /// The reply to a submitted request: a status or an error, with its `+` or `-`.
    public typealias Answer = (ticket: UInt64, reply: String)

    /// This node's progress with one entry of the catalog.
    private final class Progress {
        enum Stage { case wished, pledged, open, dropped }

        let since: MonotonicTime
        /// The generation of the catalog's contents when the entry was first seen.
        let generation: UInt64
        var stage = Stage.wished
        /// The end of the backlog when the entry reached its current stage.
        var position: UInt64 = 0
        var search: PrefixSearch?
        var applicant: Applicant?
        /// The consensus input for this stage has been sent.
        var isPosted = false
        var hasWarned = false
        var isRecovering = false

        init(since: MonotonicTime, generation: UInt64) {
            self.since = since
            self.generation = generation
        }
    }

    public var faults = StrongFaults.injected
    public var inputs: [ConsensusInput] = []
    /// The node's log has to be synced.
    public var wantsSync = false
    /// When `step` is due although the catalog has not changed.
    public private(set) var nextStep = MonotonicTime.distantFuture
    public var conversions: ConversionKeeper
    private let node: Node
    private var creator: KeyspaceCreator
    private var answers: [Answer] = []
    private var progress: [KeyspaceID: Progress] = [:]
    private var seenGeneration: UInt64 = 0
    private var drops: [(ticket: UInt64, ids: [KeyspaceID], reply: String)] = []
    private var recoveries: [(ticket: UInt64, old: KeyspaceCatalog.Entry, new: KeyspaceID)] = []
    private var edits: [Transaction] = []
    /// The keyspaces that the protocol has opened. `changes` wait for their keyspace to be among these, as happens
    /// right after a CREATE.
    private var routed: Set<KeyspaceID> = []
    private var changes: [(id: KeyspaceID, input: ConsensusInput, until: MonotonicTime)] = []

    private static let pollMilliseconds: Int64 = 10

    public init(node: Node, random: SeededRandom) {
        self.node = node
        conversions = ConversionKeeper(node)
        creator = KeyspaceCreator(node: node, random: random)
    }

    public func isDue(now: MonotonicTime) -> Bool {
        now >= nextStep || node.cluster.keyspaces.generation != seenGeneration
    }

    /// Removes and returns the replies to finished requests. Call after each step.
    public func takeAnswers() -> [Answer] { exchange(&answers, with: []) }

    public func submit(_ request: KeyspaceRequest, ticket: UInt64, now: MonotonicTime) {
        nextStep = now
        let catalog = node.cluster.keyspaces.contents.catalog
        if case .change(let id, let change) = request {
            return changes.append(
                (id, .change(id, change, ticket: ticket), now + node.cluster.keyspaces.timeoutMilliseconds))
        }
        if let gate = node.shutGate { return answers.append((ticket, "-" + gate.text)) }
        switch request {
        case .change: break
        case .create(let definition): creator.begin(definition, ticket: ticket, now: now)
        case .release(let id, let pause): conversions.release(id, pauseMilliseconds: pause, ticket: ticket, now: now)
        case .drop(let name):
            let ids = catalog.entries.filter { !$0.isDropped && $0.definition?.name == name }.map(\.id)
            if !ids.isEmpty {
                edits.append(.setCatalogFields(ids.map { (KeyspaceCatalog.Field.dropped.name(of: $0), []) }))
            }
            drops.append((ticket, ids, "+OK"))
        case .recover(let id, let isTrial):
            guard let old = catalog[id], old.isOpen, !recoveries.contains(where: { $0.old.id == id }) else {
                return answers.append((ticket, "-" + CommandError.keyspaceNotOpen.text.text))
            }
            let new = creator.makeID(scanTag: id.scanTag)
            recoveries.append((ticket, old, new))
            // Just after a start, the folder of the keyspace is not open yet.
            changes.append(
                (id, .recover(id, as: new, isTrial: isTrial), now + node.cluster.keyspaces.timeoutMilliseconds))
        }
    }

    public func handle(_ event: ConsensusEvent, now: MonotonicTime) {
        switch event {
        case .prepared(let id, let applicant): progress[id]?.applicant = applicant
        case .route(let id, _): routed.insert(id)
        case .changed(let ticket, let failure): answers.append((ticket, failure.map { "-" + $0 } ?? "+OK"))
        case .recovered(let id, let outcome): finishRecovery(as: id, outcome)
        default: return
        }
        nextStep = now
    }

    private func finishRecovery(as id: KeyspaceID, _ outcome: RecoveryOutcome) {
        guard let index = recoveries.firstIndex(where: { $0.new == id }) else { return }
        let (ticket, old, _) = recoveries.remove(at: index)
        switch (outcome, old.definition) {
        case (.done(let first, let account), let definition?):
            edits.append(
                .setCatalogFields(
                    [
                        (KeyspaceCatalog.Field.wish.name(of: id), [node.id] + definition.encoded),
                        (KeyspaceCatalog.Field.open.name(of: id), first.encoded),
                        (KeyspaceCatalog.Field.dropped.name(of: old.id), [1]),
                    ] + conversions.fields(of: old, recoveredAs: id)))
            let text = "keyspace \(definition.name) continues from \(account.source). \(account.loss)"
            // A node that was restored as a new cluster recovers by itself, and has no client to tell.
            if ticket != 0 || account.isLossCertain { node.process.log(account.isLossCertain ? 3 : 2, text) }
            drops.append((ticket, [old.id], "+OK " + text))
        case (.trial(let account), _):
            let text = "With FORCE the keyspace continues from \(account.source). \(account.loss)"
            answers.append((ticket, "-ERR Nothing was changed. " + text))
        case (.failed(let damage?), _):
            let text = "no node in reach has a usable copy of the keyspace (\(damage))"
            answers.append((ticket, "-ERR \(text); start another voter, or restore a backup"))
        case (.failed, _), (.done, nil):
            answers.append((ticket, "-ERR this node holds no copy of the keyspace; try a voter"))
        }
    }

    /// Does the work that is due for the catalog's entries. `adoptedGeneration` is the catalog generation that all
    /// loops have adopted: none runs a command that it admitted under an earlier one. `mayWrite` says whether this loop
    /// may write now.
    public func step(
        _ executor: inout Executor, adoptedGeneration: UInt64, mayWrite: Bool, now: MonotonicTime
    ) {
        let mayWrite = mayWrite && node.shutGate == nil && !executor.reserved.contains(StoredUsers.partition)
        if mayWrite, !node.isLoading { writeEdits(&executor) }
        let contents = node.cluster.keyspaces.contents
        seenGeneration = contents.generation
        nextStep = node.isLoading ? now + 100 : .distantFuture
        if node.isLoading { return }
        // Decide only when the result can be written at once, so that no decision rests on an outdated catalog. Skip
        // entries without a definition: a vote can arrive before its wish, and the loops stop CRDT commands only for
        // the wish.
        for entry in contents.catalog.entries where entry.isDropped || entry.definition != nil {
            let progress = progress[entry.id] ?? Progress(since: now, generation: contents.generation)
            self.progress[entry.id] = progress
            if entry.isDropped || entry.isOpen {
                settle(entry, progress, mayWrite: mayWrite, now: now)
            } else {
                let isRecent = now - progress.since < 20_000
                nextStep = min(nextStep, now + (isRecent ? Self.pollMilliseconds : 200))
                guard mayWrite, adoptedGeneration >= progress.generation else { continue }
                if entry.isLive { vote(on: entry, progress, &executor, now: now) }
                edits += creator.decide(entry, ageMilliseconds: now - progress.since)
                if !isRecent { reviewOldWish(entry, progress) }
                writeEdits(&executor)
            }
        }
        edits += creator.step(contents, mayWrite: mayWrite, answers: &answers, now: now)
        for (id, ticket) in exchange(&creator.adoptions, with: []) {
            conversions.awaitAdoption(id, ticket: ticket, now: now)
        }
        edits += conversions.step(contents.catalog, mayWrite: mayWrite, answers: &answers, now: now)
        if conversions.isBusy { nextStep = min(nextStep, now + 100) }
        for drop in drops where drop.ids.allSatisfy({ isForgotten($0) }) { answers.append((drop.ticket, drop.reply)) }
        drops.removeAll { $0.ids.allSatisfy { isForgotten($0) } }
        if mayWrite { writeEdits(&executor) }
        for change in exchange(&changes, with: []) {
            if routed.contains(change.id) || now >= change.until {
                inputs.append(change.input)
            } else {
                changes.append(change)
            }
        }
        let isBusy = !edits.isEmpty || !drops.isEmpty || !changes.isEmpty
        nextStep = min(
            nextStep, isBusy ? now + Self.pollMilliseconds : creator.nextStep)
    }

    private func isForgotten(_ id: KeyspaceID) -> Bool {
        progress[id].map { $0.stage == .dropped && $0.isPosted } == true
    }

    private func writeEdits(_ executor: inout Executor) {
        if edits.isEmpty { return }
        let client = ScratchClient()
        client.session.pointee.database = StoredUsers.database
        executor.startTiming()
        for edit in exchange(&edits, with: []) {
            edit.forEach { _ = executor.runKeyed($0, $1, reply: client.reply, session: client.session) }
        }
    }

    /// Moves the entry to `stage`, and returns whether the log is durable up to where it was when the entry reached
    /// that stage. If not, sets `wantsSync`.
    private func isDurable(_ progress: Progress, at stage: Progress.Stage) -> Bool {
        if progress.stage != stage {
            progress.stage = stage
            progress.position = node.backlog.end
            progress.isPosted = false
        }
        if node.backlog.log == nil || node.isOnDisk(progress.position) { return true }
        wantsSync = true
        return false
    }

    /// Opens or drops the keyspace on this node, but only once a crash cannot undo the catalog's decision. Then starts
    /// the recovery of a restored keyspace, and makes the catalog edits that this node owes.
    private func settle(_ entry: KeyspaceCatalog.Entry, _ progress: Progress, mayWrite: Bool, now: MonotonicTime) {
        let own = node.id
        let isDurable = isDurable(progress, at: entry.isDropped ? .dropped : .open)
        let owesEdit =
            entry.isDropped ? !entry.fieldNames.isEmpty : entry.votes[own] != nil && !entry.heardBy.contains(own)
        if !isDurable || owesEdit {
            nextStep = min(nextStep, now + (isDurable ? 100 : Self.pollMilliseconds))
        }
        guard isDurable else { return }
        if !exchange(&progress.isPosted, with: true) {
            if entry.isOpen, let first = entry.firstVoters, let definition = entry.definition {
                if !node.skips(entry) { inputs.append(.open(entry.id, first: first, label: definition.encoded)) }
            } else {
                inputs.append(.drop(entry.id, keepsFolder: entry.isSuperseded))
            }
        }
        if entry.isOpen, entry.isRestored, !progress.isRecovering, node.memberNodes == [own] {
            nextStep = min(nextStep, now + 100)
            progress.isRecovering = mayWrite && routed.contains(entry.id)
            if progress.isRecovering { submit(.recover(entry.id), ticket: 0, now: now) }
        }
        guard owesEdit, mayWrite else { return }
        let heard = KeyspaceCatalog.Field.heard.name(of: entry.id, node: own)
        edits.append(entry.isDropped ? .removeCatalogFields(entry.fieldNames) : .setCatalogFields([(heard, [])]))
    }

    /// Decides whether to drop a wish that has stayed undecided. A creator that is down may have opened its wish, and
    /// decides when it returns. Once the creator has left the cluster, only a member can still know that the wish was
    /// opened, so the wish is dropped when every member has said that it knows of no opening.
    private func reviewOldWish(_ entry: KeyspaceCatalog.Entry, _ progress: Progress) {
        let own = node.id
        let members = node.memberNodes
        guard members.contains(entry.creator) else {
            let isAgreed = entry.orphanedBy.isSuperset(of: members)
            guard isAgreed || !entry.orphanedBy.contains(own) else { return }
            let field =
                isAgreed
                ? KeyspaceCatalog.Field.dropped.name(of: entry.id)
                : KeyspaceCatalog.Field.orphaned.name(of: entry.id, node: own)
            return edits.append(.setCatalogFields([(field, [])]))
        }
        guard entry.isLive, entry.creator != own, let name = entry.definition?.name,
            !exchange(&progress.hasWarned, with: true)
        else { return }
        node.process.log(
            3,
            "the keys of keyspace \(name) get TRYAGAIN, because node \(entry.creator) has not finished creating it: "
                + "restart that node, or expel it if it is gone for good")
    }

    // MARK: Voting

    private func vote(
        on entry: KeyspaceCatalog.Entry, _ progress: Progress, _ executor: inout Executor,
        now: MonotonicTime
    ) {
        let own = node.id
        var vote: KeyspaceVote?
        switch entry.votes[own] {
        case nil: vote = examine(entry, progress, &executor, now: now)
        case .pledged:
            let isDurable = isDurable(progress, at: .pledged) || faults.contains(.votesBeforeSync)
            if !exchange(&progress.isPosted, with: true) { inputs.append(.prepare(entry.id)) }
            guard isDurable, let applicant = progress.applicant else { return }
            if entry.order != nil { node.cluster.keyspaces.setStance(.servesUntilFreeze, on: entry.id) }
            vote = .yes(applicant: applicant.encoded, members: node.memberNodes)
        case .yes, .no, .outranked: break
        }
        guard let vote else { return }
        edits.append(.setCatalogFields([(KeyspaceCatalog.Field.vote.name(of: entry.id, node: own), vote.encoded)]))
    }

    /// This node's vote on a wish; nil while it is undecided. Of two conflicting wishes the one with the lower id waits
    /// and the other is refused, so they cannot wait for each other.
    private func examine(
        _ entry: KeyspaceCatalog.Entry, _ progress: Progress, _ executor: inout Executor,
        now: MonotonicTime
    ) -> KeyspaceVote? {
        guard let definition = entry.definition else { return nil }
        // Read again, because this step may have pledged for another wish.
        let rivals = node.cluster.keyspaces.contents.catalog.entries.filter { $0.conflicts(with: entry) }
        if rivals.contains(where: { $0.isOpen || $0.id < entry.id }) { return .outranked }
        if rivals.contains(where: { $0.votes[node.id] != nil }) { return nil }
        if definition.adoption != nil { return .pledged }
        let search = progress.search ?? PrefixSearch(definition)
        progress.search = search
        for _ in 0..<Slots.partitionCount where executor.stepWalk(search, bucketsMax: 64) {
            return search.hasFoundKey
                ? .no(reason: "has CRDT keys under that prefix; A2.KEYSPACE ADOPT takes them over") : .pledged
        }
        if let next = search.partition, !executor.reserved.contains(next) { nextStep = now }
        return nil
    }
}

extension KeyspaceCatalog.Entry {
    fileprivate func conflicts(with other: KeyspaceCatalog.Entry) -> Bool {
        guard id != other.id, isLive, let own = definition, let theirs = other.definition else { return false }
        return own.overlaps(theirs) || own.name == theirs.name
            || own.database == theirs.database && id.scanTag == other.id.scanTag
    }
}
