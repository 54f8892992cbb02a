/// The writes that a node skips and the keys that it drops, because an operator has found that they crash it.
///
/// A *choice* is one such write or key, named by the option skip-write or drop-key.
///
/// Of a skipped frame, only the records of quota ledgers are merged. Other nodes may have applied the frame, and a
/// merge cannot be undone, so this node writes the frame's keys again. This *repair* has seen the skipped frame, and so
/// removes its effect on all nodes. Until the repair is written, this node leaves that effect out when it joins a
/// peer's state. The repair of a dropped key is its deletion, and the key is ignored in all earlier frames and states.
///
/// A node that has applied the frame adds the choice to its own quarantine once it has received the repair. That
/// changes none of its keys. But its log still has the frame: a replay could crash on it, and a tool such as `a2 undo`
/// could restore its values for a time before the repair.
///
/// The file "quarantine" in the data directory has one line for each choice:
///
///     option value [stamp of the repair] ["opaque"]
///
/// The option and its value are those of `Culprit`. "opaque" marks a frame that must not even be decoded, because that
/// has crashed the node too.
import A2Base
import A2CRDT
import Synchronization

public final class Quarantine: Sendable {
    /// A key or a database that the repair rewrites.
    public enum Target: Hashable, Sendable {
        /// The key's value of this type. The part is `whole`.
        case key(DatabaseKey)
        /// All keys that a skipped FLUSHDB would have removed from its partition.
        case database(Int)
    }

    fileprivate enum Progress: Equatable {
        /// The frame has not arrived.
        case waiting
        case repairing([Target])
        /// The repair is written. The saved text must not record that until the log is durable up to `position`.
        case repaired(Stamp, position: UInt64)
    }

    fileprivate struct Choice {
        let culprit: Culprit
        let partition: Int
        var progress: Progress
        /// Decoding the frame has crashed the node too, so only anti-entropy can find its keys.
        var isOpaque = false
        var unsavedRecords: [UInt8]?
        /// The records of the skipped frame, by key or database. They are kept until the repair ends.
        var records: [Target: [SkippedRecord]] = [:]
        /// The keys that this process has repaired. They are kept until all members have received the repair.
        var rewrites: [Target: Rewrite] = [:]
        var overtaken: [OvertakenRemoval] = []
        var mayHaveSpent = false
        /// A peer has reported the repair, and `takeAdopted` has not been called since.
        var isJustAdopted = false
    }

    private let choices = Guarded<[Choice]>([])
    private let hasRepairs = Atomic<Bool>(false)

    public init() {}

    private func change<Result>(_ body: (inout [Choice]) -> Result) -> Result {
        choices.withLock { choices in
            defer { hasRepairs.store(choices.contains(where: \.hasWork), ordering: .relaxed) }
            return body(&choices)
        }
    }

    // MARK: The choices

    /// Adds a write to skip or a key to drop, and returns whether that changed anything. `isAgain` means that the
    /// culprit crashed the previous process, which may already have been skipping it.
    @discardableResult
    public func add(_ culprit: Culprit, isAgain: Bool = false) -> Bool {
        change { choices in
            guard var choice = Self.choice(of: culprit) else { return false }
            guard let index = choices.firstIndex(where: { $0.culprit == culprit }) else {
                choices.append(choice)
                return true
            }
            guard isAgain, !choices[index].isOpaque else { return false }
            choice.isOpaque = culprit.isWrite
            choices[index] = choice
            return true
        }
    }

    private static func choice(of culprit: Culprit) -> Choice? {
        switch culprit {
        case .write(let partition, _): return Choice(culprit: culprit, partition: partition, progress: .waiting)
        case .key(let database, let name):
            let targets = ValueType.allCases.map { Target(database: database, name: name, type: $0) }
            return Choice(culprit: culprit, partition: name.withView(Slots.partition), progress: .repairing(targets))
        case .keyspace: return nil
        }
    }

    /// Adds the choices in a text that an earlier process has saved. Returns false if the text is damaged.
    public func read(_ text: [UInt8]) -> Bool {
        for line in String(decoding: text, as: UTF8.self).split(separator: "\n") {
            guard let choice = Self.choice(inLine: line) else { return false }
            change { $0.append(choice) }
        }
        return true
    }

