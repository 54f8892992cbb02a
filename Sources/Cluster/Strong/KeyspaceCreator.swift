/// The creator's part in a new keyspace: it writes the wish, counts the votes, and answers A2.KEYSPACE CREATE.
///
/// Only the creator opens a wish or drops it for lack of votes. A timeout on another node could drop a keyspace that
/// has just been opened.
import A2Backlog
import A2Base
import A2Commands
import A2Consensus
import A2Keyspace
import A2NodeState
import A2PeerWire

struct KeyspaceCreator {
    private struct Creation {
        let definition: KeyspaceDefinition
        /// Nil for a keyspace that the configuration declares.
        let ticket: UInt64?
        var deadline: MonotonicTime
        var wish: KeyspaceID?
        var nextWish: MonotonicTime
    }

    private enum Verdict {
        case refused(String)
        /// The request lost against a concurrent wish, which may be the same.
        case outranked
    }

    private(set) var nextStep = MonotonicTime.distantFuture
    private let node: Node
    private var random: SeededRandom
    private var creations: [Creation] = []
    private var verdicts: [KeyspaceID: Verdict] = [:]
    /// For each declared keyspace by name: when to try next, and the pause after that.
    private var attempts: [String: (next: MonotonicTime, pauseMilliseconds: Int64)] = [:]
    /// The declared keyspaces that a member has refused, as it does if keys exist already.
    private var refusedNames: Set<String> = []
    /// Adoptions whose keyspace has opened, and whose client now waits for the outcome.
    var adoptions: [(id: KeyspaceID, ticket: UInt64)] = []
    private var reportedScopeMismatches: Set<KeyspaceID> = []

    private var timeoutMilliseconds: Int64 { max(10_000, node.cluster.keyspaces.timeoutMilliseconds) }

    init(node: Node, random: SeededRandom) {
        self.node = node
        self.random = random
    }

    mutating func makeID(scanTag: Int) -> KeyspaceID {
        let tagCount = UInt64(KeyspaceID.scanTagCount)
        return KeyspaceID(rawValue: (random.next() | tagCount) & ~(tagCount - 1) | UInt64(scanTag))
    }

    mutating func begin(_ definition: KeyspaceDefinition, ticket: UInt64?, now: MonotonicTime) {
        creations.append(
            Creation(
                definition: definition, ticket: ticket, deadline: now + timeoutMilliseconds,
                nextWish: now))
    }

    // MARK: Votes

    /// Opens or drops a wish of this node, once its votes allow that.
    mutating func decide(_ entry: KeyspaceCatalog.Entry, ageMilliseconds: Int64) -> [Transaction] {
        guard entry.creator == node.id, let definition = entry.definition else { return [] }
        var needed = Set(node.memberNodes)
        var applicants = [Applicant]()
        var verdict: Verdict?
        for (voter, vote) in entry.votes.sorted(by: { $0.key < $1.key }) {
            switch vote {
            case .pledged: break
            case .outranked: verdict = verdict ?? .outranked
            case .no(let reason):
                verdict = .refused("node \(voter) \(reason)")
                if creations.contains(where: { $0.wish == entry.id && $0.ticket == nil }) {
                    refusedNames.insert(definition.name)
                    verdict = .outranked
                }
            case .yes(let applicant, let members):
                needed.formUnion(members)
                if let applicant = applicant.withView({ Applicant(decoding: $0) }) { applicants.append(applicant) }
            }
        }
        if verdict == nil, let silent = needed.subtracting(applicants.map(\.voter.node)).min() {
            guard ageMilliseconds >= timeoutMilliseconds else { return [] }
            verdict = .refused("node \(silent) has not voted; all members must be up and accept writes")
        }
        if verdict == nil {
            let load = load
            func configuration(scope: CommitScope) throws(VoterChoiceError) -> Configuration {
                try Configuration.first(
                    applicants: applicants, scope: scope, namedNodes: definition.namedNodes, founder: entry.creator,
                    load: load)
            }
            // A declared keyspace must open on any cluster. Its owner changes the layout once enough nodes have joined.
            let isDeclared = creations.contains { $0.wish == entry.id && $0.ticket == nil }
            let awaitsRegion = isDeclared && definition.scope == .local && (try? configuration(scope: .local)) == nil
            do {
                var first = try configuration(scope: awaitsRegion ? .automatic : definition.scope)
                first.scope = definition.scope
                if awaitsRegion, applicants.count > 1 {
                    node.process.log(
                        3,
                        "writes to keyspace \(definition.name) may wait for other regions, although strong-commit is "
                            + "local: add nodes until a region has three")
                }
                return [.setCatalogFields([(KeyspaceCatalog.Field.open.name(of: entry.id), first.encoded)])]
            } catch { verdict = .refused(error.message) }
        }
        if creations.contains(where: { $0.wish == entry.id }) { verdicts[entry.id] = verdict }
        return [.setCatalogFields([(KeyspaceCatalog.Field.dropped.name(of: entry.id), [])])]
    }

