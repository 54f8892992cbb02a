/// Converts an RDB stream (types 15, 19, 21, 26 and 27) to cells.
///
///     stream   = nodes (first id, listpack)…, length, top, [first id, highest deleted, added], groups…
///     listpack = living, deleted, fields…, 0, then (flags, id less the first, [count, fields and] values, length)…
///     group    = name, last delivered, [entries read], pending (id, time, deliveries)…, consumers (name, times, ids)…
///
/// Type 27 ends each group with the ids that XNACK has released. Types 26 and 27 end with the state of idempotent XADD:
/// duration, size, producers (name, records (idempotent id, id)…)…, and two counters.
import A2Base
import A2CRDT

struct RDBStreamReader<Failure: Error>: ~Copyable {
    private let type: UInt8
    private let readString: (inout ByteBuffer) throws(Failure) -> Void
    private let readBytes: (Int, inout ByteBuffer) throws(Failure) -> Void
    private var ledger = StreamLedger()
    /// The lane of the current entry. It is 0, which belongs to no replica, and rises only for entries that repeat an
    /// id, because two regions may have given one id to two entries.
    private var lane: UInt16 = 0
    private var isWhole = true

    init(
        type: UInt8, string: @escaping (inout ByteBuffer) throws(Failure) -> Void,
        bytes: @escaping (Int, inout ByteBuffer) throws(Failure) -> Void
    ) {
        self.type = type
        readString = string
        readBytes = bytes
    }

    /// Appends alternating cell names and values. Returns false if the input is corrupt. Counts are untrusted, but each
    /// iteration reads at least one byte, so the input size bounds the loops.
    mutating func read(into cells: inout NameList) throws(Failure) -> Bool {
        for _ in 0..<(try number()) {
            let first = try string()
            let packed = try string()
            guard first.count == StreamID.byteCount,
                packed.withView({ readNode($0, first: first.withView(StreamID.init(endOf:)), &cells) })
            else { return false }
        }
        guard try number() == ledger.added else { return false }
        ledger.top = max(ledger.top, try id())
        if type >= 19 {
            _ = try id()
            ledger.highestDeleted = try id()
            ledger.extraAdded = try number() &- ledger.added
        }
        append(ledger, as: [StreamName.ledger.rawValue, 0, 0], &cells)
        var names: Set<[UInt8]> = []
        for _ in 0..<(try number()) {
            let name = try string()
            guard names.insert(name).inserted, try readGroup(name, &cells) else { return false }
        }
        if type >= 26 { try readIdempotence(&cells) }
        return isWhole
    }

    private mutating func readIdempotence(_ cells: inout NameList) throws(Failure) {
        let limits = IdempotenceLimits(
            durationSeconds: Int(clamping: try number()), recordsMax: Int(clamping: try number()))
        if limits != .ofRedis { append(limits, as: IdempotenceLimits.name, &cells) }
        var names: Set<[UInt8]> = []
        for _ in 0..<(try number()) {
            let producer = try string()
            for _ in 0..<(try number()) {
                let record = IdempotentAdd(producer: producer, idempotentID: try string(), entry: try id())
                guard names.insert(record.lookupName).inserted, !cells.hasOverflowed else {
                    isWhole = false
                    return
                }
                append(IdempotentAdd.Target(record.entry), as: record.lookupName, &cells)
                record.orderName.withView { cells.append($0) }
                cells.append(.empty)
            }
        }
        let counts = IdempotenceCounts(added: try number(), duplicates: try number())
        if counts.added > 0 || counts.duplicates > 0 { append(counts, as: IdempotenceCounts.name(lane: 0), &cells) }
    }

