/// The plan of an undo: each past key compared with the running node.
/// Planning changes nothing, and `carryOut` writes only the keys that the plan has chosen.

import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RedisLink
import A2Storage
import A2ToolSupport

struct UndoPlan {
    enum Verdict: Int, CaseIterable {
        case gone, writtenSince, expired, same, tooLarge

        /// The name of the category in JSON output.
        var name: String { ["gone", "written-since", "expired", "same", "too-large"][rawValue] }
    }

    struct Example {
        let key: DatabaseKey
        let then: String
        let now: String?
    }

    struct Tally {
        var count = 0
        var examples: [Example] = []
    }

    private struct PresentKey {
        let value: VisibleValue
        let deadline: Int64?
        let fieldDeadlines: [[UInt8]: Int64]
        let hasGaps: Bool
    }

    let past: PastSnapshot
    let overwrites: Bool
    /// The tallies, indexed by the verdict's raw value. A dictionary would be hashed twice for every key.
    private var counts = Verdict.allCases.map { _ in Tally() }
    private(set) var highestDatabase = 0
    /// The estimated memory needed to restore the missing keys.
    private(set) var addedBytes = 0
    private(set) var addedCount = 0
    /// By partition and hash of the name, the keys to write, and whether each replaces what is there.
    private var writes: [[UInt64: Bool]] = Array(repeating: [:], count: Slots.partitionCount)
    private let seed = HashSeed.secret(from: Entropy.seed)
    private let examplesMax: Int
    private let needsStrongKeys: Bool
    private let payloadBytesMax: Int
    private let takesSlices: Bool

    private static let bytesPerPart = 48

    /// The tallies of the verdicts that at least one key has got.
    var tallies: [Verdict: Tally] {
        Dictionary(uniqueKeysWithValues: zip(Verdict.allCases, counts).filter { $1.count > 0 })
    }

    var writeCount: Int { writes.reduce(0) { $0 + $1.count } }

    init(_ past: PastSnapshot, _ target: UndoTarget, _ tool: Tool) throws {
        self.past = past
        overwrites = tool.has("overwrite")
        needsStrongKeys = try target.present.keyspaces().contains {
            past.keys.overlaps($0.definition) && (past.strong.covers($0.definition) || $0.definition.adoption != nil)
        }
        examplesMax = try tool.arguments.integer("limit", in: 0...Int.max) ?? 5
        payloadBytesMax = try target.connection.setting("proto-max-bulk-len").flatMap { Int($0) } ?? Limits.bulkBytesMax
        takesSlices = try target.connection.takesRestoredSlices()
        let progress = Progress(tool, "comparing")
        defer { progress.end() }
        for partition in past.keys.partitions {
            try compare(partition, target)
            progress.show("partition \(partition + 1) of \(Slots.partitionCount)")
        }
    }

    private func hash(_ key: VisibleKey) -> UInt64 {
        keyHash(key.name, seed: seed &+ (UInt64(key.database) &* 0x9E37_79B9_7F4A_7C15) << 16)
    }

    private mutating func compare(_ partition: Int, _ target: UndoTarget) throws(ToolFailure) {
        let later = try past.laterWrites(partition)
        let now = SystemClock.wallMilliseconds
        var fetched: (keys: [UInt64: PresentKey], versions: VersionVector)?
        try past.forEachKey(in: partition) { (then) throws(ToolFailure) in
            guard let key = then.living(at: now) else { return note(.expired, then) }
            if fetched == nil { fetched = try fetch(partition, target, at: now) }
            if fetched?.keys.isEmpty == false, let found = fetched?.keys[hash(key)] {
                var present = VisibleKey(
                    database: key.database, name: key.name, value: found.value, deadline: found.deadline,
                    fieldDeadlines: found.fieldDeadlines)
                present.hasGaps = found.hasGaps
                if key.showsSame(as: present) { return note(.same, key) }
                return decide(.writtenSince, key, partition, present: present)
            }
            // Later writes are considered only if the target is the cluster whose history is read; a different cluster
            // never received them.
            let isRemovedAnew = later.compactMap { $0.renewal(of: key) }.min().map {
                target.cluster == past.archive.identity.clusterName && fetched?.versions.covers($0) == true
            }
            let isStrongRemovedAnew = past.strong.wasRenewed(key) && target.cluster == past.archive.identity.clusterName
            decide(isRemovedAnew == true || isStrongRemovedAnew ? .writtenSince : .gone, key, partition, present: nil)
        }
    }

