/// The runs of a data directory, by which members tell a restart from a clone or a rollback.
///
/// Each process that starts on a directory is a *run*. A directory lists its last runs, each with the end of the clock
/// lease that it found. No earlier run has issued a fence beyond that lease. So a member that holds such a fence knows
/// that the directory was rolled back or cloned.
import A2Base

public struct DirectoryRun: Equatable, Sendable {
    /// Random, and not zero.
    public var id: UInt64
    /// The end of the clock lease that the run found at its start. The run continues everything that the node did up to
    /// this tick.
    public var baseTick: UInt64

    public static let keptCountMax = 8

    public init(id: UInt64, baseTick: UInt64) {
        self.id = id
        self.baseTick = baseTick
    }
}

/// A member's record of the runs on another node's data directory.
public struct RunHistory: Equatable, Sendable {
    public var incarnation: UInt128
    /// The runs of that directory, oldest first. The last is the latest run that has sent a fence. Empty before the
    /// first fence.
    public var runs: [DirectoryRun] = []
    /// The latest fence of the last run in `runs`.
    public var fenceTick: UInt64 = 0
    /// The id of the last run that has linked without reporting its directory as a copy; zero for none.
    public var linkedRun: UInt64 = 0

    public init(incarnation: UInt128) { self.incarnation = incarnation }

    public func isOf(_ incarnation: UInt128) -> Bool { Incarnation.isOfOneDirectory(self.incarnation, incarnation) }

    /// The tick at which the runs `others` diverge from the recorded runs; nil if they continue the recorded runs.
    public func divergenceTick(from others: [DirectoryRun]) -> UInt64? {
        guard let oldest = runs.first, let first = others.first, others.last?.id != runs.last?.id else { return nil }
        guard let shared = others.lastIndex(where: { other in runs.contains { $0.id == other.id } }),
            let place = runs.lastIndex(where: { $0.id == others[shared].id })
        else {
            // No run is in both lists. The lists are short, so the last shared run may have dropped out of either, and
            // the ticks have to decide.
            guard fenceTick > first.baseTick else { return nil }
            return (others.last { $0.baseTick <= oldest.baseTick } ?? first).baseTick
        }
        // If `others` ends with the shared run, that run is still alive, although a clone has taken its place.
        guard shared + 1 < others.count else { return runs[min(place + 1, runs.count - 1)].baseTick }
        let base = others[shared + 1].baseTick
        return place + 1 < runs.count || fenceTick > base ? base : nil
    }

    /// Whether the two members have followed different runs, of which neither continues the other.
    public func contradicts(_ other: RunHistory) -> Bool {
        guard isOf(other.incarnation), let own = runs.last, let theirs = other.runs.last else { return false }
        return own.id != theirs.id && own.baseTick < other.fenceTick
            && theirs.baseTick < fenceTick
    }
}

/// A process' description of its run. It is sent before the challenge or the consent of a handshake, and on every link
/// when the standing changes.
public struct RunStatement: Equatable, Sendable {
    public enum Standing: UInt8, Sendable, CaseIterable {
        /// The process has accepted no write and sent no fence yet.
        case starting
        /// Like `starting`, but the directory is a copy that may lack later writes of its node. The process collects
        /// them from all members.
        case copy
        case running
        /// Another process has taken this one's place, so it links with no member.
        case superseded
        /// Another process has taken this one's place, and both have written.
        case forked

        public var isExcluded: Bool { self == .superseded || self == .forked }
    }

    public var standing: Standing
    /// The runs of the sender's directory, oldest first, ending with the sender's own. Never empty.
    public var runs: [DirectoryRun]
    /// The sender's records of other nodes' runs, sent only in a handshake. The record of the receiver lists all its
    /// runs, and the others only their last.
    public var records: [RunHistory]

    public init(_ standing: Standing, runs: [DirectoryRun], records: [RunHistory] = []) {
        self.standing = standing
        self.runs = runs
        self.records = records
    }

    public var id: UInt64? { runs.last?.id }