    private static func choice(inLine line: Substring) -> Choice? {
        var words = line.split(separator: " ").map(String.init)
        let isOpaque = words.last == "opaque"
        if isOpaque { words.removeLast() }
        guard 2...3 ~= words.count, var choice = Culprit(option: words[0], value: words[1]).flatMap(choice(of:))
        else { return nil }
        choice.isOpaque = isOpaque
        if words.count == 3 {
            guard let stamp = Stamp(text: words[2]) else { return nil }
            choice.progress = .repaired(stamp, position: 0)
        }
        return choice
    }

    public func text(durablePosition: UInt64) -> [UInt8] {
        let lines = choices.withLock { $0 }.map { choice in
            var words = [choice.culprit.option, choice.culprit.value]
            if case .repaired(let stamp, let position) = choice.progress, position <= durablePosition {
                words.append(stamp.description)
            }
            return (words + (choice.isOpaque ? ["opaque"] : [])).joined(separator: " ") + "\n"
        }
        return Array(lines.joined().utf8)
    }

    public var culprits: [Culprit] { choices.withLock { $0.map(\.culprit) } }

    /// Whether the partition has a skipped write whose keys are unknown.
    public func hasOpaqueWrite(in partition: Int) -> Bool {
        choices.withLock { $0.contains { $0.isOpaque && $0.partition == partition } }
    }

    /// Whether a skipped write may have spent tokens of the partition's budgets, and its repair is still to come.
    public func hasUnknownSpending(in partition: Int) -> Bool {
        choices.withLock { $0.contains { $0.partition == partition && $0.mayHaveSpent && $0.progress.targets != nil } }
    }

    /// Attaches the quarantine to the partition if a skipped write or dropped key belongs there. Call for each
    /// partition before anything is loaded into it.
    public func watch(_ partition: UnsafeMutablePointer<Partition>) {
        let index = partition.pointee.index
        if choices.withLock({ $0.contains { $0.partition == index } }) { partition.pointee.quarantine = self }
    }

    // MARK: Filtering

    /// The records of a frame that remain after skipped writes and dropped keys are removed; nil if the frame is
    /// unaffected.
    func filter(_ records: ByteView, of frame: FrameContext, in partition: Int) -> [UInt8]? {
        let choices = choices.withLock { $0.filter { $0.partition == partition } }
        if let choice = choices.first(where: { $0.culprit == .write(partition: partition, stamp: frame.stamp) }) {
            probe("a frame is skipped")
            noteSkipped(choice.culprit, records: records)
            // Keep the frame's records of quota ledgers, so that spent tokens do not come back.
            let (decoded, isWhole) = choice.isOpaque ? ([], false) : Self.decode(records)
            if !isWhole { update(choice.culprit) { $0.mayHaveSpent = true } }
            var ledger = ByteBuffer()
            for record in decoded {
                guard case .key(let key, let delta) = record, key.database == QuotaLedger.database,
                    key.withPlace({ $0.admits(delta) })
                else { continue }
                RecordCodec.append(record, to: &ledger)
            }
            return ledger.array
        }
        let dropping = choices.filter { $0.dropsWrites(at: frame.stamp) }
        let cured = choices.filter { $0.isCuredByClears(of: frame) }
        let repaired = choices.filter { !$0.rewrites.isEmpty }
        if dropping.isEmpty, cured.isEmpty, repaired.isEmpty { return nil }
        let (decoded, isWhole) = Self.decode(records)
        guard isWhole else { return nil }
        for choice in repaired {
            let removals = decoded.flatMap { choice.overtakenRemovals(in: $0, of: frame) }
            if !removals.isEmpty { update(choice.culprit) { $0.overtaken += removals } }
        }
        let cleared = decoded.compactMap(Target.init(clearedBy:))
        for choice in cured { remove(cleared, from: choice.culprit) }
        var rest = ByteBuffer()
        var hasDropped = false
        for record in decoded {
            if case .key(let key, _) = record,
                dropping.contains(where: { $0.culprit == .key(database: key.database, name: key.key) })
            {
                hasDropped = true
            } else {
                RecordCodec.append(record, to: &rest)
            }
        }
        return hasDropped ? rest.array : nil
    }