    private func fetch(_ partition: Int, _ target: UndoTarget, at now: Int64) throws(ToolFailure) -> (
        [UInt64: PresentKey], VersionVector
    ) {
        // Exporting a keyspace needs its quorum, which an undo of CRDT keys must not depend on.
        let state = try needsStrongKeys ? target.present.state(partition) : target.present.crdtState(partition)
        var keys: [UInt64: PresentKey] = [:]
        try state.loaded(partition: partition, at: now).forEachKey(of: past.keys) {
            keys[hash($0)] = PresentKey(
                value: $0.value, deadline: $0.deadline, fieldDeadlines: $0.fieldDeadlines, hasGaps: $0.hasGaps)
        }
        return (keys, state.withView { try? StateReader($0).head.context.versions } ?? VersionVector())
    }

    private mutating func decide(_ verdict: Verdict, _ key: VisibleKey, _ partition: Int, present: VisibleKey?) {
        if verdict == .gone || overwrites {
            let bytes = key.value.parts.reduce(key.name.count) { $0 + $1.count + Self.bytesPerPart }
            if bytes > payloadBytesMax, largestPayloadBytes(of: key) > payloadBytesMax {
                return note(.tooLarge, key)
            }
            writes[partition][hash(key)] = present != nil
            highestDatabase = max(highestDatabase, key.database)
            if present == nil {
                addedBytes += bytes
                addedCount += 1
            }
        }
        note(verdict, key, now: verdict == .gone ? nil : present?.brief ?? "removed again")
    }

    private func largestPayloadBytes(of key: VisibleKey) -> Int {
        guard takesSlices else { return WriteCommands.payload(of: key).count }
        var bytes = 0
        try? WriteCommands.exactPayloads(of: key) { payload, _ in
            bytes = max(bytes, payload.count)
            return true
        }
        return bytes
    }

    private mutating func note(_ verdict: Verdict, _ key: VisibleKey, now: @autoclosure () -> String? = nil) {
        let index = verdict.rawValue
        counts[index].count += 1
        guard verdict != .same, counts[index].count <= examplesMax else { return }
        let example = Example(
            key: DatabaseKey(database: key.database, key: key.name.array), then: key.brief, now: now())
        counts[index].examples.append(example)
    }

    /// Writes the planned keys. Stops if the node rejects writes. A quota that must wait for a member does not delay
    /// other keys.
    func carryOut(_ writer: NodeWriter, _ progress: Progress) throws(ToolFailure) {
        for partition in past.keys.partitions where !writes[partition].isEmpty {
            let now = SystemClock.wallMilliseconds
            try past.forEachKey(in: partition) { (then) throws(ToolFailure) in
                guard let replaces = writes[partition][hash(then)], let key = then.living(at: now) else { return }
                try writer.write(key, replaces: replaces)
            }
            progress.show("\(writer.written) of \(writeCount) keys")
        }
        try writer.finish()
    }
}

extension VisibleKey {
    fileprivate var brief: String { value.brief + LogText.until(deadline) }

    /// This key without the fields that have expired at `now`; nil if the whole key has expired or nothing is left.
    fileprivate func living(at now: Int64) -> VisibleKey? {
        if let deadline, deadline <= now { return nil }
        guard !fieldDeadlines.isEmpty, case .collection(let type, let parts) = value else { return self }
        let left = stride(from: 0, to: parts.count, by: 2).filter { (fieldDeadlines[parts[$0]] ?? .max) > now }
        var key = self
        key.value = .collection(type, left.flatMap { parts[$0...$0 + 1] })
        key.fieldDeadlines = fieldDeadlines.filter { $0.value > now }
        return left.isEmpty ? nil : key
    }

    /// Whether clients would see the same. A stream that RESTORE has written has other cells, so the DUMP payloads are
    /// compared too, unless a stream has gaps, which a payload does not show.
    fileprivate func showsSame(as other: VisibleKey) -> Bool {
        deadline == other.deadline && fieldDeadlines == other.fieldDeadlines
            && (value == other.value
                || !hasGaps && !other.hasGaps && WriteCommands.payload(of: self) == WriteCommands.payload(of: other))
    }
}
