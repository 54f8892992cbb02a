/// The parts of a record that conflict detection needs. A record's claim mark (`isMarked`) has no effect on the merge.
import A2Base

public struct RecordSummary {
    public let place: CellPlace
    /// The offset of the record's first byte, its flags, within the frame's records.
    public let offset: Int
    private let flags: RecordCodec.Flags

    /// The record's author has claimed the cell: its client assumes that no other write is concurrent. See
    /// `ClaimJournal`.
    public var isMarked: Bool
    public var setsValue: Bool { flags.contains(.base) }
    public var writesValue: Bool { !flags.isDisjoint(with: [.base, .increment, .patches]) }
    public var removes: Bool { flags.contains(.clear) && !writesValue }

    @inline(__always)
    public static func mark(at offset: Int, in records: inout ByteBuffer) {
        UnsafeMutablePointer(mutating: records.view.start)[offset] |= RecordCodec.Flags.database.rawValue
    }

    /// Calls `body` for each record, with the value that it sets (empty if it sets none). Skips FLUSHDB records and
    /// those of a collection's deadline, and stops at malformed input.
    public static func forEach(in records: ByteView, _ body: (RecordSummary, _ value: ByteView) -> Void) {
        var reader = ByteReader(records)
        while !reader.isAtEnd {
            let start = reader
            func visit(_ place: CellPlace, _ value: ByteView) {
                guard place.part != .deadline else { return }
                let flags = RecordCodec.Flags(rawValue: records[start.offset])
                body(
                    RecordSummary(
                        place: place, offset: start.offset, flags: flags, isMarked: flags.contains(.database)),
                    value)
            }
            if let plain = PlainRecord(&reader) {
                visit(plain.place, plain.value)
                continue
            }
            reader = start
            guard let record = RecordCodec.decode(&reader) else { return }
            guard case .key(let key, let delta) = record else { continue }
            key.withPlace { place in (delta.base?.value ?? []).withView { visit(place, $0) } }
        }
    }
}