    init?(_ reader: inout ByteReader) {
        guard let standing = Standing(rawValue: reader.byte()), let runs = reader.runs(), !runs.isEmpty,
            let records = reader.runRecords()
        else { return nil }
        self.init(standing, runs: runs, records: records)
    }

    func encode(to out: inout ByteBuffer) {
        out.append(standing.rawValue)
        out.append(runs)
        out.append(records)
    }
}

/// The part of a node's identity file that is about runs.
public struct KeptRuns: Equatable, Sendable {
    /// The state of a directory that is a copy. It may lack later writes of its node, until every member has answered.
    public struct Copy: Equatable, Sendable {
        /// The tick of the node's latest write before it began to collect its missing writes; nil until that is known.
        public var latestWriteTick: UInt64?
        /// Whether the directory's files show every vote that was cast under its voter ids, as far as is known.
        public var hasAllVotes: Bool

        public init(hasAllVotes: Bool) { self.hasAllVotes = hasAllVotes }
    }

    /// The runs of this directory, oldest first, ending with that of this process.
    public var runs: [DirectoryRun] = []
    public var records: [RunHistory] = []
    public var copy: Copy?

    public init() {}

    /// Decodes the runs. Unreadable bytes yield no runs and no records, which is safe, because a missing run or record
    /// never excludes a process.
    public init(_ bytes: [UInt8]) {
        bytes.withView { view in
            var reader = ByteReader(view)
            guard let runs = reader.runs(), let records = reader.runRecords(), let isCopy = reader.flag() else {
                return
            }
            self.runs = runs
            self.records = records
            guard isCopy else { return }
            copy = Copy(hasAllVotes: reader.flag() == true)
            if reader.flag() == true { copy?.latestWriteTick = reader.littleEndian(UInt64.self) }
        }
    }

    public var encoded: [UInt8] {
        var out = ByteBuffer()
        out.append(runs)
        out.append(records)
        out.append(UInt8(copy == nil ? 0 : 1))
        guard let copy else { return out.array }
        out.append(UInt8(copy.hasAllVotes ? 1 : 0))
        out.append(UInt8(copy.latestWriteTick == nil ? 0 : 1))
        if let tick = copy.latestWriteTick { out.append(littleEndian: tick) }
        return out.array
    }

    public mutating func begin(_ run: DirectoryRun) { runs = runs.suffix(DirectoryRun.keptCountMax - 1) + [run] }
}

extension Hello {
    /// Release 0.11 refuses both longer messages and unknown ones, but ignores the contents of a nonce. So a dialler
    /// says with the nonce's upper half that it understands `RunStatement`.
    private static let runsMark: UInt64 = 0x7275_6E73_2030_3132

    public static func nonceAnnouncingRuns(_ random: UInt64) -> UInt128 { UInt128(runsMark) << 64 | UInt128(random) }

    public var announcesRuns: Bool { nonce >> 64 == Self.runsMark }
}

extension ByteBuffer {
    fileprivate mutating func append(_ runs: [DirectoryRun]) {
        append(varint: runs.count)
        for run in runs {
            append(littleEndian: run.id)
            append(littleEndian: run.baseTick)
        }
    }

    fileprivate mutating func append(_ records: [RunHistory]) {
        append(varint: records.count)
        for record in records {
            append(littleEndian: record.incarnation)
            append(record.runs)
            append(littleEndian: record.fenceTick)
            append(littleEndian: record.linkedRun)
        }
    }
}

extension ByteReader {
    fileprivate mutating func runs() -> [DirectoryRun]? {
        list(atMost: DirectoryRun.keptCountMax) {
            DirectoryRun(id: $0.littleEndian(UInt64.self), baseTick: $0.littleEndian(UInt64.self))
        }
    }

    fileprivate mutating func runRecords() -> [RunHistory]? {
        list { reader -> RunHistory? in
            var record = RunHistory(incarnation: reader.littleEndian(UInt128.self))
            guard let runs = reader.runs() else { return nil }
            record.runs = runs
            record.fenceTick = reader.littleEndian(UInt64.self)
            record.linkedRun = reader.littleEndian(UInt64.self)
            return record
        }
    }
}
