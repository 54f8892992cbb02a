/// Writes a stream's cells in the RDB format, which `RDBStreamReader` describes.
import A2Base
import A2CRDT

struct RDBStreamWriter {
    /// The stream's entries, in the order of their ids.
    private var entries: [StreamEntry] = []
    /// The cells that are not entries, in the order of their names.
    private var others: [(name: [UInt8], value: ByteView)] = []
    private var ledger = StreamLedger()

    private static let nodeEntriesMax = 100

    /// `cells` has alternating names and values in `NameList` format, and must outlive the writer.
    init(cells: ByteView) {
        var reader = ByteReader(cells)
        while !reader.isAtEnd {
            let name = reader.lengthPrefixed()
            let value = reader.lengthPrefixed()
            if StreamName.isOfEntry(name) {
                entries.append(StreamEntry(name: name, value: value))
            } else {
                others.append((name.array, value))
            }
        }
        entries.sort { ($0.id, $0.lane) < ($1.id, $1.lane) }
        others.sort { $0.name.lexicographicallyPrecedes($1.name) }
        for (_, kept) in values(StreamLedger.self, under: [StreamName.ledger.rawValue]) { ledger.formUnion(kept) }
        for entry in entries { ledger.note(entry) }
    }

    private func values<Value: StreamCellValue>(_ type: Value.Type, under prefix: [UInt8]) -> [([UInt8], Value)] {
        others.filter { $0.name.starts(with: prefix) }.map { (Array($0.name.dropFirst(prefix.count)), Value($0.value)) }
    }

    /// Appends the type byte and the stream. RDB versions before 10 have no stream counters. Only version 14 has
    /// the state of XNACK and idempotent XADD; in the others a released entry belongs to a consumer without a name.
    func append(version: Int, to output: inout ByteBuffer) {
        let isWhole = version == DumpPayload.versionOfReleasedEntries && hasStateOfRedis8
        output.append(isWhole ? DumpPayload.typeStreamOfRedis8 : version >= 10 ? 19 : 15)
        // No two listpack nodes may begin with the same id.
        let starts = stride(from: 0, to: entries.count, by: Self.nodeEntriesMax).filter {
            $0 == 0 || entries[$0].id != entries[$0 - 1].id
        }
        RDBString.append(length: starts.count, to: &output)
        for (start, end) in zip(starts, starts.dropFirst() + [entries.count]) {
            appendNode(entries[start..<end], to: &output)
        }
        RDBString.append(length: entries.count, to: &output)
        output.append(rdb: ledger.top)
        if version >= 10 {
            output.append(rdb: entries.first?.id ?? .zero)
            output.append(rdb: ledger.highestDeleted)
            output.append(rdb: ledger.added)
        }
        let groups = values(GroupStart.self, under: [StreamName.group.rawValue])
        RDBString.append(length: groups.count, to: &output)
        for (name, start) in groups {
            name.withView { RDBString.append($0, to: &output) }
            let (last, read) = position(of: name, start)
            output.append(rdb: last)
            if version >= 10 { output.append(rdb: read) }
            appendPending(of: name, isWhole: isWhole, to: &output)
        }
        if isWhole { appendIdempotence(to: &output) }
    }

    private var hasStateOfRedis8: Bool {
        others.contains { cell in
            switch cell.name.first.flatMap(StreamName.init) {
            case .pending, .reclaimed: StreamClaim(cell.value).isReleased
            case .idempotenceLimits, .idempotentOrder, .idempotenceCounts: true
            default: false
            }
        }
    }

