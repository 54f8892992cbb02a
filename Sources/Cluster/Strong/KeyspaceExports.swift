/// Exports of a strong keyspace in pieces, for `a2 snapshot save`.
///
/// As in a snapshot, the keyspace serves its clients between two slices. Each piece therefore also has the entries since the
/// piece before it. A reader that loads all slices and then replays the entries has the state at the time of the last piece.
///
///     piece = array of: is last (integer), slice (bulk), entry (bulk) …
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP

struct KeyspaceExports {
    private final class Export {
        let id: Int64
        /// Nil after the last slice.
        var walk: StateExport? = StateExport(.everything, readsAhead: true)
        var entries: [[UInt8]] = []
        var entryBytes = 0
        let grant: MemoryGrant
        /// The origin repeats a read whose reply was lost, so the latest piece is kept.
        var latest: (number: Int64, isLast: Bool, parts: [[UInt8]])?
        /// When `dropIdle` first saw the export after its latest request for a piece; nil until then.
        var idleSince: MonotonicTime?

        init(id: Int64, on node: Node) {
            self.id = id
            grant = MemoryGrant(on: node)
        }
    }

    private var exports: [Export] = []
    private let partition: UnsafeMutablePointer<Partition>

    private static let countMax = 4
    private static let idleMillisecondsMax: Int64 = 20_000
    private static var sliceBytes: Int { workLimit(512 << 10, small: 256) }
    private static let interrupted = CommandError.fixed(
        "TRYAGAIN The export has ended, because the keyspace has a new owner or is written faster than it is read")

    init(of partition: UnsafeMutablePointer<Partition>) { self.partition = partition }

    /// Adds a new log entry to every unfinished export. An export that gets no memory for its entries is dropped.
    mutating func note(entry: [UInt8]) {
        if exports.isEmpty { return }
        drop { export in
            guard export.latest?.isLast != true else { return false }
            probe("an entry is written during an export")
            export.entries.append(entry)
            export.entryBytes += entry.count
            // Reserve five times the size, because a reply is copied several times on its way to the client.
            return (try? export.grant.grow(to: 5 * export.entryBytes)) == nil
        }
    }

    mutating func dropIdle(monotonicTime now: MonotonicTime) {
        drop { export in
            let since = export.idleSince ?? now
            export.idleSince = since
            return now - since > Self.idleMillisecondsMax
        }
    }

    private mutating func drop(where isMeant: (Export) -> Bool) {
        let partition = partition
        exports.removeAll { export in
            guard isMeant(export) else { return false }
            if export.walk != nil { partition.pointee.causal.endWalk() }
            return true
        }
    }

    typealias LogTime = (time: KeyspaceTime, offsetMilliseconds: Int64)

    mutating func write(
        piece number: Int64, of id: Int64, time: LogTime, on node: Node, to reply: inout ReplyWriter
    ) throws(CommandError) {
        if number == 0, !exports.contains(where: { $0.id == id }) {
            if exports.count >= Self.countMax { drop { $0.latest?.isLast == true } }
            guard exports.count < Self.countMax else { throw .fixed("TRYAGAIN The keyspace has too many exports") }
            exports.append(Export(id: id, on: node))
            partition.pointee.causal.beginWalk()
        }
        guard let export = exports.first(where: { $0.id == id }) else { throw Self.interrupted }
        export.idleSince = nil
        if number == (export.latest?.number ?? -1) + 1, export.latest?.isLast != true {
            // The last slice may have seen writes whose entry is made only after it, so one more piece follows.
            let isLast = export.walk == nil
            let slice = nextSlice(of: export, time: time)
            export.latest = (number, isLast, [slice] + exchange(&export.entries, with: []))
            export.entryBytes = 0
            export.grant.end()
        }
        guard let piece = export.latest, piece.number == number else { throw Self.interrupted }
        reply.array(1 + piece.parts.count)
        reply.integer(piece.isLast ? 1 : 0)
        for part in piece.parts { reply.bulk(bytes: part) }
    }

    private func nextSlice(of export: Export, time: LogTime) -> [UInt8] {
        guard var walk = export.walk.take() else { return [] }
        var bytes = ByteBuffer(capacity: Self.sliceBytes)
        partition.pointee.exportOwnStamps()
        if export.latest == nil {
            walk.writeHead(partition, into: &bytes)
            export.walk = walk
            return KeyspaceState.snapshot(
                ofState: bytes.view, at: time.time, offsetMilliseconds: time.offsetMilliseconds)
        }
        walk.fetchAhead()
        if walk.writeSlice(partition, bucketsMax: .max, bytesWanted: Self.sliceBytes, into: &bytes) {
            partition.pointee.causal.endWalk()
        } else {
            export.walk = walk
        }
        return bytes.array
    }
}

extension KeyspaceState {
    /// Call with each entry of an export after its last slice is loaded. The loaded state may already contain a part of
    /// the first entry.
    public func replay(exported payload: ByteView, _ context: UnsafeMutablePointer<ExecutionContext>)
        throws(ReplayFailure)
    {
        var entry = try KeyspaceEntry(payload)
        offsetMilliseconds = entry.offsetMilliseconds
        while let (header, records) = try entry.frames.next() {
            guard header.stamp > partition.pointee.versions[header.origin] else { continue }
            try replay(header, records, at: entry.time, context)
        }
        context.pointee.announcements.removeAll()
    }
}
