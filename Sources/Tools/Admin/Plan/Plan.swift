/// Decides where each group of an application's keys belongs. `a2 plan` and `a2 migrate` both ask it.
///
/// The keyspaces of a plan do not overlap, none divides keys that were used together, and no prefix is finer than a
/// `WorkloadSummary.stem`, so none holds an id. Where that would put a cache or sessions beside locks, the row is blocked.
import A2Base
import A2NodeState
import A2RESP
import A2RESPClient

struct Plan {
    enum Obstacle: Equatable {
        /// The keyspace would take these libraries, which need another home. Each has its setting.
        case mixes(libraries: [String], settings: [String])
        case covers(keyspaces: [String])
        /// A cache keyspace has keys that must not be evicted or read stale.
        case lockInCache
    }

    struct Row {
        var place: KeyspaceDefinition
        var home: KeyHome
        var users: [String]
        var faults: [String]
        /// Set if the evidence is weak. The row is carried out only if the operator answers yes.
        var question: String?
        var obstacles: [Obstacle] = []
        /// A keyspace or a setting covers these keys already.
        var isInPlace = false
        /// Nodes have counted conflicts that do this library no harm.
        var hasHarmlessConflicts = false
        /// The keys because of which the row is a whole database.
        var stemsWithoutCommonPrefix: [[UInt8]] = []
    }

    /// One reason for which keys need a home.
    private struct Need {
        let place: KeyspaceDefinition
        let home: KeyHome
        let user: String
        /// The fault of a known library, or the use that causes one.
        var fault: String?
        var kind: WorkloadSummary.Kind?
        var question: String?
    }

    private(set) var rows: [Row] = []
    private let evidence: PlanEvidence
    private let keyspaces: [KeyspaceDefinition]
    private let groups: [WorkloadSummary.Use]
    /// The uses that need strong keys, apart from those that a known library tolerates.
    private let claims: [WorkloadSummary.Use]
    private let stems: [WaitedKey]

    /// `keyspaces` and `deletionWins` are what the cluster has, or will have anyway.
    init(_ evidence: PlanEvidence, keyspaces: [KeyspaceDefinition], deletionWins: [[UInt8]] = [], isSpread: Bool) {
        self.evidence = evidence
        self.keyspaces = keyspaces
        stems = evidence.stems
        let uses = evidence.conflicts.map(\.use) + evidence.workload.uses.filter(\.kind.isAboutKeys)
        groups = uses.filter { $0.kind == .together || $0.kind == .acrossSlots }
        claims = uses.filter { use in
            use.kind != .together && (use.kind != .acrossSlots || isSpread)
                && !evidence.sightings.contains { $0.tolerates(use) }
        }
        let needs = evidence.sightings.map(need(of:)) + claims.map(need(of:))
        // A weak need must not widen the keyspace of a proven one, so it comes in a second pass.
        addKeyspaceRows(for: needs.filter { $0.home.isKeyspace && $0.question == nil }, beside: keyspaces)
        addKeyspaceRows(for: needs.filter { $0.question != nil }, beside: [])
        for need in needs.filter({ !$0.home.isKeyspace }) + unknownSessions { addRow(for: need, deletionWins) }
        rows.sort {
            $0.place.database == $1.place.database
                ? $0.place.prefix.lexicographicallyPrecedes($1.place.prefix) : $0.place.database < $1.place.database
        }
    }

    /// The uses that go wrong, or fail, with only the given keyspaces.
    var uncuredUses: [(use: WorkloadSummary.Use, isSplit: Bool)] {
        let split = groups.filter { use in
            keyspaces.contains(where: use.isSplit) && !keyspaces.contains(where: use.isWithin)
        }
        let open = claims.filter { !keyspaces.contains(where: $0.isWithin) && !keyspaces.contains(where: $0.isSplit) }
        return open.map { ($0, false) } + split.map { ($0, true) }
    }

    /// The databases that have keys outside all rows. Those stay CRDT keys.
    var databasesWithOtherKeys: [Int] {
        Set(stems.filter { stem in !rows.contains { $0.place.overlaps(KeyspaceDefinition(stem)) } }.map(\.database))
            .sorted()
    }

    // MARK: Needs

    private func need(of sighting: PlanEvidence.Sighting) -> Need {
        let library = sighting.library
        return Need(
            place: sighting.place, home: library.home, user: library.name + (library.isTested ? "" : " (untested)"),
            fault: library.fault)
    }

    private func need(of use: WorkloadSummary.Use) -> Need {
        let place = keyspaces.first(where: use.isWithin) ?? self.place(of: use)
        var need = Need(place: place, home: .strong, user: use.kind.texts.user, kind: use.kind)
        if use.kind == .dependentWrite {
            need.fault = "can pass a limit"
            need.question =
                "A script writes these keys after a read. Is that read a condition that must never be passed?"
        } else if use.kind == .lock, case let name = place.prefix.text.lowercased(), name.contains("cache"),
            !name.contains("lock")
        {
            need.question = "A cache that is filled with SET NX needs no change. Are these keys locks?"
        }
        return need
    }