    private var load: KeyspaceLoad {
        var load = KeyspaceLoad()
        var counted: Set<KeyspaceID> = []
        for status in node.process.keyspaceStatuses() where counted.insert(status.keyspace).inserted {
            load.add(status.configuration, owner: status.owner)
        }
        for entry in node.cluster.keyspaces.contents.catalog.entries where entry.isOpen && !counted.contains(entry.id) {
            if let first = entry.firstVoters { load.add(first, owner: nil) }
        }
        return load
    }

    // MARK: Creations

    mutating func step(
        _ contents: KeyspaceRegistry.Contents, mayWrite: Bool, answers: inout [CatalogKeeper.Answer], now: MonotonicTime
    ) -> [Transaction] {
        nextStep = .distantFuture
        for definition in contents.declared {
            // Skip a database that is being migrated from Redis: the migration's switch creates its keyspaces.
            if node.cluster.source.phase(of: definition.database) == nil {
                declare(definition, contents, now: now)
            } else {
                nextStep = min(nextStep, now + 1000)
            }
        }
        var edits: [Transaction] = []
        for var creation in exchange(&creations, with: []) {
            if let entry = adoption(for: creation, in: contents.catalog) {
                if let ticket = creation.ticket { adoptions.append((entry.id, ticket)) }
                continue
            }
            // One wish a step, so that each is checked against the others.
            guard
                let reply = advance(&creation, contents.catalog, mayWrite: mayWrite && edits.isEmpty, &edits, now: now)
            else {
                creations.append(creation)
                nextStep = min(nextStep, now + 20)
                continue
            }
            if let wish = creation.wish { verdicts[wish] = nil }
            if let ticket = creation.ticket {
                answers.append((ticket, reply))
            } else if reply.hasPrefix("-") {
                let name = creation.definition.name
                node.process.log(
                    3, "the keys of --strong get TRYAGAIN until keyspace \(name) is created: \(reply.dropFirst(5))")
            }
        }
        return edits
    }

    private func adoption(for creation: Creation, in catalog: KeyspaceCatalog) -> KeyspaceCatalog.Entry? {
        catalog.entries.first { entry in
            entry.isOpen && entry.order?.isAdoption == true
                && (entry.id == creation.wish
                    || entry.isLive && entry.definition?.isRepeated(by: creation.definition) == true)
        }
    }

    private mutating func declare(
        _ definition: KeyspaceDefinition, _ contents: KeyspaceRegistry.Contents, now: MonotonicTime
    ) {
        if let open = contents.map.keyspaces.first(where: { $0.isOpen && $0.definition.covers(definition) }) {
            let isMismatch = (open.definition.scope == .local) != (definition.scope == .local)
            if isMismatch, reportedScopeMismatches.insert(open.id).inserted {
                node.process.log(
                    3,
                    "keyspace \(open.definition.name) keeps its \(open.definition.scope) commits, although "
                        + "strong-commit is \(definition.scope): change the option, or create the keyspace again")
            }
            attempts[definition.name] = nil
            return
        }
        // Nodes with the same configuration take turns, so that their wishes rarely collide.
        let rank = Int64(node.memberNodes.count { $0 < node.id })
        var attempt = attempts[definition.name] ?? (now + rank * 500, 1000)
        if now >= attempt.next, !creations.contains(where: { $0.definition.name == definition.name }) {
            begin(definition, ticket: nil, now: now)
            // The pause doubles without limit, because each failed wish leaves a field in the catalog.
            attempt = (now + attempt.pauseMilliseconds, attempt.pauseMilliseconds * (unlinkedMember == nil ? 2 : 1))
        }
        attempts[definition.name] = attempt
        nextStep = min(nextStep, max(attempt.next, now + 20))
    }