    private mutating func readNode(_ packed: ByteView, first: StreamID, _ cells: inout NameList) -> Bool {
        guard var reader = PackedReader(packed, .listpack) else { return false }
        var part = ByteBuffer()
        var isSound = true
        func text() -> [UInt8] {
            part.removeAll()
            if reader.next(into: &part) != .element { isSound = false }
            return part.array
        }
        func integer() -> UInt64 {
            let number = text().withView { $0.canonicalInteger }
            if number == nil { isSound = false }
            return UInt64(bitPattern: number ?? 0)
        }
        func count() -> Int {
            let count = Int(min(integer(), UInt64(packed.count)))
            if !cells.hasRoom(names: count) { isSound = false }
            return isSound ? count : 0
        }
        let entries = count() + count()
        let fields = (0..<count()).map { _ in text() }
        _ = integer()
        for _ in 0..<entries where isSound {
            let flags = integer()
            let id = StreamID(first.milliseconds &+ integer(), first.sequence &+ integer())
            let parts = flags & 2 != 0 ? fields.flatMap { [$0, text()] } : (0..<2 * count()).map { _ in text() }
            _ = integer()
            if flags & 1 != 0 { continue }
            guard id >= ledger.top, lane < 1023, !cells.hasOverflowed else { return false }
            lane = id == ledger.top ? lane + 1 : 0
            var value = ByteBuffer()
            StreamEntry.begin(number: ledger.number(of: lane) + 1, partCount: parts.count, in: &value)
            for part in parts {
                value.append(varint: part.count)
                value.append(part)
            }
            guard Limits.admitsValue(bytes: value.count) else { return false }
            StreamName.withEntry(id, lane: lane) {
                ledger.note(StreamEntry(name: $0, value: value.view))
                cells.append($0)
            }
            cells.append(value.view)
        }
        return isSound && reader.next(into: &part) == .end
    }

    private mutating func readGroup(_ name: [UInt8], _ cells: inout NameList) throws(Failure) -> Bool {
        let start = GroupStart(
            try id(), top: ledger.top, entriesRead: type >= 19 ? Int64(bitPattern: try number()) : -1)
        var progress = GroupProgress(epoch: start.epoch)
        for (lane, _) in ledger.numbers { progress.handedOut.insert(.zero...start.id, lane: lane) }
        append(start, as: StreamName.group.prefix(name), &cells)
        append(progress, as: StreamName.progress.prefix(name, then: [0, 0]), &cells)
        var claims = [[UInt8]: StreamClaim]()
        var consumers = Set<[UInt8]>()
        for _ in 0..<(try number()) {
            let id = try bytes(StreamID.byteCount)
            claims[id] = StreamClaim([], node: 0, at: try time(), deliveries: Int64(clamping: try number()))
        }
        for _ in 0..<(try number()) {
            let consumer = try string()
            let seen = try time()
            guard consumers.insert(consumer).inserted, !cells.hasOverflowed else { return false }
            append(
                ConsumerTimes(seen: seen, active: type >= 21 ? try time() : seen),
                as: StreamName.consumer.prefix(name, then: consumer), &cells)
            for _ in 0..<(try number()) {
                let id = try bytes(StreamID.byteCount)
                guard var claim = claims.removeValue(forKey: id), !cells.hasOverflowed else { return false }
                claim.consumer = consumer
                append(claim, as: StreamName.pending.prefix(name, then: id), &cells)
            }
        }
        for _ in 0..<(type >= 27 ? try number() : 0) {
            let id = try bytes(StreamID.byteCount)
            guard let claim = claims.removeValue(forKey: id), !cells.hasOverflowed else { return false }
            append(
                StreamClaim.released(node: 0, deliveries: claim.deliveries),
                as: StreamName.pending.prefix(name, then: id), &cells)
        }
        return claims.isEmpty
    }

    private mutating func append(_ value: some StreamCellValue, as name: [UInt8], _ cells: inout NameList) {
        var encoded = ByteBuffer()
        value.encode(to: &encoded)
        if !Limits.admitsValue(bytes: 2 * max(name.count, encoded.count) + 64) { isWhole = false }
        name.withView { cells.append($0) }
        cells.append(encoded.view)
    }

    private func string() throws(Failure) -> [UInt8] {
        var part = ByteBuffer()
        try readString(&part)
        return part.array
    }

    private func bytes(_ count: Int) throws(Failure) -> [UInt8] {
        var part = ByteBuffer(capacity: count)
        try readBytes(count, &part)
        return part.array
    }

    private func time() throws(Failure) -> Int64 { try bytes(8).withView { Int64(bitPattern: $0.word64(at: 0)) } }

    private mutating func id() throws(Failure) -> StreamID { StreamID(try number(), try number()) }

    /// Reads an RDB length as a full 64-bit number.
    private mutating func number() throws(Failure) -> UInt64 {
        let first = try bytes(1)[0]
        if first < 0x40 { return UInt64(first) }
        if first > 0x81 { isWhole = false }
        return try bytes(first < 0x80 ? 1 : first == 0x80 ? 4 : 8).reduce(first < 0x80 ? UInt64(first & 0x3F) : 0) {
            $0 << 8 | UInt64($1)
        }
    }
}

extension IdempotenceLimits {
    /// Redis' defaults, which need no cell.
    static let ofRedis = IdempotenceLimits(durationSeconds: 100, recordsMax: 100)
}