    private func fault(of need: Need, in place: KeyspaceDefinition) -> String? {
        guard need.fault == nil, let kind = need.kind else { return need.fault }
        let count = evidence.conflicts.reduce(0) { $0 + ($1.use.kind == kind && $1.use.isWithin(place) ? $1.count : 0) }
        return count > 0 ? "\(count) \(kind.texts.harm)" : "can be \(kind.texts.harm)"
    }

    /// The prefix for the keys of a use: their stem, or its first level if no other keys were seen there. The second level
    /// may be an id without digits, such as a user's name.
    private func place(of use: WorkloadSummary.Use) -> KeyspaceDefinition {
        let own = use.prefixes.map(WorkloadSummary.stem)
        // A queue with a plain name has no namespace, and its library may use any keys together with it, even in rare
        // cases, as Celery does when a worker is lost.
        let prefix = use.kind == .queue && own.count == 1 ? Self.cutAtSeparator(own[0]) : Self.prefix(covering: own)
        let colons = prefix.indices.filter {
            prefix[$0] == UInt8(ascii: ":") && $0 > 0 && prefix[$0 - 1] > UInt8(ascii: "9")
        }
        let first = KeyspaceDefinition(
            database: use.database, prefix: colons.first.map { Array(prefix[...$0]) } ?? prefix)
        let hasOthers =
            keyspaces.contains(where: first.covers)
            || stems.contains { stem in first.covers(KeyspaceDefinition(stem)) && !claims.contains { $0.has(stem) } }
        return hasOthers ? KeyspaceDefinition(database: use.database, prefix: prefix) : first
    }

    /// The longest prefix of these stems that ends with a separator. Without one, a stem that begins all others will do.
    private static func prefix(covering stems: [[UInt8]]) -> [UInt8] {
        let common = WorkloadSummary.commonPrefix(stems)
        let cut = cutAtSeparator(common)
        return cut.isEmpty && stems.contains(common) && common.count >= 4 && common.allSatisfy(isQuotable)
            ? common : cut
    }

    /// A client has chosen the prefix, and an operator pastes it into a shell.
    private static func isQuotable(_ byte: UInt8) -> Bool { 33..<127 ~= byte && !"'\\".utf8.contains(byte) }

    private static func cutAtSeparator(_ bytes: [UInt8]) -> [UInt8] {
        let quotable = bytes.prefix(while: isQuotable)
        return quotable.lastIndex(where: WorkloadSummary.isSeparator).map { Array(quotable[...$0]) } ?? []
    }

    private var unknownSessions: [Need] {
        stems.filter { stem in
            stem.name.text.lowercased().contains("sess") && stem.name == Self.cutAtSeparator(stem.name)
                && !stem.name.contains { ",*".utf8.contains($0) }
                && !evidence.sightings.contains {
                    $0.place.overlaps(KeyspaceDefinition(stem)) && !$0.place.prefix.isEmpty
                }
        }.map {
            Need(
                place: KeyspaceDefinition($0), home: .deletionWins, user: "sessions, by their name",
                fault: "a request can undo a logout",
                question: "Are these sessions, whose deletion has to win over every concurrent write?")
        }
    }

    // MARK: Rows

    /// Widens the prefix until it divides no keys that were used together.
    private func widened(_ place: KeyspaceDefinition) -> KeyspaceDefinition {
        guard let use = groups.first(where: { $0.isSplit(by: place) }) else { return place }
        let prefix = Self.prefix(covering: use.prefixes.map(WorkloadSummary.stem) + [place.prefix])
        return widened(KeyspaceDefinition(database: place.database, prefix: prefix))
    }

    private mutating func addKeyspaceRows(for needs: [Need], beside given: [KeyspaceDefinition]) {
        let earlier = rows
        for place in (given + needs.map(\.place)).map(widened).outermost
        where !earlier.contains(where: { $0.place.covers(place) }) {
            let inside = needs.filter { place.covers($0.place) }
            let existing = keyspaces.first { $0.covers(place) }
            let needsStrongKeys = inside.contains { $0.home == .strong }
            let isCache = !needsStrongKeys && (existing?.isCache ?? inside.contains { $0.home == .cache })
            var row = Row(
                place: existing ?? place, home: isCache ? .cache : .strong, users: inside.map(\.user).distinct,
                faults: inside.compactMap { fault(of: $0, in: place) }.distinct, isInPlace: existing != nil)
            if existing == nil {
                row.place.isCache = isCache
                let covered = (keyspaces + earlier.filter { !$0.isInPlace }.map(\.place)).filter(place.covers).map(
                    \.name)
                row.obstacles =
                    (mixture(in: row).map { [$0] } ?? []) + (covered.isEmpty ? [] : [.covers(keyspaces: covered)])
                if place.prefix.isEmpty, !evidence.sightings.contains(where: { $0.place == place }) {
                    let cause = (groups + claims).first {
                        $0.database == place.database && self.place(of: $0).prefix.isEmpty
                    }
                    row.stemsWithoutCommonPrefix = cause?.prefixes.map(WorkloadSummary.stem) ?? []
                }
                row.question = inside.first?.question ?? questionOnOtherKeys(in: place)
            } else if existing?.isCache == true, needsStrongKeys {
                row.obstacles = [.lockInCache]
            }
            rows.append(row)
        }
    }