    private var unlinkedMember: UInt8? {
        node.unlinkedMembers.first
    }

    /// Takes the creation's next step, which may add a wish to `edits`. Returns the client's reply, or nil while the
    /// creation goes on.
    private mutating func advance(
        _ creation: inout Creation, _ catalog: KeyspaceCatalog, mayWrite: Bool, _ edits: inout [Transaction],
        now: MonotonicTime
    ) -> String? {
        let definition = creation.definition
        let isLate = now >= creation.deadline
        let live = catalog.entries.filter(\.isLive)
        let same = live.filter { $0.definition?.isRepeated(by: definition) == true }
        if let open = same.first(where: \.isOpen) {
            // Wait a moment for the other members to hear of the opening, so that the client's next command works
            // through any node.
            creation.deadline = min(creation.deadline, now + 2000)
            guard isLate || open.heardBy.isSuperset(of: open.votes.keys) else { return nil }
            return open.firstVoters?.voters.count == 2
                ? "+OK two voters: the keyspace stops if either fails, so add a third "
                    + (definition.scope == .global ? "region" : "node") : "+OK"
        }
        if let wish = creation.wish {
            guard catalog[wish]?.isDropped == true else {
                return now < creation.deadline + 2 * timeoutMilliseconds
                    ? nil : "-ERR this node accepts no writes; the keyspace may still be created"
            }
            switch verdicts.removeValue(forKey: wish) {
            case .outranked:
                creation.wish = nil
                creation.nextWish = now + 300
            case .refused(let reason): return "-ERR " + reason
            case nil: return "-ERR the keyspace was dropped while it was being created"
            }
        }
        if let obstacle = obstacle(to: definition, live.filter(\.isOpen)) { return "-ERR " + obstacle }
        if let delay = delay(of: definition, live) ?? (mayWrite ? nil : "this node accepts no writes") {
            return isLate ? "-ERR " + delay : nil
        }
        if isLate { return "-ERR other keyspaces were being created at the same time; try again" }
        guard now >= creation.nextWish else { return nil }
        let usedTags = Set(live.map(\.id.scanTag))
        let id = makeID(
            scanTag: (0..<KeyspaceID.scanTagCount).shuffled(using: &random).first { !usedTags.contains($0) } ?? 0)
        var wished = definition
        // The id, which clients see, reveals the state of `random`. The seed of the node's own tables hides it.
        let seed = random.next() ^ node.partitions[0].pointee.hash(of: .empty)
        wished.hashSeed = node.backlog.formatLevel < .third ? HashSeed.shared(from: seed) : HashSeed.secret(from: seed)
        if creation.ticket == nil, refusedNames.contains(definition.name) {
            wished.adoption = ConversionOrder(isForced: true)
        }
        creation.wish = id
        edits.append(
            .setCatalogFields([(KeyspaceCatalog.Field.wish.name(of: id), [node.id] + wished.encoded)]))
        return nil
    }

    private func obstacle(to definition: KeyspaceDefinition, _ open: [KeyspaceCatalog.Entry]) -> String? {
        for other in open.compactMap(\.definition) {
            if other.name == definition.name { return "keyspace \(other.name) exists with another definition" }
            if other.overlaps(definition) { return "the keys overlap those of keyspace \(other.name)" }
        }
        return open.count < KeyspaceDefinition.countMax
            ? nil : "a cluster has at most \(KeyspaceDefinition.countMax) keyspaces"
    }

    /// Returns why the creation has to wait, if it does. A wish stops the commands under its prefix on all nodes, so no
    /// wish is written that is bound to fail.
    private func delay(of definition: KeyspaceDefinition, _ live: [KeyspaceCatalog.Entry]) -> String? {
        for entry in live {
            guard let other = entry.definition, other.name == definition.name || other.overlaps(definition) else {
                continue
            }
            return "node \(entry.creator) is creating keyspace \(other.name); restart it, or expel it if it is gone"
        }
        return unlinkedMember.map { "node \($0) is unreachable, and all members must be up" }
    }
}