    private func appendIdempotence(to output: inout ByteBuffer) {
        let limits = values(IdempotenceLimits.self, under: IdempotenceLimits.name).first?.1 ?? .ofRedis
        RDBString.append(length: limits.durationSeconds, to: &output)
        RDBString.append(length: limits.recordsMax, to: &output)
        // Keep one record for each idempotent id, because two regions may have recorded the same id for two entries.
        var seen: Set<[UInt8]> = []
        let records = others.filter { $0.name.first == StreamName.idempotentOrder.rawValue }
            .compactMap { $0.name.withView(IdempotentAdd.init(orderName:)) }
            .filter { seen.insert($0.lookupName).inserted }
        let producers = Dictionary(grouping: records, by: \.producer)
        RDBString.append(length: producers.count, to: &output)
        for (producer, records) in producers.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            producer.withView { RDBString.append($0, to: &output) }
            RDBString.append(length: records.count, to: &output)
            for record in records {
                record.idempotentID.withView { RDBString.append($0, to: &output) }
                output.append(rdb: record.entry)
            }
        }
        let counts = values(IdempotenceCounts.self, under: [StreamName.idempotenceCounts.rawValue]).map(\.1)
        output.append(rdb: counts.reduce(0) { $0 &+ $1.added })
        output.append(rdb: counts.reduce(0) { $0 &+ $1.duplicates })
    }

    /// The last delivered id of a group, and its count of entries read. Redis has only one position per group, so it is
    /// put before the first undelivered entry: later entries may be delivered twice, but none is lost.
    private func position(of group: [UInt8], _ start: GroupStart) -> (StreamID, entriesRead: UInt64) {
        var progress = GroupProgress(epoch: start.epoch)
        for (_, known) in values(GroupProgress.self, under: StreamName.progress.prefix(group)) {
            progress.formUnion(known)
        }
        let open = entries.drop { $0.id <= start.floor || progress.handedOut.contains($0.id, lane: $0.lane) }
        let last = min(progress.lastDelivered(start), open.first?.id.previous ?? .max)
        return (last, last == start.id ? UInt64(bitPattern: start.entriesRead) : ledger.added &- UInt64(open.count))
    }

    private func appendPending(of group: [UInt8], isWhole: Bool, to output: inout ByteBuffer) {
        let later = Dictionary(values(StreamClaim.self, under: StreamName.reclaimed.prefix(group))) { first, _ in first
        }
        let pending = values(StreamClaim.self, under: StreamName.pending.prefix(group)).filter {
            $0.0.count == StreamID.byteCount
        }
        var consumers: [[UInt8]: (times: ConsumerTimes, ids: [UInt8])] = [:]
        var released: [UInt8] = []
        for (name, times) in values(ConsumerTimes.self, under: StreamName.consumer.prefix(group)) {
            consumers[name] = (times, [])
        }
        RDBString.append(length: pending.count, to: &output)
        for (id, first) in pending {
            let claim = later[id] ?? first
            output.append(id)
            output.append(littleEndian: claim.deliveredMilliseconds)
            output.append(rdb: UInt64(clamping: claim.deliveries))
            let times = ConsumerTimes(seen: claim.deliveredMilliseconds, active: claim.deliveredMilliseconds)
            if isWhole, claim.isReleased {
                released += id
            } else {
                consumers[claim.consumer, default: (times, [])].ids += id
            }
        }
        RDBString.append(length: consumers.count, to: &output)
        for (name, consumer) in consumers.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            name.withView { RDBString.append($0, to: &output) }
            output.append(littleEndian: consumer.times.seenMilliseconds)
            if isWhole { output.append(littleEndian: consumer.times.activeMilliseconds) }
            RDBString.append(length: consumer.ids.count / StreamID.byteCount, to: &output)
            output.append(consumer.ids)
        }
        guard isWhole else { return }
        RDBString.append(length: released.count / StreamID.byteCount, to: &output)
        output.append(released)
    }

    private func appendNode(_ node: ArraySlice<StreamEntry>, to output: inout ByteBuffer) {
        func split(_ entry: StreamEntry) -> (fields: [ByteView], all: [ByteView]) {
            var all: [ByteView] = []
            entry.forEachPart { all.append($0) }
            return (stride(from: 0, to: all.count, by: 2).map { all[$0] }, all)
        }
        guard let first = node.first else { return }
        let common = split(first).fields
        var pack = ListpackWriter()
        for number in [node.count, 0, common.count] { pack.append(number) }
        for field in common { pack.append(field) }
        pack.append(0)
        for entry in node {
            let (fields, all) = split(entry)
            let hasCommon = fields.elementsEqual(common, by: ==)
            pack.append(hasCommon ? 2 : 0)
            pack.append(Int(truncatingIfNeeded: entry.id.milliseconds &- first.id.milliseconds))
            pack.append(Int(truncatingIfNeeded: entry.id.sequence &- first.id.sequence))
            if !hasCommon { pack.append(fields.count) }
            for index in all.indices where !hasCommon || index % 2 == 1 { pack.append(all[index]) }
            pack.append(hasCommon ? fields.count + 3 : all.count + 4)
        }
        first.id.bytes.withView { RDBString.append($0, to: &output) }
        pack.finish(into: &output)
    }
}

/// Writes listpacks; the inverse of `PackedReader`.
private struct ListpackWriter: ~Copyable {
    private var bytes = ByteBuffer(capacity: 4096)
    private var count = 0

    init() { bytes.append([UInt8](repeating: 0, count: 6)) }

    mutating func append(_ number: Int) {
        let start = bytes.count
        bytes.append(0..<128 ~= number ? UInt8(number) : 0xF4)
        if !(0..<128 ~= number) { bytes.append(littleEndian: Int64(number)) }
        endElement(start)
    }

    mutating func append(_ text: ByteView) {
        let start = bytes.count
        bytes.append(text.count < 64 ? 0x80 | UInt8(text.count) : 0xF0)
        if text.count >= 64 { bytes.append(littleEndian: UInt32(text.count)) }
        bytes.append(text)
        endElement(start)
    }

    private mutating func endElement(_ start: Int) {
        let length = bytes.count - start
        let width = PackedReader.backwardBytes(length)
        for index in 0..<width {
            bytes.append(UInt8(length >> (7 * (width - 1 - index)) & 127) | (index == 0 ? 0 : 128))
        }
        count += 1
    }

    mutating func finish(into output: inout ByteBuffer) {
        bytes.append(0xFF as UInt8)
        bytes.patch(littleEndian: UInt32(clamping: bytes.count), at: 0)
        bytes.patch(littleEndian: UInt16(clamping: count), at: 4)
        RDBString.append(bytes.view, to: &output)
    }
}

extension ByteBuffer {
    fileprivate mutating func append(rdb number: UInt64) {
        if let small = Int(exactly: number) { return RDBString.append(length: small, to: &self) }
        append(0x81 as UInt8)
        append(littleEndian: number.byteSwapped)
    }

    fileprivate mutating func append(rdb id: StreamID) {
        append(rdb: id.milliseconds)
        append(rdb: id.sequence)
    }
}