    /// Locks may make the sessions that they protect strong. No other library may get a home that is not its own.
    private func mixture(in row: Row) -> Obstacle? {
        let near = evidence.sightings.filter { $0.place.overlaps(row.place) }
        let misplaced = near.filter { sighting in
            let isOwnLock =
                sighting.library.home == .deletionWins && row.home == .strong && sighting.place.covers(row.place)
            return sighting.library.home != row.home && !isOwnLock
        }
        guard !misplaced.isEmpty else { return nil }
        return .mixes(
            libraries: misplaced.map(\.library.name).distinct,
            settings: near.map { "for \($0.library.name), \($0.library.setting)" }.distinct)
    }

    private func questionOnOtherKeys(in place: KeyspaceDefinition) -> String? {
        let related = claims + groups.filter { $0.isWithin(place) }
        let others = stems.filter { stem in
            // A very short stem is the beginning of an id.
            stem.name.count > 3 && place.covers(KeyspaceDefinition(stem)) && !related.contains { $0.has(stem) }
                && !evidence.sightings.contains { $0.owns(stem.name, database: stem.database) }
        }
        guard !others.isEmpty else { return nil }
        let names = others.prefix(4).map { Quoting.word($0.name + "*".utf8) }.joined(separator: ", ")
        return
            "This also takes \(names)\(others.count > 4 ? " and more" : ""), which showed no need for it. May they move too?"
    }

    private mutating func addRow(for need: Need, _ deletionWins: [[UInt8]]) {
        let isInKeyspace = rows.contains {
            $0.home.isKeyspace && $0.place.covers(need.place)
                && ($0.isInPlace || $0.obstacles.isEmpty && $0.question == nil)
        }
        if isInKeyspace { return }
        var row = Row(
            place: need.place, home: need.home, users: [need.user], faults: need.fault.map { [$0] } ?? [],
            question: need.question)
        row.isInPlace = need.home == .crdt || deletionWins.contains { need.place.prefix.starts(with: $0) }
        row.hasHarmlessConflicts =
            !claims.contains { $0.isWithin(need.place) }
            && evidence.conflicts.contains { $0.use.kind != .dependentWrite && $0.use.isWithin(need.place) }
        rows.append(row)
    }
}

extension WorkloadSummary.Use {
    private var extents: [KeyspaceDefinition] {
        prefixes.map { KeyspaceDefinition(name: "", database: database, prefix: $0) }
    }

    fileprivate func isWithin(_ keyspace: KeyspaceDefinition) -> Bool { extents.allSatisfy(keyspace.covers) }

    fileprivate func has(_ stem: WaitedKey) -> Bool {
        database == stem.database && prefixes.contains { WorkloadSummary.stem(of: $0) == stem.name }
    }

    /// Whether the keyspace would have only some of the keys. A shorter prefix reaches into the keyspace only if they have
    /// one stem, or if it is the use's only one, which may stand for many stems.
    fileprivate func isSplit(by keyspace: KeyspaceDefinition) -> Bool {
        guard kind == .together || kind == .acrossSlots, !isWithin(keyspace) else { return false }
        let stem = WorkloadSummary.stem(of: keyspace.prefix)
        return extents.contains {
            keyspace.covers($0) || $0.covers(keyspace) && (prefixes.count == 1 || $0.prefix.starts(with: stem))
        }
    }
}

extension KeyspaceDefinition {
    init(_ stem: WaitedKey) { self.init(database: stem.database, prefix: stem.name) }
}

extension WorkloadSummary.Kind {
    fileprivate var texts: (user: String, harm: String) {
        switch self {
        case .lock: ("locks", "granted twice")
        case .queue: ("a queue", "taken twice")
        case .conditionalUpdate: ("conditional updates", "lost")
        case .dependentWrite: ("a script", "past a limit")
        case .together, .acrossSlots, .acrossDatabases, .mixedTransaction: ("commands across slots", "refused")
        }
    }
}

extension [String] {
    /// Without repetitions, in the order of their first occurrences.
    var distinct: [String] { reduce([]) { $0.contains($1) ? $0 : $0 + [$1] } }
}