    /// Whether a cell of a state belongs to a dropped key.
    func drops(_ place: CellPlace, modified: Stamp) -> Bool {
        choices.withLock { choices in
            choices.contains {
                $0.dropsWrites(at: modified) && $0.culprit == .key(database: place.database, name: place.key.array)
            }
        }
    }

    /// Whether anti-entropy must refuse a peer's state of a cell, because that state would bring a skipped write back.
    /// If so, this method also schedules the repair of the key.
    func refuses(_ theirs: KeyState, over own: KeyState, at place: CellPlace, in partition: Int) -> Bool {
        let target = Target(database: place.database, name: place.key.array, type: place.type)
        guard theirs.modified >= own.modified, !target.isOfQuota else { return false }
        for case .write(partition, let stamp) in culprits where theirs.hasWrite(stamp) && !own.hasWrite(stamp) {
            probe("anti-entropy finds a key of a skipped write")
            requireRepair(of: target, for: .write(partition: partition, stamp: stamp))
            return true
        }
        return false
    }

    func requireRepair(of target: Target, for culprit: Culprit) {
        update(culprit) { choice in
            let targets = choice.progress.targets ?? []
            // A pending flush covers all keys of its database, of which there can be many.
            if case .key(let key) = target, targets.contains(.database(key.database)) { return }
            if !targets.contains(target) { choice.progress = .repairing(targets + [target]) }
        }
    }

    /// The skipped writes of the partition whose repair is unfinished. An opaque write always counts, because its keys
    /// are found one by one.
    func unrepairedWrites(in partition: Int) -> [UnrepairedWrite] {
        choices.withLock { $0 }.compactMap { choice in
            guard case .write(partition, let stamp) = choice.culprit, choice.isOpaque || choice.progress.targets != nil
            else { return nil }
            return UnrepairedWrite(stamp: stamp, targets: Set(choice.progress.targets ?? []), records: choice.records)
        }
    }

    /// Notes the keys of a skipped frame as the targets of its repair. Also used for the saved records of a frame that
    /// an earlier process has skipped.
    public func noteSkipped(_ culprit: Culprit, records: ByteView) {
        guard let choice = choices.withLock({ $0.first { $0.culprit == culprit } }), choice.progress == .waiting
        else { return }
        let (decoded, isWhole) = choice.isOpaque ? ([], false) : Self.decode(records)
        let all = decoded.map(Target.init)
        // Quotas are not rewritten, because that could return spent tokens. Anti-entropy makes the copies of their
        // rules equal.
        var seen: Set<Target> = []
        let targets = all.filter { !$0.isOfQuota && seen.insert($0).inserted }
        var skipped: [Target: [SkippedRecord]] = [:]
        for (target, record) in zip(all, decoded) {
            guard case .key(let cell, let delta) = record else { continue }
            skipped[target, default: []].append(SkippedRecord(cell, delta))
        }
        update(culprit) {
            $0.progress = .repairing(targets)
            $0.records = skipped
            $0.unsavedRecords = records.array
            $0.mayHaveSpent = !isWhole
        }
    }

    private static func decode(_ records: ByteView) -> (records: [Record], isWhole: Bool) {
        probe("the quarantine decodes a frame")
        var reader = ByteReader(records)
        var decoded: [Record] = []
        while !reader.isAtEnd {
            guard let record = RecordCodec.decode(&reader) else { return (decoded, false) }
            decoded.append(record)
        }
        return (decoded, true)
    }

    private func update(_ culprit: Culprit, _ body: (inout Choice) -> Void) {
        change { choices in
            for index in choices.indices where choices[index].culprit == culprit { body(&choices[index]) }
        }
    }

    // MARK: The files

    /// Removes and returns the records of the skipped frames that have not been saved yet. The caller saves them for a
    /// bug report, and so that a later process can finish the repair.
    public func takeUnsavedRecords() -> [(culprit: Culprit, records: [UInt8])] {
        change { choices in
            choices.indices.compactMap { index in
                choices[index].unsavedRecords.take().map { (choices[index].culprit, $0) }
            }
        }
    }

    /// The skipped frames that may have spent tokens of a quota.
    public var possibleSpendings: [Stamp] {
        choices.withLock { $0 }.compactMap { choice in
            if choice.mayHaveSpent, case .write(_, let stamp) = choice.culprit { stamp } else { nil }
        }
    }

    /// Waits again for a skipped frame that the log has lost in a crash. It may come again, or its effect may arrive in
    /// a state.
    public func awaitAgain(_ culprit: Culprit) {
        update(culprit) { choice in
            if choice.progress.targets != nil { choice.progress = .waiting }
            choice.unsavedRecords = nil
        }
    }

    // MARK: Repairs

    public var repairs: [(culprit: Culprit, partition: Int, targets: [Target])] {
        guard hasRepairs.load(ordering: .relaxed) else { return [] }
        return choices.withLock { $0 }.compactMap { choice in
            choice.progress.targets.map { (choice.culprit, choice.partition, $0) }
        }
    }

    public func remove(_ done: [Target], adding new: [Target] = [], from culprit: Culprit) {
        let done = Set(done)
        update(culprit) { choice in
            guard let targets = choice.progress.targets else { return }
            choice.progress = .repairing(targets.filter { !done.contains($0) } + new)
        }
    }

    /// Notes that the repair is written. For a dropped key, `stamp` is that of its deletion; for a skipped write, it is
    /// the partition's latest after the repair. `position` is the backlog position after all frames of the repair.
    public func finishRepair(of culprit: Culprit, stamp: Stamp, position: UInt64) {
        update(culprit) { choice in
            choice.progress = .repaired(stamp, position: position)
            choice.records = [:]
        }
    }

    public func records(of target: Target, in culprit: Culprit) -> [SkippedRecord] {
        choices.withLock { $0.first { $0.culprit == culprit }?.records[target] ?? [] }
    }

    public func note(_ rewrite: Rewrite, of target: Target, for culprit: Culprit) {
        update(culprit) { $0.rewrites[target] = rewrite }
    }

    /// The partitions in which a peer's removal was concurrent with a repair; see `OvertakenRemoval`.
    public var overtakenPartitions: [Int] {
        guard hasRepairs.load(ordering: .relaxed) else { return [] }
        return choices.withLock { $0.filter { !$0.overtaken.isEmpty }.map(\.partition) }
    }

    /// Calls `withdraw` for each removal that was concurrent with a repair. `withdraw` returns the stamp of the frame
    /// that it has written, or zero for none.
    public func takeOvertaken(in partition: Int, withdraw: (OvertakenRemoval) -> Stamp) {
        for choice in choices.withLock({ $0 }) where choice.partition == partition {
            for removal in choice.overtaken {
                let stamp = withdraw(removal)
                guard !stamp.isZero else { continue }
                update(choice.culprit) { $0.rewrites[Target(removal.cell)]?.stamps.append(stamp) }
            }
            update(choice.culprit) { $0.overtaken = [] }
        }
    }

    /// Whether the partition may settle up to `settleCut`. False while the repair of a skipped write is unfinished,
    /// because the repair needs the history that settling would fold. Otherwise this method also forgets the rewrites
    /// that `settleCut` covers.
    func admits(settleCut: Stamp, in partition: Int) -> Bool {
        choices.withLock { choices in
            let own = choices.indices.filter { choices[$0].partition == partition && choices[$0].culprit.isWrite }
            if own.contains(where: { choices[$0].hasWork }) { return false }
            for index in own where !choices[index].rewrites.isEmpty {
                choices[index].rewrites = choices[index].rewrites.filter { $1.stamps.contains { $0 > settleCut } }
            }
            return true
        }
    }

    // MARK: Telling the peers

    /// The repaired writes, each with the stamp of its repair. They are sent as figures of the node's health report,
    /// which nodes of every release relay.
    public var figures: [String: Int64] {
        var figures: [String: Int64] = [:]
        for choice in choices.withLock({ $0 }).suffix(Self.reportedCountMax) where choice.culprit.isWrite {
            guard case .repaired(let stamp, _) = choice.progress else { continue }
            let name = "\(choice.culprit.option) \(choice.culprit.value)" + (choice.isOpaque ? " opaque" : "")
            figures[name] = Int64(bitPattern: stamp.rawValue)
        }
        return figures
    }

    private static var reportedCountMax: Int { 64 }

    /// Adopts the writes in a peer's `figures` whose repair has arrived. `position` is the end of the backlog.
    public func adopt(_ figures: [String: Int64], position: UInt64, versions: (_ partition: Int) -> VersionVector) {
        for (name, figure) in figures.filter({ $0.key.hasPrefix("skip-write ") }).sorted(by: <) {
            guard var reported = Self.choice(inLine: name[...]),
                case .write(let partition, let stamp) = reported.culprit
            else { continue }
            let repair = Stamp(rawValue: UInt64(bitPattern: figure))
            let known = choices.withLock { $0.first { $0.culprit == reported.culprit } }
            if case .repaired(let own, _)? = known?.progress, own >= repair { continue }
            guard known?.progress.targets == nil, case let applied = versions(partition), applied.covers(stamp),
                applied.covers(repair)
            else { continue }
            probe("a node adopts the skip of a peer")
            reported.progress = .repaired(repair, position: position)
            change { choices in
                let index = choices.firstIndex { $0.culprit == reported.culprit } ?? choices.count
                if index == choices.count { choices.append(reported) }
                choices[index].progress = reported.progress
                choices[index].isJustAdopted = true
            }
        }
    }

    public func takeAdopted() -> [Culprit] {
        change { choices in
            choices.indices.filter { exchange(&choices[$0].isJustAdopted, with: false) }.map { choices[$0].culprit }
        }
    }
}

extension KeyState {
    fileprivate func hasWrite(_ stamp: Stamp) -> Bool { modified == stamp || hasPart { $0 == stamp } }
}

extension Culprit {
    public var isWrite: Bool { if case .write = self { true } else { false } }
}

extension Partition {
    public func skipsWrite(_ stamp: Stamp) -> Bool {
        quarantine?.culprits.contains(.write(partition: index, stamp: stamp)) == true
    }
}

extension Quarantine.Progress {
    fileprivate var targets: [Quarantine.Target]? { if case .repairing(let targets) = self { targets } else { nil } }
}

extension Quarantine.Choice {
    fileprivate var hasWork: Bool { progress.targets != nil || !overtaken.isEmpty }

    /// The removals in `record` whose author had seen all writes that a repair has replaced, but not the repair itself.
    /// A removal that has not seen them all is left out: it would have lost even without the repair.
    fileprivate func overtakenRemovals(in record: Record, of frame: FrameContext) -> [OvertakenRemoval] {
        var cells: [DatabaseKey] = []
        switch record {
        case .key(let cell, let delta): if delta.clears, cell.part != .deadline { cells = [cell] }
        case .clearDatabase(let database):
            for case .key(let key) in rewrites.keys where key.database == database { cells.append(key) }
        }
        return cells.sorted().compactMap { cell in
            guard let rewrite = rewrites[Quarantine.Target(cell)], rewrite.replaced.stamps.allSatisfy(frame.covers),
                !rewrite.stamps.allSatisfy(frame.covers)
            else { return nil }
            return OvertakenRemoval(cell: cell, stamps: rewrite.stamps)
        }
    }

    fileprivate func dropsWrites(at stamp: Stamp) -> Bool {
        guard case .key = culprit else { return false }
        if case .repaired(let deletion, _) = progress { return stamp < deletion }
        return true
    }

    /// Whether `frame` was written after its author had seen the skipped write, and the repair is still pending. A key
    /// that such a frame overwrites or deletes is then the same on all nodes, so the caller need not repair it.
    fileprivate func isCuredByClears(of frame: FrameContext) -> Bool {
        guard case .write(_, let stamp) = culprit, progress.targets != nil else { return false }
        return frame.clears(stamp)
    }
}

extension Quarantine.Target {
    init(database: Int, name: [UInt8], type: ValueType) {
        var key = DatabaseKey(database: database, key: name)
        key.type = type
        key.part = .whole
        self = .key(key)
    }

    init(_ cell: DatabaseKey) { self.init(database: cell.database, name: cell.key, type: cell.type) }

    fileprivate init(_ record: Record) {
        switch record {
        case .key(let cell, _): self.init(cell)
        case .clearDatabase(let database): self = .database(database)
        }
    }

    fileprivate init?(clearedBy record: Record) {
        if case .key(let key, let delta) = record, !delta.clears || key.type != .string && key.part != .whole {
            return nil
        }
        self.init(record)
    }

    var isOfQuota: Bool {
        if case .key(let key) = self { key.type == .quota || key.database == QuotaLedger.database } else { false }
    }
}
